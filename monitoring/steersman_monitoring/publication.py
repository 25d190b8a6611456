"""Publishes Grafana under a host name, with HTTPS only."""

from __future__ import annotations

from typing import Final, NamedTuple

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Event
from steersman_common.annotations import ACME_ENABLED
from steersman_common.components.ingressclass import CLASS
from steersman_common.network.ingressevents import CERTIFICATE_FAILED, HOST_CONFLICT, NO_CA
from steersman_common.notfound import or_none
from steersman_common.wellknown import FORCE_SSL_REDIRECT

INGRESS: Final = "steersman-grafana"  # a user's own Ingress may have the plain name
CERTIFICATE: Final = "steersman-grafana-tls"


class Delay(NamedTuple):
    """Why the host is not served with its certificate. `is_final` means that waiting will not help."""

    reason: str
    is_final: bool


def ingress(host: str) -> Document:
    annotations = {ACME_ENABLED: "true", FORCE_SSL_REDIRECT: "true"}
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "grafana", "port": {"name": "http"}}}}
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": INGRESS, "annotations": annotations},
        "spec": {
            "ingressClassName": CLASS,  # another controller would ignore the redirect
            "tls": [{"hosts": [host], "secretName": CERTIFICATE}],
            "rules": [{"host": host, "http": {"paths": [path]}}],
        },
    }


def host_of(published: Document) -> str:
    return str(published["spec"]["rules"][0]["host"])


async def delay(client: AsyncClient, published: Document) -> Delay | None:
    """Return what the Ingress waits for, if anything. Raises ApiError."""
    namespace, uid = published["metadata"]["namespace"], published["metadata"]["uid"]
    if not published.get("status", {}).get("loadBalancer", {}).get("ingress"):
        missing, failures = "address", {HOST_CONFLICT}
    elif await or_none(client.get("secrets", CERTIFICATE, namespace)) is None:
        missing, failures = "certificate", {CERTIFICATE_FAILED, NO_CA}
    else:
        return None
    reason = f"https://{host_of(published)} has no {missing}"
    events = await client.list(Event, namespace, fields=f"involvedObject.uid={uid}")
    latest = max(events, key=lambda event: int(event.metadata.resource_version), default=None)
    if latest is not None and latest.reason in failures:
        return Delay(f"{reason}: {latest.message}", is_final=True)
    return Delay(f"{reason} yet. See `steer why -n {namespace} ingress/{INGRESS}`", is_final=False)

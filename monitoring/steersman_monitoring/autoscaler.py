"""Connects the autoscaler to an installation's Prometheus, unless somebody else has connected it to one."""

from __future__ import annotations

import http.client
import json
from contextlib import closing
from dataclasses import dataclass
from typing import Final
from urllib.parse import urlsplit

from steersman.client import AsyncClient
from steersman.config import ClusterConfig
from steersman.document import Document
from steersman.kubeconfig import server_of
from steersman_common import prometheusconnection as setting
from steersman_common.notfound import or_none
from steersman_common.transport import https
from steersman_monitoring.edits import fields_of_installation
from steersman_monitoring.settings import FIELD_MANAGER, NAMESPACE

SECRET: Final = f"{setting.NAMESPACE}/{setting.NAME}"
PROBE_TIMEOUT_S: Final = 20.0


@dataclass(frozen=True, slots=True)
class Connection:
    """Where the autoscaler reads applications' metrics. `url` has no credentials, and is "" without a setting.

    `adapter` is the Service that serves the custom metrics API in place of the members.
    """

    url: str = ""
    problem: str = ""
    adapter: str = ""

    def line(self) -> str:
        """Return the connection as a line of `status`."""
        if self.adapter:
            return f"Autoscaler: reads custom metrics from the adapter {self.adapter}"
        if self.problem:
            return f"Autoscaler: cannot read {self.url or 'Prometheus'}: {self.problem}"
        if not self.url:
            return "Autoscaler: not connected. Run `steer monitoring install`"
        return f"Autoscaler: connected to {self.url}"


async def connect(client: AsyncClient, url: str) -> list[str]:
    """Write the setting, and return warnings. Deleting the installation's namespace deletes it. Raises ApiError."""
    existing = await _secret(client)
    if existing is not None and not _is_ours(existing):
        await _disown(client, existing)
        return [f"the autoscaler keeps the Prometheus in the Secret {SECRET}, which this command did not set"]
    try:
        secret = setting.secret(await _with_full_service_name(client, url))
    except setting.InvalidConnectionError as error:
        await disconnect(client)
        return [f"the autoscaler cannot use --prometheus-url: {error}"]
    namespace = await client.get("namespaces", NAMESPACE)
    owner = {"apiVersion": "v1", "kind": "Namespace", "name": NAMESPACE, "uid": namespace["metadata"]["uid"]}
    secret["metadata"]["ownerReferences"] = [owner]
    await client.apply([secret], server_side=True, force=True, field_manager=FIELD_MANAGER, check=True)
    return []


async def disconnect(client: AsyncClient) -> bool:
    """Delete the setting if an installation wrote it, and return whether it did. Raises ApiError."""
    existing = await _secret(client)
    if existing is None:
        return False
    if not _is_ours(existing):
        await _disown(client, existing)
        return False
    await or_none(client.delete("secrets", setting.NAME, setting.NAMESPACE, uid=existing["metadata"]["uid"]))
    return True


async def connection(client: AsyncClient) -> Connection:
    """Read the setting. Raises ApiError."""
    adapter = ""
    for api in await client.list("apiservices"):
        if api["spec"].get("group") == "custom.metrics.k8s.io" and (service := api["spec"].get("service")):
            adapter = f"{service['namespace']}/{service['name']}"
    secret = await _secret(client)
    try:
        return Connection(setting.from_secret(secret).url if secret else "", adapter=adapter)
    except setting.InvalidConnectionError as error:
        return Connection(problem=f"the Secret {SECRET} is invalid: {error}", adapter=adapter)


async def dependants(client: AsyncClient) -> list[str]:
    """Return the autoscalers that use other metrics than CPU and memory, as NAMESPACE/NAME. Raises ApiError."""
    names = []
    for autoscaler in await client.list("autoscaling/v2/HorizontalPodAutoscaler", None):
        if any(metric["type"] in ("Pods", "Object", "External") for metric in autoscaler["spec"].get("metrics", ())):
            names.append(f"{autoscaler['metadata']['namespace']}/{autoscaler['metadata']['name']}")
    return names


def probe(cluster: ClusterConfig) -> tuple[int, str]:
    """Have a member query Prometheus. Return the status code, or 0 without an answer, and the error. Raises ConfigError."""
    server = urlsplit(server_of(cluster))
    tls = https.tls_context(cluster)
    member = http.client.HTTPSConnection(
        server.hostname or "", server.port or 443, timeout=PROBE_TIMEOUT_S, context=tls
    )
    try:
        with closing(member):
            member.request("GET", setting.PROBE_PATH, headers=https.token_header(cluster))
            response = member.getresponse()
            return response.status, "" if response.status == 200 else json.load(response)["message"]
    except (OSError, http.client.HTTPException, ValueError, KeyError) as error:
        return 0, f"no answer from {server.netloc}: {error}"


async def _with_full_service_name(client: AsyncClient, url: str) -> str:
    """Complete a host NAME or NAME.NAMESPACE that names a Service: Grafana resolves it, but a member does not.

    Raises ApiError, InvalidConnectionError.
    """
    connection = setting.parse(url)
    name, _, namespace = connection.host.partition(".")
    namespace = namespace or NAMESPACE
    if "." in namespace or ":" in name or await or_none(client.get("services", name, namespace)) is None:
        return url
    address = urlsplit(url)
    login, at, _ = address.netloc.rpartition("@")
    port = f":{address.port}" if address.port else ""
    return address._replace(netloc=f"{login}{at}{name}.{namespace}.svc{port}").geturl()


async def _secret(client: AsyncClient) -> Document | None:
    return await or_none(client.get("secrets", setting.NAME, setting.NAMESPACE))


def _is_ours(secret: Document) -> bool:
    return f"f:{setting.KEY}" in (fields_of_installation(secret) or {}).get("f:data", {})


async def _disown(client: AsyncClient, secret: Document) -> None:
    """Let a setting that a user has changed outlive the installation's namespace."""
    owners = secret["metadata"].get("ownerReferences", [])
    others = [owner for owner in owners if (owner["kind"], owner["name"]) != ("Namespace", NAMESPACE)]
    if others != owners:
        patch = {"metadata": {"ownerReferences": others}}
        await client.patch("secrets", setting.NAME, patch, setting.NAMESPACE, format="merge")

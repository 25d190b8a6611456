"""The check of routes that are served only because they are older than the rules between namespaces."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Final, NamedTuple

from steersman.document import Document, annotations_of
from steersman.types import KubeObject
from steersman_common.text.shell import shell_command
from steersman_control.ingress import ledger
from steersman_control.ingress.claims import SHARE_WITH, digest, listed
from steersman_control.ingress.rules import ALL, covering
from steersman_installer.upgradecheck.state import Affected, Cluster, label

KINDS: Final = (
    "ingresses.networking.k8s.io",
    "gateways.gateway.networking.k8s.io",
    "httproutes.gateway.networking.k8s.io",
    "grpcroutes.gateway.networking.k8s.io",
)
ROUTE_KINDS: Final = ("ingresses", "httproutes", "grpcroutes")
# The events that the leader keeps for as long as an exemption is in use.
OVERLAP: Final = ". It is served because both predate the upgrade"
BACKEND: Final = " is served only because it predates the upgrade: "


class _Tenant(NamedTuple):
    """An object on a domain where its namespace is older than the ledger."""

    document: Document
    domain: str

    @property
    def namespace(self) -> str:
        return str(self.document["metadata"]["namespace"])

    def shares_with(self, other: _Tenant) -> bool:
        trusted = {self.namespace, *listed(annotations_of(self.document).get(SHARE_WITH, ""))}
        return bool(trusted & {"*", other.namespace})


def ingress_exemptions(cluster: Cluster) -> Iterator[Affected]:
    """Find the overlaps and backends that would be refused, and what else the ledger's number 0 allows."""
    routes = {item["metadata"]["uid"]: item for kind in (*ROUTE_KINDS, "gateways") for item in cluster.all(kind)}
    for event in cluster.all("events"):
        if (route := routes.get(event["involvedObject"].get("uid"))) is not None:
            yield from _reported(event, route)
    tenants = list(_tenants(cluster))
    for tenant in tenants:
        domains = set(covering(tenant.domain))
        for other in tenants:
            if other.namespace != tenant.namespace and other.domain in domains:
                yield from _unreported(tenant, other)


def _reported(event: Document, route: Document) -> Iterator[Affected]:
    message, metadata = event.get("message", ""), event["metadata"]
    # An event outlives its cause by up to an hour. The leader records a deleted one again if it still applies.
    renew = shell_command("steer delete event {}", metadata["name"], namespace=metadata["namespace"])
    if OVERLAP in message:
        namespace = message.partition(" conflicts with ")[0].rpartition(" ")[2]
        share = _share(route, namespace)
        yield Affected(f"{_label(route)} overlaps a route of namespace {namespace}: {share} && {renew}", breaks=True)
    elif BACKEND in message:
        backend, _, reason = message.partition(BACKEND)
        advice = f"Allow it in the NetworkPolicies or remove it, and run `{renew}`"
        if "are not applied" in reason:  # that release keeps this exemption even if a policy allows the address
            advice = "Once a policy allows its address and port, ignore this check"
        yield Affected(f"{_label(route)} reaches {backend}, although {reason}. {advice}", breaks=True)


def _unreported(tenant: _Tenant, other: _Tenant) -> Iterator[Affected]:
    """Judge an object against another namespace's object on the same domain or a wider one."""
    spec, route = tenant.document["spec"], _label(tenant.document)
    if other.domain != tenant.domain and not tenant.shares_with(other) and not _serves_every_path(tenant):
        effect = f"its other paths of {tenant.domain} would no longer go to {_label(other.document)}"
        yield Affected(f"{route}: {effect}: {_share(tenant.document, other.namespace)}", breaks=True)
    has_certificate = any(tenant.domain in entry.get("hosts", ()) for entry in spec.get("tls", ()))
    if has_certificate and other.domain != ALL and not other.shares_with(tenant):
        effect = f"an automatic certificate for {tenant.domain} would not be renewed"
        yield Affected(f"{route}: {effect}: {_share(other.document, tenant.namespace)}")


def _serves_every_path(tenant: _Tenant) -> bool:
    rules = (rule for rule in tenant.document["spec"].get("rules", ()) if rule.get("host") == tenant.domain)
    paths = (path for rule in rules for path in rule.get("http", {}).get("paths", ()))
    return any(path.get("path", "/") == "/" and path["pathType"] != "Exact" for path in paths)


def _tenants(cluster: Cluster) -> Iterator[_Tenant]:
    seniority: dict[str, int] = {}
    for config_map in cluster.all("configmaps"):
        if (config_map["metadata"]["namespace"], config_map["metadata"]["name"]) == (ledger.NAMESPACE, ledger.NAME):
            seniority = json.loads(config_map["data"][ledger.KEY]).get("seniority", {})
    listeners = [listener for gateway in cluster.all("gateways") for listener in gateway["spec"]["listeners"]]
    for kind in ROUTE_KINDS:
        for document in cluster.all(kind):
            spec = document["spec"]
            if kind == "ingresses":
                domains = [rule.get("host") or ALL for rule in spec.get("rules") or [{}]]
            else:
                domains = spec.get("hostnames") or [listener.get("hostname") or ALL for listener in listeners]
            for domain in set(domains):
                if seniority.get(digest(document["metadata"]["namespace"], domain)) == 0:
                    yield _Tenant(document, domain)


def _label(document: Document) -> str:
    return label(document["kind"], KubeObject.from_dict(document))


def _share(document: Document, namespace: str) -> str:
    """Return the command that adds a namespace to those that an object shares its hosts with."""
    metadata = document["metadata"]
    namespaces = dict.fromkeys((*listed(annotations_of(document).get(SHARE_WITH, "")), namespace))
    target, annotation = f"{document['kind'].lower()}/{metadata['name']}", f"{SHARE_WITH}={','.join(namespaces)}"
    return shell_command("steer annotate {} --overwrite {}", target, annotation, namespace=metadata["namespace"])

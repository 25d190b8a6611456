"""Converts a service's `x-ports`, in Uncloud's syntax, to objects that publish it under host names with HTTPS. Pure.

Each host gets an Ingress and a certificate of its own, so that a host which is refused or has no DNS record affects no
other. The Ingresses lead to a second Service, which has only the ready pods.

The Ingresses hold requests. After `stop`, requests get 503 at once, but with `mode: global` only when the limit is over.

What we cannot publish exactly as the file asks is not published at all.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_cli.compose.conversion import _isolation
from steersman_cli.compose.conversion._claims import SERVICE, object_name
from steersman_cli.compose.conversion._isolation import Labelled
from steersman_cli.compose.conversion.notes import Notes
from steersman_cli.compose.loading.project import CADDY_KEY, PORTS_KEY, Project
from steersman_common.annotations import ACME_ENABLED
from steersman_common.components.ingressclass import CLASS
from steersman_common.network.holding import HOLD_REQUESTS
from steersman_common.network.ingressproxy import POD_LABELS
from steersman_common.pods.compose import HOSTS_SUFFIX
from steersman_common.wellknown import FORCE_SSL_REDIRECT, NAMESPACE_NAME_LABEL

INGRESS_PREFIX: Final = "x-ports."  # followed by the host
_MAX_HOST_LENGTH: Final = 253 - len(INGRESS_PREFIX)
_LABEL: Final = re.compile(r"[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?")
_PORT: Final = re.compile(r"[0-9]{1,5}")
_PROXIES: Final = {
    "namespaceSelector": {"matchLabels": {NAMESPACE_NAME_LABEL: "ingress-nginx"}},
    "podSelector": {"matchLabels": POD_LABELS},
}
_ANNOTATIONS: Final = {
    ACME_ENABLED: "true",
    HOLD_REQUESTS: "30s",
    FORCE_SSL_REDIRECT: "true",
}
_UNCONFIRMED: Final = (
    "an earlier version of steer started this project, and did not publish it. To make it public, run `steer compose up "
    "--publish` once"
)


class Host(NamedTuple):
    name: str
    port: int  # of the container


def parse(entry: object) -> Host:
    """Read HOST:PORT/https. The protocol is optional, and 443 may stand before the port. Raises ValueError."""
    if not isinstance(entry, str):
        raise ValueError("write each entry as app.example.com:8000/https")
    if "@" in entry:
        raise ValueError("@host is not supported: use `ports`")
    address, _, protocol = entry.partition("/")
    if protocol not in ("", "https"):
        raise ValueError("only https is supported: use `ports` for other protocols")
    *front, port = address.split(":")
    if not front or not front[0] or _PORT.fullmatch(front[0]):
        raise ValueError("it needs a host name, as in app.example.com:8000/https")
    host, *published = front
    if published not in ([], ["443"]):
        raise ValueError("a host is published only on port 443")
    if not _PORT.fullmatch(port) or not 0 < int(port) < 1 << 16:
        raise ValueError("the container's port must be a number from 1 to 65535")
    labels = host.lower().split(".")
    is_name = len(labels) > 1 and all(map(_LABEL.fullmatch, labels)) and not labels[-1].isdecimal()
    if not is_name or len(host) > _MAX_HOST_LENGTH:
        raise ValueError("the host must be a DNS name such as app.example.com, without a wildcard")
    return Host(host.lower(), int(port))


def plan(project: Project, notes: Mapping[str, Notes], *, confirmed: bool) -> dict[str, list[Host]]:
    """Return the hosts of each service, and note what is not published.

    Until the user has `confirmed`, nothing is published and nothing is refused, because earlier versions ignored the keys.
    """
    entries = {name: service[PORTS_KEY] for name, service in project.services.items() if service.get(PORTS_KEY)}
    with_caddy = [name for name, service in project.all_services.items() if service.get(CADDY_KEY)]
    for name in notes.keys() & with_caddy:
        notes[name].leave_out("Caddy's configuration is not supported: use an Ingress", CADDY_KEY)
    taken: dict[str, str] = {}
    hosts: dict[str, list[Host]] = {}
    for name, listed in entries.items():
        problems = []
        if with_caddy:
            location = project.line("services", with_caddy[0], CADDY_KEY)
            where = f"service {with_caddy[0]}{location and f' ({location})'}"
            problems.append(f"nothing is published, because the {CADDY_KEY} of {where} may restrict access")
        elif obstacle := _obstacle(project, name):
            problems.append(obstacle)
        else:
            hosts[name], problems = _hosts_of(name, listed, taken)
        for problem in problems:
            notes[name].leave_out(problem, PORTS_KEY, unsafe=confirmed)
        if hosts.get(name) and not confirmed:
            notes[name].leave_out(_UNCONFIRMED, PORTS_KEY)
    return hosts if confirmed else {}


def _obstacle(project: Project, name: str) -> str:
    """Say why no visitor may reach a service, or return ""."""
    service = project.services[name]
    networks = set(service.get("networks") or ())
    if networks and networks == _isolation.internal_networks(project.document, networks):
        return "a service that is only on internal networks is not published"
    if owner := project.owners(name).get("network"):
        return f"the service uses the network of {owner}: move {PORTS_KEY} there"
    if service.get("network_mode") == "none":
        return "a service without a network cannot be published"
    return ""


def _hosts_of(name: str, entries: object, taken: dict[str, str]) -> tuple[list[Host], list[str]]:
    """Return a service's hosts, and the problems of its other entries. `taken` has the service of each host so far."""
    if not isinstance(entries, list):
        return [], ["it must be a list, such as [app.example.com:8000/https]"]
    hosts: list[Host] = []
    problems = []
    for entry in entries:
        try:
            host = parse(entry)
        except ValueError as error:
            problems.append(f"{entry!r} is not published: {error}")
            continue
        if host.name not in taken:
            taken[host.name] = name
            hosts.append(host)
        elif host not in hosts:
            problems.append(f"{entry!r} is not published: the host already leads to service {taken[host.name]}")
    return hosts, problems


def backend_name(service: str) -> str:
    """The name of the Service and the NetworkPolicy behind a service's hosts."""
    return f"{object_name(service)[:55].rstrip('-')}{HOSTS_SUFFIX}"


def host_of(ingress: Document) -> str:
    return str(ingress["metadata"]["name"]).removeprefix(INGRESS_PREFIX)


def secret_of(host: str) -> str:
    return f"{host}-tls"


def objects(name: str, hosts: list[Host], selector: Document, labelled: Labelled, *, isolated: bool) -> list[Document]:
    """Build the Service, the policy that admits the proxies if the service is `isolated`, and the Ingresses."""
    if not hosts:
        return []
    ports = sorted({host.port for host in hosts})
    backend = labelled("v1", "Service", backend_name(name))
    backend["spec"] = {"selector": selector, "ports": [{"name": f"port-{port}", "port": port} for port in ports]}
    documents = [backend]
    if isolated:
        policy = labelled("networking.k8s.io/v1", "NetworkPolicy", backend_name(name))
        rule = {"from": [_PROXIES], "ports": [{"port": port, "protocol": "TCP"} for port in ports]}
        policy["spec"] = {"podSelector": {"matchLabels": selector}, "policyTypes": ["Ingress"], "ingress": [rule]}
        documents.append(policy)
    return [*documents, *(_ingress(name, host, labelled) for host in hosts)]


def _ingress(name: str, host: Host, labelled: Labelled) -> Document:
    ingress = labelled("networking.k8s.io/v1", "Ingress", INGRESS_PREFIX + host.name)
    ingress["metadata"]["labels"][SERVICE] = name
    ingress["metadata"]["annotations"] = dict(_ANNOTATIONS)
    backend = {"service": {"name": backend_name(name), "port": {"number": host.port}}}
    ingress["spec"] = {
        "ingressClassName": CLASS,  # another controller would ignore the redirect
        "tls": [{"hosts": [host.name], "secretName": secret_of(host.name)}],
        "rules": [{"host": host.name, "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}],
    }
    return ingress

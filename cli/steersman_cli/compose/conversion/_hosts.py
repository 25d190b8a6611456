"""Converts a service's `x-ports` to objects that publish it under host names with HTTPS.

Each host gets an Ingress and a certificate of its own, so that a host which is refused or has no DNS record affects no
other. The Ingresses lead to a second Service, which has only the ready pods.

The Ingresses hold requests. After `stop`, requests get 503 at once.

What we cannot publish exactly as the file asks is not published at all. A restriction covers its whole host, whichever
entry has it, and also if that entry's service is inactive. So a host is not published while an entry that may restrict
it has a mistake.
"""

from __future__ import annotations

# Most projects publish no host.
__lazy_modules__ = ["steersman_cli.compose.conversion", "steersman_common.components.ingressclass"]

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion import _ingresses, _isolation, _logins, _xports
from steersman_cli.compose.conversion._claims import SERVICE
from steersman_cli.compose.conversion._ingresses import INGRESS_PREFIX
from steersman_cli.compose.conversion._isolation import Labelled
from steersman_cli.compose.conversion._names import backend_name
from steersman_cli.compose.conversion._xports import Host
from steersman_cli.compose.conversion.notes import Notes
from steersman_cli.compose.loading.project import CADDY_KEY, PORTS_KEY, Project
from steersman_common.annotations import ACME_ENABLED
from steersman_common.components.ingressclass import CLASS
from steersman_common.network.holding import HOLD_REQUESTS
from steersman_common.network.ingressproxy import POD_LABELS
from steersman_common.wellknown import FORCE_SSL_REDIRECT, NAMESPACE_NAME_LABEL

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
_EVERY_HOST: Final = "*"


@dataclass(frozen=True, slots=True)
class Publication:
    """What a project's `x-ports` publish.

    Attributes:
        hosts: by service. Each has the restrictions of its whole host.
        ports: by service, the entries that stand for `ports`.
        logins: the Secrets of the hosts' logins.
    """

    hosts: dict[str, list[Host]] = field(default_factory=dict)
    ports: dict[str, list[Document]] = field(default_factory=dict)
    logins: dict[str, Document] = field(default_factory=dict)

    def added_to(self, project: Project) -> Project:
        """Return the project with the further `ports`."""
        for name, ports in self.ports.items():
            project = project.with_service(name, ports=[*(project.services[name].get("ports") or ()), *ports])
        return project


def plan(project: Project, notes: Mapping[str, Notes], labelled: Labelled, *, confirmed: bool) -> Publication:
    """Decide what is published, and note what is not.

    Until the user has `confirmed`, nothing is published and nothing is refused, because earlier versions ignored the keys.
    """
    planner = _Planner(project, labelled)
    for name, service in project.services.items():
        if service.get(CADDY_KEY):
            notes[name].leave_out("Caddy's configuration is not supported: use the long form of x-ports", CADDY_KEY)
        for problem in dict.fromkeys(planner.publish(name)):
            notes[name].leave_out(problem, PORTS_KEY, unsafe=confirmed)
        if not confirmed and name in (*planner.publication.hosts, *planner.publication.ports):
            notes[name].leave_out(_UNCONFIRMED, PORTS_KEY)
        for difference in planner.inherited(name) if confirmed else ():
            notes[name].change(difference, PORTS_KEY)
    return planner.publication if confirmed else Publication()


class _Planner:
    """Reads the entries of all services first, because any of them may restrict a host of another."""

    def __init__(self, project: Project, labelled: Labelled) -> None:
        self.publication = Publication()
        self._project = project
        self._labelled = labelled
        self._entries: dict[str, list[Host | Document]] = {}  # the valid ones, by service
        self._mistakes: dict[str, list[str]] = {}  # by service
        self._doubts: dict[str, str] = {}  # by host: why its restrictions are unknown
        self._restricted: dict[str, Host] = {}  # by host: `allow` and `login` are the whole host's
        self._secrets: dict[str, Document] = {}  # by login
        self._taken: dict[tuple[str, str], tuple[str, int]] = {}  # the service and port of each host and path
        for name, service in project.all_services.items():
            self._read(name, service)

    def _read(self, name: str, service: Document) -> None:
        entries, mistakes = self._entries.setdefault(name, []), self._mistakes.setdefault(name, [])
        if service.get(CADDY_KEY):
            self._doubt(_EVERY_HOST, name, CADDY_KEY)
        listed = service.get(PORTS_KEY) or []
        if not isinstance(listed, list):
            mistakes.append("it must be a list, such as [app.example.com:8000/https]")
            if isinstance(listed, dict):
                self._doubt(_EVERY_HOST, name, PORTS_KEY)
            return
        for entry in listed:
            try:
                parsed = _xports.parse(entry)
                if isinstance(parsed, Host):
                    self._restrict(parsed)
                entries.append(parsed)
            except ValueError as error:
                title = repr(entry)
                if isinstance(entry, dict):  # it may hold a password by mistake
                    host = _host_in(entry)
                    self._doubt(host or _EVERY_HOST, name, PORTS_KEY)
                    title = host or "an entry"
                mistakes.append(f"{title} is not published: {error}")

    def _doubt(self, host: str, service: str, key: str) -> None:
        location = self._project.line("services", service, key)
        self._doubts.setdefault(
            host, f"the {key} of service {service}{location and f' ({location})'} may restrict access"
        )

    def _restrict(self, host: Host) -> None:
        """Add an entry's restrictions to those of its host. Raises ValueError."""
        known = self._restricted.get(host.name, host)
        for key, own, other in (("allow", host.allow, known.allow), ("login", host.login, known.login)):
            if own and other and own != other:
                raise ValueError(f"another entry gives this host another {key}, but each covers the whole host")
        if host.login and host.login not in self._secrets:
            definitions = self._project.document.get("secrets") or {}
            self._secrets[host.login] = _logins.secret(host.login, definitions, self._labelled)
        self._restricted[host.name] = host._replace(allow=host.allow or known.allow, login=host.login or known.login)

    def publish(self, name: str) -> Iterator[str]:
        """Add a service's entries to the publication, and yield why some are not published."""
        yield from self._mistakes[name]
        if self._entries[name] and (obstacle := _obstacle(self._project, name)):
            yield obstacle
            return
        for entry in self._entries[name]:
            if not isinstance(entry, Host):
                self.publication.ports.setdefault(name, []).append(entry)
            elif problem := self._add_host(name, entry):
                yield f"{entry.name}{entry.path.rstrip('/')} is not published, because {problem}"

    def _add_host(self, name: str, host: Host) -> str | None:
        """Return why a host cannot be published, or else add it."""
        if doubt := self._doubts.get(host.name) or self._doubts.get(_EVERY_HOST):
            return doubt
        if taken := self._taken.get((host.name, host.path)):
            return None if taken == (name, host.port) else f"it already leads to port {taken[1]} of service {taken[0]}"
        self._taken[host.name, host.path] = (name, host.port)
        whole = self._restricted[host.name]
        self.publication.hosts.setdefault(name, []).append(host._replace(allow=whole.allow, login=whole.login))
        if whole.login:
            self.publication.logins[whole.login] = self._secrets[whole.login]
        return None

    def inherited(self, name: str) -> Iterator[str]:
        """Name the restrictions that a service's paths have only because of another path."""
        written = [entry for entry in self._entries[name] if isinstance(entry, Host)]
        for host in self.publication.hosts.get(name, ()):
            own = [entry for entry in written if (entry.name, entry.path) == (host.name, host.path)]
            for key in ("allow", "login"):
                if getattr(host, key) and not any(getattr(entry, key) for entry in own):
                    yield f"the {key} of another path covers all of {host.name}, including {host.path}"


def _host_in(entry: Document) -> str | None:
    try:
        return _xports.host_name(entry.get("host"))
    except ValueError:
        return None


def _obstacle(project: Project, name: str) -> str | None:
    """Say why no visitor may reach a service."""
    service = project.services[name]
    networks = set(service.get("networks") or ())
    if networks and networks == _isolation.internal_networks(project.document, networks):
        return "a service that is only on internal networks is not published"
    if owner := project.owners(name).get("network"):
        return f"the service uses the network of {owner}: move {PORTS_KEY} there"
    if service.get("network_mode") == "none":
        return "a service without a network cannot be published"
    return None


def objects(name: str, hosts: list[Host], selector: Document, labelled: Labelled, *, isolated: bool) -> list[Document]:
    """Build the Service, the policy that admits the proxies if the service is `isolated`, and its shares of Ingresses."""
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
    return [*documents, *_ingresses.joined(_ingress(name, host, labelled) for host in hosts).values()]


def _ingress(name: str, host: Host, labelled: Labelled) -> Document:
    ingress = labelled("networking.k8s.io/v1", "Ingress", INGRESS_PREFIX + host.name)
    ingress["metadata"]["labels"][SERVICE] = name
    ingress["metadata"]["annotations"] = dict(_ANNOTATIONS)
    backend = {"service": {"name": backend_name(name), "port": {"number": host.port}}}
    path = {"path": host.path, "pathType": "Prefix", "backend": backend}
    ingress["spec"] = {
        "ingressClassName": CLASS,  # another controller would ignore the redirect
        "tls": [{"hosts": [host.name], "secretName": _ingresses.secret_of(host.name)}],
        "rules": [{"host": host.name, "http": {"paths": [path]}}],
    }
    login = _logins.secret_name(host.login) if host.login else None
    return _ingresses.restricted(ingress, _ingresses.Restrictions(host.allow, login))

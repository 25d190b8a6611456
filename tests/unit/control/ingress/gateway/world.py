"""Objects of the Gateway API as people write them, and what becomes of requests and statuses."""

from __future__ import annotations

from base64 import b64encode
from typing import Any

import msgspec
import yaml

from steersman.types import ConfigMap, Secret, Service
from steersman.types.proxy import Route
from steersman_control.ingress import assembly
from steersman_control.ingress.gateway.addresses import Addressing
from steersman_control.ingress.gateway.listeners import holds
from steersman_control.ingress.gateway.translation import GatewayInputs, Translator
from steersman_control.ingress.gateway.views import KINDS, GatewayObject
from steersman_control.ingress.ownership import Ownership
from steersman_control.ingress.ports import merged
from steersman_control.ingress.takenports import PortUsers
from tests.unit.control.ingress.asking import choose

VIEWS = {kind.KIND: kind for kind in (*KINDS, Service, Secret, ConfigMap)}
PEM = b64encode(b"-----BEGIN CERTIFICATE-----").decode()
BASE = f"""
kind: GatewayClass
metadata: {{name: steersman}}
spec: {{controllerName: steersman.io/gateway}}
---
kind: Service
metadata: {{name: web, namespace: default}}
spec: {{ports: [{{port: 80}}]}}
---
kind: Service
metadata: {{name: other, namespace: default}}
spec: {{ports: [{{port: 80}}]}}
---
kind: Service
metadata: {{name: far, namespace: elsewhere}}
spec: {{ports: [{{port: 80}}]}}
---
kind: Secret
metadata: {{name: cert, namespace: default}}
data: {{tls.crt: {PEM}, tls.key: {PEM}}}
---
kind: Secret
metadata: {{name: cert, namespace: elsewhere}}
data: {{tls.crt: {PEM}, tls.key: {PEM}}}
"""
HTTPS = "name: https, port: 443, protocol: HTTPS, hostname: a.example, tls: {certificateRefs: [{name: cert}]}"
POLICY = """---
kind: BackendTLSPolicy
metadata: {name: tls}
spec: {targetRefs: [{group: "", kind: Service, name: web}], validation: {hostname: web.example, wellKnownCACertificates: System}}
"""


class Translated:
    """What the objects of some manifests come to."""

    def __init__(
        self,
        *manifests: str,
        claims: dict | None = None,
        addresses: tuple[str, ...] = ("192.0.2.1",),
        pool: bool = False,
        proxy_ports: dict | None = None,
        after: Translated | None = None,
        port_users: PortUsers | None = None,
        private_addresses: tuple[str, ...] = (),
    ) -> None:
        self.objects: dict[type, list[Any]] = {}
        documents = [one for text in (BASE, *manifests) for one in yaml.safe_load_all(text) if one]
        for number, document in enumerate(documents):
            document["metadata"] = {
                "namespace": "default",
                "generation": 1,
                "creationTimestamp": f"2026-01-01T00:00:{number:02}Z",
                **document["metadata"],
            }
            kind = VIEWS[document["kind"]]
            if kind.KIND == "GatewayClass":
                del document["metadata"]["namespace"]
            self.objects.setdefault(kind, []).append(msgspec.convert(document, kind))
        held = {(kind.KIND, one.key): one for kind, objects in self.objects.items() for one in objects}
        labels = {"default": {"team": "a"}, "elsewhere": {"team": "b"}}
        gateway = {kind: objects for kind, objects in self.objects.items() if issubclass(kind, GatewayObject)}
        addressing = Addressing(
            addresses,
            private_addresses,
            public=addresses,
            has_pool=pool,
            proxy_ports=proxy_ports or {},
            services=port_users or PortUsers(),
        )
        world = GatewayInputs(
            gateway,
            lambda kind, key: held.get((kind, key)),
            labels,
            addressing,
            claims or {},
            held_listeners=after and holds(after.outcome.listeners),
        )
        self.inputs = world
        self.outcome = Translator().translate(world, "2026-02-02T00:00:00Z")
        self.ports = {(port.protocol, port.number): port for port in merged(self.outcome.ports)}
        self.tables: dict[str, dict[str, tuple[Route, ...]]] = {}
        ownership = Ownership(self.outcome.claims, {}, None)
        tables, _ = assembly.combine([], self.outcome, ownership)
        self.hosts = assembly.routes_by_host(tables, ownership, (), self.outcome.listener_domains)
        for key, routes in self.hosts.items():
            table, _, domain = key.partition("/")
            self.tables.setdefault(table, {})[domain] = routes

    def ask(self, url: str, *, method: str = "GET", port: int = 0, at: str = "", **headers: str) -> Route | None:
        """`at` names the Gateway at whose own address the request arrives."""
        scheme, _, rest = url.partition("://")
        host, slash, path = rest.partition("/")
        number = port or (443 if scheme == "https" else 80)
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        table = f"{scheme}-{number}" + (f".default.{at}" if at else "")
        return choose(self.tables.get(table, {}), host, slash + path, method, headers)

    def status(self, kind: str, name: str) -> dict[str, Any]:
        return next(status for obj, status in self.outcome.statuses if (obj.KIND, obj.name) == (kind, name))

    def reasons(self, kind: str, name: str, listener: str = "") -> dict[str, str]:
        """ "True/Accepted" by type of condition: the object's, its listener's, or those at its first parent."""
        status = self.status(kind, name)
        if listener:
            status = next(one for one in status["listeners"] if one["name"] == listener)
        holder = next(iter(status.get("parents") or status.get("ancestors") or [status]))
        return {one["type"]: f"{one['status']}/{one['reason']}" for one in holder["conditions"]}


def gateway(*listeners: str, name: str = "edge", annotations: Any = None, status: Any = None, **spec: Any) -> str:
    found = [yaml.safe_load(f"{{{listener}}}") for listener in listeners]
    document = {
        "kind": "Gateway",
        "metadata": {"name": name, "annotations": annotations or {}},
        "status": status or {},
        "spec": {"gatewayClassName": "steersman", "listeners": found, **spec},
    }
    return "---\n" + yaml.safe_dump(document)


def route(
    spec: str, *, kind: str = "HTTPRoute", name: str = "web", namespace: str = "default", parent: str = "name: edge"
) -> str:
    metadata = {"name": name, "namespace": namespace}
    body = {"parentRefs": [yaml.safe_load(f"{{{parent}}}")], **yaml.safe_load(spec)}
    return "---\n" + yaml.safe_dump({"kind": kind, "metadata": metadata, "spec": body})


HTTP = "name: http, port: 80, protocol: HTTP"
TO_WEB = "rules: [{backendRefs: [{name: web, port: 80}]}]"

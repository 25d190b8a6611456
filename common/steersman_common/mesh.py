"""Which Services are in the mesh, and their mesh settings. Pure.

    label steersman.io/mesh: enabled     of a Namespace: all of its Services; of a Service: this one
                             strict      likewise, and their pods take connections from the mesh alone
                             disabled    of a Service: not this one

A Service without an address of its own is not in it: its clients choose a pod by themselves.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from steersman.types import Service
from steersman.types.core import ServicePort

LABEL: Final = "steersman.io/mesh"
ENABLED, STRICT = "enabled", "strict"
MODES: Final = {mode: mode for mode in (ENABLED, STRICT)}
API: Final = "default/kubernetes"  # pods must reach it whatever becomes of proxies

# Annotations of a Service: how many requests may be in flight to its pods, from each node; and after how many errors in
# a row a pod is left out for a while ("0": never).
MAX_REQUESTS: Final = "steersman.io/max-requests"
EJECT_AFTER: Final = "steersman.io/eject-after"
USUAL_EJECT_AFTER: Final = 5
_MAX_DIGITS: Final = 9  # of both numbers, which have 32 bits in Envoy

# What a port says that it speaks, by its appProtocol or by how its name begins.
HTTP: Final = frozenset(("http", "http2", "h2c", "grpc", "ws", "kubernetes.io/h2c", "kubernetes.io/ws"))
OTHERS: Final = frozenset(("https", "tcp", "tls"))
HTTP_PORTS: Final = frozenset((80, 8000, 8008, 8080))  # for ports that declare nothing


def mode(service: Service, labels: Mapping[str, str]) -> str:
    """ENABLED, STRICT, or "" for a Service that is not in the mesh; `labels` are its namespace's."""
    spec = service.spec
    if service.headless or not spec.cluster_ip or spec.type == "ExternalName" or service.key == API:
        return ""
    return MODES.get(service.metadata.labels.get(LABEL) or labels.get(LABEL, ""), "")


def carries_http(port: ServicePort) -> bool:
    """Whether requests can be told apart on a port."""
    spoken = port.app_protocol or port.name.partition("-")[0]
    return port.protocol == "TCP" and (
        spoken in HTTP or (port.app_protocol is None and spoken not in OTHERS and port.port in HTTP_PORTS)
    )


def table(service: str, port: int, consumer: str = "") -> str:
    """The name of the routes for a port of a Service ("namespace/name"), or of those for one namespace's clients."""
    namespace, _, name = service.partition("/")
    return f"mesh-{namespace}.{name}-{port}" + (f"@{consumer}" if consumer else "")


def consumer_of(name: str) -> str:
    """The namespace whose clients a table is for; "": all clients."""
    return name.partition("@")[2]


def is_table(name: str) -> bool:
    """Whether a table of routes belongs to the mesh, and not to Ingresses and Gateways."""
    return name.startswith("mesh-")


def count(service: Service, annotation: str, default: int) -> int:
    """What an annotation says; the default, if that is not a number that Envoy accepts."""
    text = service.metadata.annotations.get(annotation, "")
    return int(text) if text.isascii() and text.isdigit() and len(text) <= _MAX_DIGITS else default


def identity(domain: str, namespace: str, account: str) -> str:
    """A service account's name in certificates (SPIFFE)."""
    return f"spiffe://{domain}/ns/{namespace}/sa/{account}"

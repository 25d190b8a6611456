"""Which Services are in the mesh, and their mesh settings. Pure.

The label steersman.io/mesh applies to one Service, or to all Services of a Namespace:

    enabled     the Service is in the mesh
    strict      in addition, its pods accept connections only from the mesh
    disabled    the Service opts out of its Namespace's setting

A Service without a cluster IP is never in the mesh, because its clients choose a pod themselves.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from steersman.types import Service
from steersman.types.core import ServicePort
from steersman_common.wellknown import H2C_PROTOCOL

LABEL: Final = "steersman.io/mesh"
ENABLED, STRICT, DISABLED = "enabled", "strict", "disabled"
MODES: Final = {mode: mode for mode in (ENABLED, STRICT)}
READY: Final = "MeshReady"  # the Node condition that means that the node's proxy serves the mesh
API: Final = "default/kubernetes"  # never in the mesh: pods must reach it even if the proxies fail

# Annotations of a Service: the limit of concurrent requests from each node, and the number of consecutive errors after
# which a pod is temporarily ejected ("0": never).
MAX_REQUESTS: Final = "steersman.io/max-requests"
EJECT_AFTER: Final = "steersman.io/eject-after"
USUAL_EJECT_AFTER: Final = 5
_MAX_DIGITS: Final = 9  # so that numeric settings fit Envoy's 32-bit fields

# The protocols that a port can declare with its appProtocol or the prefix of its name.
HTTP: Final = frozenset(("http", "http2", "h2c", "grpc", "ws", H2C_PROTOCOL, "kubernetes.io/ws"))
OTHERS: Final = frozenset(("https", "tcp", "tls"))
HTTP_PORTS: Final = frozenset((80, 8000, 8008, 8080))  # assumed to be HTTP if the port declares no protocol


def mode(service: Service, labels: Mapping[str, str]) -> str:
    """ENABLED, STRICT, or "" for a Service that is not in the mesh; `labels` are its namespace's."""
    spec = service.spec
    if service.headless or not spec.cluster_ip or spec.type == "ExternalName" or service.key == API:
        return ""
    return MODES.get(service.metadata.labels.get(LABEL) or labels.get(LABEL, ""), "")


def carries_http(port: ServicePort) -> bool:
    """Whether the mesh treats a port's traffic as HTTP."""
    declared = port.app_protocol or port.name.partition("-")[0]
    return port.protocol == "TCP" and (
        declared in HTTP or (port.app_protocol is None and declared not in OTHERS and port.port in HTTP_PORTS)
    )


def table(service: str, port: int, consumer: str = "") -> str:
    """Name the route table for a port of a Service ("namespace/name"), optionally for one client namespace."""
    namespace, _, name = service.partition("/")
    return f"mesh-{namespace}.{name}-{port}" + (f"@{consumer}" if consumer else "")


def consumer_of(name: str) -> str:
    """Return the namespace whose clients use a route table, or "" if all clients use it."""
    return name.partition("@")[2]


def is_table(name: str) -> bool:
    """Whether a table of routes belongs to the mesh, and not to Ingresses and Gateways."""
    return name.startswith("mesh-")


def count(service: Service, annotation: str, default: int) -> int:
    """Parse a numeric annotation. Return the default if it is missing or is not a number that Envoy accepts."""
    text = service.metadata.annotations.get(annotation, "")
    return int(text) if text.isascii() and text.isdigit() and len(text) <= _MAX_DIGITS else default


def identity(domain: str, namespace: str, account: str) -> str:
    """Return a service account's SPIFFE ID."""
    return f"spiffe://{domain}/ns/{namespace}/sa/{account}"

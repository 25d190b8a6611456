"""The shared address of the proxies: a Service of type LoadBalancer whose endpoints are the nodes.

The Service exists while the proxies have shared ports. Ingresses use its load balancer address if it gets one, and the
nodes' addresses otherwise. With `externalTrafficPolicy: Local`, a connection goes to the proxy on the node where it
arrives, so the source IP is preserved.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec

from control.sessions.documents import Document
from steersman import ApiError, AsyncClient
from steersman.types.proxy import Port
from steersman_common.nodebalancer import PROXY_SERVICE

KEY: Final = PROXY_SERVICE
NAMESPACE, NAME = KEY.split("/")
MANAGED_BY: Final = "endpointslice.kubernetes.io/managed-by"


class ServicePort(NamedTuple):
    """A port of a Service, and the port of the proxies that it leads to."""

    protocol: str
    number: int
    target: int

    def document(self, **numbers: int) -> dict[str, Any]:
        return {"name": f"{self.protocol.lower()}-{self.number}", "protocol": self.protocol, **numbers}


def desired_objects(ports: Iterable[Port], nodes: Mapping[str, str]) -> tuple[dict[str, Any], ...]:
    """Return the shared Service and its EndpointSlice, or nothing if there are no shared ports."""
    shared = [ServicePort(port.protocol, port.number, port.number) for port in ports if not port.gateway]
    return documents({"name": NAME, "namespace": NAMESPACE}, shared, nodes) if shared else ()


def documents(
    metadata: Mapping[str, Any], ports: Sequence[ServicePort], nodes: Mapping[str, str]
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return a Service in front of the proxies, and its EndpointSlice. `nodes` has their addresses by name."""
    service = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": metadata,
        "spec": {
            "type": "LoadBalancer",
            "externalTrafficPolicy": "Local",
            "allocateLoadBalancerNodePorts": False,
            "ports": [port.document(port=port.number, targetPort=port.target) for port in ports],
        },
    }
    ready = {"ready": True, "serving": True, "terminating": False}
    endpoints = {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {
            **metadata,
            "labels": {"kubernetes.io/service-name": metadata["name"], MANAGED_BY: "steersman.io"},
        },
        "addressType": "IPv4",
        "endpoints": [
            {"addresses": [address], "nodeName": node, "conditions": ready} for node, address in sorted(nodes.items())
        ],
        "ports": [port.document(port=port.target) for port in ports],
    }
    return service, endpoints


def addresses(service: Document | None) -> tuple[str, ...]:
    """Return the Service's load balancer IPs."""
    status = msgspec.json.decode(service.raw).get("status", {}) if service is not None else {}
    return tuple(entry["ip"] for entry in status.get("loadBalancer", {}).get("ingress", ()) if entry.get("ip"))


async def delete(client: AsyncClient, namespace: str, name: str) -> None:
    """Delete a Service and its EndpointSlice, if they exist. Raises ApiError."""
    for kind in ("endpointslices", "services"):
        try:
            await client.delete(kind, name, namespace)
        except ApiError as error:
            if error.reason != "NotFound":
                raise


class ProxyService:
    """Reconciles the shared Service and its EndpointSlice."""

    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self._applied: tuple[dict[str, Any], ...] | None = None

    async def keep(self, documents: tuple[dict[str, Any], ...]) -> None:
        """Apply the documents, or delete both objects if there are none. Raises ApiError."""
        if documents == self._applied:
            return
        if documents:
            for result in await self._client.apply(documents):
                if result.error is not None:
                    raise result.error
        else:
            await delete(self._client, NAMESPACE, NAME)
        self._applied = documents

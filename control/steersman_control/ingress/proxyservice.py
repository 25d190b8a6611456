"""The shared address of the proxies: a Service of type LoadBalancer whose endpoints are the nodes.

The Service exists while the proxies have shared ports. Ingresses use its load balancer address if it gets one, and the
nodes' addresses otherwise. With `externalTrafficPolicy: Local`, a connection goes to the proxy on the node where it
arrives, so the source IP is preserved.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec

from steersman import AsyncClient
from steersman.clock import parse_time
from steersman.types.proxy import Port
from steersman_common.network.ipfamilies import IPV6, Family, family_of
from steersman_common.network.nodebalancer import PROXY_SERVICE
from steersman_common.notfound import or_none
from steersman_common.wellknown import SERVICE_NAME_LABEL, SLICE_MANAGED_BY
from steersman_control.sessions.documents import NodeDocument, RawObject

KEY: Final = PROXY_SERVICE
NAMESPACE, NAME = KEY.split("/")
SECOND_SLICE: Final = ".ipv6"  # the name suffix of the IPv6 slice, which no Service's name can have
SAME_OUTAGE_S: Final = 30  # nodes that lose the control plane together are not all marked as lost at once

NodeAddresses = Mapping[str, Sequence[str]]  # by node name: its address of each of the cluster's families, or ""


class ServicePort(NamedTuple):
    """A port of a Service, and the port of the proxies that it forwards to."""

    protocol: str
    number: int
    target: int

    def document(self, **numbers: int) -> dict[str, Any]:
        return {"name": f"{self.protocol.lower()}-{self.number}", "protocol": self.protocol, **numbers}


def reachable(nodes: Sequence[NodeDocument]) -> list[NodeDocument]:
    """Return the nodes that get traffic: those that are not lost, or else those that were lost last.

    If every node is silent, the fault is more likely at the control plane, and their proxies still serve. The Nodes
    alone decide, so a new leader gives the same answer.
    """
    live = [node for node in nodes if not node.lost]
    if live or not nodes:
        return live
    last = max(map(_lost_at, nodes))
    return [node for node in nodes if last - _lost_at(node) <= SAME_OUTAGE_S]


def _lost_at(node: NodeDocument) -> float:
    return parse_time(node.lost_since).timestamp() if node.lost_since else 0.0


def desired_objects(ports: Iterable[Port], nodes: NodeAddresses) -> tuple[dict[str, Any], ...]:
    """Return the shared Service and its EndpointSlice, or nothing if there are no shared ports."""
    shared = [ServicePort(port.protocol, port.number, port.number) for port in ports if not port.gateway]
    return documents({"name": NAME, "namespace": NAMESPACE}, shared, nodes) if shared else ()


def documents(
    metadata: Mapping[str, Any], ports: Sequence[ServicePort], nodes: NodeAddresses
) -> tuple[dict[str, Any], ...]:
    """Return a Service in front of the proxies, and its EndpointSlice of each family."""
    service: dict[str, Any] = {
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
    first = {node: addresses[0] for node, addresses in nodes.items()}
    second = {node: addresses[1] for node, addresses in nodes.items() if addresses[1:]}
    slices = [_slice(metadata, "", family_of("".join(first.values())), ports, first)]
    if second:
        service["spec"]["ipFamilyPolicy"] = "PreferDualStack"
        slices.append(_slice(metadata, SECOND_SLICE, IPV6, ports, second))
    return service, *slices


def _slice(
    metadata: Mapping[str, Any], suffix: str, family: Family, ports: Sequence[ServicePort], nodes: Mapping[str, str]
) -> dict[str, Any]:
    ready = {"ready": True, "serving": True, "terminating": False}
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {
            **metadata,
            "name": metadata["name"] + suffix,
            "labels": {SERVICE_NAME_LABEL: metadata["name"], SLICE_MANAGED_BY: "steersman.io"},
        },
        "addressType": family.name,
        "endpoints": [
            {"addresses": [address], "nodeName": node, "conditions": ready}
            for node, address in sorted(nodes.items())
            if address
        ],
        "ports": [port.document(port=port.target) for port in ports],
    }


def addresses(service: RawObject | None) -> tuple[str, ...]:
    """Return the Service's load balancer IPs."""
    status = msgspec.json.decode(service.raw).get("status", {}) if service is not None else {}
    return tuple(entry["ip"] for entry in status.get("loadBalancer", {}).get("ingress", ()) if entry.get("ip"))


async def delete(client: AsyncClient, namespace: str, name: str) -> None:
    """Delete a Service and its EndpointSlice, if they exist. Raises ApiError."""
    for kind, suffix in (("endpointslices", SECOND_SLICE), ("endpointslices", ""), ("services", "")):
        await or_none(client.delete(kind, name + suffix, namespace))


class ProxyService:
    """Reconciles the shared Service and its EndpointSlice."""

    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self._applied: tuple[dict[str, Any], ...] | None = None

    async def keep(self, documents: tuple[dict[str, Any], ...], *, exists: bool) -> None:
        """Apply the documents, or delete both objects if there are none. Raises ApiError."""
        if documents == self._applied and (exists or not documents):
            return
        if documents:
            for result in await self._client.apply(documents):
                if result.error is not None:
                    raise result.error
        else:
            await delete(self._client, NAMESPACE, NAME)
        self._applied = documents

"""Decides which resolved addresses Envoy may connect to for an ExternalName Service or an `auth-url`.

Envoy connects from the host, so it bypasses the NetworkPolicies and the strict mesh that protect this node's pods. A
route must therefore not reach another namespace's protected pods by any of their addresses. The route can name their
Service instead, which the control plane checks against the policies (`steersman_control.ingress.reach`). Pods on other nodes are
protected by those nodes.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from functools import cached_property
from typing import Any, Final

from steersman.types import ObjectMeta, Service
from steersman.types.proxy import Backend
from steersman_common.cluster.relocation import is_own_address
from steersman_common.network import destinations, mesh
from steersman_common.network.ipfamilies import canonical, pod_cidrs
from steersman_common.network.networkpolicies import Block
from steersman_node.envoy.mesh import Ranges

ANY_NODE: Final = ""  # the address placeholder for node ports and host ports


class Destinations:
    """Checks addresses against one snapshot of the node's objects. `objects` is indexed by kind and key."""

    def __init__(
        self, objects: Mapping[str, Mapping[str, Any]], is_own: Callable[[str], bool] = is_own_address
    ) -> None:
        self._objects = objects
        self._is_own = is_own

    def refusal(self, backend: Backend, text: str, port: int) -> str:
        """Return why a backend may not use an address, or "" if it may. The text completes "the address is …"."""
        origin, address = origin_of(backend), destinations.parse(text)
        if address is None:
            return "not an IP address"
        if not origin and backend.address in destinations.OWN_LISTENERS:
            return ""
        if destinations.is_exempt(address, self._namespace(origin).annotations):
            return ""
        if kind := destinations.special_purpose(address):
            return kind
        text = str(address)
        if text in self._pod_ranges:
            return "an address in the pod network"
        owners = self._protected.get((text, port), set())
        if (on_nodes := self._protected.get((ANY_NODE, port))) and (text in self._node_addresses or self._is_own(text)):
            owners = owners | on_nodes
        if owners - {origin}:
            return "an address of another namespace's pods, which a NetworkPolicy or the strict mesh protects"
        if backend.egress is not None and not any(
            Block(block.cidr, block.excepted).holds(text) for block in backend.egress
        ):
            return f"an address that the egress policies of namespace {origin} do not allow"
        return ""

    def _namespace(self, name: str) -> ObjectMeta:
        namespace = self._objects["Namespace"].get(name)
        return namespace.metadata if namespace is not None else ObjectMeta()

    @cached_property
    def _pod_ranges(self) -> Ranges:
        return Ranges(cidr for node in self._objects["Node"].values() for cidr in pod_cidrs(node))

    @cached_property
    def _node_addresses(self) -> Collection[str]:
        return {address.address for node in self._objects["Node"].values() for address in node.status.addresses}

    @cached_property
    def _protected(self) -> dict[tuple[str, int], set[str]]:
        """For each (address, port) that leads to protected pods, the namespaces of those pods."""
        isolated = {policy.namespace for policy in self._objects["NetworkPolicy"].values()}
        strict = set()
        protected: dict[tuple[str, int], set[str]] = {}
        for service in self._objects["Service"].values():
            if mesh.mode(service, self._namespace(service.namespace).labels) == mesh.STRICT:
                strict.add(service.namespace)
        for service in self._objects["Service"].values():
            if service.spec.selector and (service.namespace in isolated or service.namespace in strict):
                for place in _places(service):
                    protected.setdefault(place, set()).add(service.namespace)
        for pod in self._objects["Pod"].values():
            if not pod.spec.host_network and (pod.namespace in isolated or pod.namespace in strict):
                for container in (*pod.spec.init_containers, *pod.spec.containers):
                    for port in container.ports:
                        protected.setdefault((ANY_NODE, port.host_port), set()).add(pod.namespace)
        return protected


def origin_of(backend: Backend) -> str:
    """The namespace on whose behalf a backend is reached."""
    return backend.origin or backend.service.partition("/")[0]


def _places(service: Service) -> Iterator[tuple[str, int]]:
    """Yield each (address, port) at which a Service can be reached."""
    spec = service.spec
    balancers = (ingress.ip for ingress in service.status.load_balancer.ingress)
    addresses = [*filter(None, map(canonical, (spec.cluster_ip, *spec.cluster_ips, *spec.external_ips, *balancers)))]
    for port in spec.ports:
        yield from ((address, port.port) for address in addresses)
        yield ANY_NODE, port.node_port

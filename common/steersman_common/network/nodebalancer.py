"""How the leader and the agents agree on LoadBalancer Services that are served at the nodes' own addresses.

The leader lists each node and its ports in the Service's status, with `ipMode: Proxy`. An entry with `ipMode: VIP` would
be an address on which the host itself must not answer.
An agent reports the ports that its host uses in a condition of its Node, and never serves those.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar, Final

from steersman.types import Service
from steersman.types.meta import Condition
from steersman_common.nodes.conditionfields import ConditionFields

ENABLED: Final = "steersman.io/load-balancer-on-nodes"  # an annotation of the namespace kube-system: "true"
SERVED_BY_NODES: Final = "ServedByNodes"  # a Service's condition
# The reasons of that condition.
SERVED, PORT_CONFLICT, NO_NODE, OTHER_CONTROLLER = "Served", "PortConflict", "NoNode", "OtherController"
OTHER_ADDRESS: Final = "OtherAddressRequested"
PORTS_IN_USE: Final = "LoadBalancerPortsInUse"  # a Node's condition
PROXY_SERVICE: Final = "kube-system/ingress"  # has the ports of the proxies of Ingresses and Gateways
GATEWAY_NAME: Final = "gateway.networking.k8s.io/gateway-name"  # labels the Service of a Gateway's own address
GATEWAY_MANAGER: Final = "steersman-gateway"  # the label managed-by of such a Service, if the Gateway is ours
WEB_PORTS: Final = ("80/TCP", "443/TCP")
# Ports that the cluster itself needs on its hosts: SSH, the control plane's, the agent's, the mesh's.
# Port 9100 is left to node-exporter.
RESERVED_PORTS: Final = frozenset((22, 6443, 7443, 7444, 7445, 8472, 9100, 10248, 10250, 15001, 15006))


def port_name(number: int, protocol: str) -> str:
    return f"{number}/{protocol}"


def reserved_web_ports(service: Service) -> tuple[str, ...]:
    """Return both web ports if this is a Service of the proxies that has one of them, and otherwise none.

    Whoever had the other port would answer for the proxies' hosts, and could get certificates for them from an ACME CA.
    """
    if service.key != PROXY_SERVICE and GATEWAY_NAME not in service.metadata.labels:
        return ()
    has_web_port = any(port_name(port.port, port.protocol) in WEB_PORTS for port in service.spec.ports)
    return WEB_PORTS if has_web_port else ()


def condition_of(service: Service) -> Condition | None:
    """The condition that a Service has while the nodes' load balancer is responsible for it."""
    return next((condition for condition in service.status.conditions if condition.type == SERVED_BY_NODES), None)


def format_ports(ports: Iterable[str]) -> str:
    """The message of the condition `PORTS_IN_USE`."""
    return ", ".join(sorted(ports))


class PortsInUse(ConditionFields, frozen=True):
    """The ports of LoadBalancer Services that a node's host uses, such as "80/TCP"."""

    TYPE: ClassVar[str] = PORTS_IN_USE

    ports: tuple[str, ...]

"""Judges the address of a Service of type LoadBalancer."""

from __future__ import annotations

from enum import Enum, auto
from typing import Final, NamedTuple

from steersman.types import Service
from steersman_common.network import nodebalancer
from steersman_common.network.holders import held_ports
from steersman_control.controllers.network.loadbalancer import is_managed
from steersman_control.controllers.network.yielding import SERVED_BY_POOL, yield_condition
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.result import Health, Reason, waiting, wrong

ASSIGN_S: Final = 10  # the built-in controller assigns an address at once. Others seldom take much longer.
FAILURES: Final = ("AllocationFailed", "NoLoadBalancerAddresses")  # reasons of events; only the leader knows the pool


class Case(Enum):
    PORT_CONFLICT = auto()
    NOT_SERVED = auto()
    OTHER_ADDRESS = auto()  # it asks for a pool, or for an internal address
    YIELDED = auto()  # another controller kept undoing the status, or added its finalizer
    FOREIGN_CLASS = auto()
    ALLOCATION_FAILED = auto()
    NO_ADDRESS = auto()


CASES: Final = {
    nodebalancer.PORT_CONFLICT: Case.PORT_CONFLICT,
    nodebalancer.OTHER_CONTROLLER: Case.YIELDED,
    nodebalancer.OTHER_ADDRESS: Case.OTHER_ADDRESS,
}


class Fault(NamedTuple):
    case: Case
    health: Health


def fault_of(service: Service, cluster: Cluster) -> Fault | None:
    if service.spec.type != "LoadBalancer" or service.key == nodebalancer.PROXY_SERVICE:
        return None  # the proxies' address matters only if there is an Ingress, whose rule reports it
    on_nodes = nodebalancer.condition_of(service)
    if on_nodes is not None and on_nodes.reason != nodebalancer.SERVED:
        case = CASES.get(on_nodes.reason, Case.NOT_SERVED)
        return Fault(case, wrong(Reason.NOT_SERVED, on_nodes.message))
    if not service.status.load_balancer.ingress:
        return None if service.spec.external_ips else _without_address(service, cluster)
    if on_nodes is not None or not is_managed(service):
        return None
    for entry in service.status.load_balancer.ingress:
        if refused := set(service.spec.ports) - held_ports(service, entry.ip):
            names = ", ".join(sorted(nodebalancer.port_name(port.port, port.protocol) for port in refused))
            message = f"another Service already uses port {names} on {entry.ip}"
            return Fault(Case.PORT_CONFLICT, wrong(Reason.NOT_SERVED, message))
    return None


def _without_address(service: Service, cluster: Cluster) -> Fault:
    if condition := yield_condition(service, SERVED_BY_POOL):
        return Fault(Case.YIELDED, wrong(Reason.NOT_SERVED, condition.message))
    if is_managed(service) and (event := cluster.last_event(service, FAILURES)):
        return Fault(Case.ALLOCATION_FAILED, wrong(Reason.NOT_SERVED, event.message))
    case = Case.NO_ADDRESS if is_managed(service) else Case.FOREIGN_CLASS
    if cluster.has_passed(ASSIGN_S, service.metadata.creation_timestamp):
        return Fault(case, wrong(Reason.NOT_SERVED, "it has no load balancer address"))
    return Fault(case, waiting(Reason.PROGRESSING, "it has no load balancer address yet"))

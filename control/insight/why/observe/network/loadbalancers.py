"""Explains why a Service of type LoadBalancer has no address, or does not serve all ports."""

from __future__ import annotations

from collections.abc import Iterator

from control.controllers.network.loadbalancer import is_managed
from control.insight.why.cause import Cause, quoted
from control.insight.why.cluster.view import View
from control.insight.why.explanation import Explanation, as_clause, listed, symptom, wrong
from control.insight.why.fixes import Remedy, fix_spec
from steersman.types import Service
from steersman_common.foreign.values import requested_addresses
from steersman_common.network import nodebalancer
from steersman_common.network.holders import held_ports


def examine(view: View, service: Service) -> Iterator[Explanation]:
    if service.spec.type != "LoadBalancer":
        return
    on_nodes = nodebalancer.condition_of(service)
    has_address = bool(service.status.load_balancer.ingress)
    if on_nodes is not None and on_nodes.reason != nodebalancer.SERVED:
        state = "is only partly served" if has_address else "has no external IP"
        if on_nodes.reason == nodebalancer.PORT_CONFLICT:
            yield wrong(
                state, quoted("load-balancer-port-conflict", on_nodes.message), "free the port or choose another one"
            )
        else:
            yield wrong(
                state, quoted("load-balancer-not-served", on_nodes.message), "check the nodes that should serve it"
            )
    elif not has_address:
        yield _no_address(view, service).behind("has no external IP yet")
    elif on_nodes is None and is_managed(service):
        for entry in service.status.load_balancer.ingress:
            if refused := set(service.spec.ports) - held_ports(service, entry.ip):
                names = sorted(nodebalancer.port_name(port.port, port.protocol) for port in refused)
                cause = Cause(
                    "load-balancer-port-conflict",
                    "another Service already uses port {ports} on {ip}",
                    ports=listed(names),
                    ip=entry.ip,
                )
                yield wrong(
                    "is only partly served", cause, fix_spec("choose another port, or request another address", service)
                )


def _no_address(view: View, service: Service) -> Explanation:
    if not is_managed(service):
        cause = Cause(
            "load-balancer-class-foreign",
            "no controller of its loadBalancerClass {load_balancer_class} has assigned one",
            load_balancer_class=service.spec.load_balancer_class,
        )
        return wrong("", cause, "check that the controller is running, or recreate the Service without the class")
    cause = Cause("no-load-balancer-address", "no load balancer address could be assigned to it")
    remedy: Remedy = "use another port, or extend --load-balancer-addresses (docs/operating/load-balancers.md)"
    annotated = requested_addresses(service.metadata.annotations)
    if requested := service.spec.load_balancer_ip or (annotated and listed(annotated)):
        cause = Cause(
            "no-load-balancer-address", "its requested address {requested} could not be assigned", requested=requested
        )
        remedy = fix_spec("request another address or none, or extend --load-balancer-addresses", service)
    for event in reversed(view.events(service.uid, service.namespace)):  # only the leader knows the pool
        if event.reason in ("AllocationFailed", "NoLoadBalancerAddresses"):
            return wrong("", quoted("no-load-balancer-address", as_clause(event.message)), remedy)
    return symptom("", cause, remedy)

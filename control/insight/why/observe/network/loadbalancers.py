"""Explains why a Service of type LoadBalancer has no address, or does not serve all ports."""

from __future__ import annotations

from collections.abc import Iterator

from control.insight.health.loadbalancers import Case, Fault, fault_of
from control.insight.why.cause import Cause, quoted
from control.insight.why.cluster.view import View, cluster_of
from control.insight.why.explanation import Explanation, as_clause, listed, symptom, wrong
from control.insight.why.fixes import Remedy, fix_spec
from steersman.types import Service
from steersman_common.foreign.values import requested_addresses


def examine(view: View, service: Service) -> Iterator[Explanation]:
    if fault := fault_of(service, cluster_of(view)):
        state = "is only partly served" if service.status.load_balancer.ingress else "has no external IP yet"
        yield _explain(service, fault).behind(state).explaining(fault.health)


def _explain(service: Service, fault: Fault) -> Explanation:
    message = fault.health.message
    match fault.case:
        case Case.PORT_CONFLICT:
            fix = fix_spec("free the port, choose another one, or request another address", service)
            return wrong("", quoted("load-balancer-port-conflict", message), fix)
        case Case.NOT_SERVED:
            return wrong("", quoted("load-balancer-not-served", message), "check the nodes that should serve it")
        case Case.FOREIGN_CLASS:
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
    if fault.case is Case.ALLOCATION_FAILED:
        return wrong("", quoted("no-load-balancer-address", as_clause(message)), remedy)
    return symptom("", cause, remedy)

"""Explains why a Service of type LoadBalancer has no address, or does not serve all ports."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from steersman.types import Service
from steersman_common.components import conflicts, services
from steersman_common.components.conflicts import Conflict
from steersman_common.foreign.values import requested_addresses
from steersman_common.network.nodebalancer import condition_of
from steersman_control.controllers.network.nodebalancer import POOL_REMEDY
from steersman_control.insight.health.loadbalancers import Case, Fault, fault_of
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, as_clause, listed, note, symptom, wrong
from steersman_control.insight.why.fixes import Remedy, fix_spec
from steersman_control.insight.why.observe.network.portusers import foreign_users_on_nodes
from steersman_control.insight.why.observe.objects import addons

CHECK_OTHER_CONTROLLER: Final = (
    "check the address pools and the log of the other load balancer. To leave all Services to it, run "
    f"`{conflicts.DISABLE_BALANCER}`"
)


def examine(view: View, service: Service) -> Iterator[Explanation]:
    if fault := fault_of(service, cluster_of(view)):
        state = "is only partly served" if service.status.load_balancer.ingress else "has no external IP yet"
        explanation = _because_of_add_on(view, service, fault) or _explain(view, service, fault)
        yield explanation.behind(state).explaining(fault.health)
    elif conflict := _kept(view, service):
        yield note("is not left to your load balancer", quoted("add-on-conflict", conflict.problem), conflict.remedy)


def _kept(view: View, service: Service) -> Conflict | None:
    document = view.get("v1/Service", service.namespace, service.name) if service.spec.type == "LoadBalancer" else None
    if document is None or not services.is_served(document):
        return None
    return conflicts.of_served_service(service, addons.balancer_switch(view))


def _because_of_add_on(view: View, service: Service, fault: Fault) -> Explanation | None:
    if fault.case is Case.PORT_CONFLICT:
        rule = addons.ingress_rule(view)
        ingresses = view.list("networking.k8s.io/v1/Ingress") if rule.switch.installed else ()
        conflict = conflicts.of_blocked_traefik(service, rule, ingresses)
        return wrong("", quoted("add-on-conflict", conflict.problem), conflict.remedy) if conflict else None
    if service.status.load_balancer.ingress:
        return None
    conflict = conflicts.of_pending_service(service, addons.balancer_switch(view))
    if conflict is None and fault.case is not Case.YIELDED:
        return None
    remedy = conflict.remedy if conflict else CHECK_OTHER_CONTROLLER
    if failure := _foreign_failure(view, service):
        return wrong("", quoted("no-load-balancer-address", as_clause(failure)), remedy)
    if conflict is not None:
        return wrong("", quoted("left-to-add-on", conflict.problem), remedy)
    return wrong("", quoted("load-balancer-not-served", fault.health.message), remedy)


def _foreign_failure(view: View, service: Service) -> str:
    """Return why MetalLB has no address for a Service, such as a full pool."""
    for event in reversed(view.events(service.uid, service.namespace)):
        if event.reason == "AllocationFailed" and event.source.component != services.POOL_CONTROLLER:
            return event.message
    return ""


def _explain(view: View, service: Service, fault: Fault) -> Explanation:
    message = fault.health.message
    match fault.case:
        case Case.PORT_CONFLICT:
            fix = fix_spec("free the port, choose another one, or request another address", service)
            cause = quoted("load-balancer-port-conflict", message)
            if condition_of(service) is not None and (users := foreign_users_on_nodes(view, service)):
                cause = cause.wrapped("{cause} ({services})", services=listed(users))
            return wrong("", cause, fix)
        case Case.NOT_SERVED:
            return wrong("", quoted("load-balancer-not-served", message), "check the nodes that should serve it")
        case Case.OTHER_ADDRESS:
            problem, _, remedy_text = message.partition(f". {POOL_REMEDY}")
            return wrong("", quoted("no-load-balancer-address", problem), as_clause(POOL_REMEDY + remedy_text))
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

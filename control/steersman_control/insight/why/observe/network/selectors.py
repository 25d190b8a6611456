"""Explains a Service whose selector matches neither a pod nor a workload, and finds the pods that were meant."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from steersman.selectors import from_labels
from steersman.types import Pod, Service
from steersman_common.nodes.inspections import Sockets
from steersman_common.text.shell import shell_command
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Field, label, listed, wrong
from steersman_control.insight.why.fixes import advise_check, fix_spec
from steersman_control.insight.why.observe.network import nearpods
from steersman_control.insight.why.observe.pods import listeners

UNREACHABLE: Final = "is unreachable"
MAX_CANDIDATES: Final = 2  # the most label sets that are suggested for a selector that matches no pod


def unmatched(view: View, service: Service) -> Explanation:
    """Explain a selector that matches no pod: a typo, other labels, or pods in another namespace."""
    selector = service.spec.selector
    cause = Cause(
        "selector-matches-nothing",
        "no pod in namespace {namespace} matches the selector {selector}",
        namespace=service.namespace,
        selector=labels_text(selector),
    )
    if service.metadata.controller is not None:
        return _of_operator(view, service, cause)
    scope = view, service.namespace, tuple(selector)
    of_pods = nearpods.of_pods(*scope)
    candidates = of_pods.all
    nearest = nearpods.of_unserved_pods(*scope).closest(selector) or of_pods.closest(selector)
    fix = fix_spec("create the pods, or correct the selector", service)
    if labels := meant(view, service):
        text = labels_text(labels)
        command = shell_command("steer set selector service {} {}", service.name, text)
        fix = fix_spec(f"change the selector to {text}", service, command, selector=dict.fromkeys(selector) | labels)
        nearest = view.list(Pod, service.namespace, from_labels(labels))[:1]
        if nearest:
            cause = cause.wrapped("{cause}, but pods have {labels}", labels=text)
        else:
            cause = cause.wrapped("{cause}, but a workload's template has {labels}", labels=text)
    elif len(candidates) == 1:
        cause = cause.wrapped("{cause}, and the pods there have {labels}", labels=labels_text(candidates[0].labels))
    elif not candidates and (elsewhere := sorted({pod.namespace for pod in view.list(Pod, "", from_labels(selector))})):
        cause = cause.wrapped(
            "{cause} (matching pods are in namespace {namespaces}, where the Service cannot select them)",
            namespaces=listed(elsewhere),
        )
    fields = [field for pod in nearest[:MAX_CANDIDATES] for field in Field.labels(pod, selector)]
    problem = wrong(UNREACHABLE, cause, fix, *fields[:2], Field("spec.selector", "Service", service.name))
    return replace(problem, if_needed=True)


def _of_operator(view: View, service: Service, cause: Cause) -> Explanation:
    """An operator writes this selector, and labels its pods when they take a role."""
    owner = service.metadata.controller
    assert owner is not None
    origin = Ref.to(owner.api_version, owner.kind, service.namespace, owner.name)
    resource = view.resource(f"{owner.api_version}/{owner.kind}")
    target = label(resource.qualified if resource else owner.kind, owner.name)
    remedy = advise_check(
        f"check {origin}, which provides the pods", "steer why {}", target, namespace=service.namespace
    )
    return replace(wrong("has no pods", cause, remedy), origin=origin)


def meant(view: View, service: Service) -> dict[str, str]:
    """Return the labels that a selector was clearly meant to have, or nothing."""
    selector = service.spec.selector
    if service.metadata.controller is not None:
        return {}
    if graph.selected_workloads(view, service.namespace, selector):
        return {}  # it was right for a workload that has been deleted
    scope = view, service.namespace, tuple(selector)
    if similar := nearpods.of_pods(*scope).near(selector) or nearpods.of_templates(*scope).near(selector):
        return dict(similar[0]) if len(similar) == 1 else {}
    options = nearpods.adaptations(view, service)
    if len(options) != 1:
        return {}
    ((labels, pod),) = options
    has_same_values = set(labels.values()) == set(selector.values())
    return labels if has_same_values or _serves(view, service, pod) else {}


def _serves(view: View, service: Service, pod: Pod) -> bool:
    """Whether a pod declares a target port of a Service, or listens on one."""
    targets = {listeners.target_port(pod, port) for port in service.spec.ports[: listeners.MAX_PORTS]} - {0}
    if targets & {port.container_port for port in listeners.declared_ports(pod)}:
        return True
    if not (targets and pod.ready):
        return False
    (reply,) = view.nodes.sockets([pod], lambda _pod: sorted(targets))
    return isinstance(reply, Sockets) and any(port in targets for _, port in listeners.open_ports(reply))


def labels_text(labels: Mapping[str, str]) -> str:
    return ",".join(f"{key}={value}" for key, value in labels.items())

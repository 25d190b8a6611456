"""Explains a Service whose selector matches neither a pod nor a workload, and finds the pods that were meant."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from control.insight.health.demand import unserved_pods
from control.insight.ref import Ref
from control.insight.why.cause import Cause
from control.insight.why.clues import graph, spelling
from control.insight.why.cluster.view import View, cluster_of
from control.insight.why.explanation import Explanation, Field, label, listed, wrong
from control.insight.why.fixes import advise_check, fix_spec
from control.insight.why.observe.pods import listeners
from steersman.selectors import from_labels
from steersman.types import Pod, Service
from steersman_common.nodes.inspections import Sockets
from steersman_common.text.shell import shell_command

UNREACHABLE: Final = "is unreachable"
MAX_CANDIDATES: Final = 2  # the most label sets that are suggested for a selector that matches no pod
GENERIC_WORDS: Final = frozenset(("app", "deploy", "deployment", "pod", "service", "svc"))  # in the names of objects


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
    candidates = _candidates(view, service)
    nearest = _unserved(view, service, list(candidates.values())) or list(candidates.values())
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
        cause = cause.wrapped("{cause}, and the pods there have {labels}", labels=next(iter(candidates)))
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
    if any(selector.items() <= labels.items() for labels in graph.pod_labels(view, service.namespace).values()):
        return {}  # it was right for a workload that has been deleted
    of_pods = [pod.metadata.labels for pod in _candidates(view, service).values()]
    if similar := _near(selector, of_pods) or _near(selector, _template_labels(view, service.namespace)):
        return similar[0] if len(similar) == 1 else {}
    pods = _unserved(view, service, _active_pods(view, service))
    options = {labels_text(labels): (labels, pod) for pod in pods if (labels := _adapted(service, pod))}
    if len(options) != 1:
        return {}
    ((labels, pod),) = options.values()
    has_same_values = set(labels.values()) == set(selector.values())
    return labels if has_same_values or _serves(view, service, pod) else {}


def _near(selector: Mapping[str, str], label_sets: Sequence[dict[str, str]]) -> list[dict[str, str]]:
    """Return the different selectors of which this one may be a misspelling."""
    similar = [{key: labels[key] for key in selector} for labels in label_sets if spelling.is_near(selector, labels)]
    return list({labels_text(labels): labels for labels in similar}.values())


def _template_labels(view: View, namespace: str) -> list[dict[str, str]]:
    """Return the labels of the workloads' templates. A workload may be unable to create its pods."""
    workloads = graph.pod_labels(view, namespace).items()
    return [labels for key, labels in workloads if key.kind != "v1/Pod" and view.get(key.kind, namespace, key.name)]


def _adapted(service: Service, pod: Pod) -> dict[str, str]:
    """Adapt a selector to a pod that has its value under another key, or whose label is the Service's own name.

    Any other value, such as a version or a role, may have been chosen on purpose.
    """
    labels = pod.metadata.labels
    adapted = {}
    for key, value in service.spec.selector.items():
        other_keys = [name for name in labels if labels[name] == value]
        if key in labels and (labels[key] == value or _words(labels[key]) == _words(service.name)):
            adapted[key] = labels[key]
        elif key not in labels and len(other_keys) == 1:
            adapted[other_keys[0]] = value
        else:
            return {}
    return adapted


def _words(name: str) -> set[str]:
    return set(re.split(r"[-_.]", name.lower())) - GENERIC_WORDS


def _serves(view: View, service: Service, pod: Pod) -> bool:
    """Whether a pod declares a target port of a Service, or listens on one."""
    targets = {listeners.target_port(pod, port) for port in service.spec.ports[: listeners.MAX_PORTS]} - {0}
    if targets & {port.container_port for port in listeners.declared_ports(pod)}:
        return True
    if not (targets and pod.ready):
        return False
    (reply,) = view.nodes.sockets([pod], lambda _pod: sorted(targets))
    return isinstance(reply, Sockets) and any(port in targets for _, port in listeners.open_ports(reply))


def _candidates(view: View, service: Service) -> dict[str, Pod]:
    """Return one pod for each set of values for the selector's keys, the closest first."""
    selector = service.spec.selector
    candidates: dict[str, Pod] = {}
    for pod in sorted(
        _active_pods(view, service), key=lambda pod: -len(pod.metadata.labels.items() & selector.items())
    ):
        if own := {key: pod.metadata.labels[key] for key in selector if key in pod.metadata.labels}:
            candidates.setdefault(labels_text(own), pod)
    return candidates


def _active_pods(view: View, service: Service) -> list[Pod]:
    """Return the pods that a corrected selector could make endpoints."""
    return [pod for pod in view.list(Pod, service.namespace) if not (pod.finished or pod.deleting)]


def _unserved(view: View, service: Service, pods: Sequence[Pod]) -> list[Pod]:
    unserved = {pod.name for pod in cluster_of(view).shared(unserved_pods, service.namespace)}
    return [pod for pod in pods if pod.name in unserved]


def labels_text(labels: Mapping[str, str]) -> str:
    return ",".join(f"{key}={value}" for key, value in labels.items())

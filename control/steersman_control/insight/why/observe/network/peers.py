"""Finds the label by which a rule of a NetworkPolicy misses the other end of a connection."""

from __future__ import annotations

from collections.abc import Iterable

from steersman.selectors import EQUALS, EXISTS, IN, Requirement, Selector
from steersman.types import Pod
from steersman_common.network.networkpolicies import Group, Labels, Rule
from steersman_common.wellknown import NAMESPACE_NAME_LABEL


def missing_label(rules: Iterable[Rule], pod: Pod, namespace_labels: Labels) -> tuple[str, str] | None:
    """Return the pod or its namespace, and the one label that it lacks to be a peer of one of these rules."""
    for group in (peer for rule in rules for peer in rule.peers or () if isinstance(peer, Group)):
        if group.namespace not in ("", pod.namespace):
            continue
        of_pod = _unmet(group.pods, pod.metadata.labels)
        unmet = [*of_pod, *_unmet(group.namespaces, namespace_labels)]
        if len(unmet) == 1 and unmet[0].operator in (EQUALS, IN, EXISTS) and unmet[0].key != NAMESPACE_NAME_LABEL:
            return f"pod {pod.name}" if of_pod else f"namespace {pod.namespace}", str(unmet[0])
    return None


def _unmet(selector: Selector, labels: Labels) -> list[Requirement]:
    return [requirement for requirement in selector.requirements if not requirement.matches(labels)]

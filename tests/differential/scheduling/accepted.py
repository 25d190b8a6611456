"""The differences that do not fail a run. Each rule recognises one cause, and names its row in differences.md."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from tests.differential.engine.documents import Json
from tests.differential.scheduling.differences import Difference, Outcome, priority_of
from tests.differential.scheduling.objects import ZONE, claims_of, name_of


class Accepted(NamedTuple):
    """An accepted difference. `row` is text that occurs in exactly one row of docs/reference/differences.md."""

    matches: Callable[[Difference], bool]
    row: str
    reason: str


def _budget_selectors(difference: Difference) -> list[Json]:
    return [
        other["spec"]["selector"] for other in difference.situation.others if other["kind"] == "PodDisruptionBudget"
    ]


def _is_covered(difference: Difference, pod: Json) -> bool:
    """Whether a disruption budget selects a pod by its labels."""
    metadata = pod["metadata"]
    return metadata.get("namespace") == "default" and any(
        selector and selector["matchLabels"].items() <= metadata["labels"].items()
        for selector in _budget_selectors(difference)
    )


def _is_no_worse(difference: Difference) -> bool:
    """Whether fewer of Steersman's victims have a budget, or they are less important, or no more numerous."""

    def covered(outcome: Outcome) -> int:
        return sum(_is_covered(difference, victim) for victim in outcome.victims)

    def harm(outcome: Outcome) -> tuple[list[int], int]:
        priorities = sorted(map(priority_of, outcome.victims))
        return priorities[-1:], len(priorities)

    ours, theirs = difference.steersman, difference.kubernetes
    return covered(ours) < covered(theirs) or harm(ours) <= harm(theirs)


def _waits_for_terminating_pod(difference: Difference) -> bool:
    """Both preempt, and Steersman counts on a terminating pod to evict no more, or less important pods."""
    node = difference.steersman.placement.nominated
    if not node or not difference.kubernetes.placement.nominated:
        return False
    priority = priority_of(difference.pods[difference.pod])
    is_leaving = any(
        pod["spec"].get("nodeName") == node and priority_of(pod) < priority for pod in difference.before.terminating
    )
    return is_leaving and _is_no_worse(difference)


def _honours_budget_for_all_pods(difference: Difference) -> bool:
    """Both evict pods, and Steersman spares one that a budget with an empty selector covers."""
    theirs, ours = difference.kubernetes.victims, difference.steersman.victims
    spared = [pod for pod in theirs if pod not in ours and pod["metadata"].get("namespace", "default") == "default"]
    return bool(ours and spared) and {} in _budget_selectors(difference)


def _retries_earlier(difference: Difference) -> bool:
    """kube-scheduler did not react to a change, but makes the same kind of decision about a new copy of the pod."""
    retried, ours = difference.retried, difference.steersman.placement
    if retried is None or difference.kubernetes.placement != difference.before.placements[difference.pod]:
        return False
    return bool(retried.node and ours.node) or retried == ours


def _follows_read_write_once_volume(difference: Difference) -> bool:
    """kube-scheduler chose a node although a pod on another node uses one of the pod's ReadWriteOnce claims."""
    theirs, ours = difference.kubernetes.placement, difference.steersman.placement
    exclusive = {
        name_of(other)
        for other in difference.situation.others
        if other["kind"] == "PersistentVolumeClaim" and other["spec"]["accessModes"] == ["ReadWriteOnce"]
    }.intersection(claims_of(difference.pods[difference.pod]))
    in_use_on = set()
    for name, pod in difference.pods.items():
        if name == difference.pod or pod["status"]["phase"] == "Succeeded" or exclusive.isdisjoint(claims_of(pod)):
            continue
        placement = difference.before.placements.get(name)
        in_use_on.add((placement.node or placement.nominated) if placement else pod["spec"].get("nodeName"))
    in_use_on -= {"", None}
    their_node = theirs.node or theirs.nominated
    return bool(in_use_on and their_node) and their_node not in in_use_on and ours.node in {"", *in_use_on}


def _takes_oldest_first(difference: Difference) -> bool:
    """Several pods waited, and Kubernetes gave Steersman's node for the pod to a younger one of equal priority."""
    waiting = difference.before.waiting
    ours = difference.steersman.placement
    if difference.pod not in waiting or not (ours.node or ours.nominated):
        return False
    priority = priority_of(difference.pods[difference.pod])
    return any(
        priority_of(difference.pods[name]) == priority
        and difference.their_placements.get(name) == ours
        and difference.before.placements[name] != ours
        for name in waiting[waiting.index(difference.pod) + 1 :]
    )


def _leaves_node_that_cannot_use_volume(difference: Difference) -> bool:
    """Kubernetes bound static volumes for a node that is outside their zone, or that cannot attach so many."""
    their_node = difference.kubernetes.placement.node
    if not difference.their_volumes or not their_node or not difference.steersman.placement.node:
        return False
    situation = difference.situation
    objects = {(obj["kind"], name_of(obj)): obj for obj in (*situation.nodes, *situation.others)}

    def zone_of(kind: str, name: str) -> str:
        return objects.get((kind, name), {}).get("metadata", {}).get("labels", {}).get(ZONE, "")

    zone = zone_of("Node", their_node)
    if zone and any(zone_of("PersistentVolume", name) not in ("", zone) for name in difference.their_volumes):
        return True
    csi_node = objects.get(("CSINode", their_node))
    limit = csi_node["spec"]["drivers"][0].get("allocatable", {}).get("count") if csi_node else None
    neighbours = [
        pod
        for pod in difference.before.pods.values()
        if pod["spec"].get("nodeName") == their_node and pod["status"]["phase"] != "Succeeded"
    ]
    claims = {claim for pod in (difference.pods[difference.pod], *neighbours) for claim in claims_of(pod)}
    return limit is not None and len(claims) > limit


ACCEPTED = {
    "fewer-evictions": Accepted(
        _waits_for_terminating_pod,
        "Preemption on a node with a terminating pod",
        "Kubernetes can spare a pod that is already terminating, and evict a running one instead.",
    ),
    "budget-for-all-pods": Accepted(
        _honours_budget_for_all_pods,
        "PodDisruptionBudget with an empty selector, in preemption",
        "Kubernetes' preemption ignores such a budget, although it selects every pod of its namespace.",
    ),
    "earlier-placement": Accepted(
        _retries_earlier,
        "Pod that fits after a change",
        "Kubernetes overlooks some changes, and retries the pod only after five minutes.",
    ),
    "oldest-first": Accepted(
        _takes_oldest_first,
        "Order of waiting pods with equal priority",
        "Kubernetes orders them by their last attempt, and retries them in a random order.",
    ),
    "usable-node": Accepted(
        _leaves_node_that_cannot_use_volume,
        "Static volume that is bound for a pod",
        "Kubernetes keeps the pod on a node to which the volume cannot be attached.",
    ),
    "read-write-once": Accepted(
        _follows_read_write_once_volume,
        "Enforced by the scheduler for every volume",
        "Kubernetes places the pod, which then waits for an attachment or writes to the volume from a second node.",
    ),
}


def find(difference: Difference) -> str:
    """Return the name of the first entry that accepts a difference, or ""."""
    return next((name for name, entry in ACCEPTED.items() if entry.matches(difference)), "")

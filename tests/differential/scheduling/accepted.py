"""The differences that do not fail a run. Each rule recognises one cause, and names its row in differences.md."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from tests.differential.scheduling.differences import Difference, Outcome, priority_of
from tests.differential.scheduling.objects import claims_of, name_of


class Accepted(NamedTuple):
    """An accepted difference. `row` is text that occurs in exactly one row of docs/reference/differences.md."""

    matches: Callable[[Difference], bool]
    row: str
    reason: str


def _harm(outcome: Outcome) -> tuple[list[int], int]:
    priorities = [priority_of(victim) for victim in outcome.victims]
    return sorted(priorities)[-1:], len(priorities)


def _waits_for_terminating_pod(difference: Difference) -> bool:
    """Both preempt, and Steersman counts on a terminating pod to evict no more, or less important pods."""
    node = difference.steersman.placement.nominated
    if not node or not difference.kubernetes.placement.nominated:
        return False
    priority = priority_of(difference.pods[difference.pod])
    is_leaving = any(
        pod["spec"].get("nodeName") == node and priority_of(pod) < priority for pod in difference.before.terminating
    )
    return is_leaving and _harm(difference.steersman) <= _harm(difference.kubernetes)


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


ACCEPTED = {
    "fewer-evictions": Accepted(
        _waits_for_terminating_pod,
        "Preemption on a node with a terminating pod",
        "Kubernetes can spare a pod that is already terminating, and evict a running one instead.",
    ),
    "earlier-placement": Accepted(
        _retries_earlier,
        "Pod that fits after a change",
        "Kubernetes overlooks some changes, and retries the pod only after five minutes.",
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

"""Chooses a node for a pod. The same nodes and pods always give the same decisions.

The caller adds each pod to the node table before it asks about the next, so a batch never overcommits a node.
Filters run in order, and a rejected node is attributed to the first filter that rejects it.
Scores then rank the remaining nodes. A hash of the pod's UID breaks ties, so equal nodes fill evenly without
randomness.

Static filters depend only on the nodes' labels, taints and names. Their results are cached by pod signature until a
node changes, so the pods of one Deployment share them. Each pod costs a few dozen NumPy operations over all nodes.
"""

from __future__ import annotations

import zlib
from collections.abc import Sequence
from dataclasses import dataclass, field

import numpy as np
import numpy.typing as npt

from steersman_control.scheduler import filters, scores
from steersman_control.scheduler.nodes import Marks, Mask, NodeTable, Scores
from steersman_control.scheduler.plugin import Filter, Refusal, Score
from steersman_control.scheduler.pod import PodInfo

SIGNATURES_MAX = 512  # the size limit of the filter cache; each entry takes one byte per node and reason
MIXER = np.uint32(2654435761)  # Knuth's multiplicative hash
TIE = 1e-6  # scores that differ by less than this count as equal, to absorb rounding errors


@dataclass(frozen=True, slots=True)
class Profile:
    """A named set of filters and scores. A pod selects a profile with spec.schedulerName."""

    name: str = "default-scheduler"
    filters: tuple[Filter, ...] = filters.DEFAULT
    scores: tuple[Score, ...] = scores.DEFAULT


@dataclass(frozen=True, slots=True)
class RefusalCount:
    """The number of nodes that one filter rejected for one reason, with details for the user."""

    plugin: str
    reason: str
    count: int
    detail: str = ""
    kind: str = ""
    of_pod: bool = False


@dataclass(frozen=True, slots=True)
class Decision:
    """The node chosen for a pod.

    If no node fits, `node` is empty and `refused` gives the reasons. `nodes` is the number of nodes in the cluster.
    """

    pod: PodInfo
    node: str = ""
    nodes: int = 0
    refused: tuple[RefusalCount, ...] = ()

    @property
    def plugins(self) -> frozenset[str]:
        """The names of the filters that rejected at least one node."""
        return frozenset(refusal.plugin for refusal in self.refused)


@dataclass(slots=True)
class FilterCache:
    """Caches the results of static filters by filter and pod signature, until a node changes."""

    generation: int = -1
    known: dict[tuple[str, bytes], Sequence[Refusal]] = field(default_factory=dict)

    def ask(self, rule: Filter, pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
        if not rule.static:
            return rule.refuse(pod, nodes)
        if self.generation != nodes.generation or len(self.known) > SIGNATURES_MAX:
            self.known.clear()
            self.generation = nodes.generation
        key = (rule.name, pod.signature)
        refusals = self.known.get(key)
        if refusals is None:
            refusals = self.known[key] = rule.refuse(pod, nodes)
        return refusals


def place(nodes: NodeTable, pod: PodInfo, profile: Profile, filter_cache: FilterCache) -> Decision:
    """Choose a node for one pod, without changing the node table."""
    feasible, refused = filtered(nodes, pod, profile, filter_cache)
    if not np.count_nonzero(feasible):
        return Decision(pod, nodes=nodes.count, refused=refused)
    return choose(nodes, pod, profile, feasible)


def filtered(
    nodes: NodeTable, pod: PodInfo, profile: Profile, filter_cache: FilterCache
) -> tuple[Mask, tuple[RefusalCount, ...]]:
    """Return the feasible nodes. If there is none, also return why."""
    feasible, rejections = passing(nodes, pod, profile, filter_cache)
    return feasible, () if np.count_nonzero(feasible) else explained(rejections)


def choose(nodes: NodeTable, pod: PodInfo, profile: Profile, feasible: Mask) -> Decision:
    """Choose the best of the feasible nodes, of which there is at least one."""
    candidates = feasible.nonzero()[0]
    if candidates.size == 1:
        return Decision(pod, nodes.names[int(candidates[0])], nodes.count)
    total = rate(nodes, pod, profile, feasible)[candidates]
    best = float(total[total.argmax()])  # several times faster than max()
    tied = candidates[total >= best - TIE]
    return Decision(pod, nodes.names[_break_tie(nodes.marks, tied, pod)], nodes.count)


def _break_tie(marks: Marks, tied: npt.NDArray[np.intp], pod: PodInfo) -> int:
    """Pick one of the tied rows. The choice varies by pod, and does not depend on the order of the nodes."""
    mixed = (marks[tied] ^ np.uint32(zlib.crc32(pod.uid.encode()))) * MIXER
    return int(tied[int(mixed.argmin())])


def passing(
    nodes: NodeTable, pod: PodInfo, profile: Profile, filter_cache: FilterCache, *, whole: bool = False
) -> tuple[Mask, list[tuple[Filter, Refusal, Mask]]]:
    """Run the filters, and return the feasible nodes and the refusals.

    Each refusal comes with the nodes that were still feasible before its filter ran. Filtering stops when no node is
    left, unless `whole` is set.
    """
    feasible = nodes.alive.copy()
    rejections: list[tuple[Filter, Refusal, Mask]] = []
    for rule in profile.filters:
        refusals = filter_cache.ask(rule, pod, nodes)
        if not refusals:
            continue
        feasible_before = feasible
        feasible = feasible_before.copy()
        for refusal in refusals:
            feasible &= ~refusal.nodes
            rejections.append((rule, refusal, feasible_before))
        if not whole and not np.count_nonzero(feasible):
            break
    return feasible, rejections


def rate(nodes: NodeTable, pod: PodInfo, profile: Profile, among: Mask) -> Scores:
    """Return the weighted sum of all scores for each row of the node table."""
    total, uniform_score = np.zeros(nodes.size, np.float64), 0.0
    for score in profile.scores:
        weighted = score.weight * score.rate(pod, nodes, among)
        if isinstance(weighted, float):
            uniform_score += weighted
        else:
            total += weighted
    return total + uniform_score


def explained(rejections: Sequence[tuple[Filter, Refusal, Mask]]) -> tuple[RefusalCount, ...]:
    """Count the nodes of each refusal. A node counts only for the first filter that rejected it."""
    refused = []
    counted: dict[str, Mask] = {}
    for rule, refusal, feasible_before in rejections:
        rejected = refusal.nodes & feasible_before
        group = refusal.reason if rule.counts_every_reason else rule.name
        if group in counted:
            rejected &= ~counted[group]
        counted[group] = rejected | counted.get(group, False)
        count = int(rejected.sum())
        if count:
            detail = refusal.detail(rejected) if refusal.detail is not None else ""
            refused.append(
                RefusalCount(rule.name, refusal.reason, count, detail, refusal.kind or refusal.reason, refusal.of_pod)
            )
    return tuple(refused)

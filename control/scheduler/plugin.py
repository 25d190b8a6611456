"""The interfaces of scheduler plug-ins: filters and scores.

A filter answers for all nodes at once: `Refusal`s, each a reason with the nodes that it holds for. No refusal means
that every node will do. A score rates all nodes from 0 to MAX_NODE_SCORE; only the ratings of nodes that passed are
read.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Flag, auto

import numpy as np

from control.scheduler.nodes import Mask, NodeTable, Scores
from control.scheduler.pod import PodInfo

MAX_NODE_SCORE = 100.0


class ClusterEvent(Flag):
    """What happened to the cluster: pods whose refusal it may lift are looked at again."""

    NODE_ADDED = auto()
    NODE_LABELS = auto()
    NODE_TAINTS = auto()  # also cordon and uncordon
    NODE_ALLOCATABLE = auto()
    NAMESPACE_LABELS = auto()
    POD_PLACED = auto()
    POD_REMOVED = auto()
    VOLUMES = auto()  # a claim, a volume, a storage class, or what a driver says of its room


@dataclass(frozen=True, slots=True)
class Refusal:
    """The nodes that a filter rejects for one reason.

    Attributes:
    reason: Kubernetes' words, as "Insufficient cpu".
    nodes: those that are refused for it.
    detail: the numbers behind it for the nodes that it was decisive for; called only when no node is left.
    kind: the reason without its values, for metrics; `reason` when empty.
    of_pod: the reason lies in the pod, so it is reported without a number of nodes.
    """

    reason: str
    nodes: Mask
    detail: Callable[[Mask], str] | None = None
    kind: str = ""
    of_pod: bool = False


@dataclass(frozen=True, slots=True)
class Filter:
    """A plug-in that rejects the nodes on which a pod cannot run.

    Attributes:
    refuse: the rule, about all nodes, whatever earlier filters said of them.
    static: the answer depends on labels, taints and names of nodes alone, so pods of one signature share it.
    requeue_on: events that may lift its refusal.
    """

    name: str
    refuse: Callable[[PodInfo, NodeTable], Sequence[Refusal]]
    requeue_on: ClusterEvent
    static: bool = False


@dataclass(frozen=True, slots=True)
class Score:
    """A plug-in that rates the feasible nodes for a pod.

    Attributes:
    rate: the rule, given the nodes that passed every filter.
    weight: how much it counts among the scores.
    """

    name: str
    rate: Callable[[PodInfo, NodeTable, Mask], Scores | float]
    weight: float = 1.0


def normalize_reversed(raw: Scores, among: Mask) -> Scores | float:
    """Turn "how much is against it" into a score: the least gets the most (Kubernetes' reversed normalisation)."""
    highest = float(np.max(raw, where=among, initial=0.0))
    if highest <= 0:
        return MAX_NODE_SCORE
    return MAX_NODE_SCORE * (1.0 - raw / highest)

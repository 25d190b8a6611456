"""The interfaces of scheduler plug-ins: filters and scores.

A filter checks all nodes at once. It returns a `Refusal` for each reason, with a mask of the rejected nodes, or nothing
if every node passes. A score rates all nodes from 0 to MAX_NODE_SCORE, but only the scores of feasible nodes are used.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Flag, auto

import numpy as np

from steersman_control.scheduler.nodes import Mask, NodeTable, Scores
from steersman_control.scheduler.pod import PodInfo

MAX_NODE_SCORE = 100.0


class ClusterEvent(Flag):
    """A change in the cluster that may make unschedulable pods schedulable."""

    NODE_ADDED = auto()
    NODE_LABELS = auto()
    NODE_TAINTS = auto()  # also cordon and uncordon
    NODE_ALLOCATABLE = auto()
    NAMESPACE_LABELS = auto()
    POD_PLACED = auto()
    POD_REMOVED = auto()
    VOLUMES = auto()  # a claim, a volume, a StorageClass or a CSI object changed


@dataclass(frozen=True, slots=True)
class Refusal:
    """The nodes that a filter rejects for one reason.

    Attributes:
        reason: Kubernetes' message, such as "Insufficient cpu".
        nodes: the rejected nodes.
        detail: formats details for the nodes that this filter was the first to reject. Called only for explanations.
        kind: the reason without variable parts, as a metric label. It defaults to `reason`.
        of_pod: the problem is the pod's own, so it is reported without a node count.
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
        refuse: checks all nodes, regardless of the results of earlier filters.
        requeue_on: the events after which a rejected pod may pass.
        static: the result depends only on nodes' labels, taints and names, so it is cached by pod signature.
        counts_every_reason: a node counts for each of its refusals. Otherwise only the first does, as in Kubernetes.
    """

    name: str
    refuse: Callable[[PodInfo, NodeTable], Sequence[Refusal]]
    requeue_on: ClusterEvent
    static: bool = False
    counts_every_reason: bool = False


@dataclass(frozen=True, slots=True)
class Score:
    """A plug-in that rates the feasible nodes for a pod.

    Attributes:
        rate: computes the scores. Its last argument is the mask of feasible nodes.
        weight: the multiplier for this score in the total.
    """

    name: str
    rate: Callable[[PodInfo, NodeTable, Mask], Scores | float]
    weight: float = 1.0


def normalize_reversed(raw: Scores, among: Mask) -> Scores | float:
    """Convert penalties to scores, so that the lowest penalty scores highest, as in Kubernetes."""
    highest = float(np.max(raw, where=among, initial=0.0))
    if highest <= 0:
        return MAX_NODE_SCORE
    return MAX_NODE_SCORE * (1.0 - raw / highest)

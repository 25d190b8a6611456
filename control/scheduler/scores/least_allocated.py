"""LeastAllocated: the emptier a node is with the pod on it, in CPU and memory alike, the better."""

from __future__ import annotations

import numpy as np

from control.scheduler.nodes import Mask, NodeTable, Scores
from control.scheduler.plugin import MAX_NODE_SCORE, Score
from control.scheduler.pod import PodInfo


def rate(pod: PodInfo, nodes: NodeTable, among: Mask) -> Scores:  # noqa: ARG001 - the form of a score
    cpu, memory = fractions(pod, nodes)
    return MAX_NODE_SCORE - (cpu + memory) * (MAX_NODE_SCORE / 2)


def fractions(pod: PodInfo, nodes: NodeTable) -> Scores:
    """Two rows, CPU and memory: the part of each node's allocatable that is in use with the pod on it, at most 1."""
    added = np.array([[pod.nonzero_cpu], [pod.nonzero_memory]], np.int64)
    return np.minimum((nodes.nonzero_requested + added) / np.maximum(nodes.allocatable[:2], 1), 1.0)


SCORE = Score("NodeResourcesFit", rate, weight=1.0)

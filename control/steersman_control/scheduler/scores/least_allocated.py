"""LeastAllocated: prefers nodes with the largest share of CPU and memory free after adding the pod."""

from __future__ import annotations

import numpy as np

from steersman_control.scheduler.nodes import Amounts, Mask, NodeTable, Scores
from steersman_control.scheduler.plugin import MAX_NODE_SCORE, Score
from steersman_control.scheduler.pod import PodInfo


def rate(pod: PodInfo, nodes: NodeTable, among: Mask) -> Scores:  # noqa: ARG001 - required by Score
    cpu, memory = fractions(nodes.nonzero_requested, pod.nonzero_cpu, pod.nonzero_memory, nodes)
    return MAX_NODE_SCORE - (cpu + memory) * (MAX_NODE_SCORE / 2)


def fractions(requested: Amounts, cpu: int, memory: int, nodes: NodeTable) -> Scores:
    """Return each node's requested fraction, with a pod's amounts, capped at 1. Row 0 is CPU, and row 1 is memory."""
    added = np.array([[cpu], [memory]], np.int64)
    return np.minimum((requested + added) / np.maximum(nodes.allocatable[:2], 1), 1.0)


SCORE = Score("NodeResourcesFit", rate, weight=1.0)

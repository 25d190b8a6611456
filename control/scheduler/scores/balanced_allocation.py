"""BalancedAllocation: prefers nodes where CPU and memory are requested in similar proportions, to strand neither."""

from __future__ import annotations

import numpy as np

from control.scheduler.nodes import Mask, NodeTable, Scores
from control.scheduler.plugin import MAX_NODE_SCORE, Score
from control.scheduler.pod import PodInfo
from control.scheduler.scores.least_allocated import fractions


def rate(pod: PodInfo, nodes: NodeTable, among: Mask) -> Scores:  # noqa: ARG001 - required by Score
    used = fractions(pod, nodes)
    deviation: Scores = np.abs(used[0] - used[1]) / 2.0  # the standard deviation of two numbers
    return MAX_NODE_SCORE * (1.0 - deviation)


SCORE = Score("NodeResourcesBalancedAllocation", rate, weight=1.0)

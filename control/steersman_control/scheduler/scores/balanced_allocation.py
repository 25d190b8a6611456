"""BalancedAllocation: prefers nodes where CPU and memory are requested in similar proportions, to strand neither."""

from __future__ import annotations

import numpy as np

from steersman_control.scheduler.nodes import Mask, NodeTable, Scores
from steersman_control.scheduler.plugin import MAX_NODE_SCORE, Score
from steersman_control.scheduler.pod import PodInfo
from steersman_control.scheduler.scores.least_allocated import fractions


def rate(pod: PodInfo, nodes: NodeTable, among: Mask) -> Scores | float:  # noqa: ARG001 - required by Score
    """Score by the real requests, without defaults. A pod that has none cannot change the balance."""
    cpu, memory = pod.requests.get("cpu", 0), pod.requests.get("memory", 0)
    if not cpu and not memory:
        return 0.0
    used = fractions(nodes.used[:2], cpu, memory, nodes)
    deviation: Scores = np.abs(used[0] - used[1])  # twice the standard deviation of two numbers
    return MAX_NODE_SCORE - deviation * (MAX_NODE_SCORE / 2)


SCORE = Score("NodeResourcesBalancedAllocation", rate, weight=1.0)

"""NodeAffinity: scores nodes by the total weight of the preferred terms that they match."""

from __future__ import annotations

import numpy as np

from steersman_control.scheduler.filters.node_affinity import matching
from steersman_control.scheduler.nodes import Mask, NodeTable, Scores
from steersman_control.scheduler.plugin import MAX_NODE_SCORE, Score
from steersman_control.scheduler.pod import PodInfo


def rate(pod: PodInfo, nodes: NodeTable, among: Mask) -> Scores | float:
    if not pod.preferred_nodes:
        return 0.0
    total = np.zeros(nodes.size, np.float64)
    for term in pod.preferred_nodes:
        total += term.weight * matching(term.preference, nodes)
    highest = float(np.max(total, where=among, initial=0.0))
    return MAX_NODE_SCORE * total / highest if highest > 0 else 0.0


SCORE = Score("NodeAffinity", rate, weight=2.0)

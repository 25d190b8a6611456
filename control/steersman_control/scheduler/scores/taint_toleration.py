"""TaintToleration: prefers nodes with fewer PreferNoSchedule taints that the pod does not tolerate."""

from __future__ import annotations

import numpy as np

from steersman.types.core import Taint
from steersman_control.scheduler.nodes import Mask, NodeTable, Scores
from steersman_control.scheduler.plugin import MAX_NODE_SCORE, Score, normalize_reversed
from steersman_control.scheduler.pod import PodInfo
from steersman_control.scheduler.taints import PREFER_NO_SCHEDULE, tolerates


def rate(pod: PodInfo, nodes: NodeTable, among: Mask) -> Scores | float:
    column, sets = nodes.taint_sets()
    penalties = [_count_untolerated(pod, taints) for taints in sets]
    if not any(penalties):
        return MAX_NODE_SCORE
    return normalize_reversed(np.array(penalties, np.float64)[column], among)


def _count_untolerated(pod: PodInfo, taints: tuple[Taint, ...]) -> int:
    return sum(
        taint.effect == PREFER_NO_SCHEDULE and not any(tolerates(toleration, taint) for toleration in pod.tolerations)
        for taint in taints
    )


SCORE = Score("TaintToleration", rate, weight=3.0)

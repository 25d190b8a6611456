"""PodTopologySpread: prefers domains with fewer matching pods, for constraints with ScheduleAnyway.

Without such constraints, the pods of one owner are spread by node and by zone (Kubernetes' system defaults). A
topology's weight grows with the logarithm of its number of domains, so that three zones and a thousand nodes both have
an effect.
"""

from __future__ import annotations

import math

import numpy as np

from control.scheduler.filters.pod_topology_spread import included, with_labels
from control.scheduler.nodes import Mask, NodeTable, Scores
from control.scheduler.plugin import MAX_NODE_SCORE, Score, normalize_reversed
from control.scheduler.pod import PodInfo
from steersman_common.labels import ZONE_LABEL


def rate(pod: PodInfo, nodes: NodeTable, among: Mask) -> Scores | float:
    if pod.preferred_spreads:
        return _by_constraints(pod, nodes, among)
    if not pod.owner:
        return MAX_NODE_SCORE
    counts = nodes.counted(pod.owner)
    penalty: Scores = counts.astype(np.float64) * math.log(np.count_nonzero(among) + 2)
    column, values = nodes.codes(ZONE_LABEL)
    if values:
        per_zone = np.bincount(column[column >= 0], weights=counts[column >= 0], minlength=len(values))
        penalty += np.where(column >= 0, per_zone[np.maximum(column, 0)], 0.0) * math.log(len(values) + 2)
    return normalize_reversed(penalty, among)


def _by_constraints(pod: PodInfo, nodes: NodeTable, among: Mask) -> Scores | float:
    """Score by the pod's constraints. Nodes without a topology key score 0, and a larger maxSkew flattens scores."""
    labelled = with_labels(pod.preferred_spreads, nodes)
    rated = among & labelled
    if not rated.any():
        return 0.0
    penalty = np.zeros(nodes.size, np.float64)
    for spread in pod.preferred_spreads:
        column, values = nodes.codes(spread.topology_key)
        counting = labelled & included(pod, spread, nodes)
        per_domain = np.bincount(column[counting], weights=nodes.counted(spread.pods)[counting], minlength=len(values))
        weight = math.log(len(np.unique(column[rated])) + 2)
        penalty += per_domain[np.maximum(column, 0)] * weight + spread.max_skew - 1
    low, high = float(penalty[rated].min()), float(penalty[rated].max())
    return np.where(rated, MAX_NODE_SCORE * (high + low - penalty) / high if high else MAX_NODE_SCORE, 0.0)


SCORE = Score("PodTopologySpread", rate, weight=2.0)

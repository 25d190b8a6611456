"""PodTopologySpread: prefers domains with fewer matching pods, for constraints with ScheduleAnyway.

A pod without any constraints is spread from its siblings (`siblings.py`) by node and by zone, as with Kubernetes' system
defaults. A topology's weight grows with the logarithm of its number of domains, so that three zones and a thousand nodes
both have an effect. A larger maxSkew flattens the scores.
"""

from __future__ import annotations

import math

import numpy as np

from steersman_common.wellknown import HOSTNAME, ZONE_LABEL
from steersman_control.scheduler.counts import Counts
from steersman_control.scheduler.filters.node_affinity import allowed
from steersman_control.scheduler.filters.pod_topology_spread import included, with_labels
from steersman_control.scheduler.nodes import Mask, NodeTable, Scores
from steersman_control.scheduler.plugin import MAX_NODE_SCORE, Score
from steersman_control.scheduler.pod import PodInfo

DEFAULT_NODE_SKEW = 3
DEFAULT_ZONE_SKEW = 5


def rate(pod: PodInfo, nodes: NodeTable, among: Mask) -> Scores | float:
    if pod.preferred_spreads:
        return _by_constraints(pod, nodes, among)
    if pod.spreads or (siblings := nodes.siblings.of(pod)) is None:
        return MAX_NODE_SCORE
    counts = nodes.active(siblings)
    _, zones = nodes.codes(ZONE_LABEL)
    if not zones and not np.count_nonzero(counts):
        return MAX_NODE_SCORE
    penalty = _node_penalty(counts, among, DEFAULT_NODE_SKEW)
    if zones:
        if pod.node_selector or pod.required_nodes is not None:
            counts = counts * allowed(pod, nodes)
        penalty += _domain_penalty(nodes, ZONE_LABEL, counts, among, DEFAULT_ZONE_SKEW)
    return _normalized(penalty, among)


def _by_constraints(pod: PodInfo, nodes: NodeTable, among: Mask) -> Scores | float:
    """Score by the pod's constraints. Nodes without one of the topology keys score 0."""
    labelled = with_labels(pod.preferred_spreads, nodes)
    rated = among & labelled
    if not rated.any():
        return 0.0
    penalty = np.zeros(nodes.size, np.float64)
    for spread in pod.preferred_spreads:
        counts = nodes.active(spread.pods)
        if spread.topology_key == HOSTNAME:
            penalty += _node_penalty(counts, rated, spread.max_skew)
        else:
            counts = counts * (labelled & included(pod, spread, nodes))
            penalty += _domain_penalty(nodes, spread.topology_key, counts, rated, spread.max_skew)
    return np.where(rated, _normalized(penalty, rated), 0.0)


def _node_penalty(counts: Counts, rated: Mask, max_skew: int) -> Scores:
    return counts * math.log(np.count_nonzero(rated) + 2) + (max_skew - 1)


def _domain_penalty(nodes: NodeTable, key: str, counts: Counts, rated: Mask, max_skew: int) -> Scores:
    """Return the penalty of each node's domain. Nodes without the label count as one more domain, and get none."""
    domains = nodes.codes(key)[0] + 1
    weight = math.log(np.count_nonzero(np.bincount(domains, weights=rated)) + 2)
    by_domain: Scores = np.bincount(domains, weights=counts) * weight + (max_skew - 1)
    by_domain[0] = 0.0
    return by_domain.take(domains)


def _normalized(penalty: Scores, rated: Mask) -> Scores | float:
    """Give the lowest penalty the highest score. Kubernetes rounds the penalties first, which often decides."""
    rounded = np.rint(penalty)
    of_rated = rounded[rated]
    low, high = float(of_rated[of_rated.argmin()]), float(of_rated[of_rated.argmax()])  # faster than min() and max()
    return (high + low - rounded) * (MAX_NODE_SCORE / high) if high > low else MAX_NODE_SCORE


SCORE = Score("PodTopologySpread", rate, weight=2.0)

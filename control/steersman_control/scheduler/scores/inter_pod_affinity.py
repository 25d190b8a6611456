"""InterPodAffinity: scores nodes by the weights of preferred pod affinity and anti-affinity terms.

As in Kubernetes, the terms of already placed pods count too, if they match the new pod. Their required affinity terms
have the weight HARD_POD_AFFINITY_WEIGHT. Each matching pod counts for every node in its topology domain.
"""

from __future__ import annotations

import numpy as np

from steersman_control.scheduler.counts import Counts
from steersman_control.scheduler.nodes import Mask, NodeTable, Scores
from steersman_control.scheduler.plugin import MAX_NODE_SCORE, Score
from steersman_control.scheduler.pod import PodInfo, PodTerm


def rate(pod: PodInfo, nodes: NodeTable, among: Mask) -> Scores | float:
    if not pod.preferred_pods and not nodes.weighted_terms:
        return 0.0
    total = np.zeros(nodes.size, np.float64)
    for weight, term in pod.preferred_pods:
        total += weight * _by_domain(term, nodes, nodes.present(term.pods))
    for (weight, term), by_row in nodes.weighted_terms.items():
        if nodes.selects(term.pods, pod):
            counts = np.zeros(nodes.size, np.int32)
            counts[list(by_row)] = list(by_row.values())
            total += weight * _by_domain(term, nodes, counts)
    low = float(np.min(total, where=among, initial=np.inf))
    high = float(np.max(total, where=among, initial=-np.inf))
    return MAX_NODE_SCORE * (total - low) / (high - low) if high > low else 0.0


def _by_domain(term: PodTerm, nodes: NodeTable, pods: Counts) -> Scores:
    """Convert per-node pod counts to the total in each node's topology domain."""
    column, values = nodes.codes(term.topology_key)
    if not values:
        return np.zeros(nodes.size, np.float64)
    labelled = column >= 0
    per_domain = np.bincount(column[labelled], weights=pods[labelled], minlength=len(values))
    return np.where(labelled, per_domain[np.maximum(column, 0)], 0.0)


SCORE = Score("InterPodAffinity", rate, weight=2.0)

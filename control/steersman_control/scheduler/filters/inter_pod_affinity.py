"""InterPodAffinity: required affinity and anti-affinity to pods, by topology domain.

Affinity looks for pods that match all of its terms, and the node must share each term's domain with such a pod. If there
is no such pod yet and the pod matches its own terms, it may use any node that has the topology keys.

Anti-affinity applies in both directions: a pod avoids the domains of pods that one of its terms matches, and of pods with
a term that matches it.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from steersman_control.scheduler.counts import Counts
from steersman_control.scheduler.nodes import Mask, NodeTable
from steersman_control.scheduler.plugin import ClusterEvent, Filter, Refusal
from steersman_control.scheduler.pod import PodInfo

AFFINITY = "node(s) didn't match pod affinity rules"
ANTI_AFFINITY = "node(s) didn't match pod anti-affinity rules"
REPELLED = "node(s) didn't satisfy existing pods anti-affinity rules"


def refuse(pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
    refusals = []
    if pod.affinity:
        refusals.append(Refusal(AFFINITY, ~satisfies_affinity(pod, nodes)))
    for term in pod.anti_affinity:
        refusals.append(Refusal(ANTI_AFFINITY, _domains_with(nodes.present(term.pods), term.topology_key, nodes)))
    if nodes.with_anti_affinity:
        repelled = np.zeros(nodes.size, np.bool_)
        for row, other in nodes.with_anti_affinity.values():
            for term in other.anti_affinity:
                if other.uid != pod.uid and nodes.selects(term.pods, pod):
                    column, _ = nodes.codes(term.topology_key)
                    if column[row] >= 0:
                        repelled |= column == column[row]
        refusals.append(Refusal(REPELLED, repelled))
    return refusals


def satisfies_affinity(pod: PodInfo, nodes: NodeTable) -> Mask:
    """Return the nodes that a pod's required affinity allows."""
    all_terms = tuple(term.pods for term in pod.affinity)
    mask = np.ones(nodes.size, np.bool_)
    labelled = np.ones(nodes.size, np.bool_)
    any_match = False
    for term in pod.affinity:
        has_match = _domains_with(nodes.present(*all_terms), term.topology_key, nodes)
        any_match = any_match or bool(has_match.any())
        mask &= has_match
        labelled &= nodes.codes(term.topology_key)[0] >= 0
    if not any_match and all(nodes.selects(term.pods, pod) for term in pod.affinity):
        return labelled
    return mask


def _domains_with(pods: Counts, topology_key: str, nodes: NodeTable) -> Mask:
    """Return the nodes in the domains that have one of the counted pods."""
    column, values = nodes.codes(topology_key)
    if not values:
        return np.zeros(nodes.size, np.bool_)
    has_match = pods > 0
    occupied = np.zeros(len(values), np.bool_)
    occupied[column[has_match & (column >= 0)]] = True
    return (column >= 0) & occupied[np.maximum(column, 0)]


FILTER = Filter(
    "InterPodAffinity",
    refuse,
    ClusterEvent.NODE_ADDED
    | ClusterEvent.NODE_LABELS
    | ClusterEvent.NODE_TAINTS
    | ClusterEvent.POD_PLACED
    | ClusterEvent.POD_REMOVED
    | ClusterEvent.NAMESPACE_LABELS,
)

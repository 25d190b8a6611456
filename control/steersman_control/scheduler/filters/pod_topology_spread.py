"""PodTopologySpread: with DoNotSchedule, no domain may have more than maxSkew matching pods over the emptiest one.

Domains are the label's values among the nodes that the constraint's policies include (KEP-895, KEP-3094).
If there are fewer than minDomains domains, the minimum count is taken to be 0.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import numpy as np

from steersman_control.scheduler.filters import taint_toleration
from steersman_control.scheduler.filters.node_affinity import allowed
from steersman_control.scheduler.nodes import Mask, NodeTable
from steersman_control.scheduler.plugin import ClusterEvent, Filter, Refusal
from steersman_control.scheduler.pod import PodInfo, Spread

REASON = "node(s) didn't match pod topology spread constraints"
MISSING = f"{REASON} (missing required label)"


def refuse(pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
    if not pod.spreads:
        return ()
    labelled = with_labels(pod.spreads, nodes)
    refusals: list[Refusal] = []
    for spread in pod.spreads:
        refusals.extend(_check_constraint(pod, spread, nodes, labelled & included(pod, spread, nodes)))
    return refusals


def with_labels(spreads: Sequence[Spread], nodes: NodeTable) -> Mask:
    """The nodes that have the topology keys of all constraints."""
    mask = nodes.alive.copy()
    for spread in spreads:
        mask &= nodes.codes(spread.topology_key)[0] >= 0
    return mask


def included(pod: PodInfo, spread: Spread, nodes: NodeTable) -> Mask:
    """The nodes that count under the constraint's nodeAffinityPolicy and nodeTaintsPolicy."""
    mask = allowed(pod, nodes) if spread.honors_affinity else np.ones(nodes.size, np.bool_)
    if spread.honors_taints:
        for refusal in taint_toleration.refuse(pod, nodes):
            mask &= ~refusal.nodes
    return mask


def _check_constraint(pod: PodInfo, spread: Spread, nodes: NodeTable, admitted: Mask) -> Sequence[Refusal]:
    """Reject the nodes that lack the topology key, or on which the pod would exceed maxSkew.

    Only the `admitted` nodes count towards the domains.
    """
    column, values = nodes.codes(spread.topology_key)
    missing = Refusal(MISSING, column < 0)
    if not values or not admitted.any():
        return (missing,)
    counts = nodes.active(spread.pods)
    per_domain = np.bincount(column[admitted], weights=counts[admitted], minlength=len(values))
    exists = np.bincount(column[admitted], minlength=len(values)) > 0
    minimum = float(per_domain[exists].min()) if int(exists.sum()) >= spread.min_domains else 0.0
    self_match = 1 if nodes.selects(spread.pods, pod) else 0
    full = per_domain + self_match - minimum > spread.max_skew
    too_many = (column >= 0) & full[np.maximum(column, 0)]
    detail = partial(_describe_skew, spread, int(minimum))
    return (missing, Refusal(REASON, too_many, detail)) if too_many.any() else (missing,)


def _describe_skew(spread: Spread, minimum: int, refused: Mask) -> str:  # noqa: ARG001 - the same for every node
    return f"maxSkew {spread.max_skew} over {spread.topology_key}, the emptiest domain has {minimum}"


FILTER = Filter(
    "PodTopologySpread",
    refuse,
    ClusterEvent.NODE_ADDED
    | ClusterEvent.NODE_LABELS
    | ClusterEvent.NODE_TAINTS
    | ClusterEvent.POD_PLACED
    | ClusterEvent.POD_REMOVED,
)

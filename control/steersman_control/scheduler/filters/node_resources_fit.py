"""NodeResourcesFit: the pod's requests, and one pod slot, must fit in the node's free allocatable resources."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from steersman import quantity
from steersman_control.scheduler.nodes import Mask, NodeTable
from steersman_control.scheduler.plugin import ClusterEvent, Filter, Refusal
from steersman_control.scheduler.pod import PODS, PodInfo


def refuse(pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
    refusals = []
    for resource, amount in pod.requests.items():
        if amount == 0:
            continue
        insufficient = nodes.free(resource) < amount
        if insufficient.any():
            reason = "Too many pods" if resource == PODS else f"Insufficient {resource}"
            refusals.append(Refusal(reason, insufficient, partial(_describe_shortage, resource, amount, nodes)))
    return refusals


def _describe_shortage(resource: str, amount: int, nodes: NodeTable, refused: Mask) -> str:
    """Describe the closest fit, such as "4 requested, at most 1500m of 2 free on node-1"."""
    free = nodes.free(resource)
    row = max((int(row) for row in refused.nonzero()[0]), key=lambda r: (int(free[r]), nodes.names[r]))
    total = int(nodes.allocatable[nodes.resources[resource], row])
    free_text = quantity.render(resource, max(int(free[row]), 0))
    if resource == PODS:
        return f"{nodes.names[row]} has {total - int(free[row])} of {total}"
    requested = quantity.render(resource, amount)
    return (
        f"{requested} requested, at most {free_text} of {quantity.render(resource, total)} free on {nodes.names[row]}"
    )


FILTER = Filter(
    "NodeResourcesFit",
    refuse,
    ClusterEvent.NODE_ADDED | ClusterEvent.NODE_ALLOCATABLE | ClusterEvent.POD_REMOVED,
    counts_every_reason=True,
)

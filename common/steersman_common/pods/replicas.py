"""Whether the replicas of a workload share one node, and whether they have to. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from steersman.types import Pod
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.pods.references import claim_names

_MANY_NODES: Final = frozenset(("ReadWriteMany", "ReadOnlyMany"))


def share_one_node(replicas: Sequence[Pod]) -> bool:
    """Whether there are several replicas, and all are ready on the same node."""
    nodes = {pod.spec.node_name for pod in replicas}
    return len(replicas) > 1 and len(nodes) == 1 and all(pod.ready for pod in replicas)


def binding_claim(replicas: Sequence[Pod], claims: Iterable[PersistentVolumeClaim]) -> str:
    """Return a claim that all replicas use and that only one node can attach, or "".

    The scheduler does not know this limit. It would move a replica to a node on which it cannot start.
    """
    if len(replicas) < 2:
        return ""
    shared = set.intersection(*map(claim_names, replicas))
    for claim in claims:
        if claim.name in shared and _MANY_NODES.isdisjoint(claim.spec.access_modes):
            return claim.name
    return ""

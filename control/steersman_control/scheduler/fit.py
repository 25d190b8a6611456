"""Finds the nodes for pods that do not exist yet, so that their volumes can be put where the pods will be scheduled.

The functions change the scheduler's node table and restore it. They never await, so nobody sees the changes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import pairwise
from typing import Final

import msgspec
import numpy as np
from msgspec.structs import replace

from steersman_control.scheduler.decide import Decision, FilterCache, Profile, explained, passing, rate
from steersman_control.scheduler.explain import explain
from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.pod import PodInfo, pod_info
from steersman_control.views.kinds import Pod

MAX_CHECKS: Final = 1000  # pods times nodes. Only the best nodes are tried for many pods, so the leader is not blocked


def imagined(document: bytes) -> PodInfo:
    """Return the requirements of a pod's JSON, without its node. Raises ValueError."""
    pod = msgspec.json.decode(document, type=Pod)
    return pod_info(replace(pod, spec=replace(pod.spec, node_name="")))


def nodes_for(
    nodes: NodeTable,
    profile: Profile,
    pods: Sequence[PodInfo],
    assumed: Sequence[tuple[PodInfo, str]],
    lost_node: str,
) -> tuple[list[str], str]:
    """Return the nodes on which all `pods` fit together, the best first. If there is none, also return why.

    The `assumed` pods count as placed, and the pods of `lost_node` as deleted.
    """
    pods = [replace(pod, uid=f"imagined-{index}") for index, pod in enumerate(pods)]
    assumed = [(replace(pod, uid=f"assumed-{index}"), node) for index, (pod, node) in enumerate(assumed)]
    cache = FilterCache()
    with _without_pods_of(nodes, lost_node), nodes.assuming(assumed):
        feasible, rejections = passing(nodes, pods[0], profile, cache)
        if not feasible.any():
            return [], explain(Decision(pods[0], nodes=nodes.count, refused=explained(rejections)))
        scores = rate(nodes, pods[0], profile, feasible)
        rows = sorted(np.flatnonzero(feasible), key=lambda row: (-scores[row], nodes.names[row]))
        names = [nodes.names[row] for row in rows if nodes.names[row] != lost_node]
        if not names:
            return [], f"It fits only on {lost_node}."
        if len(pods) > 1:
            del names[MAX_CHECKS // len(pods) :]
        names = [name for name in names if _fit_together(nodes, profile, cache, pods, name)]
        return names, "" if names else f"No node fits all {len(pods)} pods together."


def _fit_together(nodes: NodeTable, profile: Profile, cache: FilterCache, pods: Sequence[PodInfo], node: str) -> bool:
    with ExitStack() as placements:
        for earlier, pod in pairwise(pods):
            placements.enter_context(nodes.assuming([(earlier, node)]))
            if not passing(nodes, pod, profile, cache)[0][nodes.rows[node]]:
                return False
    return True


@contextmanager
def _without_pods_of(nodes: NodeTable, node: str) -> Iterator[None]:
    pods = [pod for row, pod in nodes.pods.values() if nodes.names[row] == node]
    try:
        for pod in pods:
            nodes.remove(pod.uid)
        yield
    finally:
        for pod in pods:
            nodes.place(pod, node)

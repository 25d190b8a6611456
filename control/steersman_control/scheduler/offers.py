"""Offers free capacity to other schedulers, and reserves it in the built-in scheduler's node table.

A reservation counts immediately, like the built-in scheduler's own decisions, and is released if its binding fails.
`book` never awaits, so checking and reserving capacity is atomic.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import numpy as np

from steersman import Cache, quantity
from steersman_control.scheduler.decide import Decision, FilterCache, Profile, explained, passing
from steersman_control.scheduler.explain import explain
from steersman_control.scheduler.fit import nodes_for
from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.pod import PodInfo, pod_info
from steersman_control.views.kinds import Pod


@dataclass(frozen=True, slots=True)
class Waiting:
    """A pending pod of another scheduler, its feasible nodes, and why the other nodes were rejected."""

    pod: Pod
    nodes: Sequence[str]
    refused: str


class Offers:
    """The interface through which other schedulers read the node table and reserve capacity."""

    def __init__(self, nodes: NodeTable, pods: Cache[Pod]) -> None:
        self._nodes = nodes
        self._pods = pods
        self._profile = Profile()
        self._filter_cache = FilterCache()
        self._pod_arrived = asyncio.Event()

    def start(self) -> None:
        """Subscribe to new pods. Call this when the cache is synced."""
        self._pods.subscribe(self._pod_changed)

    def _pod_changed(self, old: Pod | None, new: Pod | None) -> None:
        if new is not None and not new.spec.node_name and (old is None or old.spec != new.spec):
            self._pod_arrived.set()
            self._pod_arrived = asyncio.Event()

    async def waiting(self, scheduler: str, wait_s: float) -> list[Waiting]:
        """Return a scheduler's pending pods, waiting up to `wait_s` if there are none."""
        try:
            async with asyncio.timeout(wait_s):
                while not (pods := self._pending_pods(scheduler)):
                    await self._pod_arrived.wait()
        except TimeoutError:
            return []
        return [self._with_feasible_nodes(pod) for pod in pods]

    def _pending_pods(self, scheduler: str) -> list[Pod]:
        pods = [
            pod
            for pod in self._pods.list()
            if pod.spec.scheduler_name == scheduler
            and not pod.spec.node_name
            and not pod.deleting
            and not pod.finished
            and not pod.spec.scheduling_gates
            and pod.uid not in self._nodes.pods
        ]
        return sorted(pods, key=lambda pod: (-pod.spec.priority, pod.metadata.creation_timestamp, pod.key))

    def _with_feasible_nodes(self, pod: Pod) -> Waiting:
        info = pod_info(pod)
        feasible, rejections = passing(self._nodes, info, self._profile, self._filter_cache)
        names = self._nodes.named(feasible)
        explanation = explain(Decision(info, nodes=self._nodes.count, refused=explained(rejections)))
        return Waiting(pod, names, "" if len(names) == self._nodes.count else explanation)

    def fit(
        self, pods: Sequence[PodInfo], assumed: Sequence[tuple[PodInfo, str]], lost_node: str
    ) -> tuple[list[str], str]:
        """Return the nodes on which the pods fit together, or why there is none. See `fit.nodes_for`."""
        return nodes_for(self._nodes, self._profile, pods, assumed, lost_node)

    def free(self) -> Iterable[tuple[str, dict[str, str], dict[str, str], bool]]:
        """Yield each node's name, free resources and labels, and whether it is cordoned."""
        nodes = self._nodes
        free = {resource: nodes.free(resource) for resource in nodes.resources}
        for row in np.flatnonzero(nodes.alive):
            amounts = {name: quantity.render(name, max(int(column[row]), 0)) for name, column in free.items()}
            yield nodes.names[row], amounts, nodes.labels[row], bool(nodes.unschedulable[row])

    def book(self, placements: Sequence[tuple[str, str, str, str]], *, together: bool) -> list[str]:
        """Reserve capacity for each (namespace, name, UID, node). Return a rejection reason for each, or "".

        With `together`, either all reservations succeed or none does.
        """
        refused: list[str] = []
        booked: list[str] = []
        for namespace, name, uid, node in placements:
            pod = self._pods.get(namespace, name)
            if pod is None or pod.uid != uid:
                refused.append(f"pod {namespace}/{name} no longer exists")
                continue
            if pod.spec.node_name or uid in self._nodes.pods:
                refused.append(f"pod {namespace}/{name} is already assigned to a node")
                continue
            reason = self._refusal(pod_info(pod), node)
            refused.append(reason)
            if not reason:
                self._nodes.place(pod_info(pod), node)
                booked.append(uid)
        if together and any(refused):
            self.release(booked)
            return [reason or "other pods of the group cannot be scheduled" for reason in refused]
        return refused

    def _refusal(self, pod: PodInfo, node: str) -> str:
        """Return why a pod does not fit on a node, or "" if it fits."""
        row = self._nodes.rows.get(node)
        if row is None or not self._nodes.alive[row]:
            return f"node {node} does not exist"
        feasible, rejections = passing(self._nodes, pod, self._profile, self._filter_cache, whole=True)
        if feasible[row]:
            return ""
        return "; ".join(refusal.reason for _, refusal, _ in rejections if refusal.nodes[row])

    def release(self, uids: Iterable[str]) -> None:
        """Release the reservations of pods that were not bound."""
        for uid in uids:
            self._nodes.remove(uid)

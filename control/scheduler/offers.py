"""Offers free capacity to other schedulers, and reserves it in the built-in scheduler's node table.

What another scheduler books counts at once, like a decision of our own, and is given back when its binding is refused.
Nothing here waits, so between looking and booking nothing else can run.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import numpy as np

from control.scheduler.decide import Decision, FilterCache, Profile, explained, passing
from control.scheduler.explain import explain
from control.scheduler.nodes import NodeTable
from control.scheduler.pod import PodInfo, pod_info
from control.views import Pod
from steersman import Cache, quantity


@dataclass(frozen=True, slots=True)
class Waiting:
    """A pod of another scheduler: where it fits, and why nowhere else."""

    pod: Pod
    nodes: Sequence[str]
    refused: str


class Offers:
    """What others see of the table, and how they book in it."""

    def __init__(self, nodes: NodeTable, pods: Cache[Pod]) -> None:
        self._nodes = nodes
        self._pods = pods
        self._profile = Profile()
        self._filter_cache = FilterCache()
        self._came = asyncio.Event()

    def start(self) -> None:
        """Notice new pods; call it when the cache is synced."""
        self._pods.subscribe(self._pod_changed)

    def _pod_changed(self, old: Pod | None, new: Pod | None) -> None:
        if new is not None and not new.spec.node_name and (old is None or old.spec != new.spec):
            self._came.set()
            self._came = asyncio.Event()

    async def waiting(self, scheduler: str, wait_s: float) -> list[Waiting]:
        """The pods that wait for a scheduler; none when none came within the time-out."""
        try:
            async with asyncio.timeout(wait_s):
                while not (found := self._present(scheduler)):
                    await self._came.wait()
        except TimeoutError:
            return []
        return [self._look_at(pod) for pod in found]

    def _present(self, scheduler: str) -> list[Pod]:
        found = [
            pod
            for pod in self._pods.list()
            if pod.spec.scheduler_name == scheduler
            and not pod.spec.node_name
            and not pod.deleting
            and not pod.finished
            and not pod.spec.scheduling_gates
            and pod.uid not in self._nodes.pods
        ]
        return sorted(found, key=lambda pod: (-pod.spec.priority, pod.metadata.creation_timestamp, pod.key))

    def _look_at(self, pod: Pod) -> Waiting:
        info = pod_info(pod)
        left, found = passing(self._nodes, info, self._profile, self._filter_cache)
        names = self._nodes.named(left)
        explanation = explain(Decision(info, nodes=self._nodes.count, refused=explained(found)))
        return Waiting(pod, names, "" if len(names) == self._nodes.count else explanation)

    def free(self) -> Iterable[tuple[str, dict[str, str], dict[str, str], bool]]:
        """Each node with what is free there, its labels, and whether it is cordoned."""
        nodes = self._nodes
        left = {resource: nodes.free(resource) for resource in nodes.resources}
        for row in np.flatnonzero(nodes.alive):
            amounts = {name: quantity.render(name, max(int(column[row]), 0)) for name, column in left.items()}
            yield nodes.names[row], amounts, nodes.labels[row], bool(nodes.unschedulable[row])

    def book(self, wanted: Sequence[tuple[str, str, str, str]], *, together: bool) -> list[str]:
        """Keep room for pods (namespace, name, uid, node); returns for each why it was refused, or "".

        `together`: all of them or none.
        """
        refused: list[str] = []
        booked: list[str] = []
        for namespace, name, uid, node in wanted:
            pod = self._pods.get(namespace, name)
            if pod is None or pod.uid != uid:
                refused.append(f"pod {namespace}/{name} no longer exists")
                continue
            if pod.spec.node_name or uid in self._nodes.pods:
                refused.append(f"pod {namespace}/{name} is already assigned to a node")
                continue
            why = self._refusal(pod_info(pod), node)
            refused.append(why)
            if not why:
                self._nodes.place(pod_info(pod), node)
                booked.append(uid)
        if together and any(refused):
            self.release(booked)
            return [why or "other pods of the group cannot be scheduled" for why in refused]
        return refused

    def _refusal(self, pod: PodInfo, node: str) -> str:
        """Why a pod may not go to a node; empty: it may."""
        row = self._nodes.rows.get(node)
        if row is None or not self._nodes.alive[row]:
            return f"node {node} does not exist"
        left, found = passing(self._nodes, pod, self._profile, self._filter_cache, whole=True)
        if left[row]:
            return ""
        return "; ".join(refusal.reason for _, refusal, _ in found if refusal.nodes[row])

    def release(self, uids: Iterable[str]) -> None:
        """Give back what was booked and not bound."""
        for uid in uids:
            self._nodes.remove(uid)

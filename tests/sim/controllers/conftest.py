"""Simulated clusters in which the test says who acts when: controllers, scheduler and agents act one by one, in an
order that may change, and
the clock moves only when nothing is left to do."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Any

import pytest

from steersman.types import Node
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.simulation.cluster import SimulatedCluster
from steersman_control.views.kinds import Pod

TURNS = 40  # turns of the event loop in which a change surely went through store, watch and cache
RETRY_S = 0.2  # delays below this are back-offs


class CheckedCluster(SimulatedCluster):
    """The cluster under simulation.

    `shuffled` lets everyone act in an order that changes from turn to turn, by the seed.
    """

    def __init__(self, seed: int = 1, prometheus: Prometheus | None = None) -> None:
        super().__init__(seed, prometheus=prometheus)
        self.invariants: list[Callable[[], None]] = []
        self.shuffled = False

    def pods(self, **labels: str) -> list[Pod]:
        found = self.controllers.caches["Pod"].list()
        return sorted((p for p in found if labels.items() <= p.metadata.labels.items()), key=lambda p: p.key)

    def ready(self, **labels: str) -> list[Pod]:
        return [pod for pod in self.pods(**labels) if pod.ready and not pod.deleting]

    async def agents(self) -> bool:
        """An agent brings one of its pods a step further; answers whether there was anything to do."""
        for key in self.nodes.due()[:1]:
            await self.nodes.act(key)
            return True
        return False

    async def turn(self) -> None:
        for _ in range(TURNS):
            await asyncio.sleep(0)
        for invariant in self.invariants:
            invariant()

    async def fixpoint(self, rounds: int = 4_000) -> None:
        """Let everyone act until nobody has anything to do; the clock moves only over back-offs of retries."""
        for _ in range(rounds):
            await self.turn()
            acted = False
            scheduler = self.controllers.scheduler
            assert scheduler is not None
            parts = [*(runtime.round for runtime in self.controllers.runtimes), scheduler.round, self.agents]
            if self.shuffled:
                parts.sort(key=lambda _: self.entropy.jitter())
            for act in parts:
                if await act():
                    acted = True
                    await self.turn()
            for recorder in self.controllers.recorders:
                acted = bool(await recorder.flush()) or acted
            if acted:
                continue
            soon = self._next_retry()
            if soon is None:
                return
            self.clock.advance(soon)
            self.nodes.beat()
        raise AssertionError("no fixpoint: the controllers keep acting")

    def _next_retry(self) -> float | None:
        queues = [runtime.queue for runtime in self.controllers.runtimes]
        delays = [delay for queue in queues if (delay := queue.next_delay()) is not None and delay < RETRY_S]
        return min(delays, default=None)

    async def advance(self, seconds: float, step: float = 0.5) -> None:
        """Let time pass, heartbeats and all."""
        end = self.clock.monotonic() + seconds
        while self.clock.monotonic() < end - 1e-9:
            self.clock.advance(min(step, end - self.clock.monotonic()))
            self.nodes.beat()
            await self.fixpoint()


@asynccontextmanager
async def running(seed: int = 1, prometheus: Prometheus | None = None) -> AsyncIterator[CheckedCluster]:
    world = CheckedCluster(seed, prometheus)
    await world.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}})
    started = asyncio.Event()

    async def keep_caches() -> None:
        async with asyncio.TaskGroup() as group:
            await world.controllers.prepare(group)
            started.set()

    caches = asyncio.create_task(keep_caches())
    waiting = asyncio.create_task(started.wait())
    await asyncio.wait((caches, waiting), return_when=asyncio.FIRST_COMPLETED)
    try:
        if caches.done():
            await caches
        world.nodes.follow(world.controllers.caches["Pod"])
        await world.fixpoint()
        yield world
    finally:
        caches.cancel()
        waiting.cancel()
        await asyncio.gather(caches, waiting, return_exceptions=True)


@pytest.fixture
async def world() -> AsyncIterator[CheckedCluster]:
    async with running() as one:
        yield one


@pytest.fixture
def simulation() -> Callable[..., AbstractAsyncContextManager[CheckedCluster]]:
    """Makes a cluster from a seed."""
    return running


def deployment(name: str = "web", replicas: int = 4, image: str = "web:1", **spec: Any) -> dict[str, Any]:
    labels = {"app": name}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {
                    "containers": [
                        {
                            "name": "c",
                            "image": image,
                            "ports": [{"name": "http", "containerPort": 8080}],
                            "resources": {"requests": {"cpu": "100m"}},
                        }
                    ]
                },
            },
            **spec,
        },
    }


def service(name: str = "web") -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {"selector": {"app": name}, "ports": [{"port": 80, "targetPort": "http"}]},
    }


async def bring_back(world: Any, *names: str) -> None:
    """Nodes are back, and say so."""
    world.nodes.alive.update(names)
    world.nodes.beat()
    ready = {"type": "Ready", "status": "True", "reason": "KubeletReady"}
    for name in names:
        status = {"status": {"conditions": [ready]}}
        await world.client.patch(Node, name, status, format="strategic", subresource="status")
    await world.fixpoint()

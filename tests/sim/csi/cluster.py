"""The cluster of a history: the real API and storage controllers, two agents, and a driver with its sidecars."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from steersman.types import Node, Pod
from steersman_common.process.cancellation import cancel_all
from steersman_control.controllers.manager import ControllerManager
from steersman_control.controllers.nodes.tainteviction import OUT_OF_SERVICE
from steersman_control.controllers.storage import attachdetach, persistentvolumes
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.reports import StatusWriter
from steersman_control.simulation.cluster import SimulatedCluster
from steersman_node.host import mounts
from steersman_node.volumes.csi import driver, manager, records
from tests.sim.csi.agent import Agent, next_turn
from tests.sim.csi.driver import Storage
from tests.sim.csi.sidecars import Sidecars

NODES = ("node-1", "node-2")
TURNS = 30  # turns of the event loop in which a write reaches the caches

Step = Callable[[], Awaitable[None]]


class Cluster:
    def __init__(self, seed: int, root: Path) -> None:
        self.draw = random.Random(seed)
        self.storage = Storage(self.draw)
        self.plane = SimulatedCluster(seed)
        self.client = self.plane.client
        self.feeds = Feeds(self.client, self.plane.store, next_turn)
        self.writer = StatusWriter(self.client, self.feeds, self.plane.clock, next_turn)
        self.sidecars = Sidecars(self.client, self.storage)
        self.agents = [Agent(name, root / name, self.storage, self.client, self.feeds, self.writer) for name in NODES]
        self.leader: list[asyncio.Task[None]] = []
        self._is_stalled = False

    def agent_at(self, path: Path | str) -> Agent:
        return next(agent for agent in self.agents if Path(path).is_relative_to(agent.root))

    def steps(self) -> list[Step]:
        """Return everything that a component does by itself, in the order of a pod's start."""
        steps: list[Step] = [self.reconcile, self.sidecars.attach, self.sidecars.resize, self.sidecars.reclaim]
        for agent in self.agents:
            if agent.name in self.storage.fenced:
                continue
            steps += [agent.register_driver, agent.receive_changes, agent.work]
            steps += [agent.deliver_reports, agent.receive_acks, agent.pass_time]
        return steps

    async def change_leader(self) -> None:
        """Start new controllers, which know nothing but the stored objects."""
        await cancel_all(*self.leader)
        self._controllers = ControllerManager(self.client, self.plane.clock, self.plane.entropy)
        prepared = asyncio.Event()

        async def keep_caches() -> None:
            async with asyncio.TaskGroup() as group:
                await self._controllers.prepare(group)
                prepared.set()

        self.leader = [asyncio.create_task(keep_caches())]
        await prepared.wait()

    async def lose_or_return_node(self) -> None:
        """Bring back the lost node. If there is none, power one off, mark it out of service and evict its pods."""
        if self.storage.fenced:
            await self.return_nodes()
            return
        agent = self.draw.choice(self.agents)
        self.storage.log.append(f"{agent.name} is out of service")
        self.storage.fenced.add(agent.name)
        await agent.reboot()
        taints = [{"key": OUT_OF_SERVICE, "effect": "NoExecute"}]
        await self.client.patch(Node, agent.name, {"spec": {"taints": taints}})
        for pod in await self.client.list(Pod, "default"):
            if pod.spec.node_name == agent.name:
                await self.client.delete(Pod, pod.name, "default", grace=0)

    async def return_nodes(self) -> None:
        """Power the lost node on, once its volumes are detached. Its agent starts from the state that it had."""
        for name in list(self.storage.fenced):
            fault_rate, self.storage.fault_rate = self.storage.fault_rate, 0.0
            for step in (self.reconcile, self.reconcile, self.sidecars.attach):  # mark, delete, detach
                await self.take(step)
            self.storage.fault_rate = fault_rate
            self.storage.log.append(f"{name} returns")
            await self.client.patch(Node, name, {"spec": {"taints": None}})
            self.storage.fenced.remove(name)

    async def reconcile(self) -> None:
        if self._is_stalled:
            return
        self.plane.clock.advance(1.0)
        for runtime in self._controllers.runtimes:
            if runtime.name in (attachdetach.NAME, persistentvolumes.NAME):
                await runtime.round()

    @asynccontextmanager
    async def stalled(self) -> AsyncIterator[None]:
        """Let the controllers do nothing during the block."""
        self._is_stalled = True
        yield
        self._is_stalled = False

    @asynccontextmanager
    async def slow_round(self) -> AsyncIterator[None]:
        """Let the attach/detach controller decide before the block, and write after it."""
        (runtime,) = (runtime for runtime in self._controllers.runtimes if runtime.name == attachdetach.NAME)
        execute, may_write = runtime._execute, asyncio.Event()

        async def execute_late(writes: Any) -> Any:
            await may_write.wait()
            return await execute(writes)

        with patch.object(runtime, "_execute", execute_late):
            round_ = asyncio.create_task(runtime.round())
            await self.take(lambda: asyncio.sleep(0))
            async with self.stalled():
                yield
            self.storage.log.append("the controller's delayed writes arrive")
            may_write.set()
            await round_

    async def take(self, step: Step) -> None:
        """Take one step, and restart the agents that were killed in it."""
        await step()
        for _ in range(TURNS):
            await asyncio.sleep(0)
        for agent in self.agents:
            if agent.is_killed:
                self.storage.log.append(f"  {agent.name}: the agent was killed")
                await agent.restart()


@asynccontextmanager
async def running(seed: int, root: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Cluster]:
    cluster = Cluster(seed, root)
    _replace_host(cluster, monkeypatch)
    await cluster.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}})
    for name in NODES:
        await cluster.plane.nodes.add(name)
    await cluster.change_leader()
    tasks = [asyncio.create_task(cluster.feeds.run()), asyncio.create_task(cluster.writer.run())]
    await cluster.feeds.synced()
    for agent in cluster.agents:
        agent.start()
    try:
        yield cluster
    finally:
        await cancel_all(*tasks, *cluster.leader)
        for agent in cluster.agents:
            await agent.stop()


def _replace_host(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """Route the agents' gRPC calls, mounts and record files to the model."""
    at = cluster.agent_at
    monkeypatch.setattr(driver, "call", lambda path, _stub, method, request, _s: at(path).plugin.call(method, request))
    monkeypatch.setattr(mounts, "is_mount", lambda path: str(path) in at(path).plugin.mounts)
    monkeypatch.setattr(mounts, "unmount", lambda path: at(path).plugin.mounts.pop(str(path), None))
    monkeypatch.setattr(records, "write_atomically", lambda path, text, *_, **__: at(path).write_record(path, text))
    monkeypatch.setattr(manager, "CONTROL_PLANE_TIMEOUT_S", 0.0)  # the worker retries instead of blocking

"""A simulated cluster with one node, whose Services get the addresses of a pool or of the nodes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from steersman.clock import ManualClock
from steersman.types import Service
from steersman_common.network import nodebalancer
from steersman_common.process.cancellation import cancel_all
from steersman_control.api.simulations import Settings
from steersman_control.controllers.manager import ControllerManager
from steersman_control.controllers.network import announcer, loadbalancer
from steersman_control.controllers.network.addresspool import parse_pool
from steersman_control.simulation.cluster import SimulatedCluster
from steersman_control.simulation.loop import SimulatedLoop

POOL = "192.0.2.1-192.0.2.9"
BALANCERS = pytest.mark.parametrize("pool", [POOL, ""], ids=["pool", "nodes"])


class Cluster:
    """The real API and controllers, whose leader can change."""

    def __init__(self, clock: ManualClock) -> None:
        self.plane = SimulatedCluster(clock=clock, settings=Settings())
        self.client = self.plane.client
        self.other = self.client.acting_as("other")
        self.leader: list[asyncio.Task[None]] = []

    async def change_leader(self, pool: str) -> None:
        await cancel_all(*self.leader)
        addresses = parse_pool(pool)
        options = [loadbalancer.Options(addresses), *([announcer.Options(self.plane.nodes, addresses)] if pool else [])]
        controllers = ControllerManager(self.client, self.plane.clock, self.plane.entropy, options)
        self.leader = [asyncio.create_task(controllers.run()), asyncio.create_task(self.plane.nodes.keep_beating())]
        await asyncio.sleep(5)

    async def create(self, name: str, **spec) -> Service:
        spec = {"type": "LoadBalancer", "ports": [{"port": 80}], **spec}
        await self.client.create({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec})
        return await self.settled(name)

    async def settled(self, name: str = "web") -> Service:
        await asyncio.sleep(3)
        return await self.client.get(Service, name)

    async def edit(self, status) -> Service:
        await self.other.patch(Service, "web", {"status": status}, subresource="status")
        return await self.settled()

    async def reports(self) -> int:
        events = await self.client.list("events", "default")
        return sum(event.get("count", 1) for event in events if event["reason"] == "OtherController")


@asynccontextmanager
async def running(clock: ManualClock, pool: str) -> AsyncIterator[Cluster]:
    cluster = Cluster(clock)
    for name in ("default", "kube-system"):
        metadata = {"name": name, "annotations": {nodebalancer.ENABLED: "true"}}
        await cluster.plane.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    await cluster.plane.nodes.add("node-1")
    status = {"addresses": [{"type": "InternalIP", "address": "198.51.100.1"}]}
    await cluster.client.patch("nodes", "node-1", {"status": status}, subresource="status")
    await cluster.change_leader(pool)
    try:
        yield cluster
    finally:
        await cancel_all(*cluster.leader)


def simulate(pool, test) -> None:
    clock = ManualClock()
    loop = SimulatedLoop(clock)

    async def run() -> None:
        async with running(clock, pool) as cluster:
            await test(cluster)

    try:
        loop.run_until_complete(run())
    finally:
        loop.close()

"""Runs a control plane in this process, so that its CPU time can be measured. It has no network and no agents."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

from bench.harness import CLOCK
from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman_control.api.context import ApiContext, ClusterNetwork
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.api.local import LocalTransport
from steersman_control.ca import identity
from steersman_control.controllers.manager import ControllerManager
from steersman_control.controllers.nodes import nodelifecycle
from steersman_control.store.local import LocalStore

ENTROPY = SystemEntropy()
READY = {"type": "Ready", "status": "True"}
STATUS = {"allocatable": {"cpu": "400", "memory": "800Gi", "pods": "1100"}, "conditions": [READY]}


class AlwaysHeard:
    """Reports a fresh heartbeat for every node."""

    deaf = False

    def last(self, node_name: str) -> float | None:  # noqa: ARG002
        return CLOCK.monotonic()


@dataclass(frozen=True, slots=True)
class ControlPlane:
    client: AsyncClient
    store: LocalStore


@asynccontextmanager
async def control_plane(nodes: int = 0) -> AsyncIterator[ControlPlane]:
    """Run the API, the controllers and the scheduler with this number of Node objects."""
    store, network = LocalStore(CLOCK), ClusterNetwork(cluster_cidr="10.0.0.0/8")
    context = ApiContext(
        store, Leadership("bench", alone=True), CLOCK, ENTROPY, network=network, dynamic_admission=tuple
    )
    client = AsyncClient(LocalTransport(Handlers(context), identity.member("bench")), entropy=ENTROPY, lossless=False)
    for name in ("default", "kube-node-lease"):
        await client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    for number in range(nodes):
        metadata = {"name": f"node-{number}"}
        await client.create({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": STATUS})
    manager = ControllerManager(client, CLOCK, ENTROPY, [nodelifecycle.Options(AlwaysHeard())])
    running = asyncio.create_task(manager.run())
    while manager.scheduler is None or manager.scheduler.nodes.count < nodes:
        await asyncio.sleep(0.01)
    yield ControlPlane(client, store)
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)

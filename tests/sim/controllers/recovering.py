"""A simulated cluster in which a node can be recovered. The test plays the agents: it reports the data and the copies."""

from __future__ import annotations

from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from steersman.types import Node
from steersman.v1 import cluster_pb2 as pb
from steersman_common.volumes import failover, local
from steersman_storage.backup.noderecovery import description, planning
from steersman_storage.backup.noderecovery.execution import Executor
from steersman_storage.backup.noderecovery.plans import Recovery
from steersman_storage.backup.noderecovery.repository import Repository
from steersman_storage.volumes import datacheck
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES
from tests.sim.controllers.placing import MAX_BACKOFF_S, answer_for_nodes, client_of, database
from tests.sim.controllers.volumes import CLAIM, storage_class

NO_SCHEDULE = Repository(None, "", None, None, None)
COPY_TIME = "2026-01-01T00:00:00Z"


class Site:
    """Databases on n1. The failover copies of their claims named "data" are on n2."""

    def __init__(self, world: Any) -> None:
        self.world = world
        self.disks: dict[str, Any] = {"n2": {"volumes": [], "failoverCopies": []}}

    async def run(self, name: str, *claims: str) -> None:
        workload = database(name, claims=claims)
        for template in workload["spec"]["volumeClaimTemplates"]:
            if template["metadata"]["name"] == "data":
                template["spec"] = CLAIM | {"storageClassName": failover.CLASS}
        await self.world.client.patch(Node, "n2", {"spec": {"unschedulable": True}})
        await self.world.apply(workload)
        await self.world.advance(MAX_BACKOFF_S, step=MAX_BACKOFF_S / 4)
        await self.world.client.patch(Node, "n2", {"spec": {"unschedulable": False}})
        for claim in claims:
            epoch = {failover.EPOCH: "e1"} if claim == "data" else {}
            volume = await self.report(f"{claim}-{name}-0", {local.LAYOUT: local.IMAGE} | epoch)
            if epoch:
                copy = {"volume": volume["metadata"]["name"], "path": volume["spec"]["local"]["path"]}
                self.disks["n2"]["failoverCopies"].append(copy | {"epoch": "e1", "number": 1, "time": COPY_TIME})

    async def volume(self, claim: str) -> dict[str, Any]:
        client = self.world.client
        return await client.get(VOLUMES, (await client.get(CLAIMS, claim, "default"))["spec"]["volumeName"])

    async def report(self, claim: str, annotations: dict[str, str | None]) -> dict[str, Any]:
        name = (await self.volume(claim))["metadata"]["name"]
        await self.world.client.patch(VOLUMES, name, {"metadata": {"annotations": annotations}})
        await self.world.fixpoint()
        return await self.volume(claim)

    async def lose(self, claim: str, reason: str | None = None) -> None:
        await self.report(claim, {local.PROBLEM: local.DATA_MISSING, local.PROBLEM_REASON: reason})

    async def switch_off(self, node: str) -> None:
        self.world.nodes.alive.discard(node)
        self.disks[node] = None
        await self.world.advance(60, step=5)

    async def plan(self, node: str = "n1", **request: Any) -> Recovery:
        message = pb.RecoverNodeRequest(node=node, **request)
        return await planning.make_plan(client_of(self.world), NO_SCHEDULE, message, self.world.clock)

    async def carry_out(self, recovery: Recovery) -> pb.NodeRecoveryPlan:
        request = pb.RecoverNodeRequest(node=recovery.node)
        await Executor(client_of(self.world), recovery, NO_SCHEDULE, request, Mock(), self.world.clock).run()
        await self.world.advance(MAX_BACKOFF_S, step=MAX_BACKOFF_S / 4)
        return description.describe(recovery)

    def nodes(self) -> dict[str, str]:
        return {pod.name: pod.spec.node_name for pod in self.world.pods()}


async def two_nodes(world: Any, monkeypatch: pytest.MonkeyPatch) -> Site:
    site = Site(world)
    answer_for_nodes(monkeypatch, site.disks)
    monkeypatch.setattr(datacheck, "verify", AsyncMock())  # it waits for the agent
    for name in ("n1", "n2"):
        await world.nodes.add(name)
        await world.client.patch(Node, name, {"status": {"declaredFeatures": [failover.FEATURE]}}, subresource="status")
    await world.apply(storage_class())
    await world.fixpoint()
    return site

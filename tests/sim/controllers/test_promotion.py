"""`steer node recover` for replicated volumes, on a dead node and on one that has only lost a disk.

The control plane and the scheduler are real. The test plays the agents' part: it reports the data and the copies.
"""

from __future__ import annotations

from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from steersman.document import annotations_of
from steersman.types import Node
from steersman.v1 import cluster_pb2 as pb
from steersman_common.volumes import failover, local
from steersman_storage.backup.noderecovery import description, planning
from steersman_storage.backup.noderecovery.execution import Executor
from steersman_storage.backup.noderecovery.plans import Recovery
from steersman_storage.backup.noderecovery.repository import Repository
from steersman_storage.backup.restic import BackupError
from steersman_storage.volumes import datacheck
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES
from tests.e2e.advice import advised
from tests.sim.controllers.placing import MAX_BACKOFF_S, answer_for_nodes, client_of, database, put_on, scale, taint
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
        return await planning.make_plan(client_of(self.world), NO_SCHEDULE, pb.RecoverNodeRequest(node=node, **request))

    async def carry_out(self, recovery: Recovery) -> pb.NodeRecoveryPlan:
        request = pb.RecoverNodeRequest(node=recovery.node)
        await Executor(client_of(self.world), recovery, NO_SCHEDULE, request, Mock()).run()
        await self.world.advance(MAX_BACKOFF_S, step=MAX_BACKOFF_S / 4)
        return description.describe(recovery)

    def nodes(self) -> dict[str, str]:
        return {pod.name: pod.spec.node_name for pod in self.world.pods()}


@pytest.fixture
async def site(world, monkeypatch) -> Site:
    site = Site(world)
    answer_for_nodes(monkeypatch, site.disks)
    monkeypatch.setattr(datacheck, "verify", AsyncMock())  # it waits for the agent
    for name in ("n1", "n2"):
        await world.nodes.add(name)
        await world.client.patch(Node, name, {"status": {"declaredFeatures": [failover.FEATURE]}}, subresource="status")
    await world.apply(storage_class())
    await world.fixpoint()
    return site


async def test_a_dead_disk_promotes_its_copy_and_leaves_the_nodes_other_pods_alone(site):
    for name in ("db", "intact"):
        await site.run(name, "data")
    await site.run("web")
    others = [pod.uid for pod in site.world.pods() if pod.name != "db-0"]
    await site.lose("data-db-0")
    result = await site.carry_out(await site.plan())
    assert [(claim.name, claim.action) for claim in result.claims] == [("default/data-db-0", "Restore")]
    assert annotations_of(await site.volume("data-db-0"))[failover.PROMOTE] == "e1"
    assert site.nodes()["db-0"] == "n2"
    assert [pod.uid for pod in site.world.pods() if pod.name != "db-0"] == others


@pytest.mark.parametrize("reason", [None, local.DISK_UNAVAILABLE])
async def test_the_plan_says_that_mounting_a_disk_loses_nothing(site, reason):
    await site.run("db", "data")
    await site.lose("data-db-0", reason)
    assert ("loses nothing" in str((await site.plan()).warnings)) == bool(reason)


async def test_a_disk_that_returns_before_the_switch_keeps_its_claim(site):
    await site.run("db", "data")
    await site.lose("data-db-0")
    recovery = await site.plan()
    before = await site.report("data-db-0", {local.PROBLEM: None})
    (claim,) = (await site.carry_out(recovery)).claims
    assert claim.action == "Blocked"
    assert await site.volume("data-db-0") == before


async def test_a_pod_with_an_intact_claim_is_refused_until_that_has_moved(site):
    await site.run("db", "data", "wal")
    await site.lose("data-db-0")
    result = await site.carry_out(await site.plan())
    assert {claim.action for claim in result.claims} == {"Blocked"}
    assert site.nodes() == {"db-0": "n1"}
    command = advised(result.claims[0].problem, "noderecovery.runningnode: steer volume move {} --to {}")
    assert command == ["volume", "move", "default/wal-db-0", "--to", "n2"]
    await scale(site.world, "db", 0)
    await put_on(site.world, (await site.volume("wal-db-0"))["metadata"]["name"], "n2")
    await site.carry_out(await site.plan())
    await scale(site.world, "db", 1)
    assert site.nodes() == {"db-0": "n2"}


async def test_missing_data_without_a_failover_copy_is_reported_beside_a_promotion(site):
    await site.run("db", "data")
    await site.run("files", "plain")
    await site.lose("data-db-0")
    await site.lose("plain-files-0")
    promoted, blocked = description.describe(await site.plan()).claims
    assert promoted.failover_copy
    assert "steer backup restore --claim default/plain-files-0" in blocked.problem


async def test_a_plan_for_a_running_node_does_not_become_that_of_a_dead_one(site):
    await site.run("db", "data")
    await site.lose("data-db-0")
    await site.switch_off("n1")
    with pytest.raises(BackupError, match="nothing was changed"):
        await site.plan(only_missing_data=True)


async def test_a_copy_is_promoted_with_a_warning_on_a_node_that_its_pod_cannot_use(site):
    await site.run("db", "data")
    await taint(site.world, "n2")
    await site.switch_off("n1")
    result = await site.carry_out(await site.plan())
    assert annotations_of(await site.volume("data-db-0"))[local.SELECTED_NODE] == "n2"
    assert "the pod default/db-0 cannot be scheduled" in result.warnings[0]


async def test_the_last_contact_is_that_of_the_nodes_lease_or_unknown(site):
    await site.run("db", "data")
    await site.switch_off("n1")
    assert (await site.plan()).last_contact == ""
    renewed = "2026-01-01T00:00:17.000000Z"
    metadata = {"name": "n1", "namespace": planning.LEASE_NAMESPACE}
    await site.world.client.create(
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": metadata["namespace"]}}
    )
    lease = {
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": metadata,
        "spec": {"renewTime": renewed},
    }
    await site.world.client.create(lease)
    assert (await site.plan()).last_contact == renewed


async def test_the_death_of_a_copys_node_names_the_unprotected_claims(site):
    await site.run("db", "data")
    await site.switch_off("n2")
    (warning,) = (await site.plan("n2")).warnings
    assert "default/data-db-0" in warning
    assert advised(warning, "noderecovery.sideeffects: steer delete node {}") == ["delete", "node", "n2"]

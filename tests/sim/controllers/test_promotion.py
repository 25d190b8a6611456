"""`steer node recover` for replicated volumes, on a dead node and on one that has only lost a disk.

The control plane and the scheduler are real. The test plays the agents' part: it reports the data and the copies.
"""

from __future__ import annotations

import pytest

from steersman.document import annotations_of
from steersman_common.volumes import failover, local
from steersman_storage.backup.noderecovery import description
from steersman_storage.backup.repository.restic import BackupError
from tests.e2e.advice import advised
from tests.sim.controllers.placing import put_on, scale, taint
from tests.sim.controllers.recovering import Site, two_nodes


@pytest.fixture
async def site(world, monkeypatch) -> Site:
    return await two_nodes(world, monkeypatch)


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


async def test_the_death_of_a_copys_node_names_the_unprotected_claims(site):
    await site.run("db", "data")
    await site.switch_off("n2")
    (warning,) = (await site.plan("n2")).warnings
    assert "default/data-db-0" in warning
    assert advised(warning, "noderecovery.sideeffects: steer delete node {}") == ["delete", "node", "n2"]

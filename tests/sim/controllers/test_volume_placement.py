"""Moves and restores put volumes where the real scheduler then puts their pods, or they say that they cannot.

The generated cases combine labels, taints, cordons, selectors, tolerations, affinities and requests.
"""

from __future__ import annotations

import random
from typing import Any

import pytest

from steersman.types import Node
from steersman_common.volumes import builder
from steersman_storage.backup.restoring.destinations import Destinations, Request
from steersman_storage.volumes import loss
from steersman_storage.volumes.moveplan import plan_moves
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError
from tests.sim.controllers.placing import (
    HOST,
    NODES,
    answer_for_nodes,
    apart_from,
    client_of,
    database,
    put_on,
    scale,
    start,
    taint,
    unscheduled,
    volumes_on,
)
from tests.sim.controllers.volumes import claim

SSD = {"disk": "ssd"}
TOLERATION = {"key": "dedicated", "operator": "Exists"}


@pytest.fixture(autouse=True)
def _no_orphans(monkeypatch):
    answer_for_nodes(monkeypatch)


def generated_database(choice: random.Random, name: str) -> dict[str, Any]:
    pod: dict[str, Any] = {"affinity": {}}
    if choice.random() < 0.4:
        pod["nodeSelector"] = SSD
    if choice.random() < 0.4:
        pod["tolerations"] = [TOLERATION]
    if choice.random() < 0.3:
        term = {"matchExpressions": [{"key": HOST, "operator": "NotIn", "values": [choice.choice(NODES)]}]}
        required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
        pod["affinity"]["nodeAffinity"] = required
    if choice.random() < 0.5:
        pod["affinity"] |= apart_from(name, choice.choice((HOST, HOST, "zone")))
    claims = choice.choice((("data",), ("data", "wal")))
    return database(name, choice.randint(1, 2), claims, choice.choice(("0", "1", "2500m")), **pod)


async def generated_cluster(world: Any, choice: random.Random, *, sizes: int = 2) -> list[dict[str, Any]]:
    """Run the generated databases that can run, and return them."""
    labels = {node: {"zone": choice.choice("abc")} | (SSD if choice.random() < 0.7 else {}) for node in NODES}
    await start(world, **labels)
    for node in choice.sample(NODES, choice.randint(0, 2)):
        await taint(world, node)
    running = []
    while len(running) < sizes:
        workload = generated_database(choice, f"db{choice.randrange(10**6)}")
        await world.apply(workload)
        await world.fixpoint()
        if unscheduled(world):
            await scale(world, workload["metadata"]["name"], 0)
            await world.client.delete("statefulsets", workload["metadata"]["name"], "default")
            for unused in await world.client.list(CLAIMS, "default", labels=f"app={workload['metadata']['name']}"):
                await world.client.delete(CLAIMS, unused["metadata"]["name"], "default")
            await world.fixpoint()
        else:
            running.append(workload)
    return running


async def drain(world: Any, node: str) -> None:
    await world.client.patch(Node, node, {"spec": {"unschedulable": True}})
    for pod in world.pods():
        if pod.spec.node_name == node:
            await world.client.delete("pods", pod.name, pod.namespace)
    await world.fixpoint()


async def move_from(world: Any, source: str, target: str | None = None, refusal: str | None = None) -> list[str]:
    """Move a node's volumes as planned, and return the warnings."""
    volumes = [volume for volume in await volumes_on(world, source) if volume.phase == "Bound"]
    plan = await plan_moves(client_of(world, refusal), volumes, target)
    assert plan.obstacles == []
    for volume in volumes:
        await put_on(world, volume.name, plan.nodes[volume.name])
    return plan.warnings


@pytest.mark.sample(4)
@pytest.mark.parametrize("seed", range(40))
async def test_after_a_move_without_a_warning_every_pod_is_scheduled(world, seed):
    choice = random.Random(seed)
    await generated_cluster(world, choice)
    source = choice.choice(world.pods()).spec.node_name
    await drain(world, source)
    waiting = unscheduled(world)
    try:
        warnings = await move_from(world, source)
    except VolumeError:
        if len(waiting) == 1:  # the refusal is right only if no node would do
            volumes = [volume.name for volume in await volumes_on(world, source) if volume.phase == "Bound"]
            for node in set(NODES) - {source}:
                for volume in volumes:
                    await put_on(world, volume, node)
                assert unscheduled(world) == waiting
    else:
        assert warnings == []
        assert unscheduled(world) == []


@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", range(100, 130))
async def test_a_named_node_gets_a_warning_exactly_if_a_stopped_pod_cannot_start_there(world, seed):
    choice = random.Random(seed)
    (workload,) = await generated_cluster(world, choice, sizes=1)
    source = choice.choice(world.pods()).spec.node_name
    await scale(world, workload["metadata"]["name"], 0)
    warnings = await move_from(world, source, choice.choice(sorted(set(NODES) - {source})))
    await scale(world, workload["metadata"]["name"], workload["spec"]["replicas"])
    assert bool(warnings) == bool(unscheduled(world))


async def restore(world: Any, saved: list[dict[str, Any]], homes: dict[str, str]) -> list[str]:
    """Create the claims with their volumes, and then the workloads, as a restore does. Returns the warnings."""
    destinations, warnings = Destinations(), list[str]()
    for name, home in homes.items():
        request = Request(f"default/{name}", f"default/{name}", home)
        node = await destinations.choose(client_of(world), request, saved, None, warnings.append)
        created = await world.client.create(claim(name, volumeName=f"pv-{name}"), namespace="default")
        settings = builder.Settings()
        await world.client.create(builder.build_volume(f"pv-{name}", builder.request_of(created), settings, node))
        await world.fixpoint()
    await world.apply(*(each | {"metadata": {"name": each["metadata"]["name"]}} for each in saved))
    await world.fixpoint()
    return warnings


def as_saved(workload: dict[str, Any]) -> dict[str, Any]:
    name = workload["metadata"]["name"]
    return workload | {"metadata": {"name": name, "namespace": "default", "uid": name}}


@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", range(200, 240))
async def test_a_restore_warns_exactly_if_a_pod_is_not_scheduled(world, seed):
    choice = random.Random(seed)
    await start(world, **{node: {"zone": choice.choice("abc")} | choice.choice((SSD, {})) for node in NODES})
    for node in choice.sample(NODES, choice.randint(0, 2)):
        await taint(world, node)
    saved = [as_saved(generated_database(choice, name)) for name in ("a", "b")]
    homes = {}
    for workload in saved:
        for ordinal in range(workload["spec"]["replicas"]):
            home = choice.choice(("gone", "lost", *NODES))
            for template in workload["spec"]["volumeClaimTemplates"]:
                homes[f"{template['metadata']['name']}-{workload['metadata']['name']}-{ordinal}"] = home
    warnings = await restore(world, saved, homes)
    assert len(world.pods()) == sum(workload["spec"]["replicas"] for workload in saved)
    assert bool(warnings) == bool(unscheduled(world))


async def test_a_restore_into_a_cluster_with_other_node_names_follows_the_selector(world):
    """https://github.com/velero-io/velero/issues/6384"""
    await start(world, n3=SSD)
    assert await restore(world, [as_saved(database(nodeSelector=SSD))], {"data-db-0": "old-1"}) == []
    assert [pod.spec.node_name for pod in world.pods()] == ["n3"]


async def test_a_restore_leaves_the_saved_node_if_the_pod_no_longer_fits_there(world):
    """https://github.com/velero-io/velero/issues/9053"""
    await start(world)
    await taint(world, "n2")
    assert await restore(world, [as_saved(database())], {"data-db-0": "n2"}) == []
    assert unscheduled(world) == []


async def test_a_restore_spreads_the_replicas_that_must_not_share_a_node(world):
    """https://github.com/openebs/openebs/issues/3921"""
    await start(world)
    saved = as_saved(database(replicas=3, affinity=apart_from("db")))
    homes = {"data-db-0": "old", "data-db-1": "n1", "data-db-2": "older"}
    assert await restore(world, [saved], homes) == []
    assert len({pod.spec.node_name for pod in world.pods()} - {""}) == 3


async def test_a_restore_that_fits_nowhere_still_follows_the_selector(world):
    await start(world, n3=SSD)
    (warning,) = await restore(world, [as_saved(database(cpu="99", nodeSelector=SSD))], {"data-db-0": "n1"})
    assert "Insufficient cpu" in warning
    assert len(await volumes_on(world, "n3")) == 1


async def test_a_volume_moves_to_a_tainted_node_that_its_pod_tolerates(world):
    """https://github.com/rancher/local-path-provisioner/issues/15"""
    await start(world, database(nodeSelector=SSD, tolerations=[TOLERATION]), n1=SSD)
    await world.client.patch(Node, "n4", {"metadata": {"labels": SSD}})
    await taint(world, "n4")
    await drain(world, "n1")
    assert await move_from(world, "n1") == []
    assert [pod.spec.node_name for pod in world.pods()] == ["n4"]


async def test_a_claim_does_not_move_without_its_pods_other_claim(world):
    await start(world, database(claims=("data", "wal")))
    source = world.pods()[0].spec.node_name
    await scale(world, "db", 0)
    with pytest.raises(VolumeError, match=f"It fits only on {source}"):
        await plan_moves(client_of(world), (await volumes_on(world, source))[:1], None)


async def test_the_volume_of_a_template_that_names_its_node_stays(world):
    await start(world, database())
    source = world.pods()[0].spec.node_name
    await scale(world, "db", 0)
    await world.client.patch("statefulsets", "db", {"spec": {"template": {"spec": {"nodeName": source}}}}, "default")
    with pytest.raises(VolumeError, match="nothing was moved"):
        await move_from(world, source)


async def test_a_move_avoids_a_node_with_an_old_copy(world, monkeypatch):
    await start(world, database())
    source = world.pods()[0].spec.node_name
    await drain(world, source)
    (volume,) = await volumes_on(world, source)
    *occupied, free = sorted(set(NODES) - {source})
    answer_for_nodes(monkeypatch, {node: {"volumes": [{"path": volume.path, "uid": "earlier"}]} for node in occupied})
    assert (await plan_moves(client_of(world), [volume], None)).nodes == {volume.name: free}


async def test_a_directory_does_not_move_to_an_agent_that_would_make_it_a_sparse_image(world):
    await start(world, database())
    source = world.pods()[0].spec.node_name
    await drain(world, source)
    (volume,) = await volumes_on(world, source)
    *old, new = sorted(set(NODES) - {source})

    async def plan_with(upgraded: list[str], target: str | None = None):
        for node in NODES:
            version = f"v1.37.0+steersman.{'0.10.0' if node in upgraded else '0.9.0'}"
            status = {"status": {"nodeInfo": {"kubeletVersion": version}}}
            await world.client.patch(Node, node, status, subresource="status")
        return await plan_moves(client_of(world), [volume], target)

    assert (await plan_with([], old[0])).nodes == {volume.name: old[0]}
    assert (await plan_with([source, new])).nodes == {volume.name: new}
    refused = await plan_with([source, new], old[0])
    assert (refused.nodes, "too old" in refused.obstacles[0][1]) == ({}, True)
    with pytest.raises(VolumeError, match="too old"):
        await plan_with([source])


@pytest.mark.parametrize("refusal", ["Forbidden", "MethodNotAllowed"])
async def test_without_the_scheduler_a_move_works_and_says_that_it_has_not_checked(world, refusal):
    await start(world, database())
    source = world.pods()[0].spec.node_name
    await drain(world, source)
    (warning,) = await move_from(world, source, refusal=refusal)
    assert "not checked" in warning
    assert unscheduled(world) == []


async def test_a_lost_volume_starts_empty_where_its_pod_can_run(world):
    await start(world, database(nodeSelector=SSD), n1=SSD)
    await scale(world, "db", 0)
    await world.client.delete(Node, "n1")
    await world.fixpoint()
    (volume,) = await volumes_on(world, "n1")
    with pytest.raises(VolumeError, match="no node can run the pod default/db-0"):
        await loss.accept_loss(client_of(world), volume, pytest.fail)
    assert (await world.client.get(VOLUMES, volume.name)) == volume.document
    await world.client.patch(Node, "n3", {"metadata": {"labels": SSD}})
    await world.fixpoint()
    assert await loss.accept_loss(client_of(world), volume, pytest.fail) == "n3"

"""Good and bad releases of a Compose project, on simulated pods. The registry has only its tags."""

import asyncio
import random

import pytest

from steersman_cli.commands.apps.compose import starting
from steersman_cli.compose.conversion._names import address_name
from steersman_cli.compose.releases import _publication, _records
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.running import ProjectRunner
from tests.sim.cli.shop import HOST, Shop, digest, no_invented_digests, release  # noqa: F401
from tests.sim.undo.world import simulated

FAULTS = ("crash", "unhealthy")
WATCHED_30_S = {"update_config": {"failure_action": "rollback", "monitor": "30s"}}


@pytest.mark.parametrize("seed", range(2))
@simulated
async def test_only_accepted_releases_run_after_an_up_has_ended(world, seed):
    shop, chance = Shop(world), random.Random(seed)
    await shop.up(0)
    accepted = 0
    for version in range(1, 7):
        fault = chance.choice(["", "migration", *FAULTS])
        if fault in FAULTS and chance.random() < 0.5:
            await shop.interrupt(chance.choice([version, -version]), fault)
        if fault:
            with pytest.raises(StartError):
                await shop.up(version, fault)
        else:
            await shop.up(accepted := version)
        assert await shop.release() == release(accepted), (version, fault, shop.said)


@pytest.mark.parametrize("as_before", [False, True])
@simulated
async def test_a_crash_brings_back_the_previous_release_and_prints_the_log(world, as_before):
    shop = Shop(world)
    await shop.up(1, as_before=as_before)
    with pytest.raises(StartError) as failure:
        await shop.up(2, "crash")
    assert await shop.release() == release(1)
    assert "  log of a crash" in shop.said
    assert "migrate has done is not undone" in str(failure.value)
    assert shop.said.count("service/migrate started") == 2 - as_before


@simulated
async def test_a_container_that_exits_within_the_monitor_period_has_failed(world):
    shop = Shop(world, WATCHED_30_S)
    await shop.up(1)
    with pytest.raises(StartError, match="exited with code 7"):
        await shop.up(2, "late-crash")
    assert await shop.release() == release(1)


@pytest.mark.parametrize("command", [starting.up, starting.start])
@simulated
async def test_a_wait_timeout_of_zero_means_no_limit(world, command):
    timeout_s = command.make_context("up", ["--wait-timeout", "0"]).params["wait_timeout"]
    shop = Shop(world)
    await shop.up(1, timeout_s=timeout_s)
    with pytest.raises(StartError, match="is back at release 1"):
        await shop.up(2, "crash", timeout_s=timeout_s)


async def watched_release(shop, fault="", *, after_s):
    """Start the second release, and return its task `after_s` into the monitor period."""
    await shop.up(1)
    shop.said.clear()
    releasing = asyncio.create_task(shop.up(2, fault))
    while not any("is watched for" in line for line in shop.said):
        await asyncio.sleep(0.1)
    await asyncio.sleep(after_s)
    return releasing


async def cordon(shop):
    for node in await shop.client.list("nodes"):
        await shop.client.patch("nodes", node["metadata"]["name"], {"spec": {"unschedulable": True}})


async def delete_pods(shop):
    for pod in await shop.client.list("pods", "p", labels="compose.steersman.io/service=web"):
        await shop.client.delete("pods", pod["metadata"]["name"], "p")


@pytest.mark.parametrize("has_room", [True, False])
@simulated
async def test_a_release_whose_pod_is_lost_during_the_monitor_period_is_not_accepted_unseen(world, has_room):
    shop = Shop(world, WATCHED_30_S)
    releasing = await watched_release(shop, "late-crash", after_s=15)
    if not has_room:
        await cordon(shop)
    await delete_pods(shop)
    with pytest.raises(StartError, match="exited with code 7" if has_room else "not running after"):
        await releasing


@simulated
async def test_a_good_release_is_accepted_if_its_pod_is_replaced_late_in_the_monitor_period(world):
    shop = Shop(world, WATCHED_30_S)
    releasing = await watched_release(shop, after_s=25)
    await delete_pods(shop)
    await releasing
    assert await shop.release() == release(2)


@pytest.mark.parametrize(("before", "after", "has_room"), [(1, 2, True), (1, 2, False), (2, 1, True), (1, 0, True)])
@simulated
async def test_a_good_release_is_accepted_if_it_is_scaled_during_the_monitor_period(world, before, after, has_room):
    shop = Shop(world, WATCHED_30_S | {"replicas": before})
    releasing = await watched_release(shop, after_s=25)
    if not has_room:
        await cordon(shop)
    await shop.client.patch("deployments", "web", {"spec": {"replicas": after}}, "p")
    await asyncio.wait_for(releasing, 10)
    assert await shop.states() == {1: "succeeded", 2: "succeeded"}


@simulated
async def test_an_undo_skips_a_release_that_was_rolled_back(world):
    shop = Shop(world)
    await shop.up(1)
    await shop.up(2)
    with pytest.raises(StartError):
        await shop.up(3, "crash")
    await shop.undo()
    assert await shop.release() == release(1)


@simulated
async def test_without_the_key_the_failed_release_stays_and_an_undo_goes_back(world):
    shop = Shop(world, {})
    await shop.up(1)
    with pytest.raises(StartError, match="steer compose -p p rollback"):
        await shop.up(2, "crash")
    assert await shop.release() == release(2)
    await shop.undo()
    assert await shop.release() == release(1)


@simulated
async def test_an_unchanged_up_replaces_no_pod(world):
    shop = Shop(world)
    await shop.up(1)
    await shop.up(2)
    (before,) = await shop.pods()
    await shop.up(2)
    assert [pod["metadata"]["uid"] for pod in await shop.pods()] == [before["metadata"]["uid"]]
    assert list(await shop.states()) == [1, 2]


@simulated
async def test_a_rollout_restart_keeps_the_running_image(world):
    shop = Shop(world)
    await shop.up(1)
    await shop.up(2)
    await shop.undo()
    await shop.restart()
    assert await shop.release() == release(1)


@simulated
async def test_compose_restart_keeps_the_running_image_and_config(world):
    shop = Shop(world)
    await shop.up(1)
    await shop.up(2, restart=True)
    assert await shop.release() == release(1)


@simulated
async def test_old_records_are_deleted_with_their_configs(world, monkeypatch):
    monkeypatch.setattr(_records, "KEPT", 2)
    shop = Shop(world)
    await shop.up(1)
    for version in (2, 3, 4):
        with pytest.raises(StartError):
            await shop.up(version, "migration")
    await shop.up(5)
    assert await shop.states() == {1: "succeeded", 4: "rolled back", 5: "succeeded"}
    assert sorted(config["data"]["content"] for config in await shop.remover.objects("configmaps")) == ["1", "4", "5"]


@pytest.mark.parametrize("write", ["create", "apply"])
@simulated
async def test_up_and_down_keep_objects_that_only_have_the_label(world, write):
    shop = Shop(world)
    await shop.up(1)
    web = await shop.client.get("deployments", "web", "p")
    metadata, selector = {"name": "mine", "labels": web["metadata"]["labels"]}, web["spec"]["selector"]
    mine = [
        {"apiVersion": "v1", "kind": "Service", "spec": {"selector": selector["matchLabels"], "ports": [{"port": 80}]}},
        {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "spec": {"podSelector": selector}},
        {"apiVersion": "v1", "kind": "Secret", "stringData": {"password": "x"}},
        {"apiVersion": "apps/v1", "kind": "Deployment", "spec": web["spec"] | {"replicas": 0}},
    ]
    for document in mine:
        await getattr(shop.client, write)(document | {"metadata": metadata}, namespace="p")
    await shop.up(2)
    await ProjectRunner(shop.client, "p", "p", print).down(volumes=True)
    await world.settle()
    for document in mine:
        assert [each["metadata"]["name"] for each in await shop.remover.labelled(document["kind"])] == ["mine"]


@simulated
async def test_a_host_is_public_while_the_accepted_release_lists_it(world):
    shop, listed = Shop(world), {"x-ports": [f"{HOST}:8000/https"]}
    await shop.up(1, **listed)
    await shop.up(1, **listed)
    assert sum("is now public" in line for line in shop.said) == 1
    with pytest.raises(StartError):
        await shop.up(2, "crash", **{"x-ports": ["other.example.com:8000"]})
    assert await _publication.urls(shop.remover) == [("web", f"https://{HOST}")]
    await shop.up(3)
    assert await _publication.urls(shop.remover) == []
    assert [each["metadata"]["name"] for each in await shop.client.list("services", "p")] == [
        "migrate",
        "web",
        address_name("web"),
    ]


@simulated
async def test_a_project_of_an_earlier_version_stays_unpublished(world):
    shop, listed = Shop(world), {"x-ports": [f"{HOST}:8000/https"]}
    await shop.up(1, as_before=True, **listed)
    await shop.up(2, **listed)
    await shop.up(3, **listed)
    assert await _publication.urls(shop.remover) == []


@simulated
async def test_the_takeover_leaves_one_salt_so_that_the_next_up_changes_nothing(world):
    shop = Shop(world)
    await shop.up(1, as_before=True, environment={"PASSWORD": "old"})
    await shop.up(1, environment={"PASSWORD": "new"})
    first, second = await shop.remover.objects("secrets")
    assert first["data"]["salt"] == second["data"]["salt"]


@simulated
async def test_a_service_has_its_name_and_address_while_its_dependency_starts(world):
    shop = Shop(world, deploy={})
    with pytest.raises(StartError):
        await shop.up(1, "migration")
    assert not (await shop.client.list("deployments", "p")).items
    names = {service["metadata"]["name"] for service in (await shop.client.list("services", "p")).items}
    assert {"web", address_name("web")} <= names

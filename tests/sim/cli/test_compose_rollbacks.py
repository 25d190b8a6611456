"""Releases after an interrupted `up`, and of several services, on simulated pods.

The situations of public bug reports have the report's address.
"""

import asyncio
import base64
import gzip
import json
from unittest.mock import AsyncMock

import pytest

from steersman_cli.compose.releases import _inspection
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.running import UpOptions
from steersman_common.pods.composereleases import OBJECTS_KEY, record_name
from tests.sim.cli.releases import AFTER_MIGRATION, HOST, Releases, migration, plain, service
from tests.sim.undo.world import simulated


@simulated
async def test_a_repeated_up_watches_an_unchecked_release_that_is_still_healthy(world):
    releases = Releases(world)
    await releases.up(web=service(1))
    await releases.interrupted(web=service("late-crash"))
    assert "exited with code 7" in await releases.refused(web=service("late-crash"))
    assert await releases.versions() == ["1"]


@simulated
async def test_the_failed_release_has_stopped_when_up_reports_the_rollback(world):
    releases = Releases(world)
    await releases.up(web=service(1, "start-first"))
    await releases.refused(web=service("slow-to-stop", "start-first"))
    pods = (await releases.client.list("pods", "p")).items
    assert [pod["metadata"]["annotations"]["version"] for pod in pods] == ["1"]


@pytest.mark.parametrize(("next_version", "outcome"), [("one-crash", "one-crash"), ("crash", "1")])
@simulated
async def test_an_interrupted_release_counts_only_once_an_up_has_checked_it(world, next_version, outcome):
    releases = Releases(world)
    await releases.up(web=service(1))
    await releases.interrupted(web=service("one-crash"))
    await asyncio.sleep(300)
    await (releases.refused if next_version == "crash" else releases.up)(web=service(next_version))
    assert await releases.versions() == [outcome]


@simulated
async def test_a_rollback_after_an_interruption_restores_the_port_of_a_host(world):
    releases, moved = Releases(world), {"x-ports": ["shop.example.com:9000"]}
    await releases.up(web=service(1, **HOST))
    await releases.interrupted(web=service("late-crash", **moved))
    await releases.refused(web=service("late-crash", **moved))
    assert await releases.backends() == [("web-x-ports", 8000)]


@pytest.mark.parametrize("new", ["app", "www"])
@simulated
async def test_a_host_comes_back_from_a_new_service_that_fails(world, new):
    releases = Releases(world)
    await releases.up(web=service(1, **HOST))
    await releases.refused(**{"web": service(1), new: service("crash", **HOST)})
    assert await releases.backends() == [("web-x-ports", 8000)]


@simulated
async def test_a_rollback_applies_no_other_kind_of_object_from_an_edited_record(world):
    releases = Releases(world)
    await releases.up(web=service(1))
    await releases.up(web=service(2))
    record = await releases.client.get("configmaps", record_name("p", 1), "p")
    contents = json.loads(gzip.decompress(base64.b64decode(record["binaryData"][OBJECTS_KEY])))
    contents["services"]["web"]["parts"][0]["kind"] = "ResourceQuota"
    record["binaryData"][OBJECTS_KEY] = base64.b64encode(gzip.compress(json.dumps(contents).encode())).decode()
    await releases.client.update(record)
    with pytest.raises(StartError, match="release 1 is damaged: it has an unexpected ResourceQuota"):
        await releases.roll_back()
    assert await releases.versions() == ["2"]


@simulated
async def test_the_log_is_that_of_the_dependency_that_failed(world):
    releases = Releases(world)
    migrate = service("crash", restart="no") | {"deploy": {}}
    await releases.refused(api=service(1), migrate=migrate, web=service(1, **AFTER_MIGRATION))
    assert [line.split("-")[0] for line in releases.said if line.startswith("  log")] == ["  log of migrate"]


@simulated
async def test_a_service_that_was_stopped_is_not_said_to_run_again(world):
    releases = Releases(world)
    await releases.up(web=service(1))
    await releases.remover.stop(["web"], None)
    assert "is stopped, with release 1" in await releases.refused(web=service("crash"))
    assert await releases.versions() == []


@simulated
async def test_a_detached_up_fails_after_a_rollback(world):
    """https://github.com/docker/cli/issues/6752"""
    releases, two = Releases(world), {"replicas": 2}
    await releases.up(web=service(1, "start-first", two))
    await releases.refused(UpOptions(wait=False), web=service("unhealthy", "start-first", two))
    assert await releases.versions() == ["1", "1"]


@pytest.mark.parametrize("deploy", [{"replicas": 1}, {"mode": "global"}])
@simulated
async def test_start_first_keeps_the_good_containers_through_a_rollback(world, deploy):
    """https://github.com/moby/moby/issues/37972"""
    releases = Releases(world)
    await releases.up(web=service(1, "start-first", deploy))
    before = {pod["metadata"]["uid"] for pod in await releases.pods()}
    await releases.refused(web=service("unhealthy", "start-first", deploy))
    assert {pod["metadata"]["uid"] for pod in await releases.pods()} == before


@simulated
async def test_a_rollback_restores_the_number_of_replicas(world):
    """https://github.com/moby/moby/issues/35312"""
    releases = Releases(world)
    await releases.up(web=service(1, deploy={"replicas": 3}))
    assert "is back at release 1" in await releases.refused(web=service("crash"))
    assert await releases.versions() == ["1", "1", "1"]


@simulated
async def test_a_first_release_has_nothing_to_go_back_to(world):
    """https://github.com/moby/moby/issues/33427"""
    releases = Releases(world)
    assert "it has no earlier release" in await releases.refused(web=service("crash"))
    await releases.up(web=service(1))
    assert await releases.versions() == ["1"]


@simulated
async def test_the_host_of_a_removed_orphan_can_be_used_again(world):
    """https://github.com/coollabsio/coolify/issues/1690"""
    releases = Releases(world)
    await releases.up(web=service(1, **HOST))
    await releases.up(UpOptions(remove_orphans=True), app=service(2, **HOST))
    assert await releases.backends() == [("app-x-ports", 8000)]


@simulated
async def test_a_service_of_a_disabled_profile_is_no_orphan_and_keeps_its_host(world):
    """https://github.com/docker/compose/issues/11486"""
    releases, admin = Releases(world), service(1, profiles=["admin"], **HOST)
    await releases.up(web=service(2), admin=admin)
    await releases.up(UpOptions(remove_orphans=True), {"admin": admin}, web=service(2))
    assert (await releases.versions(), await releases.backends()) == (["1", "2"], [("admin-x-ports", 8000)])


@simulated
async def test_one_service_with_the_key_takes_back_the_whole_project(world):
    releases = Releases(world)
    await releases.up(web=service(1), worker=plain(1))
    await releases.refused(web=service(2), worker=plain("crash"), extra=plain(2))
    assert await releases.running() == {"web": "1", "worker": "1"}
    assert await releases.states() == {1: "succeeded", 2: "rolled back"}


@simulated
async def test_without_the_key_the_printed_command_goes_back_to_the_last_good_release(world):
    releases = Releases(world)
    await releases.up(web=plain(1))
    await releases.up(web=plain(2))
    assert "`steer compose -p p rollback`" in await releases.refused(web=plain("crash"))
    assert await releases.running() == {"web": "crash"}
    await releases.roll_back()
    assert await releases.running() == {"web": "2"}


@simulated
async def test_each_rollback_goes_further_back(world):
    releases = Releases(world)
    for version in (1, 2, 3):
        await releases.up(web=plain(version))
    for version in ("2", "1"):
        await releases.roll_back()
        assert await releases.running() == {"web": version}
    with pytest.raises(StartError, match="no release before"):
        await releases.roll_back()
    await releases.roll_back(3)
    assert await releases.running() == {"web": "3"}


@pytest.mark.parametrize(("number", "problem"), [(2, "release 2 never succeeded"), (7, "has no release 7")])
@simulated
async def test_only_a_release_that_succeeded_can_come_back(world, number, problem):
    releases = Releases(world)
    await releases.up(web=plain(1))
    await releases.refused(web=plain("crash"))
    with pytest.raises(StartError, match=f"{problem}. Choose one of 1$"):
        await releases.roll_back(number)


DATA = {"volumes": [{"type": "bind", "source": "/tmp", "target": "/state"}]}


@pytest.mark.parametrize(
    ("keys", "action", "is_spared"),
    [
        ({}, "continue", True),
        (DATA | {"image": "db:2"}, None, True),
        (DATA | {"image": "db:2"}, "rollback", False),
        (DATA | {"image": "db:2", "build": {"context": "."}}, None, False),
        (DATA, None, False),
        ({"image": "db:2"}, None, False),
    ],
)
@pytest.mark.parametrize("is_automatic", [False, True])
@simulated
async def test_a_rollback_spares_a_service_that_asks_or_may_have_migrated(world, keys, action, is_spared, is_automatic):
    releases = Releases(world, local=True)
    await releases.up(web=service(1), db=plain(1, **keys | {"image": "shop"}))
    db = plain(2, **keys) | {"deploy": {"update_config": {"failure_action": action}}}
    if is_automatic:
        said = await releases.refused(web=service("crash"), db=db)
    else:
        await releases.up(web=service(2), db=db)
        said = await releases.roll_back()
    assert await releases.running() == {"web": "1", "db": "2" if is_spared else "1"}
    assert ("`steer compose -p p rollback --all 1`" in said) == is_spared
    if is_spared:
        await releases.roll_back(1, spares=False)
        assert await releases.running() == {"web": "1", "db": "1"}


@simulated
async def test_a_rollback_runs_no_migration_and_brings_back_a_removed_service(world):
    releases = Releases(world)
    await releases.up(migrate=migration(), redis=plain(1), web=plain(1, **AFTER_MIGRATION))
    await releases.up(
        UpOptions(remove_orphans=True), migrate=migration(), cache=plain(2), web=plain(2, **AFTER_MIGRATION)
    )
    (job,) = await releases.client.list("jobs", "p")
    await releases.roll_back()
    assert await releases.running() == {"redis": "1", "web": "1"}
    assert (await releases.client.list("jobs", "p")).items == (job,)


@simulated
async def test_a_rollback_stops_nothing_if_a_file_of_its_release_is_gone(world):
    releases = Releases(world)
    await releases.up(web=plain(1, environment={"A": "1"}))
    (secret,) = await releases.client.list("secrets", "p")
    await releases.up(web=plain(2))
    await releases.client.delete("secrets", secret["metadata"]["name"], "p")
    with pytest.raises(StartError, match="nothing was taken back: the Secret web"):
        await releases.roll_back()
    assert await releases.running() == {"web": "2"}


@simulated
async def test_a_failed_release_does_not_bring_back_one_that_was_undone_by_hand(world):
    releases = Releases(world)
    await releases.up(web=service(1))
    await releases.up(web=service(2))
    await releases.undo()
    await releases.refused(web=service("crash"))
    assert await releases.running() == {"web": "1"}


@simulated
async def test_a_release_that_drops_a_service_and_is_rejected_by_the_api_can_be_taken_back(world):
    """https://github.com/helm/helm/issues/10219"""
    releases = Releases(world)
    await releases.up(api=plain(1), web=plain(1), old=plain(1))
    invalid = plain(2, extra_hosts=["db=no-address"])
    assert "rollback`" in await releases.refused(UpOptions(remove_orphans=True), api=plain(2), web=invalid)
    await releases.roll_back()
    assert await releases.running() == {"api": "1", "web": "1", "old": "1"}


@simulated
async def test_a_rollback_takes_over_an_object_that_was_created_again_by_hand(world):
    """https://github.com/helm/helm/issues/12436"""
    releases = Releases(world)
    await releases.up(web=plain(1, **HOST))
    await releases.up(web=plain(2), extra=plain(2))
    backend = {"metadata": {"name": "web-x-ports"}, "spec": {"selector": {"app": "web"}, "ports": [{"port": 1}]}}
    await releases.client.create({"apiVersion": "v1", "kind": "Service", **backend}, namespace="p")
    await releases.roll_back()
    assert (await releases.running(), await releases.backends()) == ({"web": "1"}, [("web-x-ports", 8000)])


@simulated
async def test_a_rollback_leaves_no_variable_of_a_release_that_failed_after_its_update(world):
    """https://github.com/helm/helm/issues/13346"""
    releases = Releases(world)
    await releases.up(web=service(1))
    check = migration("crash", depends_on={"web": {"condition": "service_healthy"}})
    await releases.refused(
        web=service(2, environment={"LEAK": "1"}), check=check | {"deploy": {"mode": "replicated-job"}}
    )
    (pod,) = await releases.pods()
    assert "env" not in pod["spec"]["containers"][0]


@simulated
async def test_an_interrupted_rollback_is_continued(world):
    releases = Releases(world)
    await releases.up(web=plain(1))
    await releases.up(web=plain(2))
    rolling_back = asyncio.create_task(releases.roll_back())
    while 3 not in await releases.states():
        await asyncio.sleep(0.01)
    rolling_back.cancel()
    await releases.roll_back()
    assert await releases.running() == {"web": "1"}


@simulated
async def test_a_rollback_stops_nothing_if_its_image_cannot_be_pulled(world, monkeypatch):
    releases = Releases(world)
    await releases.up(web=plain(1, image="shop:1"))
    await releases.up(web=plain(2, image="shop:2"))
    monkeypatch.setattr(_inspection, "on_node", AsyncMock(side_effect=_inspection.PullError("not found")))
    with pytest.raises(StartError, match="nothing was taken back: the image shop:1 of service web"):
        await releases.roll_back()
    assert await releases.running() == {"web": "2"}

"""The trash for volumes in whole clusters: what goes there, who gets it back, and when it is erased."""

from __future__ import annotations

import asyncio
import datetime as dt
import json
from collections.abc import Awaitable
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from steersman import ApiError
from steersman_cli.commands.apps.package import claims as package_claims
from steersman_common.volumes import listing as volumelisting
from steersman_common.volumes import local
from steersman_common.volumes.data import RESTORING, data_id, volume_state
from steersman_common.volumes.local import ADOPTED
from steersman_common.volumes.trash import AGE, ERASING, PERIOD, TRASHED, TrashedVolume
from steersman_control.controllers.storage import trash as controller
from steersman_storage import nodepages
from steersman_storage.backup.contents.catalog import Manifest
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring.claimrestore import ClaimRestorer
from steersman_storage.backup.restoring.restore import Restorer
from steersman_storage.backup.restoring.restoreplan import RestoreOptions
from steersman_storage.volumes import datacheck, listing, orphaned, rehoming, removal, trash
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError
from tests.sim.controllers.volumes import CLAIM, claim, nodes, pod_with_volume, storage_class

SHARED = {"parameters": {"shared": "true", "path": "/shared"}}


@pytest.fixture(autouse=True)
def _no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(orphaned, "POLL_S", 0)


def namespace(name: str, annotations: dict[str, str] | None = None) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "annotations": annotations or {}}}


async def bound_volume(world: Any, period: str | None = "72h", **class_fields: Any) -> str:
    """Create the claim shop/data with a volume on n1, and return the volume's name."""
    await nodes(world, "n1")
    await world.apply(namespace("kube-system", {PERIOD: period} if period else {}), namespace("shop"))
    await world.apply(storage_class(**class_fields))
    return await provision(world)


async def provision(world: Any) -> str:
    metadata = {"name": "data", "namespace": "shop", "annotations": {"volume.kubernetes.io/selected-node": "n1"}}
    await world.client.create(claim() | {"metadata": metadata})
    await world.fixpoint()
    return (await world.client.get(CLAIMS, "data", "shop"))["spec"]["volumeName"]


async def delete(world: Any, kind: str = CLAIMS, name: str = "data") -> None:
    await world.client.delete(kind, name, "shop" if kind == CLAIMS else None)
    await world.fixpoint()


async def request(world: Any, volume: str, name: str = "data", place: str = "shop", **spec: Any) -> None:
    await world.client.create(claim(volumeName=volume, **spec) | {"metadata": {"name": name, "namespace": place}})


async def states(world: Any) -> list[str]:
    return [trashed.state for trashed in await world.client.list(TrashedVolume)]


async def phases(world: Any, place: str = "shop") -> list[str]:
    await world.fixpoint()
    return sorted(document["status"]["phase"] for document in await world.client.list(CLAIMS, place))


async def finish(world: Any, command: Awaitable[Any]) -> Any:
    task = asyncio.ensure_future(command)
    while not task.done():
        await world.fixpoint()
    return task.result()


@pytest.mark.parametrize("first", [CLAIMS, VOLUMES])
async def test_a_deleted_volume_comes_back_only_for_a_claim_that_names_it(world: Any, first: str) -> None:
    name = await bound_volume(world, mountOptions=["noatime"])
    before = await world.client.get(VOLUMES, name)
    if first == VOLUMES:
        await delete(world, VOLUMES, name)
    await delete(world)
    assert not list(await world.client.list(VOLUMES))
    assert await provision(world) != name
    (trashed,) = await listing.list_trash(world.client)
    with pytest.raises(VolumeError, match="already exists"):
        await trash.restore(world.client, trashed, "", "")
    with pytest.raises(VolumeError, match="both an existing claim"):
        await trash.check_no_live_claim(world.client, "data", "shop")

    assert await finish(world, trash.restore(world.client, trashed, "", "old")) == "shop/old"
    assert await trash.already_restored(world.client, "data", "shop", "old")
    assert not await trash.already_restored(world.client, "data", "shop", "")

    after = await world.client.get(VOLUMES, name)
    assert after["spec"] | {"claimRef": None} == before["spec"] | {"claimRef": None}
    assert (data_id(after), volume_state(after)) == (data_id(before), volume_state(before))
    assert await states(world) == []


async def test_a_restore_says_that_the_claim_is_still_terminating(world: Any) -> None:
    name = await bound_volume(world)
    await trash.check_not_terminating(world.client, "data", "shop")
    pod = pod_with_volume("web")
    pod["metadata"]["namespace"], pod["spec"]["nodeName"] = "shop", "n1"
    await world.client.create(pod)
    await delete(world)
    for asked, current in (("data", "shop"), ("shop/data", "default"), (name, "shop")):
        with pytest.raises(VolumeError, match=r"still Terminating.* the pod web has stopped"):
            await trash.check_not_terminating(world.client, asked, current)


@pytest.mark.parametrize(
    ("of_cluster", "of_class", "expected"),
    [(None, None, [TRASHED]), ("0", None, []), ("0", "1h", [TRASHED]), ("72h", "0", [])],
)
async def test_a_class_overrides_the_period(world: Any, of_cluster: str, of_class: str, expected: list[str]) -> None:
    await bound_volume(world, of_cluster)
    for malformed in ("3d", "-1h", "99999999h"):
        with pytest.raises(ApiError, match="such as 72h"):
            await world.client.patch("storageclasses", "local", {"metadata": {"annotations": {PERIOD: malformed}}})
    await world.client.patch("storageclasses", "local", {"metadata": {"annotations": {PERIOD: of_class}}})
    await world.fixpoint()
    await delete(world, "storageclasses", "local")  # as `helm uninstall` may
    await delete(world)
    assert await states(world) == expected
    assert not list(await world.client.list(VOLUMES))


async def test_ephemeral_volumes_bypass_the_trash(world: Any) -> None:
    await bound_volume(world)
    await world.apply(pod_with_volume("job", {"ephemeral": {"volumeClaimTemplate": {"spec": CLAIM}}}))
    assert await phases(world, "default") == ["Bound"]
    await world.client.delete("pods", "job", "default", grace=0)
    assert await phases(world, "default") == []
    assert await states(world) == []


async def test_other_namespaces_and_smaller_claims_get_nothing(world: Any) -> None:
    name = await bound_volume(world)
    await delete(world)
    await request(world, name, place="default")
    await request(world, name, resources={"requests": {"storage": "1Mi"}})
    assert await phases(world, "default") == await phases(world) == ["Pending"]
    assert any("not in the trash" in event["message"] for event in await world.client.list("events", "default"))


async def test_a_new_namespace_of_the_same_name_needs_an_administrator(world: Any) -> None:
    name = await bound_volume(world)
    await delete(world, "namespaces", "shop")
    await world.advance(6, step=2)
    await world.client.create(namespace("shop"))
    await request(world, name)
    assert await phases(world) == ["Pending"]
    (trashed,) = await listing.list_trash(world.client)
    with pytest.raises(VolumeError, match="earlier namespace"):
        await trash.restore(world.client, trashed, "", "")
    await finish(world, trash.restore(world.client, trashed, "shop", ""))
    assert await phases(world) == ["Bound"]


async def test_a_volume_expires_after_its_period_and_not_by_a_clock_jump(world: Any) -> None:
    name = await bound_volume(world, "20s")
    await delete(world)
    world.clock._now += dt.timedelta(days=30)
    await nodes(world, "n2")  # makes the controller look again
    await world.advance(10, step=2)
    assert await states(world) == [TRASHED]
    await world.advance(12, step=2)
    assert await states(world) == [ERASING]
    await request(world, name)
    assert await phases(world) == ["Pending"]


@pytest.mark.parametrize(("fields", "erasers"), [({}, []), (SHARED, ["n2"])])
async def test_erasing_does_not_wait_for_a_removed_node(world: Any, fields: dict[str, Any], erasers: list[str]) -> None:
    name = await bound_volume(world, **fields)
    await nodes(world, "n2")
    await delete(world, "nodes", "n1")
    await delete(world)
    assert await states(world) == [TRASHED], "the node may join again"
    await delete(world, "trashedvolumes", name)
    assert [trashed.spec.node for trashed in await world.client.list(TrashedVolume)] == erasers


async def test_a_bound_volume_is_deleted_through_its_claim(world: Any) -> None:
    await bound_volume(world)
    (bound,) = volumelisting.compare(await world.client.list(VOLUMES), await world.client.list("nodes"), {})
    with pytest.raises(VolumeError, match=r"Only trashed.*steer delete pvc data -n shop"):
        await orphaned.delete(world.client, bound)


async def test_a_claim_in_another_namespace_is_suggested(world: Any) -> None:
    await bound_volume(world)
    await delete(world)
    with pytest.raises(VolumeError, match="Did you mean shop/data"):
        trash.select(await listing.list_trash(world.client), "data", "default")


async def test_the_prefix_pvc_is_a_kind_unless_it_is_a_namespace(world: Any) -> None:
    ours, theirs = (volumelisting.Volume(place, TRASHED, "", "", f"{place}/data") for place in ("shop", "pvc"))
    assert await trash.without_kind(world.client, [ours], "pvc/data", "shop") == "data"
    assert await trash.without_kind(world.client, [theirs], "pvc/data", "shop") == "pvc/data"
    with pytest.raises(VolumeError, match="volume's name"):
        await trash.without_kind(world.client, [ours, theirs], "pvc/data", "shop")
    await world.client.create(namespace("pvc"))
    assert await trash.without_kind(world.client, [ours], "pvc/data", "shop") == "pvc/data"


async def test_restoring_a_backup_mentions_the_trash_whatever_the_clocks_say(world: Any, monkeypatch: Any) -> None:
    monkeypatch.setattr(nodepages, "read", AsyncMock(return_value=(0, "it is off")))
    name = await bound_volume(world)
    await delete(world)
    for year, claim_name, count in ((1970, "data", 2), (1970, "other", 1), (2999, "data", 2)):
        backup = Mock(objects=[], manifest=Manifest("id", "prod", f"{year}-01-01T00:00:00Z", "0"))
        backup.restic.snapshots.return_value = []
        backup.restic.select.return_value = backup.restic.unscoped.select.return_value = []
        backup.restic.sizes.return_value = {}
        warnings: list[str] = []
        restorer = Restorer(world.client, Mock(), backup, Mock(warn=warnings.append), RestoreOptions())
        for restoring in (restorer.namespace("shop", ""), restorer.claim("shop", claim_name, "")):
            with pytest.raises(BackupError, match="has no"):
                await restoring
        assert "".join(warnings).count(f"steer volume restore {name} --claim data-{name[-6:]} -n shop") == count


async def rounds(world: Any, count: int) -> None:
    """Let the controllers work for `count` rounds, one controller in each."""
    for _ in range(count):
        await world.turn()
        for runtime in world.controllers.runtimes:
            if await runtime.round():
                break


async def test_a_rollback_restores_the_first_deleted_claim_and_lists_the_trash_once(
    world: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    await bound_volume(world)  # of an earlier installation
    await delete(world)
    world.clock._now += dt.timedelta(hours=2)
    record = {"name": "sh.helm.release.v1.db.v1", "namespace": "shop"}
    await world.client.create({"apiVersion": "v1", "kind": "Secret", "metadata": record})
    world.clock._now -= dt.timedelta(hours=2)
    original = await provision(world)
    await delete(world)
    await provision(world)
    await delete(world)
    await world.client.patch("secrets", record["name"], {"metadata": {"labels": {"status": "superseded"}}}, "shop")
    monkeypatch.setattr(package_claims, "list_trash", listings := Mock(wraps=listing.list_trash))
    revision = {"name": "db", "namespace": "shop", "revision": 1, "deployed_at": "2000-01-01T00:00:00Z"}
    manifests = [claim() | {"metadata": {"name": name}} for name in ("logs", "data")]
    with pytest.raises(VolumeError, match="claim logs: the trash does not have"):
        await package_claims.restore_claims(world.client, revision, manifests, ignore_missing=False)
    assert (await phases(world), listings.call_count) == ([], 1)
    await finish(world, package_claims.restore_claims(world.client, revision, manifests, ignore_missing=True))
    assert [each["spec"]["volumeName"] for each in await world.client.list(CLAIMS, "shop")] == [original]


async def test_a_rollback_without_a_release_record_does_not_guess_between_deleted_claims(world: Any) -> None:
    first = await bound_volume(world)
    await delete(world)
    second = await provision(world)
    await delete(world)
    revision = {"name": "db", "namespace": "shop", "revision": 1}
    with pytest.raises(VolumeError, match=f"any of {first}, {second} in the trash"):
        await package_claims.restore_claims(world.client, revision, [claim()], ignore_missing=False)


async def test_the_trash_is_in_the_order_of_deletion_whatever_the_clock_says(world: Any) -> None:
    first = await bound_volume(world)
    world.clock._now += dt.timedelta(hours=1)
    await delete(world)
    world.clock._now -= dt.timedelta(hours=1)
    second = await provision(world)
    await delete(world)
    assert [volume.name for volume in await listing.list_trash(world.client)] == [first, second]


async def await_backup(world: Any) -> None:
    """Create the claim shop/data as a restore of the backup b1 does."""
    metadata = {"name": "data", "namespace": "shop", "annotations": {RESTORING: "b1"}}
    await world.client.create(claim(volumeName="pvc-new") | {"metadata": metadata})
    await world.fixpoint()


async def test_a_claim_that_waits_for_a_backup_is_not_told_that_its_volume_expired(world: Any) -> None:
    await world.apply(namespace("shop"))
    await await_backup(world)
    assert not [event for event in await world.client.list("events", "shop") if "expired" in event["message"]]


@pytest.mark.parametrize("command", ["restore", "adopt"])
async def test_a_claim_that_waits_for_a_backup_is_explained_when_its_name_is_needed(world: Any, command: str) -> None:
    await bound_volume(world)
    await delete(world)
    await await_backup(world)
    (trashed,) = await listing.list_trash(world.client)
    orphan = volumelisting.Volume("pvc-1", volumelisting.ORPHANED, "n1", "/v/pvc-1")
    function, volume = (trash.restore, trashed) if command == "restore" else (orphaned.adopt, orphan)
    with pytest.raises(VolumeError, match=r"waits for its data from backup b1.*steer delete pvc data -n shop"):
        await function(world.client, volume, "shop", "data")


async def test_a_failed_restore_says_that_it_leaves_a_pending_claim(world: Any, monkeypatch: Any) -> None:
    await world.apply(namespace("shop"))
    await await_backup(world)
    monkeypatch.setattr(ClaimRestorer, "_create_volume", AsyncMock(side_effect=VolumeError("not mounted")))
    warnings: list[str] = []
    source = Mock(volume={"spec": {"volumeMode": "Filesystem"}})
    with pytest.raises(VolumeError, match="not mounted"):
        await ClaimRestorer(world.client, Mock(warn=warnings.append), RestoreOptions()).into_claim(
            source, "shop", "data"
        )
    (warning,) = warnings
    assert "the claim shop/data stays Pending" in warning
    assert "steer delete pvc data -n shop" in warning


async def test_a_restore_may_begin_or_be_abandoned_at_any_step(world: Any) -> None:
    name = await bound_volume(world)
    for step in range(12):
        await world.client.delete(CLAIMS, f"data{step or ''}", "shop")
        await rounds(world, step)
        await request(world, name, "abandoned")
        await rounds(world, 6)
        await delete(world, name="abandoned")
        assert await states(world) == [TRASHED]
        await request(world, name, f"data{step + 1}")
        assert (await phases(world), await states(world)) == (["Bound"], [])


async def test_of_a_restore_and_an_erasure_exactly_one_wins(simulation: Any) -> None:
    outcomes = set()
    for step in range(5):
        async with simulation() as world:
            name = await bound_volume(world)
            await delete(world)
            seen = await world.client.get(TrashedVolume, name)
            await request(world, name)
            await rounds(world, step * 2)
            erasure = world.client.delete_request(TrashedVolume, name, revision=seen.metadata.revision)
            (result,) = await world.client.batch([erasure])
            outcomes.add((result.error is None, *await phases(world), *await states(world)))
    assert outcomes == {(True, "Pending", ERASING), (False, "Bound")}


@pytest.mark.parametrize("days", [-3000, 3000])
async def test_a_leader_with_a_wrong_clock_keeps_a_volume_for_its_period(world: Any, days: int) -> None:
    await bound_volume(world)
    await delete(world)
    (trashed,) = await world.client.list(TrashedVolume)
    now = world.clock.now() + dt.timedelta(days=days)
    (saving,) = controller.reconcile(controller.View(trashed, node="n1", age_s=71 * 3600), now).intents
    assert saving.patch == {"metadata": {"annotations": {AGE: str(71 * 3600)}}}
    (expiry,) = controller.reconcile(controller.View(trashed, node="n1", age_s=72 * 3600), now).intents
    assert isinstance(expiry, controller.Delete)


async def test_trashed_data_cannot_be_adopted_as_an_orphan(world: Any) -> None:
    name = await bound_volume(world)
    document = await world.client.get(VOLUMES, name)
    await delete(world)
    with pytest.raises(ApiError, match="not orphaned, but in the trash"):
        await world.client.create(document | {"metadata": {"name": name, "annotations": {ADOPTED: name}}})


async def test_a_volume_cannot_return_to_a_node_where_its_copy_was_adopted(world: Any) -> None:
    name = await bound_volume(world)
    await nodes(world, "n2")
    before = await world.client.get(VOLUMES, name)
    orphan = volumelisting.Volume(
        name, volumelisting.ORPHANED, "n2", before["spec"]["local"]["path"], document={"volumeMode": "Filesystem"}
    )
    await finish(world, orphaned.adopt(world.client, orphan, "shop", "copy", "1Gi"))
    with pytest.raises(ApiError, match="choose another node"):
        await rehoming.recreate_on(
            world.client, before, await world.client.get(orphaned.Node, "n2"), rehoming.StartEmpty()
        )
    assert await phases(world) == ["Bound", "Bound"]


async def test_a_volume_is_not_released_for_the_trash_record_of_another_volume(world: Any) -> None:
    document = await world.client.get(VOLUMES, await bound_volume(world))
    await delete(world)
    (trashed,) = await world.client.list(TrashedVolume)
    document["metadata"]["uid"] = "another"
    volume, plan = controller.PersistentVolume.from_dict(document), controller.Plan()
    controller.move_to_trash(volume, controller.Disposal(document, 60, trashed), world.clock.now(), plan)
    assert not plan.result().intents


async def test_a_claim_that_was_replaced_has_no_namespace_uid(world: Any) -> None:
    await bound_volume(world)
    old = await world.client.get(controller.PersistentVolumeClaim, "data", "shop")
    assert await controller.namespace_uid_of(world.client, old)
    await delete(world)
    await provision(world)
    assert await controller.namespace_uid_of(world.client, old) == ""


@pytest.mark.parametrize(("source", "forgotten"), [("local", True), ("hostPath", False)])
def test_shared_data_waits_for_a_node_that_can_erase_it(source: str, forgotten: bool) -> None:
    now = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
    metadata = {"name": "v", "deletionTimestamp": now.isoformat(), "finalizers": [controller.local.FINALIZER]}
    trashed = TrashedVolume.from_dict({"metadata": metadata, "spec": {"volume": {"spec": {source: {"path": "/v"}}}}})
    assert bool(controller.reconcile(controller.View(trashed), now).intents) == forgotten


async def restored_without_a_report(world: Any) -> str:
    """Bring a volume that had data back from the trash, and return its name."""
    name = await bound_volume(world)
    reported = {local.LAYOUT: local.IMAGE, local.ACTUAL_CAPACITY: "1Gi"}
    await world.client.patch(VOLUMES, name, {"metadata": {"annotations": reported}})
    await delete(world)
    await finish(world, trash.restore(world.client, (await listing.list_trash(world.client))[0], "", ""))
    return name


async def test_a_restored_claim_is_unconfirmed_until_its_node_reports(world: Any, monkeypatch: Any) -> None:
    monkeypatch.setattr(datacheck, "CONFIRMATION_TIMEOUT_S", 0.05)
    name = await restored_without_a_report(world)
    with pytest.raises(VolumeError, match="has not confirmed"):
        await datacheck.await_confirmation(world.client, "shop", "data")
    await world.client.patch(VOLUMES, name, {"metadata": {"annotations": {local.ACTUAL_CAPACITY: "1Gi"}}})
    await world.fixpoint()
    assert "conditions" not in (await world.client.get(CLAIMS, "data", "shop"))["status"]


async def test_a_restore_fails_if_the_node_does_not_find_the_data(world: Any) -> None:
    name = await restored_without_a_report(world)
    await world.client.patch(VOLUMES, name, {"metadata": {"annotations": {local.PROBLEM: local.DATA_MISSING}}})
    with pytest.raises(VolumeError, match="does not have its data"):
        await finish(world, datacheck.await_confirmation(world.client, "shop", "data"))


async def test_the_trash_keeps_a_node_from_being_removed(world: Any, monkeypatch: Any) -> None:
    name = await bound_volume(world)
    await delete(world)
    (trashed,) = await listing.list_trash(world.client)
    monkeypatch.setattr(
        nodepages, "read", AsyncMock(return_value=(200, json.dumps({"volumes": [{"path": trashed.path}]})))
    )
    assert f"{name} (Trashed" in removal.refusal("n1", await listing.list_volumes(world.client, "n1"), "--flag")

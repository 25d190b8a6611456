"""An undo brings back everything that a change deleted, or says what is missing. An interrupted undo can be repeated."""

from __future__ import annotations

import asyncio
import itertools
from contextlib import suppress
from functools import partial

import pytest

from steersman import ApiError, AsyncClient
from steersman.undoing import Undoing
from steersman.v1 import objects_pb2 as pb
from steersman_common.backups.savedobjects import RESTORE_MANAGER
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.volumes.local import PROVISIONER
from tests.sim.undo.world import (
    CLAIM,
    POD,
    UndoCluster,
    caller,
    definition,
    job,
    manifest,
    named,
    simulate,
    simulated,
    workload,
)

CLAIMS = "persistentvolumeclaims"


async def add_storage(world: UndoCluster, trash_period: str = "72h", policy: str = "Delete") -> None:
    annotations = {"steersman.io/trash-period": trash_period, "storageclass.kubernetes.io/is-default-class": "true"}
    body = "{volumeBindingMode: WaitForFirstConsumer, allowVolumeExpansion: true}"
    settings = {"metadata": {"annotations": annotations}, "provisioner": PROVISIONER, "reclaimPolicy": policy}
    await world.apply(manifest("storage.k8s.io/v1/StorageClass", "local", body, **settings))


async def add_database(world: UndoCluster, name: str = "db") -> None:
    """A StatefulSet that deletes its claim with its pod."""
    policy = {"whenDeleted": "Delete", "whenScaled": "Delete"}
    claims = [{"metadata": {"name": "rows"}, "spec": CLAIM}]
    await world.apply(
        workload("StatefulSet", name, volumeClaimTemplates=claims, persistentVolumeClaimRetentionPolicy=policy)
    )


async def finish_pods(world: UndoCluster, namespace: str) -> None:
    for pod in await world.client().list("pods", namespace):
        done = {"status": {"phase": "Succeeded"}}
        await world.cluster.client.patch("pods", pod["metadata"]["name"], done, namespace, subresource="status")
    await world.settle()


async def add_shop(world: UndoCluster) -> None:
    await add_storage(world)
    await world.apply(definition(), manifest("Namespace", "shop"))
    await world.apply(manifest("example.com/v1/Db", "shop/prod"), manager="helm")
    await world.apply(manifest("Secret", "shop/password", owner=await world.get("dbs", "shop/prod")), user="bob")
    await world.patch("serviceaccounts", "shop/default", {"imagePullSecrets": [{"name": "key"}]})
    await add_database(world, "shop/db")


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("resource", "name", "propagation"),
    [
        ("namespaces", "shop", ""),
        ("customresourcedefinitions", "dbs.example.com", ""),
        *(("dbs", "shop/prod", propagation) for propagation in ("Foreground", "Orphan")),
        ("statefulsets", "shop/db", ""),
    ],
)
@simulated
async def test_a_deletion_is_undone_with_all_that_it_took(
    world: UndoCluster, resource: str, name: str, propagation: str
) -> None:
    await add_shop(world)
    before, volume = world.contents(), (await world.get(CLAIMS, "shop/rows-db-0"))["spec"]["volumeName"]
    result = await world.undo(await world.delete(resource, name, propagation=propagation))
    assert result.done, result
    assert world.contents() == before
    for is_restored in (False, True):
        result = await world.undo(named(resource, name), confirm="all")
        assert result.done, result
        assert (world.contents() == before) == is_restored
    assert (await world.get(CLAIMS, "shop/rows-db-0"))["spec"]["volumeName"] == volume


@simulated
async def test_a_finished_job_comes_back_finished(world: UndoCluster) -> None:
    indexed = job("shop/migrate")
    indexed["spec"] |= {"completionMode": "Indexed", "completions": 1}
    await world.apply(manifest("Namespace", "shop"), indexed)
    await finish_pods(world, "shop")
    before = (await world.get("jobs", "shop/migrate"))["status"]
    assert (await world.undo(await world.delete("namespaces", "shop"))).done
    await world.apply(indexed)
    restored = await world.get("jobs", "shop/migrate")
    assert (restored["status"], restored["spec"]["suspend"]) == (before, False)
    assert not list(await world.client().list("pods", "shop"))


@pytest.mark.parametrize("status", ["", "{}", '{"conditions": []}', '{"conditions": [], "startTime": "noon"}'])
@simulated
async def test_an_invalid_finished_status_is_refused(world: UndoCluster, status: str) -> None:
    metadata = {"name": "a", "annotations": {"steersman.io/finished-status": status}}
    with pytest.raises(ApiError, match="finished-status must"):
        await world.apply(job("a") | {"metadata": metadata})


@simulated
async def test_a_finished_pod_does_not_run_again_and_is_reported(world: UndoCluster) -> None:
    await world.apply(manifest("Pod", "once", spec=POD | {"restartPolicy": "Never"}))
    await finish_pods(world, "default")
    result = await world.undo(await world.delete("pods", "once"))
    assert (result.done, list(await world.client().list("pods", "default"))) == (False, [])
    assert "had finished" in result.steps[0].error


@pytest.mark.parametrize(
    ("trash_period", "policy", "phase"),
    [("72h", "Delete", "Bound"), ("0s", "Retain", "Bound"), ("0s", "Delete", "Pending")],
)
@simulated
async def test_a_claim_gets_its_volume_back_or_the_undo_fails(
    world: UndoCluster, trash_period: str, policy: str, phase: str
) -> None:
    await add_storage(world, trash_period, policy)
    await add_database(world)
    volume = (await world.get(CLAIMS, "rows-db-0"))["spec"]["volumeName"]
    change = await world.patch("statefulsets", "db", {"spec": {"replicas": 0}})
    assert not list(await world.client().list(CLAIMS, "default"))
    for _ in ("undo", "repeat"):
        result = await world.undo(change)
        claim = await world.get(CLAIMS, "rows-db-0")
        assert (claim["spec"]["volumeName"], claim["status"]["phase"]) == (volume, phase)
        assert result.done == (phase == "Bound")
        assert result.done or "steer backup restore --claim default/rows-db-0" in str(result)


async def add_hand_made_volume(world: UndoCluster, policy: str) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/srv/rows"}}
    await world.apply(manifest("PersistentVolume", "disk", spec=spec | {"persistentVolumeReclaimPolicy": policy}))
    await world.apply(manifest("PersistentVolumeClaim", "rows", spec=CLAIM | {"storageClassName": ""}))


@pytest.mark.parametrize("policy", ["Delete", "Recycle", "Retain"])
@simulated
async def test_a_claim_gets_its_hand_made_volume_back_with_any_policy(world: UndoCluster, policy: str) -> None:
    await add_hand_made_volume(world, policy)
    (loss,) = (await world.undo(named(CLAIMS, "default/rows"), dry_run=True)).losses
    assert "stays in the released volume disk" in loss.reason
    result = await world.undo(await world.delete(CLAIMS, "rows"))
    assert result.done, result
    assert (await world.get(CLAIMS, "rows"))["status"]["phase"] == "Bound"


@simulated
async def test_a_hand_made_volume_on_a_lost_node_comes_back_with_a_warning(world: UndoCluster) -> None:
    on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["gone"]}]}
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "local": {"path": "/srv/rows"}}
    spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [on_node]}}
    await world.apply(manifest("PersistentVolume", "disk", spec=spec))
    await world.apply(manifest("PersistentVolumeClaim", "rows", spec=CLAIM | {"storageClassName": ""}))
    result = await world.undo(await world.delete(CLAIMS, "rows"))
    assert result.done, result
    assert "its data is on gone" in "".join(warning for step in result.steps for warning in step.warnings)


@simulated
async def test_a_deleted_hand_made_volume_is_not_called_erased(world: UndoCluster) -> None:
    await add_hand_made_volume(world, "Delete")
    claim_deletion, volume_deletion = (
        await world.delete(CLAIMS, "rows"),
        await world.delete("persistentvolumes", "disk"),
    )
    (step,) = (await world.undo(claim_deletion)).steps
    assert "steer undo pv/disk" in step.error
    assert (await world.undo(volume_deletion)).done
    assert (await world.get(CLAIMS, "rows"))["status"]["phase"] == "Bound"


@simulated
async def test_an_expanded_claim_does_not_leave_its_apply_half_undone(world: UndoCluster) -> None:
    await add_storage(world)
    await add_database(world)
    larger = manifest("PersistentVolumeClaim", "rows-db-0", "spec: {resources: {requests: {storage: 2Gi}}}")
    result = await world.undo(await world.apply(manifest("ConfigMap", "a"), larger))
    assert (result.done, result.undone_by) == (False, 0)


@pytest.mark.release
@pytest.mark.parametrize("manager", ["", "flux"], ids=["client-side", "server-side"])
@simulated
async def test_the_next_apply_works_as_if_the_change_had_not_happened(world: UndoCluster, manager: str) -> None:
    def web(image: str, sidecar: str) -> dict:
        return workload(
            "Deployment", "web", {"containers": [{"name": name, "image": image} for name in ("a", sidecar)]}
        )

    await world.apply(web("web:1", "b"), manager=manager)
    assert (await world.undo(await world.apply(web("web:2", "c"), manager=manager))).done
    await world.apply(web("web:3", "c"), manager=manager)
    containers = (await world.get("deployments", "web"))["spec"]["template"]["spec"]["containers"]
    assert [container["name"] for container in containers] == ["a", "c"]


async def deleted_namespace(world: UndoCluster) -> pb.ChangeName:
    await add_shop(world)
    await world.delete("namespaces", "shop")
    return named("namespaces", "shop")


async def second_apply(world: UndoCluster) -> pb.ChangeName:
    for value, names in (("old", "ab"), ("new", "abcd")):
        await world.apply(*(manifest("ConfigMap", name, data={"v": value}) for name in names), manager="flux")
    return named("configmaps", "default/a")


async def interrupted_undo(world: UndoCluster, prepare: object, fault: str = "", step: int = -1) -> tuple[dict, int]:
    """Undo a change with a fault at one write, and repeat. Return the end state, and the number of writes."""
    name, handlers, steps = await prepare(world), world.cluster.handlers, itertools.count()
    changes = len(await world.client().changes(limit=100))

    async def write(batch: pb.BatchRequest) -> pb.BatchResponse:
        response = pb.BatchResponse()
        for request in batch.writes:
            if next(steps) != step:
                response.MergeFrom(await handlers.batch(pb.BatchRequest(writes=[request]), caller("alice")))
            elif fault == "refused":
                response.results.add(error=ApiError("InternalError", "a webhook failed").to_proto())
            else:
                raise asyncio.CancelledError if fault == "killed" else ApiError("ServiceUnavailable", "no leader")
        return response

    with suppress(ApiError, asyncio.CancelledError):
        response = await handlers.undo(pb.UndoRequest(change=name), caller("alice"), write)
        assert Undoing.decode(response.json).done == (not fault)
    await world.settle()
    if fault:
        assert (result := await world.undo(name)).done, result
    await world.cluster.settle(15)
    assert len(await world.client().changes(limit=100)) == changes + 1, "both attempts form one change"
    return world.contents(), next(steps)


@pytest.mark.sample(1)
@pytest.mark.parametrize("eighth", range(8))
@pytest.mark.parametrize("prepare", [deleted_namespace, second_apply])
def test_a_repeat_finishes_an_interrupted_undo(prepare: object, eighth: int) -> None:
    expected, writes = simulate(partial(interrupted_undo, prepare=prepare))
    points = list(itertools.product(("killed", "unavailable", "refused"), range(writes)))[eighth::8]
    failures = []
    for fault, step in points:
        try:
            assert simulate(partial(interrupted_undo, prepare=prepare, fault=fault, step=step))[0] == expected
        except AssertionError as error:
            failures.append(f"{fault} at write {step}: {error}")
    print(f"{len(points)} interruption points tried, {len(failures)} failed")
    assert not failures, "\n".join(failures)


@simulated
async def test_a_job_is_restored_with_any_status_that_an_earlier_version_accepted(world: UndoCluster) -> None:
    external = job("shop/migrate")
    external["spec"]["managedBy"] = "example.com/queue"
    await world.apply(manifest("Namespace", "shop"), external)
    conditions = [{"type": "Complete", "status": "True"}, {"type": "Synced", "status": "yes"}]
    status = {"conditions": conditions, "completedIndexes": "0, 1"}
    restorer = AsyncClient(world.client().transport, field_manager=RESTORE_MANAGER)
    await restorer.patch("jobs", "migrate", {"status": status}, "shop", subresource="status")
    assert (await world.undo(await world.delete("jobs", "shop/migrate"))).done
    assert (await world.get("jobs", "shop/migrate"))["status"] == status


@simulated
async def test_a_claim_that_was_smaller_than_its_volume_gets_its_data_back(world: UndoCluster) -> None:
    await add_storage(world, "72h", "Delete")
    await add_database(world)
    volume = (await world.get(CLAIMS, "rows-db-0"))["spec"]["volumeName"]
    await world.patch("persistentvolumes", volume, {"spec": {"capacity": {"storage": "5Gi"}}})
    result = await world.undo(await world.patch("statefulsets", "db", {"spec": {"replicas": 0}}))
    assert (result.done, (await world.get(CLAIMS, "rows-db-0"))["status"]["phase"]) == (True, "Bound")
    assert "5Gi instead of 1Gi" in str(result)


@simulated
async def test_an_undo_names_the_temporary_files_that_it_loses(world: UndoCluster) -> None:
    change = await world.apply(workload("Deployment", "web", POD | {"volumes": [{"name": "uploads", "emptyDir": {}}]}))
    assert "emptyDir uploads" in str(await world.undo(change, dry_run=True))


@simulated
async def test_undo_neither_takes_nor_releases_the_lock_of_a_project(world: UndoCluster) -> None:
    lock = manifest("coordination.k8s.io/v1/Lease", "shop/lock", metadata={"labels": {COMPOSE_PROJECT: "shop"}})
    await world.apply(manifest("Namespace", "shop"))
    creation = await world.apply(lock, manifest("ConfigMap", "shop/settings"))
    assert (await world.undo(creation)).done
    assert "/coordination.k8s.io/leases/shop/lock" in world.objects()
    assert (await world.undo(await world.delete("namespaces", "shop"))).done
    assert "/coordination.k8s.io/leases/shop/lock" not in world.objects()

"""Claims, volumes and pods in whole clusters: who gets which volume where, and that nothing in use goes."""

from __future__ import annotations

import asyncio
from pathlib import PurePath
from typing import Any
from unittest.mock import Mock

import pytest

from steersman import ApiError
from steersman.types import Node, Pod
from steersman.v1 import node_pb2
from steersman_common.volumes import failover, holds, inplace
from steersman_common.volumes import listing as volumelisting
from steersman_common.volumes.local import (
    ACTUAL_CAPACITY,
    DISK_FULL,
    JOURNAL,
    PROBLEM,
    PROBLEM_MESSAGE,
    PROBLEM_REASON,
    PROVISIONER,
    RESIZE_ERROR,
    RESIZE_FAILED,
    SELECTED_NODE,
    SIZE,
    UNLIMITED,
    WATCHED,
    journal_name,
    name_on_node,
)
from steersman_common.volumes.trash import PERIOD
from steersman_control.sessions.documents import VolumeDocument
from steersman_control.sessions.localvolumes import LocalVolumeReports
from steersman_storage.volumes import loss, orphaned
from tests.sim.controllers.volumes import CLAIM, claim, nodes, pod_with_volume, storage_class

BACKOFF_S = 12.0  # longer than a refused pod waits


def why_pending(world: Any, name: str) -> str:
    (found,) = [one for one in world.pods() if one.name == name]
    condition = found.condition("PodScheduled")
    return condition.message if condition is not None else ""


async def test_a_stateful_set_finds_its_volumes_where_they_were_made(world: Any) -> None:
    await nodes(world, "n1", "n2")
    db = {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {"name": "db"},
        "spec": {
            "replicas": 2,
            "serviceName": "db",
            "selector": {"matchLabels": {"app": "db"}},
            "template": {"metadata": {"labels": {"app": "db"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": CLAIM}],
        },
    }
    await world.apply(storage_class(), db)
    await world.fixpoint()
    places = {one.name: one.spec.node_name for one in world.ready(app="db")}
    assert set(places) == {"db-0", "db-1"}
    volumes = {one["spec"]["claimRef"]["name"]: one for one in await world.client.list("persistentvolumes")}
    assert {name: one["status"]["phase"] for name, one in volumes.items()} == {
        "data-db-0": "Bound",
        "data-db-1": "Bound",
    }
    for replicas in (0, 2):
        await world.client.patch("statefulsets", "db", {"spec": {"replicas": replicas}}, "default")
        await world.fixpoint()
    assert {one.name: one.spec.node_name for one in world.ready(app="db")} == places
    grown = {"spec": {"resources": {"requests": {"storage": "3Gi"}}}}
    await world.client.patch("persistentvolumeclaims", "data-db-0", grown, "default")
    await world.fixpoint()
    stored = await world.client.get("persistentvolumeclaims", "data-db-0", "default")
    assert stored["status"]["capacity"] == {"storage": "3Gi"}


async def test_a_claim_in_use_stays_and_its_volume_goes_when_the_node_has_deleted_it(world: Any) -> None:
    await nodes(world, "n1")
    without_trash = storage_class()
    without_trash["metadata"]["annotations"]["steersman.io/trash-period"] = "0"
    await world.apply(without_trash, claim(), pod_with_volume("a"))
    await world.fixpoint()
    (volume,) = await world.client.list("persistentvolumes")
    name = volume["metadata"]["name"]
    await world.client.patch(Node, "n1", {"status": {"volumesInUse": [name_on_node(name)]}}, subresource="status")
    await world.client.delete("persistentvolumeclaims", "data", "default")
    await world.fixpoint()
    assert (await world.client.get("persistentvolumeclaims", "data", "default"))["metadata"]["deletionTimestamp"]
    assert (await world.client.get("persistentvolumes", name))["status"]["phase"] == "Bound"
    await world.apply(pod_with_volume("b"))
    await world.fixpoint()
    assert why_pending(world, "b") == '0/1 nodes are available: persistentvolumeclaim "data" is being deleted.'

    await world.client.delete(Pod, "a", "default", grace=0)
    await world.fixpoint()
    assert not list(await world.client.list("persistentvolumeclaims", "default"))
    assert (await world.client.get("persistentvolumes", name))["metadata"]["finalizers"] == [
        "steersman.io/local-volume"
    ]
    await world.client.patch(Node, "n1", {"status": {"volumesInUse": None}}, subresource="status")
    await world.fixpoint()
    assert not list(await world.client.list("persistentvolumes"))


async def test_a_pod_goes_where_a_volume_made_by_hand_is_and_says_what_it_waits_for(world: Any) -> None:
    await nodes(world, "n1", "n2")
    await world.apply(storage_class("disks", "kubernetes.io/no-provisioner"), pod_with_volume("a"))
    await world.fixpoint()
    assert why_pending(world, "a") == '0/2 nodes are available: persistentvolumeclaim "data" not found.'
    await world.apply(claim())
    await world.advance(BACKOFF_S, step=4.0)
    assert (
        why_pending(world, "a")
        == "0/2 nodes are available: 2 node(s) didn't find available persistent volumes to bind."
    )
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["n2"]}]}
    volume = {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": "disk"},
        "spec": {
            "capacity": {"storage": "5Gi"},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "disks",
            "local": {"path": "/disk"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
        },
    }
    await world.apply(volume)
    await world.advance(BACKOFF_S, step=4.0)
    assert [(one.name, one.spec.node_name) for one in world.ready()] == [("a", "n2")]
    await world.apply(pod_with_volume("b", nodeSelector={"kubernetes.io/hostname": "n1"}))
    await world.fixpoint()
    assert "1 node(s) didn't match PersistentVolume's node affinity" in why_pending(world, "b")


async def test_one_pod_at_a_time_has_a_volume_that_only_one_may_use(world: Any) -> None:
    await nodes(world, "n1")
    await world.apply(
        storage_class(), claim(accessModes=["ReadWriteOncePod"]), pod_with_volume("a"), pod_with_volume("b")
    )
    await world.fixpoint()
    (first,) = world.ready()
    second = "b" if first.name == "a" else "a"
    assert "ReadWriteOncePod access mode" in why_pending(world, second)
    await world.client.delete(Pod, first.name, "default", grace=0)
    await world.advance(BACKOFF_S, step=4.0)
    assert [one.name for one in world.ready()] == [second]


async def test_an_ephemeral_volume_comes_and_goes_with_its_pod(world: Any) -> None:
    await nodes(world, "n1")
    template = {"metadata": {"labels": {"of": "a"}}, "spec": CLAIM}
    await world.apply(storage_class(), pod_with_volume("a", {"ephemeral": {"volumeClaimTemplate": template}}))
    await world.fixpoint()
    assert [one.name for one in world.ready()] == ["a"]
    made = await world.client.get("persistentvolumeclaims", "a-v", "default")
    assert (made["metadata"]["labels"], made["status"]["phase"]) == ({"of": "a"}, "Bound")
    await world.client.delete(Pod, "a", "default", grace=0)
    await world.fixpoint()
    try:
        await world.client.get("persistentvolumeclaims", "a-v", "default")
    except ApiError as error:
        assert error.reason == "NotFound"
    else:
        raise AssertionError("the claim outlived its pod")


async def test_a_claim_shows_what_its_node_reports(world: Any) -> None:
    async def status_after(annotations: dict[str, str | None]) -> tuple[str, list[str]]:
        await world.client.patch(
            "persistentvolumes", volume["metadata"]["name"], {"metadata": {"annotations": annotations}}
        )
        await world.fixpoint()
        status = (await world.client.get("persistentvolumeclaims", "data", "default"))["status"]
        return status["capacity"]["storage"], [condition["type"] for condition in status.get("conditions", ())]

    await nodes(world, "n1")
    await world.apply(storage_class(), claim(), pod_with_volume("a"))
    await world.fixpoint()
    (volume,) = await world.client.list("persistentvolumes")
    assert await status_after({ACTUAL_CAPACITY: "1Gi", PROBLEM: DISK_FULL}) == ("1Gi", ["DiskFull"])
    grown = {"spec": {"resources": {"requests": {"storage": "3Gi"}}}}
    await world.client.patch("persistentvolumeclaims", "data", grown, "default")
    assert await status_after({PROBLEM: None}) == ("1Gi", ["FileSystemResizePending"])
    assert await status_after({ACTUAL_CAPACITY: "3Gi"}) == ("3Gi", [])
    await status_after({PROBLEM: "DataMissing", PROBLEM_REASON: "DiskUnavailable"})
    status = (await world.client.get("persistentvolumeclaims", "data", "default"))["status"]
    assert status["conditions"][0]["reason"] == "DiskUnavailable"
    await world.client.delete(Node, "n1")
    assert await status_after({}) == ("3Gi", ["DataMissing"])


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        (holds.outgrown_message("data", "1Gi", 2 << 30, "n1", PurePath("/v"), inodes=False), holds.SIZE_EXCEEDED),
        (holds.image_message("data", "n1", PurePath("/v")), holds.IMAGE_PAUSED),
        ("The disk is full", None),
    ],
    ids=["outgrown", "image", "not paused"],
)
async def test_a_paused_claim_says_why_although_its_expansion_has_failed(
    world: Any, message: str, reason: str | None
) -> None:
    await nodes(world, "n1")
    await world.apply(storage_class(), claim(), pod_with_volume("a"))
    await world.fixpoint()
    (volume,) = await world.client.list("persistentvolumes")
    report = {PROBLEM: DISK_FULL, PROBLEM_REASON: RESIZE_FAILED, PROBLEM_MESSAGE: f"It cannot be expanded. {message}"}
    await world.client.patch("persistentvolumes", volume["metadata"]["name"], {"metadata": {"annotations": report}})
    await world.fixpoint()
    conditions = (await world.client.get("persistentvolumeclaims", "data", "default"))["status"]["conditions"]
    reasons = {entry["type"]: entry.get("reason") for entry in conditions}
    assert reasons == {DISK_FULL: reason, RESIZE_ERROR: RESIZE_FAILED}


async def listed(world: Any) -> list[volumelisting.Volume]:
    stored, cluster_nodes = [(await world.client.list(kind)).items for kind in ("persistentvolumes", "nodes")]
    return volumelisting.compare(stored, cluster_nodes, {})


async def test_accepting_the_loss_of_a_node_keeps_the_claim_and_lets_its_pod_start_elsewhere(world: Any) -> None:
    await nodes(world, "n1")
    await world.apply(storage_class(), claim(), pod_with_volume("a"))
    await world.fixpoint()
    await nodes(world, "n2")
    await world.client.delete(Pod, "a", "default", grace=0)
    await world.client.delete(Node, "n1")
    await world.apply(pod_with_volume("b"))
    await world.fixpoint()
    assert not world.ready()
    (lost,) = await listed(world)
    assert await loss.accept_loss(world.client, lost, print) == "n2"
    await world.advance(BACKOFF_S, step=4.0)
    assert [(ready.name, ready.spec.node_name) for ready in world.ready()] == [("b", "n2")]
    assert "conditions" not in (await world.client.get("persistentvolumeclaims", "data", "default"))["status"]


async def test_a_released_volume_is_adopted_by_a_pending_claim(world: Any) -> None:
    await nodes(world, "n1")
    await world.apply(storage_class(reclaimPolicy="Retain"), claim(), pod_with_volume("a"))
    await world.fixpoint()
    await world.client.delete(Pod, "a", "default", grace=0)
    await world.client.delete("persistentvolumeclaims", "data", "default")
    await world.apply(claim("recovered"))
    await world.fixpoint()
    (released,) = await listed(world)
    adopting = asyncio.create_task(orphaned.adopt(world.client, released, "default", "recovered"))
    while not adopting.done():
        await world.fixpoint()
        await asyncio.wait([adopting], timeout=0.05)
    assert (await adopting)["metadata"]["name"] == released.name
    await world.fixpoint()
    assert [(volume.name, volume.status, volume.claim) for volume in await listed(world)] == [
        (released.name, "Bound", "default/recovered")
    ]


async def test_an_outdated_or_foreign_report_is_dropped(world: Any) -> None:
    await nodes(world, "n1")
    await world.apply(storage_class(), claim(), pod_with_volume("a"))
    await world.fixpoint()
    (volume,) = (await world.client.list(VolumeDocument)).items
    feeds = Mock(needed=lambda _kind, _name, node: node == "n1")
    feeds.volumes.get.return_value = volume
    reports, revision = LocalVolumeReports(world.client, feeds, world.clock), volume.metadata.revision
    writing = asyncio.create_task(reports.run())
    for node, seen, status in (("n2", revision, "Bound"), ("n1", revision - 1, "Bound"), ("n1", revision, "Missing")):
        reports.submit(
            node, node_pb2.LocalVolume(name=volume.name, revision=seen, layout="image", problem="DataMissing")
        )
        await world.fixpoint()
        assert [entry.status for entry in await listed(world)] == [status]
    writing.cancel()


@pytest.mark.parametrize(
    ("reporter", "is_lost", "expected"), [("n2", False, True), ("n3", False, False), ("n2", True, False)]
)
async def test_the_node_with_the_failover_copy_can_report_a_stall(
    world: Any, reporter: str, is_lost: bool, expected: bool
) -> None:
    await nodes(world, "n1")
    await world.apply(storage_class(), claim(), pod_with_volume("a"))
    await world.fixpoint()
    await nodes(world, "n2")
    name = (await world.client.get("pvc", "data"))["spec"]["volumeName"]
    annotations = {failover.REPLICATED: "true", failover.NODE: "n2", "steersman.io/layout": "image"}
    await world.client.patch("pv", name, {"metadata": {"annotations": annotations}})
    await world.fixpoint()
    volume, feeds = await world.client.get(VolumeDocument, name), Mock()
    feeds.volumes.get.return_value = volume
    feeds.nodes.get.return_value.lost = is_lost
    reports = LocalVolumeReports(world.client, feeds, world.clock)
    writing = asyncio.create_task(reports.run())
    report = node_pb2.UnansweredVolume(
        name=name, revision=volume.metadata.revision, failover_problem=failover.stalled_message(volume)
    )
    reports.submit_unanswered(reporter, report)
    await world.fixpoint()
    writing.cancel()
    conditions = (await world.client.get("pvc", "data"))["status"].get("conditions", ())
    assert any(condition["type"] == failover.STALLED for condition in conditions) == expected


@pytest.mark.parametrize("provisioner", [PROVISIONER, "kubernetes.io/no-provisioner"])
async def test_a_claim_whose_selected_node_cannot_serve_it_is_scheduled_again(world: Any, provisioner: str) -> None:
    selected = claim()
    selected["metadata"]["annotations"] = {SELECTED_NODE: "gone"}
    await world.apply(storage_class(provisioner=provisioner))
    await world.client.create(selected)
    await world.fixpoint()
    assert SELECTED_NODE not in (await world.client.get("pvc", "data"))["metadata"].get("annotations", {})


async def static_volume(world: Any) -> dict[str, Any]:
    """Create a volume and bind the claim `data` to it. Return the volume's manifest."""
    spec = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/data"}}
    manifest = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "static"}, "spec": spec}
    await world.apply(manifest, claim(storageClassName=""))
    await world.fixpoint()
    return manifest


async def test_replaced_volume_is_protected_from_deletion_again(world: Any) -> None:
    await world.client.update(await static_volume(world))
    await world.fixpoint()
    await world.client.delete("persistentvolumes", "static")
    await world.fixpoint()
    assert (await world.client.get("persistentvolumes", "static"))["status"]["phase"] == "Bound"


async def test_replaced_volume_does_not_go_to_a_waiting_claim(world: Any) -> None:
    manifest = await static_volume(world)
    await world.apply(claim("another", storageClassName=""))
    await world.fixpoint()
    await world.client.update(manifest)
    await world.fixpoint()
    assert (await world.client.get("persistentvolumes", "static"))["spec"]["claimRef"]["name"] == "data"


async def test_volume_gets_no_finalizer_while_it_has_the_journal_of_a_move(world: Any) -> None:
    manifest = await static_volume(world)
    await world.apply(manifest | {"metadata": {"name": journal_name("static"), "annotations": {JOURNAL: "{}"}}})
    for name in ("static", journal_name("static")):
        await world.client.patch("persistentvolumes", name, {"metadata": {"finalizers": None}})
    await world.fixpoint()
    assert [volume["metadata"].get("finalizers") for volume in await world.client.list("persistentvolumes")] == [
        None
    ] * 2


async def test_volume_whose_finalizers_were_all_removed_does_not_go_to_the_trash(world: Any) -> None:
    await nodes(world, "n1")
    await world.apply(storage_class(), claim(), pod_with_volume("user"))
    await world.fixpoint()
    (volume,) = await world.client.list("persistentvolumes")
    await world.client.patch("persistentvolumes", volume["metadata"]["name"], {"metadata": {"finalizers": None}})
    await world.client.patch("storageclasses", "local", {"metadata": {"annotations": {PERIOD: "24h"}}})
    await world.client.delete("pods", "user", "default")
    await world.client.delete("persistentvolumeclaims", "data", "default")
    await world.fixpoint()
    assert [*await world.client.list("persistentvolumes"), *await world.client.list("trashedvolumes")] == []


async def test_claim_lifts_and_restores_the_limit_of_its_existing_volume(world: Any) -> None:
    await nodes(world, "n1")
    await world.apply(storage_class(), claim(), pod_with_volume("db"))
    await world.fixpoint()
    for value, expected in (
        ("true", {SIZE: WATCHED, UNLIMITED: "true"}),
        (None, {SIZE: WATCHED, UNLIMITED: "true"}),
        ("false", {}),
    ):
        await world.client.patch(
            "persistentvolumeclaims", "data", {"metadata": {"annotations": {UNLIMITED: value}}}, "default"
        )
        await world.fixpoint()
        (volume,) = await world.client.list("persistentvolumes")
        annotations = volume["metadata"]["annotations"]
        assert {key: annotations[key] for key in (SIZE, UNLIMITED) if key in annotations} == expected


async def test_storage_quota_keeps_a_claims_limit(world: Any) -> None:
    await nodes(world, "n1")
    quota = {
        "apiVersion": "v1",
        "kind": "ResourceQuota",
        "metadata": {"name": "q"},
        "spec": {"hard": {"requests.storage": "5Gi"}},
    }
    await world.apply(storage_class(), quota)
    await world.fixpoint()
    await world.apply(
        claim() | {"metadata": {"name": "data", "annotations": {UNLIMITED: "true"}}}, pod_with_volume("db")
    )
    await world.fixpoint()
    (volume,) = await world.client.list("persistentvolumes")
    assert not volume["metadata"]["annotations"].keys() & {SIZE, UNLIMITED}


async def test_clone_of_a_directory_in_place_says_what_to_do(world: Any) -> None:
    await nodes(world, "n1")
    source = claim() | {"metadata": {"name": "data", "namespace": "default"}}
    await world.apply(
        storage_class(), inplace.build_volume(source, await world.client.get(Node, "n1"), "/srv/data"), source
    )
    await world.apply(claim("copy", dataSource={"kind": "PersistentVolumeClaim", "name": "data"}))
    await world.fixpoint()
    assert any(
        "restore it into a new claim" in event["message"] for event in await world.client.list("events", "default")
    )

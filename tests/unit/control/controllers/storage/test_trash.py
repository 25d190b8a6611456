"""Each step of a volume into the trash and out of it, with its preconditions, and what the controller watches."""

from __future__ import annotations

import datetime as dt
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from steersman import ApiError
from steersman._reconciliation.intents import Create, Delete, Patch, Plan, RecordEvent, UpdateStatus
from steersman.clock import ManualClock
from steersman.types import Namespace, Node
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman_common.volumes import local
from steersman_common.volumes.data import DATA_ID, RESTORING
from steersman_common.volumes.trash import (
    AGE,
    CLASS_PERIOD,
    GONE_HINT,
    NAMESPACE_UID,
    PERIOD,
    RESTORED_FROM,
    TrashedVolume,
)
from steersman_common.wellknown import VOLUME_FINALIZER
from steersman_control.controllers.storage import reclaiming, trash, volumeview
from steersman_control.controllers.storage.trash import Disposal, View
from tests.support.caches import Caches
from tests.unit.control.controllers.workloads.intents import DELETING, NOON, event

KEPT = {local.PROVISIONED_BY: local.PROVISIONER, local.SELECTED_NODE: "n1", NAMESPACE_UID: "shop-uid"}
SPEC = {
    "local": {"path": "/v/pvc-1"},
    "capacity": {"storage": "1Gi"},
    "accessModes": ["ReadWriteOnce", "ReadOnlyMany"],
    "storageClassName": "local",
    "persistentVolumeReclaimPolicy": "Delete",
    "claimRef": {"namespace": "shop", "name": "db", "uid": "old-claim"},
}
SHARED = {key: value for key, value in SPEC.items() if key != "local"} | {"hostPath": {"path": "/s/pvc-1"}}
OURS, OTHER = local.FINALIZER, "example.com/other"
IN_AN_HOUR = "2026-01-01T13:00:00Z"


def volume(annotations=KEPT, spec=SPEC, phase="Released", **metadata):
    usual = {"name": "pvc-1", "uid": "v1", "resourceVersion": "7", "labels": {"a": "b"}, "annotations": annotations}
    usual["finalizers"] = [VOLUME_FINALIZER, OURS, OTHER]
    return PersistentVolume.from_dict({"metadata": usual | metadata, "spec": spec, "status": {"phase": phase}})


def trashed(finalizers=(OTHER, OURS), spec=SPEC, of_volume=KEPT, **metadata):
    saved = {
        "metadata": {"name": "pvc-1", "resourceVersion": "7", "labels": {"a": "b"}, "annotations": of_volume},
        "spec": spec,
    }
    fields = {
        "namespace": "shop",
        "namespaceUID": "shop-uid",
        "volumeUID": "v1",
        "node": "n1",
        "expirationTime": IN_AN_HOUR,
    }
    usual = {
        "name": "pvc-1",
        "uid": "t",
        "resourceVersion": "9",
        "creationTimestamp": NOON,
        "finalizers": list(finalizers),
    }
    return TrashedVolume.from_dict({"metadata": usual | metadata, "spec": fields | {"volume": saved}})


def claim(name="new", size="1Gi", metadata=None, phase="Pending", **spec):
    usual = {"volumeName": "pvc-1", "storageClassName": "local", "resources": {"requests": {"storage": size}}}
    metadata = {"name": name, "namespace": "shop", "uid": name} | (metadata or {})
    return PersistentVolumeClaim.from_dict({"metadata": metadata, "spec": usual | spec, "status": {"phase": phase}})


def finalizers(*names):
    return Patch(TrashedVolume, "pvc-1", {"metadata": {"finalizers": list(names)}}, revision="9")


def test_a_deleted_volume_is_saved_without_its_transient_annotations(now):
    deleted = volume(KEPT | {local.MOVING_TO: "n2"})
    trash.move_to_trash(deleted, Disposal({"spec": SPEC}, 3600, None), now, plan := Plan())
    document = {
        "apiVersion": "storage.steersman.io/v1",
        "kind": "TrashedVolume",
        "metadata": {"name": "pvc-1", "finalizers": [OURS]},
        "spec": trashed().to_dict()["spec"],
    }
    assert plan.intents == [
        Create(document, failed=event(deleted, "Warning VolumeFailedDelete Cannot move the volume to the trash: "))
    ]


@pytest.mark.parametrize("uid", ["v1", "v2"])
def test_a_volume_is_released_only_for_its_own_record_and_is_retained_then(now, uid):
    trash.move_to_trash(volume(uid=uid), Disposal({}, 3600, trashed()), now, plan := Plan())
    patch = {"metadata": {"finalizers": [OTHER]}, "spec": {"persistentVolumeReclaimPolicy": "Retain"}}
    assert plan.intents == ([Patch(PersistentVolume, "pvc-1", patch, revision="7")] if uid == "v1" else [])


@pytest.mark.parametrize(
    ("spec", "source"), [(SPEC, {"local": {"path": "/v/pvc-2"}}), (SHARED, {"hostPath": {"path": "/s/pvc-2"}})]
)
@pytest.mark.parametrize(("period", "expires"), [({}, "2026-01-04T12:00:00Z"), ({PERIOD: "0"}, NOON)])
async def test_replaced_data_gets_its_own_identity_in_the_trash(now, spec, source, period, expires):
    storage_class = StorageClass.from_dict({"metadata": {"name": "local", "annotations": period}})
    client = SimpleNamespace(
        list=AsyncMock(return_value=[storage_class]), get=AsyncMock(return_value=Namespace()), create=AsyncMock()
    )
    history = dict.fromkeys(
        (RESTORED_FROM, local.ADOPTED, local.COPIED_TO, local.MOVED_FROM, local.ACTUAL_CAPACITY), "x"
    )
    retained = {
        "metadata": {"name": "pvc-1", "annotations": KEPT | history},
        "spec": spec | {"persistentVolumeReclaimPolicy": "Retain"},
    }
    await trash.trash_replaced(client, retained, "2", "data", now)
    client.get.assert_awaited_once_with(Namespace, "kube-system")
    record = TrashedVolume.from_dict(client.create.await_args.args[0])
    assert (record.name, record.spec.volume_uid, record.spec.expiration_time) == ("pvc-2", "2", expires)
    assert record.volume.metadata.annotations == KEPT | {DATA_ID: "data", trash.WAS_RETAINED: "true"}
    assert record.spec.volume["spec"] == spec | source
    assert trash._restored_volume(record, claim())["spec"]["persistentVolumeReclaimPolicy"] == "Retain"


REQUEST = ((claim(), "shop-uid"),)
FORGET = Delete(TrashedVolume, "pvc-1", revision=9)
RESTORED = volume(uid="v2")


@pytest.mark.parametrize(
    ("view", "step"),
    [
        (View(trashed(), volume()), None),
        (View(trashed(), RESTORED, is_binding=True), finalizers(OTHER)),
        (View(trashed([]), RESTORED, is_binding=True), None),
        (View(trashed([]), RESTORED), FORGET),
        (View(trashed(), node="n2"), Patch.of(trashed(), {"spec": {"node": "n2"}})),
        (View(trashed(**DELETING), node="n1"), None),
        (View(trashed(**DELETING)), finalizers(OTHER)),
        (View(trashed(spec=SHARED, **DELETING)), None),
        (View(trashed(), requests=REQUEST), finalizers(OTHER)),
        (View(trashed([OTHER])), finalizers(OTHER, OURS)),
    ],
)
def test_the_next_step_is_one_conditional_write(now, view, step):
    assert trash.reconcile(view, now).intents == ((step,) if step else ())


def test_a_restored_volume_in_full(now):
    earlier = [f"u{number}" for number in range(trash.REMEMBERED_UIDS)]
    saved = {local.SELECTED_NODE: "gone", local.ACTUAL_CAPACITY: "1Mi", "a": "b", RESTORED_FROM: " ".join(earlier)}
    annotations = {
        local.SELECTED_NODE: "n1",
        "a": "b",
        NAMESPACE_UID: "shop-uid",
        RESTORED_FROM: " ".join([*earlier[1:], "v1"]),
    }
    claim_ref = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": "shop", "name": "new", "uid": "new"}
    document = {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": "pvc-1", "labels": {"a": "b"}, "annotations": annotations, "finalizers": [OURS]},
        "spec": SPEC | {"claimRef": claim_ref},
    }
    done = event(claim(), "Normal RestoredFromTrash Restored volume {name} from the trash")
    failed = event(claim(), "Warning FailedBinding Cannot restore the volume from the trash: ")
    result = trash.reconcile(View(trashed([], of_volume=saved), requests=REQUEST), now)
    assert result.intents == (Create(document, done=done, failed=failed),)


GONE = f"volume pvc-1 does not exist, and is not in the trash of this namespace. {GONE_HINT}"
UNFIT = (
    'volume pvc-1 is in the trash, but needs a claim with the class "local", volumeMode Filesystem, access mode '
    "ReadWriteOnce or ReadOnlyMany and at least 1Gi"
)


@pytest.mark.parametrize(
    ("record", "wanting", "namespace_uid", "problem"),
    [
        (trashed(), claim(size="2Gi", accessModes=SPEC["accessModes"]), "shop-uid", ""),
        (None, claim(), "shop-uid", GONE),
        (None, claim(metadata={"annotations": {RESTORING: "a backup"}}), "shop-uid", ""),
        (trashed(), claim(), "other", GONE),
        (trashed(**DELETING), claim(), "shop-uid", "volume pvc-1 is being erased from the trash"),
        (trashed(), claim(size="1023Mi"), "shop-uid", UNFIT),
        (trashed(), claim(storageClassName="other"), "shop-uid", UNFIT),
        (trashed(), claim(volumeMode="Block"), "shop-uid", UNFIT),
        (trashed(), claim(accessModes=["ReadWriteMany"]), "shop-uid", UNFIT),
    ],
)
def test_a_claim_that_cannot_have_the_data_is_told_why(now, record, wanting, namespace_uid, problem):
    intents = trash.reconcile(View(record, requests=((wanting, namespace_uid),)), now).intents
    events = [intent for intent in intents if isinstance(intent, RecordEvent)]
    assert events == ([event(wanting, f"Warning FailedBinding {problem}")] if problem else [])


@pytest.mark.parametrize(
    ("by_date_s", "age_s", "saved", "step", "again_s"),
    [
        (3600, 3600, "", FORGET, None),
        (3599, 3600, "3000", None, 1),
        (3600, 3599, "3000", None, 1),
        (-86400, 3600, "", FORGET, None),
        (0, 1799, "", None, 1800),
        (0, 1800, "x", Patch.of(trashed(), {"metadata": {"annotations": {AGE: "1800"}}}), 1800),
    ],
)
def test_a_volume_expires_only_by_both_clocks(now, by_date_s, age_s, saved, step, again_s):
    result = trash.reconcile(
        View(trashed(annotations={AGE: saved}), age_s=age_s), now + dt.timedelta(seconds=by_date_s)
    )
    assert (result.intents, result.requeue_after) == ((step,) if step else (), again_s)


def node(name, ready="True"):
    return Node.from_dict({"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": ready}]}})


@pytest.fixture
def cluster():
    async def get(kind, name, namespace=""):
        if kind is Namespace and name == "shop":
            return Namespace.from_dict({"metadata": {"uid": "shop-uid"}})
        if (stored := caches.cache(kind).get(namespace, name)) is None:
            raise ApiError("NotFound", name)
        return stored

    caches = Caches(client=SimpleNamespace(get=get), clock=ManualClock(), queued=[])
    caches.controller = trash.TrashController(caches)
    caches.controller.watch(lambda key, cause: caches.queued.append((key, cause)))
    return caches


def test_what_makes_the_controller_look_at_a_volume(cluster):
    def wakes(obj):
        cluster.queued.clear()
        cluster.put(obj)
        assert set(cluster.queued) <= {("pvc-1", cluster.revision)}
        return bool(cluster.queued)

    assert all(map(wakes, (trashed(), volume(), claim(), claim(phase="Bound"), node("n1"), node("n1", "False"))))
    assert not any(
        map(wakes, (claim(phase="Bound"), claim(metadata=DELETING), claim(volumeName="static"), node("n1", "False")))
    )


@pytest.mark.parametrize(
    ("spec", "nodes", "eraser"),
    [
        (SPEC, [node("n1", "False"), node("a")], "n1"),
        (SPEC, [node("a")], ""),
        (SHARED, [node("n1"), node("a")], "n1"),
        (SHARED, [node("n1", "False"), node("c"), node("b")], "b"),
    ],
)
async def test_only_a_shared_volume_can_be_erased_by_another_node(cluster, spec, nodes, eraser):
    cluster.put(trashed(spec=spec), *nodes)
    assert (await cluster.controller.observe("pvc-1", None)).node == eraser


async def test_the_age_continues_from_its_annotation_until_the_record_is_deleted(cluster):
    ages = []
    for _ in range(2):
        cluster.put(trashed(annotations={AGE: "100"}))
        for _ in range(2):
            ages.append((await cluster.controller.observe("pvc-1", None)).age_s)
            cluster.clock.advance(5)
        cluster.delete(trashed())
    assert ages == [100, 105, 100, 105]


async def test_requests_come_oldest_first_with_their_namespaces_uid(cluster):
    cluster.put(
        claim("a", metadata={"creationTimestamp": "2"}),
        claim("b", metadata={"creationTimestamp": "1", "namespace": "gone"}),
    )
    view = await cluster.controller.observe("pvc-1", None)
    assert [(wanting.name, uid) for wanting, uid in view.requests] == [("b", ""), ("a", "shop-uid")]


@pytest.mark.parametrize(("pending", "is_binding"), [("old-claim", True), ("other", False)])
async def test_a_volume_is_binding_while_its_own_claim_is_pending(cluster, pending, is_binding):
    cluster.put(trashed(), volume(), claim(pending))
    view = await cluster.controller.observe("pvc-1", None)
    assert (view.trashed.name, view.volume.name, view.is_binding) == ("pvc-1", "pvc-1", is_binding)


def reclaimed(reconciled, now, **fields):
    reclaiming.reconcile_volume(reconciled, volumeview.View(**fields), now, plan := Plan())
    return plan.intents


@pytest.mark.parametrize(
    ("recorded", "period", "namespace_uid", "patch"),
    [
        ({}, {PERIOD: "1h"}, "u", {NAMESPACE_UID: "u", CLASS_PERIOD: "1h"}),
        ({CLASS_PERIOD: "1h"}, {}, "", {CLASS_PERIOD: None}),
        ({CLASS_PERIOD: "1h"}, {PERIOD: "1h"}, "", None),
        ({local.PROVISIONED_BY: "other"}, {PERIOD: "1h"}, "", None),
    ],
)
def test_a_volume_records_what_the_trash_needs_of_its_class_and_namespace(now, recorded, period, namespace_uid, patch):
    bound, storage_class = (
        volume(KEPT | recorded, phase="Bound"),
        StorageClass.from_dict({"metadata": {"annotations": period}}),
    )
    intents = reclaimed(bound, now, claim=claim("old-claim"), storage_class=storage_class, namespace_uid=namespace_uid)
    assert intents == ([Patch.of(bound, {"metadata": {"annotations": patch}})] if patch else [])


@pytest.mark.parametrize(
    ("released", "is_deleted"),
    [
        (volume(), True),
        (volume(spec=SPEC | {"persistentVolumeReclaimPolicy": "Retain"}), False),
        (volume({local.PROVISIONED_BY: "other"}), False),
        (volume({}, SPEC | {"csi": {"driver": "d"}}), False),
    ],
)
def test_only_our_released_volumes_with_the_policy_delete_are_deleted(now, released, is_deleted):
    assert reclaimed(released, now) == ([Delete.of(released)] if is_deleted else [])


@pytest.mark.parametrize(("in_use", "is_released"), [([local.name_on_node("pvc-1")], False), ([], True)])
def test_a_deleted_volume_waits_for_its_node(now, in_use, is_released):
    host = Node.from_dict({"status": {"volumesInUse": in_use}})
    patches = [patch.patch for patch in reclaimed(volume(finalizers=[OURS], **DELETING), now, node=host)]
    assert patches == ([{"metadata": {"finalizers": []}}] if is_released else [])


def test_a_volume_that_nobody_can_reclaim_fails_with_advice(now):
    static = volume({})
    text = (
        "the claim was deleted, and no provisioner can reclaim this volume: "
        "delete its data manually, then delete the PersistentVolume"
    )
    status = {"phase": "Failed", "lastPhaseTransitionTime": NOON, "reason": "VolumeFailedDelete", "message": text}
    assert reclaimed(static, now) == [
        event(static, f"Warning VolumeFailedDelete {text}"),
        UpdateStatus.of(static, status),
    ]
    cleared = status | {"phase": "Released", "reason": None, "message": None}
    assert reclaimed(volume(phase="Failed"), now) == [UpdateStatus.of(volume(), cleared)]

"""Claims get the volume that is theirs or fits best, and neither goes while it is in use."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from steersman._reconciliation.intents import Create, Patch, RecordEvent, UpdateStatus
from steersman.types import Node
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman_common.volumes import data, failover, local
from steersman_common.volumes.classes import OLD_CLASS
from steersman_common.volumes.local import COPY_OF, PROVISIONED_BY, PROVISIONER, SELECTED_NODE, name_on_node
from steersman_common.wellknown import BIND_COMPLETED, BOUND_BY_CONTROLLER, CLAIM_FINALIZER, VOLUME_FINALIZER
from steersman_control.controllers.storage.persistentvolumes import PersistentVolumeController, reconcile
from steersman_control.controllers.storage.volumeview import View
from steersman_control.scheduler.volumes import unfit

GONE = {"deletionTimestamp": "2026-01-01T11:00:00Z"}


def volume(name: str = "v", size: str = "1Gi", phase: str = "", meta: Any = None, **spec: Any) -> PersistentVolume:
    return PersistentVolume.from_dict(
        {
            "metadata": {"name": name, "uid": f"uid-{name}", "resourceVersion": "5", "finalizers": [VOLUME_FINALIZER]}
            | (meta or {}),
            "spec": {"capacity": {"storage": size}, "accessModes": ["ReadWriteOnce"], **spec},
            "status": {"phase": phase},
        }
    )


def claim(
    size: str = "1Gi", phase: str = "Pending", meta: Any = None, held: str = "", **spec: Any
) -> PersistentVolumeClaim:
    metadata = {"name": "c", "namespace": "ka", "uid": "uid-c", "resourceVersion": "6", "finalizers": [CLAIM_FINALIZER]}
    if phase != "Pending":
        metadata["annotations"] = {BIND_COMPLETED: "yes"}
    return PersistentVolumeClaim.from_dict(
        {
            "metadata": metadata | (meta or {}),
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}, **spec},
            "status": {"phase": phase, **({"capacity": {"storage": held}} if held else {})},
        }
    )


REF = {"kind": "PersistentVolumeClaim", "namespace": "ka", "name": "c"}
HELD = {**REF, "uid": "uid-c"}


def test_the_smallest_volume_that_fits_is_taken_by_the_revision_that_was_seen(now: Any) -> None:
    there = (
        volume("big", "9Gi"),
        volume("small", "512Mi"),
        volume("fit", "2Gi"),
        volume("taken", claimRef={**REF, "name": "d"}),
    )
    (take,) = reconcile(View(claim(), volumes=there), now).intents
    assert isinstance(take, Patch)
    assert (take.name, take.revision, take.patch["spec"]["claimRef"]["uid"]) == ("fit", "5", "uid-c")
    assert "pv.kubernetes.io/bound-by-controller" in take.patch["metadata"]["annotations"]


def test_the_volume_that_names_the_claim_goes_first_and_bears_no_mark_of_our_choice(now: Any) -> None:
    there = (volume("exact"), volume("named", "5Gi", claimRef=REF))
    (take,) = reconcile(View(claim(), volumes=there), now).intents
    assert isinstance(take, Patch)
    assert take.name == "named"
    assert "metadata" not in take.patch


def test_a_binding_is_finished_step_by_step(now: Any) -> None:
    mine = volume(claimRef=HELD)
    (names,) = reconcile(View(claim(), volumes=(mine,)), now).intents
    assert isinstance(names, Patch)
    assert names.patch == {
        "metadata": {"annotations": {BIND_COMPLETED: "yes", BOUND_BY_CONTROLLER: "yes"}},
        "spec": {"volumeName": "v"},
    }
    bound = claim(volumeName="v", meta=names.patch["metadata"])
    (status,) = reconcile(View(bound, mine), now).intents
    assert isinstance(status, UpdateStatus)
    assert status.status == {"phase": "Bound", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}}
    (status,) = reconcile(View(bound, mine, of_claim=False), now).intents
    assert isinstance(status, UpdateStatus)
    assert (status.status["phase"], status.status["lastPhaseTransitionTime"]) == ("Bound", "2026-01-01T12:00:00Z")
    assert reconcile(View(claim(volumeName="v", phase="Bound", held="1Gi"), mine), now).intents == ()


@pytest.mark.parametrize(
    ("there", "wanted", "why"),
    [
        (volume(size="1Gi"), claim("2Gi"), "its capacity is 1Gi"),
        (volume(storageClassName="a"), claim(), "class"),
        (volume(volumeMode="Block"), claim(), "volumeMode"),
        (volume(), claim(accessModes=["ReadWriteMany"]), "access mode"),
        (volume(), claim(selector={"matchLabels": {"a": "b"}}), "labels"),
        (volume(meta=GONE), claim(), "deleted"),
    ],
)
def test_a_volume_that_does_not_fit_says_why(there: Any, wanted: Any, why: str) -> None:
    assert why in (unfit(there, wanted) or "")


def test_a_claim_that_finds_nothing_says_so_and_one_that_waits_does_not_bind(now: Any) -> None:
    (event,) = reconcile(View(claim()), now).intents
    assert isinstance(event, RecordEvent)
    assert event.reason == "FailedBinding"
    (event,) = reconcile(View(claim(), volumes=(volume(),), waits=True), now).intents
    assert isinstance(event, RecordEvent)
    assert event.reason == "WaitForFirstConsumer"


def test_a_claim_without_a_class_gets_the_default_one_that_came_later(now: Any) -> None:
    (patch,) = reconcile(View(claim(), default_class="fast"), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch == {"spec": {"storageClassName": "fast"}}
    for wants_none in (claim(storageClassName=""), claim(meta={"annotations": {OLD_CLASS: "slow"}})):
        (event,) = reconcile(View(wants_none, default_class="fast"), now).intents
        assert isinstance(event, RecordEvent)


def test_a_pod_that_was_put_on_a_node_chooses_it_for_its_claims(now: Any) -> None:
    (patch,) = reconcile(View(claim(), waits=True, placed="node-2"), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch == {"metadata": {"annotations": {SELECTED_NODE: "node-2"}}}


# --- copies ---

LOCAL = StorageClass.from_dict({"metadata": {"name": "local"}, "provisioner": PROVISIONER})
SOURCE = {"apiGroup": None, "kind": "PersistentVolumeClaim", "name": "data"}  # as it is stored
MADE = {"annotations": {PROVISIONED_BY: PROVISIONER, SELECTED_NODE: "node-2"}}


def node(*volumes: str) -> Node:
    status = {"volumesInUse": [name_on_node(name) for name in volumes]}
    return Node.from_dict({"metadata": {"name": "node-2"}, "status": status})


def test_a_copy_is_made_where_its_original_is_and_bound_when_it_is_whole(now: Any) -> None:
    original = volume("pvc-1", meta=MADE, local={"path": "/volumes/pvc-1"})
    wanted = claim("2Gi", dataSource=SOURCE, storageClassName="local")
    view = View(wanted, storage_class=LOCAL, node=node("pvc-1"), original=original)
    (made,) = reconcile(view, now).intents
    assert isinstance(made, Create)
    assert made.document["metadata"]["annotations"][COPY_OF] == "/volumes/pvc-1"

    copy = PersistentVolume.from_dict(made.document)
    assert reconcile(replace(view, volumes=(copy,)), now).intents == ()
    (bound,) = reconcile(replace(view, volumes=(copy,), node=node("pvc-1", copy.name)), now).intents
    assert isinstance(bound, Patch)
    assert bound.patch["spec"] == {"volumeName": copy.name}


@pytest.mark.parametrize(
    ("of_source", "of_clone"),
    [
        ({data.HELD: data.FROM_LIVE_COPY}, None),
        ({data.HELD: data.LACKS_FILES, data.SALVAGED_FROM: "damaged"}, None),
        ({data.HELD: "it is outdated"}, {data.HELD: "the claim is a clone of c, which was held: it is outdated"}),
    ],
)
@pytest.mark.parametrize("is_copied", [False, True], ids=["held before the copy", "held during the copy"])
def test_a_clone_gets_its_sources_hold_before_it_is_bound(now: Any, of_source, of_clone, is_copied) -> None:
    original = volume("pvc-1", meta=MADE, local={"path": "/volumes/pvc-1"})
    clone = claim("2Gi", dataSource=SOURCE, storageClassName="local")
    view = View(clone, storage_class=LOCAL, node=node("pvc-1"), source=claim(), original=original)
    if is_copied:
        copy = PersistentVolume.from_dict(reconcile(view, now).intents[0].document)
        view = replace(view, volumes=(copy,), node=node("pvc-1", copy.name))
    view_of_held = replace(view, source=claim(meta={"annotations": of_source}))

    (hold,) = reconcile(view_of_held, now).intents
    assert hold.patch == {"metadata": {"annotations": of_clone or of_source}}
    held = claim("2Gi", meta=hold.patch["metadata"], dataSource=SOURCE, storageClassName="local")
    assert reconcile(replace(view_of_held, claim=held), now).intents == reconcile(view, now).intents


@pytest.mark.parametrize(
    ("original", "source", "why"),
    [
        (None, SOURCE, '"data" is not bound'),
        (volume(), SOURCE, "was not provisioned by"),
        (volume(size="3Gi", meta=MADE), SOURCE, "3Gi, but the claim requests only 2Gi"),
        (volume(volumeMode="Block", meta=MADE), SOURCE, "volumeMode Block"),
        (None, {"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "s"}, "CSI driver"),
    ],
)
def test_what_cannot_be_copied_says_why_and_nobody_gets_an_empty_volume(
    now: Any, original: Any, source: Any, why: str
) -> None:
    wanted = claim("2Gi", dataSource=source, storageClassName="local")
    there = (volume("free", "2Gi", storageClassName="local"),)
    view = View(wanted, volumes=there, storage_class=LOCAL, node=node(), original=original)
    (event,) = reconcile(view, now).intents
    assert isinstance(event, RecordEvent)
    assert why in event.message


@pytest.mark.parametrize(
    ("there", "owner", "phase"),
    [
        (volume(), None, "Available"),
        (volume(claimRef=REF), claim(), "Available"),
        (volume(claimRef=HELD, phase="Bound"), None, "Released"),
        (volume(claimRef={**REF, "uid": "other"}, phase="Bound"), claim(), "Released"),
    ],
)
def test_a_volume_shows_whose_it_is(now: Any, there: Any, owner: Any, phase: str) -> None:
    (status,) = reconcile(View(owner, there, of_claim=False), now).intents
    assert isinstance(status, UpdateStatus)
    assert (status.status["phase"], status.status["message"]) == (phase, None)


def test_a_volume_that_nobody_can_delete_says_who_has_to(now: Any) -> None:
    deletes = {"claimRef": HELD, "persistentVolumeReclaimPolicy": "Delete"}
    by_hand, drivers = volume(**deletes), volume(**deletes, csi={"driver": "disks", "volumeHandle": "1"})
    event, status = reconcile(View(None, by_hand, of_claim=False), now).intents
    assert isinstance(event, RecordEvent)
    assert isinstance(status, UpdateStatus)
    assert (status.status["phase"], status.status["reason"]) == ("Failed", "VolumeFailedDelete")
    assert event.message == status.status["message"]
    (status,) = reconcile(View(None, drivers, of_claim=False), now).intents
    assert isinstance(status, UpdateStatus)
    assert status.status["phase"] == "Released"


def test_a_claim_that_lost_its_volume_says_so(now: Any) -> None:
    status, event = reconcile(View(claim(volumeName="v", phase="Bound"), None), now).intents
    assert isinstance(status, UpdateStatus)
    assert status.status == {
        "phase": "Lost",
        "accessModes": None,
        "capacity": None,
        "currentVolumeAttributesClassName": None,
    }
    assert isinstance(event, RecordEvent)
    assert (event.type, event.reason) == ("Warning", "ClaimLost")


async def test_a_move_is_not_reported_as_a_loss_of_data(now: Any) -> None:
    cached = {"c": claim(volumeName="v", phase="Bound"), local.journal_name("v"): volume()}
    cache = Mock(get=lambda _namespace, name: cached.get(name), list=list)
    view = await PersistentVolumeController(Mock(cache=Mock(return_value=cache))).observe(("ka", "c"), None)
    _, event = reconcile(view, now).intents
    assert (event.type, event.reason) == ("Normal", "VolumeMoving")


def test_what_is_in_use_is_held_until_it_is_not(now: Any) -> None:
    leaving = claim(meta={**GONE, "finalizers": [CLAIM_FINALIZER, "example.com/x"]})
    assert reconcile(View(leaving, used=True), now).intents == ()
    (patch,) = reconcile(View(leaving), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch == {"metadata": {"finalizers": ["example.com/x"]}}
    held = volume(phase="Bound", meta={**GONE, "finalizers": ["kubernetes.io/pv-protection"]}, claimRef=HELD)
    assert reconcile(View(claim(volumeName="v"), held, of_claim=False), now).intents == ()
    (patch,) = reconcile(View(None, held, of_claim=False), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch == {"metadata": {"finalizers": []}}


@pytest.mark.parametrize("cached_claim", [None, claim(meta={"uid": "uid-deleted"})], ids=["missing", "outdated"])
async def test_a_stale_cache_of_claims_does_not_release_a_volume(now: Any, cached_claim: Any) -> None:
    cached = {PersistentVolume: volume(phase="Bound", claimRef=HELD), PersistentVolumeClaim: cached_claim}
    context = Mock(cache=lambda kind, **_indexes: Mock(get=lambda *_: cached.get(kind)))
    context.client.get = AsyncMock(return_value=claim(volumeName="v"))
    view = await PersistentVolumeController(context).observe(("", "v"), None)
    assert not reconcile(view, now).intents


# --- objects that a user has replaced or edited ---


def test_claim_gets_its_finalizer_back(now: Any) -> None:
    replaced = claim(volumeName="v", phase="Bound", held="1Gi", meta={"finalizers": ["example.com/x"]})
    (patch,) = reconcile(View(replaced, volume(claimRef=HELD)), now).intents
    assert isinstance(patch, Patch)
    assert (patch.patch, patch.revision) == ({"metadata": {"finalizers": ["example.com/x", CLAIM_FINALIZER]}}, "6")


def test_volume_gets_its_finalizer_back(now: Any) -> None:
    (patch,) = reconcile(View(None, volume(meta={"finalizers": []}), of_claim=False), now).intents
    assert isinstance(patch, Patch)
    assert (patch.patch, patch.revision) == ({"metadata": {"finalizers": [VOLUME_FINALIZER]}}, "5")


def test_volume_stays_unprotected_while_it_is_moved(now: Any) -> None:
    unprotected = volume(phase="Available", meta={"finalizers": []})
    assert reconcile(View(None, unprotected, of_claim=False, is_moving=True), now).intents == ()


def test_bound_claim_gets_its_annotation_back(now: Any) -> None:
    replaced = claim(volumeName="v", phase="Bound", held="1Gi", meta={"annotations": {}})
    (patch,) = reconcile(View(replaced, volume(claimRef=HELD)), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch == {"metadata": {"annotations": {BIND_COMPLETED: "yes"}}}


@pytest.mark.parametrize("deletion", [{}, GONE], ids=["live", "terminating"])
def test_bound_claim_takes_back_a_replaced_volume_even_if_it_no_longer_fits(now: Any, deletion: Any) -> None:
    expanded = claim("2Gi", volumeName="v", phase="Bound", meta=deletion)
    (patch,) = reconcile(View(expanded, volume(), used=True), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch["spec"]["claimRef"]["uid"] == "uid-c"


def test_terminating_volume_becomes_released_so_that_its_driver_deletes_it(now: Any) -> None:
    held = volume(phase="Bound", meta={**GONE, "finalizers": ["example.com/driver"]}, claimRef=HELD)
    (status,) = reconcile(View(None, held, of_claim=False), now).intents
    assert isinstance(status, UpdateStatus)
    assert status.status["phase"] == "Released"


# --- claims that name a volume, and volumes that name a claim ---


@pytest.mark.parametrize(
    "spec",
    [{"accessModes": ["ReadWriteOncePod"]}, {"size": "1Mi"}, {"volumeMode": "Block"}, {"storageClassName": "other"}],
)
def test_claim_does_not_bind_a_named_volume_that_does_not_fit(now: Any, spec: Any) -> None:
    (event,) = reconcile(View(claim(volumeName="v"), volume(**spec)), now).intents
    assert isinstance(event, RecordEvent)
    assert event.reason == "VolumeMismatch"


def test_claim_binds_a_named_volume_whatever_its_selector(now: Any) -> None:
    (patch,) = reconcile(View(claim(volumeName="v", selector={"matchLabels": {"a": "b"}}), volume()), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch["metadata"] == {"annotations": {BOUND_BY_CONTROLLER: "yes"}}


def test_claim_of_the_default_class_binds_a_named_volume_without_a_class_and_warns(now: Any) -> None:
    view = View(claim(volumeName="v", storageClassName="local"), volume(), default_class="local")
    patch, event = reconcile(view, now).intents
    assert isinstance(patch, Patch)
    assert isinstance(event, RecordEvent)
    assert 'storageClassName: ""' in event.message


def test_claim_reports_that_its_named_volume_is_taken(now: Any) -> None:
    (event,) = reconcile(View(claim(volumeName="v"), volume(claimRef={**REF, "name": "d"})), now).intents
    assert isinstance(event, RecordEvent)
    assert event.reason == "FailedBinding"


def test_reserved_volume_is_bound_whatever_the_class_and_selector_of_the_claim(now: Any) -> None:
    wanted = claim(storageClassName="local", selector={"matchLabels": {"a": "b"}})
    (patch,) = reconcile(View(wanted, volumes=(volume(claimRef=REF),), waits=True), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch["spec"]["claimRef"]["uid"] == "uid-c"


def test_claim_reports_why_its_reserved_volume_does_not_fit(now: Any) -> None:
    reserved = volume(claimRef=REF, accessModes=["ReadWriteMany"])
    event, _ = reconcile(View(claim(), volumes=(reserved,), waits=True), now).intents
    assert isinstance(event, RecordEvent)
    assert "lacks the access mode ReadWriteOnce" in event.message


def test_volume_with_fewer_access_modes_is_preferred_to_a_smaller_one(now: Any) -> None:
    there = (volume("shared", accessModes=["ReadWriteOnce", "ReadWriteMany"]), volume("large", "5Gi"))
    (patch,) = reconcile(View(claim(), volumes=there), now).intents
    assert isinstance(patch, Patch)
    assert patch.name == "large"


def test_class_annotation_selects_the_volume(now: Any) -> None:
    there = (volume("plain"), volume("slow", "5Gi", storageClassName="slow"))
    (patch,) = reconcile(View(claim(meta={"annotations": {OLD_CLASS: "slow"}}), volumes=there), now).intents
    assert isinstance(patch, Patch)
    assert patch.name == "slow"


def test_selected_node_is_removed_if_no_volume_was_provisioned(now: Any) -> None:
    scheduled = claim(meta={"annotations": {SELECTED_NODE: "node-2"}})
    (patch,) = reconcile(View(scheduled, volumes=(volume(claimRef=HELD),)), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch["metadata"]["annotations"][SELECTED_NODE] is None


@pytest.mark.parametrize(("annotations", "claim_ref"), [({BOUND_BY_CONTROLLER: "yes"}, None), ({}, {"uid": None})])
def test_volume_is_unbound_if_its_claim_has_another_volume(now: Any, annotations: Any, claim_ref: Any) -> None:
    spare = volume(claimRef=HELD, meta={"annotations": annotations})
    (patch,) = reconcile(View(claim(volumeName="other"), spare, of_claim=False), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch["spec"] == {"claimRef": claim_ref}


def test_provisioned_volume_is_released_if_its_claim_has_another_volume(now: Any) -> None:
    provisioned = {"annotations": {PROVISIONED_BY: "disks"}}
    spare = volume(claimRef=HELD, meta=provisioned, persistentVolumeReclaimPolicy="Delete")
    (status,) = reconcile(View(claim(volumeName="other"), spare, of_claim=False), now).intents
    assert isinstance(status, UpdateStatus)
    assert status.status["phase"] == "Released"


def test_claim_reports_that_its_class_does_not_exist(now: Any) -> None:
    (event,) = reconcile(View(claim(storageClassName="slow")), now).intents
    assert isinstance(event, RecordEvent)
    assert (event.reason, event.message) == ("ProvisioningFailed", 'storageclass.storage.k8s.io "slow" not found')


def test_volume_is_reconciled_when_its_claim_is_deleted_before_it_is_bound() -> None:
    clone, caches, enqueue = volume(claimRef=HELD), defaultdict(Mock), Mock()
    caches[PersistentVolume].list.return_value = [clone, volume("other")]
    PersistentVolumeController(Mock(cache=lambda kind, **_indexes: caches[kind])).watch(enqueue)
    (claim_changed,) = caches[PersistentVolumeClaim].subscribe.call_args.args
    claim_changed(claim(meta=GONE), None)
    assert [call.args[0] for call in enqueue.call_args_list] == [("ka", "c"), ("", "v")]


# --- shared volumes and failed expansions ---

SHARED = StorageClass.from_dict(local.shared_class())


def node_with_agent(version: str) -> Node:
    status = {
        "nodeInfo": {"kubeletVersion": f"v1.0.0+steersman.{version}"},
        "conditions": [{"type": "Ready", "status": "True"}],
    }
    return Node.from_dict({"metadata": {"name": "node-2"}, "status": status})


def reported(size: str = "1Gi", annotations: Any = None, **spec: Any) -> PersistentVolume:
    return volume(size=size, meta={"annotations": MADE["annotations"] | (annotations or {})}, claimRef=HELD, **spec)


@pytest.mark.parametrize(
    ("version", "annotations", "step"),
    [("1.0.0", {}, RecordEvent), ("1.0.0", {local.LAYOUT: local.DIRECTORY}, Patch), ("simulated", {}, Patch)],
)
def test_a_shared_claim_is_bound_when_its_node_has_confirmed_the_directory(
    now: Any, version: str, annotations: Any, step: type
) -> None:
    new = reported(annotations=annotations, hostPath={"path": "/shared/v"})
    (intent,) = reconcile(View(claim(), volumes=(new,), node=node_with_agent(version)), now).intents
    assert isinstance(intent, step)


@pytest.mark.parametrize("user", ["web-0", None])
def test_the_clone_of_a_shared_claim_waits_for_the_end_of_its_pods(now: Any, user: str | None) -> None:
    original = volume("pvc-1", meta=MADE, hostPath={"path": "/shared/pvc-1"})
    wanted = claim(dataSource=SOURCE, storageClassName="shared")
    view = View(wanted, storage_class=SHARED, node=node(), original=original, source_user=user)
    (intent,) = reconcile(view, now).intents
    assert "the pod web-0 uses the source" in intent.message if user else isinstance(intent, Create)


def test_a_local_volume_of_a_shared_class_is_reported(now: Any) -> None:
    view = View(claim(phase="Bound", volumeName="v"), reported(local={"path": "/v"}), storage_class=SHARED, node=node())
    event, status = reconcile(view, now).intents
    assert event.reason == status.status["conditions"][0]["type"] == local.CLASS_MISMATCH


@pytest.mark.parametrize(
    ("keeper", "problem", "reason"),
    [
        ("n2", failover.unconfirmed_message("n2"), failover.FIRST_COPY),
        ("n2", failover.unconfirmed_message("n2", "n2 is off"), None),
        ("", "", None),
    ],
)
def test_only_a_first_failover_copy_that_has_not_failed_is_excused(now: Any, keeper, problem, reason) -> None:
    state = {failover.REPLICATED: "true", local.LAYOUT: local.IMAGE, failover.NODE: keeper, failover.PROBLEM: problem}
    view = View(claim(phase="Bound", volumeName="v"), reported("1Gi", state, local={"path": "/v"}), node=node())
    (status,) = reconcile(view, now).intents
    (condition,) = status.status["conditions"]
    assert (condition["type"], condition.get("reason")) == (failover.BEHIND, reason)


FAILED = reported(
    "9Ti", {local.PROBLEM_REASON: local.RESIZE_FAILED, local.ACTUAL_CAPACITY: "1Gi"}, local={"path": "/v"}
)


def test_a_failed_expansion_is_a_condition_and_keeps_the_capacity(now: Any) -> None:
    _, status = reconcile(View(claim("9Ti", "Bound", volumeName="v"), FAILED, node=node()), now).intents
    assert [condition["type"] for condition in status.status["conditions"]] == [local.RESIZE_ERROR]
    assert status.status["capacity"] == {"storage": "1Gi"}


def test_a_failed_expansion_can_be_repeated_with_a_smaller_size(now: Any) -> None:
    (patch,) = reconcile(View(claim("2Gi", "Bound", volumeName="v"), FAILED, node=node()), now).intents
    assert patch.patch == {"spec": {"capacity": {"storage": "2Gi"}}}

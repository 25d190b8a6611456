"""The identity and the state of a volume's data."""

from __future__ import annotations

import itertools
from typing import Any

import pytest

from steersman.types import Namespace, Pod
from steersman.types.storage import PersistentVolume
from steersman_common.volumes import local
from steersman_common.volumes.data import (
    DATA_ID,
    RESTORING,
    SWAPPING,
    State,
    awaited_backup,
    claim_state,
    claim_users,
    data_id,
    problem,
    swapping_message,
    volume_state,
)
from steersman_common.volumes.trash import CLASS_PERIOD, PERIOD, TrashedVolume, period_of
from tests.support.objects import pod

USED = {local.LAYOUT: local.IMAGE}


def volume(annotations: dict[str, str], name: str = "pvc-1", claim_uid: str = "1") -> dict[str, Any]:
    return {
        "metadata": {"name": name, "annotations": {local.PROVISIONED_BY: local.PROVISIONER, **annotations}},
        "spec": {"local": {"path": "/volumes/pvc-1"}, "claimRef": {"uid": claim_uid}},
    }


def claim(phase: str, volume_name: str = "pvc-1") -> dict[str, Any]:
    return {"metadata": {"uid": "1"}, "spec": {"volumeName": volume_name}, "status": {"phase": phase}}


def test_data_without_an_annotation_keeps_its_id_when_it_is_adopted_under_another_name() -> None:
    assert data_id(volume({})) == data_id(volume({}, name="pvc-1-node-2"))


@pytest.mark.parametrize(
    ("the_claim", "the_volume", "state", "text"),
    [
        (claim("Pending", ""), None, State.EMPTY, "the claim is not bound"),
        (claim("Pending"), None, State.FILLING, "the claim is not bound"),
        (claim("Pending"), volume(USED, claim_uid="earlier"), State.FILLING, "the claim is not bound"),
        (claim("Bound"), volume({}), State.EMPTY, ""),
        (claim("Bound"), volume(USED), State.LIVE, ""),
        (claim("Bound"), volume(USED | {DATA_ID: "pvc-2"}), State.LIVE, "the claim has other data"),
        (claim("Bound"), volume({local.PROBLEM: local.DATA_MISSING}), State.LOST, "the claim's data is missing"),
        (claim("Lost"), None, State.LOST, "the claim's data is missing"),
    ],
)
def test_the_state_of_a_claim(the_claim: Any, the_volume: Any, state: State, text: str) -> None:
    assert (claim_state(the_claim, the_volume), problem(the_claim, the_volume, "pvc-1")) == (state, text)


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        (volume({}, "renamed"), "pvc-1"),
        (volume({}, "renamed") | {"spec": {"hostPath": {"path": "/shared/pvc-2"}}}, "pvc-2"),
        (volume({local.PROVISIONED_BY: "other"}, "static"), "static"),
    ],
)
def test_only_a_provisioned_volumes_directory_is_its_id(document: Any, expected: str) -> None:
    assert data_id(document) == expected


@pytest.mark.parametrize(
    ("annotations", "phase", "state"),
    [
        (USED, "Released", State.RELEASED),
        (USED, "Failed", State.RELEASED),
        (USED | {local.LOSS_ACCEPTED: "x"}, "Bound", State.EMPTY),
        ({local.PROVISIONED_BY: "other"}, "Bound", State.LIVE),
    ],
)
def test_the_state_of_a_volume(annotations: Any, phase: str, state: State) -> None:
    assert volume_state(volume(annotations) | {"status": {"phase": phase}}) == state


def with_condition(kind: str) -> dict[str, Any]:
    return claim("Bound") | {"status": {"phase": "Bound", "conditions": [{"type": kind}]}}


@pytest.mark.parametrize(
    ("the_claim", "the_volume", "text"),
    [
        (None, volume(USED), "the claim was deleted"),
        (claim("Bound") | {"metadata": {"deletionTimestamp": "now"}}, volume(USED), "the claim was deleted"),
        (claim("Bound"), None, "the claim's data is missing"),
        (with_condition(local.DATA_MISSING), volume(USED), "the claim's data is missing"),
        (with_condition(local.DATA_UNCONFIRMED), volume(USED), "its node has not confirmed the data"),
    ],
)
def test_why_a_bound_claim_does_not_have_its_data(the_claim: Any, the_volume: Any, text: str) -> None:
    assert problem(the_claim, the_volume, "pvc-1") == text


@pytest.mark.parametrize(
    ("annotation", "fields", "backup"),
    [
        (RESTORING, {"spec": {"dataSource": {"name": "a"}}}, "b"),
        (RESTORING, {"spec": {}}, ""),
        (SWAPPING, claim("Bound"), "b"),
        ("other", claim("Pending"), ""),
    ],
)
def test_the_backup_that_a_claim_waits_for(annotation: str, fields: Any, backup: str) -> None:
    assert awaited_backup(fields | {"metadata": {"annotations": {annotation: "b"}}}) == backup


def test_only_scheduled_unfinished_pods_use_a_claim() -> None:
    def user(name: str, claim_name: str = "data", **fields: Any) -> Pod:
        volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": claim_name}}]
        return Pod.from_dict(pod(name, volumes=volumes, **{"node": "n"} | fields))

    pods = [user("a"), user("b", "other"), user("c", node=""), user("d", status={"phase": "Failed"})]
    assert [one.name for one in claim_users(pods, "data")] == ["a"]


def test_an_interrupted_swap_is_explained() -> None:
    assert swapping_message("shop", "db", "b1") == (
        "backup b1 is being restored into db and other claims, so they may have a mix of old and restored data. If the "
        "restore was interrupted, stop their pods and repeat it with --overwrite. To use this claim as it is, run "
        "`steer annotate pvc db steersman.io/swapping- -n shop`"
    )


@pytest.mark.parametrize(
    ("of_volume", "of_class", "expected_s"),
    [
        ({PERIOD: "1s", CLASS_PERIOD: "2s"}, {PERIOD: "3s"}, 1),
        ({CLASS_PERIOD: "2s"}, {PERIOD: "3s"}, 3),
        ({CLASS_PERIOD: "2s"}, None, 2),
        ({CLASS_PERIOD: "2s"}, {}, 4),
        ({PERIOD: "a typo"}, {}, 72 * 3600),
        ({local.PROVISIONED_BY: "other"}, {}, 0),
    ],
)
def test_the_nearest_trash_period_wins(of_volume: Any, of_class: Any, expected_s: int) -> None:
    def annotated(annotations: Any) -> Namespace | None:
        return None if annotations is None else Namespace.from_dict({"metadata": {"annotations": annotations}})

    deleted = PersistentVolume.from_dict(volume(of_volume) | {"spec": {"persistentVolumeReclaimPolicy": "Delete"}})
    assert period_of(deleted, annotated(of_class), annotated({PERIOD: "4s"})) == expected_s


def test_the_trash_is_ordered_by_revision_and_only_old_records_by_time() -> None:
    def record(revision: str, created: str) -> TrashedVolume:
        saved = {"metadata": {"resourceVersion": revision}} if revision else {}
        return TrashedVolume.from_dict({"metadata": {"creationTimestamp": created}, "spec": {"volume": saved}})

    ordered = [record("", "8"), record("", "9"), record("1", "7"), record("9", "6"), record("10", "5")]
    assert all(one.deletion_order < other.deletion_order for one, other in itertools.pairwise(ordered))

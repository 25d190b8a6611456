"""Which PersistentVolume a claim gets with its copy. `tests/unit/common` tests what the classes mean."""

from __future__ import annotations

import pytest

from steersman.document import Document, annotations_of
from steersman.types import Node
from steersman_common.volumes import local
from steersman_common.volumes.data import data_id
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring import newvolumes
from steersman_storage.backup.restoring.destinations import Request
from steersman_storage.backup.restoring.newvolumes import ClassLookup, NewVolume
from steersman_storage.volumes.orphaned import VolumeError
from tests.unit.storage.backup import documents
from tests.unit.storage.backup.documents import provisioned, source_of

NODE = Node.from_dict(documents.node("a"))
DOWN = {"a": Node.from_dict(documents.node("a", "False"))}


def claim(name: str = "data", storage_class: str = "local") -> Document:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    return documents.document("PersistentVolumeClaim", name, spec=spec | {"storageClassName": storage_class})


def class_with(**parameters: str) -> ClassLookup:
    return ClassLookup({"metadata": {"name": "any"}, "provisioner": local.PROVISIONER, "parameters": parameters})


def build(saved: Document, storage_class: ClassLookup, class_name: str = "local", size: int = 1) -> NewVolume:
    return newvolumes.build(source_of(saved, size), claim(storage_class=class_name), storage_class, "pvc-new", NODE)


def test_a_new_volume_has_the_identity_and_the_labels_of_the_saved_one() -> None:
    saved = provisioned({local.FINGERPRINT: "f1"})
    saved["metadata"]["labels"] = {"tier": "gold"}
    volume, warnings = build(saved, class_with())
    assert (data_id(volume), annotations_of(volume)[local.FINGERPRINT]) == ("data", "f1")
    assert (volume["metadata"]["labels"], warnings) == ({"tier": "gold"}, [])


@pytest.mark.parametrize(
    ("storage_class", "reason"), [(ClassLookup(), "does not exist"), (ClassLookup(denial="no"), "cannot be read (no)")]
)
def test_without_its_class_a_claim_gets_a_volume_like_the_saved_one(storage_class: ClassLookup, reason: str) -> None:
    volume, (warning,) = build(provisioned(), storage_class)
    assert volume["spec"]["local"]["path"] == "/volumes/pvc-new"
    assert warning.endswith(reason)


def test_a_claim_of_another_class_that_cannot_provide_a_volume_is_refused() -> None:
    with pytest.raises(BackupError, match="cannot get a volume of its class fast: the class does not exist"):
        build(provisioned(), ClassLookup(), "fast")


def test_data_without_a_limit_gets_a_volume_in_which_it_fits() -> None:
    volume, (warning,) = build(provisioned({local.SIZE: local.WATCHED}), class_with(), "limited", size=2 << 30)
    assert volume["spec"]["capacity"] == {"storage": "2561Mi"}
    assert "gets 2561Mi instead of 1Gi" in warning


@pytest.mark.parametrize(
    ("layout", "parameters", "capacity"),
    [
        pytest.param(local.DIRECTORY, {}, "1Gi", id="a default claim stays as it was"),
        pytest.param(local.DIRECTORY, {"size": local.RESERVED}, "2561Mi", id="into a reserved image"),
        pytest.param(local.DIRECTORY, {"replicated": "true"}, "2561Mi", id="into a replicated image"),
        pytest.param(local.IMAGE, {"size": local.RESERVED}, "1Gi", id="from an image, in which it has fitted"),
    ],
)
def test_data_that_has_outgrown_its_claim_enlarges_only_an_image(layout, parameters, capacity) -> None:
    volume, _ = build(provisioned({local.LAYOUT: layout}), class_with(**parameters), size=2 << 30)
    assert volume["spec"]["capacity"] == {"storage": capacity}
    assert annotations_of(volume).get(local.SIZE) == parameters.get("size")


def test_a_claim_waits_for_the_node_that_may_have_its_newer_data() -> None:
    with pytest.raises(VolumeError, match="not Ready"):
        newvolumes.request(source_of(provisioned()), claim(), class_with(), DOWN, None)


@pytest.mark.parametrize(("name", "nodes", "target"), [("second", DOWN, None), ("data", DOWN, "b"), ("data", {}, None)])
def test_a_second_claim_a_named_node_and_a_deleted_node_need_no_wait(name, nodes, target) -> None:
    request = newvolumes.request(source_of(provisioned()), claim(name), class_with(), nodes, target)
    assert request == Request(f"shop/{name}", "shop/data", "a")


def test_the_class_decides_which_nodes_are_suitable() -> None:
    source = source_of(provisioned())
    assert newvolumes.request(source, claim(), class_with(shared="true"), {}, None).is_shared
    assert newvolumes.request(source, claim(), class_with(replicated="true"), {}, None).needs_btrfs

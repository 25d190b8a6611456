"""What a claim's class decides about its volume, and what a copy keeps of its original."""

from __future__ import annotations

from typing import Any

import pytest

from steersman._mergepatch import merge_patch
from steersman.document import Document
from steersman.types import Node
from steersman_common.volumes import builder, classes, local
from steersman_common.volumes.trash import CLASS_PERIOD, PERIOD

NODE = Node.from_dict({"metadata": {"name": "n1"}})


def storage_class(name: str, parameters: dict[str, str] | None = None, **fields: Any) -> Document:
    return {"metadata": {"name": name}, "provisioner": local.PROVISIONER, "parameters": parameters or {}, **fields}


CLASSES = {
    "local": storage_class("local"),
    "local-path": storage_class("local-path", {"size": local.WATCHED}),
    "shared": local.shared_class(),
    "safe": storage_class(
        "safe",
        {"path": "/mnt/nvme/", "size": local.RESERVED},
        reclaimPolicy="Retain",
        mountOptions=["noexec"],
        metadata={"name": "safe", "annotations": {PERIOD: "240h"}},
    ),
}
FOREIGN = {"missing": None, "csi": storage_class("csi", provisioner="csi.example.com")}


def claim(class_name: str, name: str = "data", size: str = "1Gi", **spec: Any) -> Document:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}, **spec}
    return {
        "metadata": {"name": name, "namespace": "shop", "uid": "u"},
        "spec": spec | {"storageClassName": class_name},
    }


def built(owner: Document, definition: Document | None, saved: Document | None = None) -> Document:
    settings = builder.settings_for(owner, definition, saved)
    return builder.build_volume("pvc-1", builder.request_of(owner), settings, NODE)


def provisioned(class_name: str, **annotations: str) -> Document:
    return merge_patch(built(claim(class_name), CLASSES[class_name]), {"metadata": {"annotations": annotations}})


def test_the_class_decides_path_size_policy_mount_options_and_period() -> None:
    volume = provisioned("safe")
    assert volume["spec"]["local"] == {"path": "/mnt/nvme/pvc-1"}
    assert (volume["spec"]["persistentVolumeReclaimPolicy"], volume["spec"]["mountOptions"]) == ("Retain", ["noexec"])
    assert {local.SIZE: local.RESERVED, CLASS_PERIOD: "240h"}.items() <= volume["metadata"]["annotations"].items()


@pytest.mark.parametrize("target", CLASSES)
@pytest.mark.parametrize("source", CLASSES)
def test_a_restored_volume_equals_a_provisioned_one(source: str, target: str) -> None:
    assert built(claim(target), CLASSES[target], provisioned(source)) == provisioned(target)


def test_a_restore_in_the_same_class_keeps_what_protected_the_volume() -> None:
    saved = provisioned("local", **{PERIOD: "720h", local.SIZE: local.WATCHED})
    saved["spec"]["persistentVolumeReclaimPolicy"] = "Retain"
    assert built(claim("local"), CLASSES["local"], saved) == saved


def test_another_claim_does_not_inherit_immediate_erasure() -> None:
    volume = built(claim("local", "copy"), CLASSES["local"], provisioned("local", **{PERIOD: "0"}))
    assert PERIOD not in volume["metadata"]["annotations"]


@pytest.mark.parametrize("definition", FOREIGN.values())
def test_a_backup_can_be_restored_although_its_class_is_gone_or_replaced(definition: Document | None) -> None:
    assert built(claim("safe"), definition, provisioned("safe")) == provisioned("safe")


@pytest.mark.parametrize(
    ("owner", "problem"),
    [
        (claim("missing"), "does not exist"),
        (claim("csi"), "its provisioner is csi.example.com"),
        (claim("shared", volumeMode="Block"), "volumeMode Block"),
        (claim("safe", accessModes=["ReadWriteMany"]), "access modes"),
    ],
)
def test_another_class_that_cannot_provide_the_volume_is_refused(owner: Document, problem: str) -> None:
    with pytest.raises(builder.UnsuitableClassError, match=problem):
        built(owner, (CLASSES | FOREIGN)[classes.class_name(owner)], provisioned("local"))


def test_a_move_changes_only_the_node() -> None:
    old = provisioned("safe", **{local.LAYOUT: local.IMAGE, "note": "kept"})
    old["spec"]["local"]["path"] = "/elsewhere/pvc-adopted"
    other = Node.from_dict({"metadata": {"name": "n2"}})
    new = builder.moved_volume(old, other)
    assert new["spec"] == old["spec"] | {"nodeAffinity": builder.affinity(other)}
    expected = merge_patch(old["metadata"]["annotations"], {local.LAYOUT: None, local.SELECTED_NODE: "n2"})
    assert new["metadata"]["annotations"] == expected


@pytest.mark.parametrize(("requested", "expected"), [("1Gi", "16Mi"), ("8Mi", "16Mi"), ("64Mi", "64Mi")])
def test_a_restore_does_not_repeat_a_failed_expansion(requested: str, expected: str) -> None:
    saved = provisioned("safe", **{local.PROBLEM_REASON: local.RESIZE_FAILED, local.ACTUAL_CAPACITY: "16Mi"})
    assert builder.restored_capacity(claim("safe", size=requested), saved) == expected


def test_volumes_that_are_not_really_shared_are_explained() -> None:
    assert not builder.mismatch(provisioned("shared", **{local.LAYOUT: local.DIRECTORY}), CLASSES["shared"])
    assert "only n1 can mount" in builder.mismatch(provisioned("shared", **{local.LAYOUT: local.IMAGE}), None)
    assert "on the disk of n1" in builder.mismatch(provisioned("local"), CLASSES["shared"])


@pytest.mark.parametrize(("size", "expected"), [(None, None), (local.WATCHED, None), (local.RESERVED, local.RESERVED)])
def test_a_replicated_volume_is_sparse_unless_its_class_reserves(size: str | None, expected: str | None) -> None:
    definition = storage_class("replicated", {"replicated": "true"} | ({"size": size} if size else {}))
    assert built(claim("replicated"), definition)["metadata"]["annotations"].get(local.SIZE) == expected

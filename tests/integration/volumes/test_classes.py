"""A clone gets the layout of its own class, and an expansion that cannot be provided leaves the volume usable."""

from __future__ import annotations

import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import local
from steersman_common.volumes.room import NoRoomError
from steersman_node.host import mounts
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.layouts import ext4
from steersman_node.volumes.plugin import VolumeUse
from steersman_node.volumes.records import provisioned, shared
from steersman_node.volumes.sources.hostpath import HostPathPlugin
from steersman_node.volumes.upkeep import health
from tests.integration.volumes.conftest import MIB, Disk, free, small_disk
from tests.support.oldvolumes import give_sparse_image
from tests.support.patience import wait_until

# A "sparse" volume is one of the default class that is an ext4 image already.
SIZES = {
    "local": "",
    "sparse": "",
    "local-path": local.WATCHED,
    "reserved": local.RESERVED,
    "shared": "",
    "block": local.RESERVED,
}
FILE_CLASSES = ("local", "local-path", "reserved", "shared")


def use_of(disk: Disk, class_name: str, name: str = "pvc-1", size: str = "16Mi", **annotations: str) -> VolumeUse:
    source = {"path": str(disk.folder / "volumes" / name)}
    annotations[local.PROVISIONED_BY] = local.PROVISIONER
    if SIZES[class_name]:
        annotations[local.SIZE] = SIZES[class_name]
    spec = {
        "hostPath" if class_name == "shared" else "local": source,
        "capacity": {"storage": size},
        "storageClassName": class_name,
        "volumeMode": "Block" if class_name == "block" else "Filesystem",
    }
    volume = PersistentVolume.from_dict({"metadata": {"name": name, "annotations": annotations}, "spec": spec})
    if class_name == "sparse":
        give_sparse_image(volume)
    return VolumeUse(disk.user, "data", source, volume)


def rows_of(disk: Disk, use: VolumeUse) -> Path:
    """Set a volume up as for a pod, and return its device or a file in it."""
    place = (HostPathPlugin() if shared.is_shared(use.volume) else disk.plugin).set_up(use)
    return place if use.is_block else place / "rows"


def first_bytes(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(4)


def state_of(disk: Disk, use: VolumeUse) -> health.VolumeState:
    return health.observe(use.volume, disk.notes, lambda _: 0)


def failed_expansion(disk: Disk, larger: VolumeUse) -> health.VolumeState:
    """Mount a volume until it tries to grow, which it does not while another process still holds its device."""

    def has_tried() -> str:
        assert rows_of(disk, larger).read_text() == "rows"
        return state_of(disk, larger).reason

    with pytest.MonkeyPatch.context() as patches:
        patches.setattr(ext4, "_may_grow_mounted", lambda: False)
        wait_until(has_tried, "the expansion has failed")
    return state_of(disk, larger)


def clone_of(disk: Disk, original: VolumeUse, class_name: str, size: str) -> VolumeUse:
    clone = use_of(disk, class_name, "pvc-2", size, **{local.COPY_OF: original.source["path"]})
    disk.clone(clone.volume, original.volume)
    return clone


@pytest.mark.sample(4)
@pytest.mark.parametrize("target", FILE_CLASSES)
@pytest.mark.parametrize("source", [*FILE_CLASSES, "sparse"])
def test_a_clone_has_the_data_in_the_layout_of_its_class(disk: Disk, source: str, target: str) -> None:
    parent, original = small_disk(disk, 200), use_of(disk, source)
    rows_of(disk, original).write_text("rows")
    os.chown(rows_of(disk, original), 70, 71)
    clone = clone_of(disk, original, target, "32Mi")
    assert state_of(disk, clone) == health.VolumeState(local.IMAGE if target == "reserved" else local.DIRECTORY, "32Mi")
    if target == "reserved":
        assert not diskimage.unallocated(diskimage.image_at(provisioned.path_of(clone.volume)))
    rows = rows_of(disk, clone)
    assert (rows.read_text(), rows.stat().st_uid, rows.parent.stat().st_mode & 0o777) == ("rows", 70, 0o777)
    assert {path.suffix for path in parent.glob(".*")} <= {".json"}


def test_a_clone_that_exceeds_its_size_limit_leaves_nothing(disk: Disk) -> None:
    parent, original = small_disk(disk, 200), use_of(disk, "local-path")
    rows_of(disk, original).write_bytes(b"x" * 40 * MIB)
    with pytest.raises(NoRoomError, match="do not fit into 16Mi"):
        clone_of(disk, original, "reserved", "16Mi")
    assert [path.name for path in parent.iterdir()] == ["pvc-1"]


def test_a_disk_image_on_shared_storage_gives_no_pod_an_empty_directory_and_can_be_cloned(disk: Disk) -> None:
    small_disk(disk, 200)
    rows = rows_of(disk, use_of(disk, "sparse"))
    rows.write_text("rows")
    mounts.unmount(rows.parent)
    broken = use_of(disk, "shared", **{local.LAYOUT: local.IMAGE})
    with pytest.raises(ConfigError, match="is in a disk image"):
        rows_of(disk, broken)
    assert rows_of(disk, clone_of(disk, broken, "shared", "16Mi")).read_text() == "rows"


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("class_name", "size"), [*((name, "100Ti") for name in SIZES), ("reserved", "150Mi"), ("block", "150Mi")]
)
def test_an_expansion_that_the_disk_cannot_provide_leaves_the_volume_usable(
    disk: Disk, class_name: str, size: str
) -> None:
    parent = small_disk(disk, 200)
    (parent / "other").write_bytes(b"x" * 80 * MIB)
    rows_of(disk, use_of(disk, class_name)).write_bytes(b"rows")
    larger, free_before = use_of(disk, class_name, size=size, **{local.ACTUAL_CAPACITY: "16Mi"}), free(parent)
    if class_name != "shared":
        disk.plugin.refresh(larger)
    assert first_bytes(rows_of(disk, larger)) == b"rows"
    mounts.unmount(parent / "pvc-1")
    assert first_bytes(rows_of(disk, larger)) == b"rows"
    state = state_of(disk, larger)
    assert (state.capacity, state.problem, state.reason) == ("16Mi", "", local.RESIZE_FAILED)
    assert free(parent) >= free_before - MIB


def test_a_volume_is_mounted_although_resize2fs_fails(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    rows = rows_of(disk, use_of(disk, "sparse"))
    rows.write_text("rows")
    mounts.unmount(rows.parent)
    (disk.folder / "resize2fs").symlink_to(shutil.which("false"))
    monkeypatch.setenv("PATH", str(disk.folder), prepend=os.pathsep)
    larger = use_of(disk, "local", size="64Mi")
    assert "resize2fs" in failed_expansion(disk, larger).message


def test_an_image_is_not_expanded_beyond_its_group_descriptors_but_can_be_cloned(disk: Disk) -> None:
    """resize2fs 1.47.0 fails on this, and damages the file system."""
    small_disk(disk, 64 << 10)  # takes memory only for what is written
    rows = rows_of(disk, use_of(disk, "sparse"))
    rows.write_text("rows")
    mounts.unmount(rows.parent)
    larger = use_of(disk, "local", size="40Gi")
    assert "clone it" in failed_expansion(disk, larger).message
    copy = rows_of(disk, clone_of(disk, larger, "local", "40Gi"))
    assert copy.read_text() == "rows"


def test_a_reserved_volume_that_an_earlier_version_expanded_beyond_its_disk_is_mounted(disk: Disk) -> None:
    small_disk(disk, 200)
    use = use_of(disk, "block")
    rows_of(disk, use).write_bytes(b"rows")
    provisioned.layout_of(use.volume).grow(1 << 30)
    larger = replace(use, volume=use_of(disk, "block", size="1Gi").volume)
    assert first_bytes(rows_of(disk, larger)) == b"rows"
    assert "not reserved" in state_of(disk, larger).message

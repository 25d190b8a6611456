"""Small disks for volumes."""

from __future__ import annotations

import errno
import fnmatch
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from steersman.types import Pod
from steersman_common.volumes.local import COPY_OF, PROVISIONED_BY, PROVISIONER
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.diskimages import loopdevices
from steersman_node.volumes.plugin import VolumeUse
from steersman_node.volumes.sources.local import LocalPlugin
from steersman_node.volumes.upkeep import clones
from tests.integration.volumes.transfers import room_without_trash
from tests.support.oldvolumes import give_sparse_image

MIB = 1 << 20


class Disk:
    """A folder for volumes, and a plug-in that serves them."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.notes = folder / "notes"
        self.plugin = LocalPlugin(self.notes, folder / "mounts", lambda _: 0)
        self.user = Pod.from_dict(
            {"metadata": {"name": "db", "namespace": "default", "uid": "u"}, "spec": {"containers": []}}
        )

    def use(self, size: str, *, made: bool = True, path: str = "", **spec: Any) -> VolumeUse:
        where = {"path": path or str(self.folder / "volumes" / "pvc-1")}
        fields = {"local": where, "capacity": {"storage": size}, "persistentVolumeReclaimPolicy": "Delete", **spec}
        annotations = {PROVISIONED_BY: PROVISIONER} if made else {}
        volume = PersistentVolume.from_dict({"metadata": {"name": "pvc-1", "annotations": annotations}, "spec": fields})
        return VolumeUse(self.user, "data", where, volume)

    def sparse_image(self, size: str) -> VolumeUse:
        """Like `use`, for a default volume that is an ext4 image already."""
        use = self.use(size)
        give_sparse_image(use.volume)
        return use

    def copy_of(self, original: Path, name: str, size: str) -> PersistentVolume:
        annotations = {PROVISIONED_BY: PROVISIONER, COPY_OF: str(original)}
        spec = {"local": {"path": str(original.with_name(name))}, "capacity": {"storage": size}}
        return PersistentVolume.from_dict({"metadata": {"name": name, "annotations": annotations}, "spec": spec})

    def clone(self, volume: PersistentVolume, *others: PersistentVolume) -> None:
        clones.create(volume, self.notes, room_without_trash(), others)


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Disk]:
    yield Disk(tmp_path)
    remove_disks(tmp_path)


def remove_disks(folder: Path) -> None:
    """Free the loop devices, mounts and images below a folder. pytest keeps the folder, and all images take 17 GB."""
    for image in _images_below(folder):  # first, because an image on a small disk cannot be found after its unmount
        with suppress(FileNotFoundError):
            loopdevices.detach(image)
    for place in mounts.mounts_below(folder):
        mounts.unmount(place)
    assert not mounts.mounts_below(folder), "the images below a remaining mount may not be the test's own"
    for image in _images_below(folder):
        image.unlink(missing_ok=True)


def _images_below(folder: Path) -> list[Path]:
    """A thread of the trash may still be erasing, so a listed image can be gone."""
    return [Path(parent, name) for parent, _, names in os.walk(folder) for name in fnmatch.filter(names, "*.img")]


def free(place: Path) -> int:
    found = os.statvfs(place)
    return found.f_bavail * found.f_frsize


def fill(path: Path) -> int:
    """Write until nothing more fits; answers how much did."""
    chunk, written = b"x" * MIB, 0
    with path.open("wb", buffering=0) as file:
        while written < 256 * MIB:
            try:
                written += file.write(chunk)
            except OSError as error:
                assert error.errno == errno.ENOSPC
                break
    return written


def small_disk(disk: Disk, mebibytes: int) -> Path:
    parent = disk.folder / "volumes"
    parent.mkdir()
    mounts.mount_tmpfs(parent, f"size={mebibytes}m")
    return parent


def ext4_disk(disk: Disk, mebibytes: int = 1024) -> Path:
    """Mount a disk of the usual shape: ext4 with blocks of 4 KiB. From 800 MiB on, it keeps 16 MiB for itself."""
    parent, device = disk.folder / "volumes", disk.folder / "disk"
    parent.mkdir()
    run("mkfs.ext4", "-q", "-m", "0", "-b", "4096", str(device), f"{mebibytes}M")
    run("mount", "-o", "loop", str(device), str(parent))
    device.unlink()
    return parent


def fill_at_once(hog: Path) -> None:
    """Take all free space of an ext4 disk, without writing most of it."""
    run("fallocate", "--length", str(free(hog.parent) - MIB), str(hog))
    with hog.open("ab", buffering=0) as file, pytest.raises(OSError, match="No space left"):  # noqa: PT012
        while True:
            file.write(bytes(4096))

"""Copies volumes at one point in time, so that a backup can read the copies while pods continue to write.

A disk image's file system is frozen. A directory or a block volume has no file system of its own to freeze, so its pods
are paused instead. All volumes of one export are frozen together, because a database may keep its log on a second volume.
The copies are reflinks where the disk supports them, which takes no time and no space. Otherwise a copy needs the space
of the volume's data. So does the copy of a reserved volume, which must keep its blocks to itself (`copies`).

Where no such copy is possible, the volumes themselves are read, and `Sources.live_reason` says why.
That is the case on shared storage, and if the copy does not fit into the free space (`room`).
It also says so if a pod started during the copy, because that pod was not paused.
"""

from __future__ import annotations

import shutil
import subprocess
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from node.state.persistentvolumes import PersistentVolume
from node.volumes import copies, diskimage, freezing, imagedata, provisioned, shared, staging
from node.volumes.room import Allowance, Room
from node.volumes.usage import tree_size
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.room import NoRoomError

CgroupsOf = Callable[[PersistentVolume], Sequence[str]]  # returns the cgroups of the pods that have a volume now


class DataMissingError(ConfigError):
    """The node does not have the volume's data."""


class Sources(NamedTuple):
    """What to archive: a directory for each volume, or the image of a block volume."""

    paths: list[Path]
    live_reason: str = ""
    check: copies.Check = lambda: None  # call it while reading: it raises OSError if pods need the space of a copy


def unused(volumes: Sequence[PersistentVolume], notes: Path) -> Sources:
    """Return the original volumes as sources, and mount them if necessary. Raises ConfigError, OSError."""
    paths = []
    for volume in volumes:
        with provisioned.volume_lock(volume):
            paths.append(_source(volume, notes))
    return Sources(paths)


def _source(volume: PersistentVolume, notes: Path) -> Path:
    path, image = provisioned.path_of(volume), provisioned.image_of(volume)
    provisioned.check_disk(volume, notes)
    if not provisioned.has_data(volume, notes):
        raise DataMissingError(f"the data of {volume.name} is missing at {path}")
    if provisioned.is_block(volume):
        with copies.flushed(diskimage.attach(image)):
            return image
    if image.exists() and not path.is_mount():
        diskimage.mount(image, path, 0)
    return path


@contextmanager
def captured(
    volumes: Sequence[PersistentVolume],
    pod_cgroups: CgroupsOf,
    notes: Path,
    limit_s: int,
    room: Room,
) -> Iterator[Sources]:
    """Yield copies of the volumes, and delete them when the block ends.

    Raises ConfigError, NoRoomError, OSError.
    """
    originals = unused(volumes, notes).paths
    if any(map(shared.is_shared, volumes)):
        yield Sources(originals, "shared storage cannot be frozen")
        return
    with ExitStack() as cleanup:
        try:
            sources = cleanup.enter_context(_copied(volumes, pod_cgroups, notes, limit_s, room))
        except NoRoomError as error:
            sources = Sources(originals, str(error))
        yield sources


@contextmanager
def _copied(
    volumes: Sequence[PersistentVolume], pod_cgroups: CgroupsOf, notes: Path, limit_s: int, room: Room
) -> Iterator[Sources]:
    originals = [provisioned.path_of(volume) for volume in volumes]
    with room.writing([path.parent for path in originals]) as allowance, ExitStack() as cleanup:
        paths = [cleanup.enter_context(staging.staged(path, "backup", notes)) for path in originals]
        with allowance.enforced():
            if reason := _lack_of_space(volumes, paths, room):  # pods need not wait for a hopeless copy
                raise NoRoomError(reason)
            live_reason = _copy_frozen(volumes, paths, pod_cgroups, notes, limit_s, allowance)
            opened = [_opened(volume, path) for volume, path in zip(volumes, paths, strict=True)]
        yield Sources(opened, live_reason, check=allowance.check)


def _copy_frozen(
    volumes: Sequence[PersistentVolume],
    paths: Sequence[Path],
    pod_cgroups: CgroupsOf,
    notes: Path,
    limit_s: int,
    allowance: Allowance,
) -> str:
    """Copy the volumes. Returns why the copies may not be from one moment, or ""."""
    with ExitStack() as locks:
        for volume in sorted(volumes, key=lambda volume: volume.name):
            # During the copy, the lock keeps the volume from being expanded, deleted or mounted by a new pod.
            locks.enter_context(provisioned.volume_lock(volume))
        mount_points = [provisioned.path_of(volume) for volume in volumes if _has_file_system(volume)]
        cgroups = {cgroup for v in volumes if not _has_file_system(v) for cgroup in pod_cgroups(v)}
        pods = _targets(cgroups)
        # Pods first: a process that waits for a frozen file system cannot be paused.
        with freezing.frozen([*pods, *mount_points], notes, limit_s):
            for volume, path in zip(volumes, paths, strict=True):
                _copy(volume, path, allowance)
        # A pod that had mounted its volumes before the locks were taken may have had no cgroup yet.
        live_reason = "a pod started during the copy" if set(_targets(cgroups)) - set(pods) else ""
        for volume, path in zip(volumes, paths, strict=True):
            if _needs_own_blocks(volume):
                copies.separate(staging.image_at(path), allowance.check, formatted=_has_file_system(volume))
        return live_reason


def _targets(cgroups: Iterable[str]) -> list[Path]:
    return [target for cgroup in sorted(cgroups) if (target := freezing.cgroup_target(cgroup))]


def _has_file_system(volume: PersistentVolume) -> bool:
    return provisioned.image_of(volume).exists() and not provisioned.is_block(volume)


def _needs_own_blocks(volume: PersistentVolume) -> bool:
    image = provisioned.image_of(volume)
    return (
        provisioned.requires_reservation(volume)
        and image.exists()
        and diskimage.sharing_ends_reservations(image.parent)
    )


def _copy(volume: PersistentVolume, path: Path, allowance: Allowance) -> None:
    image = provisioned.image_of(volume)
    if not image.exists():
        path.mkdir(mode=0o700)
        copies.copy_directory(provisioned.path_of(volume), path, allowance.check)
        return
    with copies.flushed(diskimage.attach(image)):
        copies.copy_image(image, staging.image_at(path), allowance.check, formatted=_has_file_system(volume))


def _opened(volume: PersistentVolume, path: Path) -> Path:
    image = staging.image_at(path)
    if provisioned.is_block(volume):
        return image
    if image.exists():
        diskimage.mount(image, path, 0, discard=False)
    return path


def _lack_of_space(volumes: Sequence[PersistentVolume], paths: Sequence[Path], room: Room) -> str:
    """Why the disks cannot take the copies; "" if they can."""
    needed: Counter[int] = Counter()  # bytes, by device
    for volume, path in zip(volumes, paths, strict=True):
        if not _needs_own_blocks(volume) and _supports_reflinks(path):
            continue
        device = path.parent.stat().st_dev
        needed[device] += _data_bytes(volume)
        spare = room.spare(path.parent).size
        if needed[device] > spare:
            return f"a copy needs {needed[device] >> 20} MiB, and the disk of {path.parent} can spare {max(0, spare) >> 20} MiB"
    return ""


def _data_bytes(volume: PersistentVolume) -> int:
    """Estimate the size of a copy. If the estimate is too low, the allowance stops the copy."""
    path, image = provisioned.path_of(volume), provisioned.image_of(volume)
    if not image.exists():
        return tree_size(path)[0]
    written = imagedata.written_bytes(image)
    return written if provisioned.is_block(volume) else min(written, shutil.disk_usage(path).used)


def _supports_reflinks(free_path: Path) -> bool:
    free_path.mkdir()
    try:
        (free_path / "original").write_bytes(b"x")
        command = ("cp", "--reflink=always", "original", "copy")
        return subprocess.run(command, cwd=free_path, capture_output=True, check=False).returncode == 0
    finally:
        shutil.rmtree(free_path)

"""Copies volumes at one point in time, so that a backup can read the copies while pods continue to write.

A disk image's file system is frozen. A directory or a block volume has no file system of its own to freeze, so its pods
are paused instead. All volumes of one export are frozen together, because a database may keep its log on a second volume.

Where no such copy is possible, the volumes themselves are read, and `Sources.live_reason` says why.
That is the case on shared storage, and if the copy does not fit into the free space (`room`), even after `steps`.
It also says so if something that was not paused could write during the copy. Such a live copy has all files, and no stamps.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from node.state.persistentvolumes import PersistentVolume
from node.volumes import filecopy, freezing, layouts, loopdevices, provisioned, shared, staging
from node.volumes.room import Allowance, Room
from node.volumes.transfer.changes import Layer
from node.volumes.transfer.volumecopy import VolumeCopy, snapshot_place
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import failover
from steersman_common.volumes.room import NoRoomError

CgroupsOf = Callable[[PersistentVolume], Sequence[str]]  # returns the cgroups of the pods that have a volume now
Known = Mapping[str, Container[bytes]]  # by volume: the stamps of the files that a backup has already


class DataMissingError(ConfigError):
    """The node does not have the volume's data."""


class Sources(NamedTuple):
    """What to send of each volume: a directory, the image of a block volume, or the finished archive of a layer."""

    paths: list[Path]
    live_reason: str = ""
    check: filecopy.Check = lambda: None  # call it while reading: it raises OSError if pods need the space of a copy
    layers: Mapping[str, Layer] = {}  # by volume
    plain_reasons: Mapping[str, str] = {}  # by volume: why its files could not be compared


def unused(volumes: Sequence[PersistentVolume], notes: Path) -> Sources:
    """Return the original volumes as sources, and mount them if necessary. Raises ConfigError, OSError."""
    paths = []
    for volume in volumes:
        with provisioned.volume_lock(volume):
            paths.append(_source(volume, notes))
    return Sources(paths)


def _source(volume: PersistentVolume, notes: Path) -> Path:
    path = provisioned.path_of(volume)
    provisioned.check_disk(volume, notes)
    if failover.PROMOTE in volume.metadata.annotations:
        raise ConfigError(failover.PROMOTING)
    if not provisioned.has_data(volume, notes):
        raise DataMissingError(f"the data of {volume.name} is missing at {path}")
    layout = provisioned.layout_of(volume)
    if isinstance(layout, layouts.BlockImage):
        with filecopy.flushed(loopdevices.attach(layout.image)):
            return layout.image
    return path if path.is_mount() else layout.mount()


@contextmanager
def captured(
    volumes: Sequence[PersistentVolume],
    pod_cgroups: CgroupsOf,
    notes: Path,
    limit_s: int,
    room: Room,
    known: Known | None = None,
) -> Iterator[Sources]:
    """Yield copies of the volumes, and delete them when the block ends. The volumes in `known` get layers if possible.

    Raises ConfigError, NoRoomError, OSError.
    """
    originals = unused(volumes, notes).paths
    if any(map(shared.is_shared, volumes)):
        yield Sources(originals, "shared storage cannot be frozen")
        return
    with ExitStack() as cleanup:
        try:
            sources = cleanup.enter_context(_copied(volumes, pod_cgroups, notes, limit_s, room, known or {}))
        except (NoRoomError, _TornError) as error:
            sources = Sources(originals, str(error))
        yield sources


class _TornError(Exception):
    """Says why a copy that lacks some files may not be from one moment."""


@contextmanager
def planning(
    volumes: Sequence[PersistentVolume], notes: Path, room: Room, known: Known
) -> Iterator[tuple[list[VolumeCopy], Allowance]]:
    """Yield copies that have not been taken yet, and delete them when the block ends. Raises NoRoomError, OSError."""
    with ExitStack() as cleanup:
        snapshots = {}
        for volume in volumes:
            snapshots[volume.name] = cleanup.enter_context(snapshot_place(volume))
        directories = [provisioned.path_of(volume).parent for volume in volumes if snapshots[volume.name] is None]
        allowance = cleanup.enter_context(room.writing(directories))
        planned = []
        with allowance.enforced():
            for volume in volumes:
                original = provisioned.path_of(volume)
                place = cleanup.enter_context(staging.staged(original, "backup", notes))
                archive_place = cleanup.enter_context(staging.staged(original, "layer", notes))
                planned.append(VolumeCopy(volume, place, archive_place, known.get(volume.name), snapshots[volume.name]))
        yield planned, allowance


@contextmanager
def _copied(
    volumes: Sequence[PersistentVolume], pod_cgroups: CgroupsOf, notes: Path, limit_s: int, room: Room, known: Known
) -> Iterator[Sources]:
    with planning(volumes, notes, room, known) as (planned, allowance):
        with allowance.enforced():
            _prepare(planned, room)
            live_reason = copy_frozen(planned, pod_cgroups, notes, limit_s, allowance)
            if live_reason and any(copy.is_archive for copy in planned):
                raise _TornError(live_reason)
            paths = []
            for copy in planned:
                paths.append(copy.open())
        layers = {copy.volume.name: copy.layer for copy in planned if copy.layer and not live_reason}
        reasons = {copy.volume.name: copy.plain_reason for copy in planned if copy.plain_reason}

        def check() -> None:
            allowance.check()
            for copy in planned:
                copy.check()

        yield Sources(paths, live_reason, check, layers, reasons)


def _prepare(planned: Sequence[VolumeCopy], room: Room) -> None:
    """Raise NoRoomError if the disks cannot take the copies, so that pods need not wait for a hopeless one.

    If an estimate is too low, the allowance stops the copy.
    """
    needed: Counter[int] = Counter()  # bytes, by device
    for copy in planned:
        if not (size := copy.prepare()):
            continue
        directory = copy.original.parent
        device = directory.stat().st_dev
        needed[device] += size
        spare = room.spare(directory).size
        if needed[device] > spare:
            raise NoRoomError(
                f"a copy needs {needed[device] >> 20} MiB, and the disk of {directory} can spare {max(0, spare) >> 20} MiB"
            )


def copy_frozen(
    planned: Sequence[VolumeCopy], pod_cgroups: CgroupsOf, notes: Path, limit_s: int, allowance: Allowance
) -> str:
    """Copy the volumes. Returns why the copies may not be from one moment, or ""."""
    with ExitStack() as locks:
        for copy in sorted(planned, key=lambda copy: copy.volume.name):
            # During the copy, the lock keeps the volume from being expanded, deleted or mounted by a new pod.
            locks.enter_context(provisioned.volume_lock(copy.volume))
        mount_points = [copy.original for copy in planned if copy.has_file_system]
        cgroups = {cgroup for copy in planned if not copy.has_file_system for cgroup in pod_cgroups(copy.volume)}
        pods = _targets(cgroups)
        # Pods first: a process that waits for a frozen file system cannot be paused.
        with freezing.frozen([*pods, *mount_points], notes, limit_s):
            for copy in planned:
                copy.take(allowance.check)
        # A pod that had mounted its volumes before the locks were taken may have had no cgroup yet.
        has_new_pod = bool(set(_targets(cgroups)) - set(pods))
        for copy in planned:
            copy.release_blocks(allowance.check)
    if has_new_pod:
        return "a pod started during the copy"
    return "a program outside its pods changed files during the copy" if any(copy.is_torn for copy in planned) else ""


def _targets(cgroups: Iterable[str]) -> list[Path]:
    return [target for cgroup in sorted(cgroups) if (target := freezing.cgroup_target(cgroup))]

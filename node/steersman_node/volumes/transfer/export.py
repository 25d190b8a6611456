"""Gives a backup its volumes as they are at one point in time. It gets the first of these that is possible:

1. Copies (`volumecopy`), which it reads while pods write again.
2. The volumes themselves while their writes wait, if the copies do not fit into the free space (`room`), even after
   `steps`. The client must allow that, and reading must fit into the time limit.
3. The volumes themselves while pods write. `Sources.live_reason` says why. Such a live copy has all files, and no stamps.

A disk image's file system is frozen. A directory or a block volume has no file system of its own to freeze, so its pods
are paused instead. All volumes of one export are stopped together, because a database may keep its log on a second one.
A directory in place is copied into the agent's own directory, and never beside the user's.
Pods on other nodes cannot be paused, so shared storage is always read live. Only the client knows whether a pod used it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import failover
from steersman_common.volumes.room import NoRoomError, mebibytes
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.copying import filecopy, freezing
from steersman_node.volumes.diskimages import loopdevices
from steersman_node.volumes.records import provisioned, shared, staging, userdirectories
from steersman_node.volumes.space.room import Allowance, Room
from steersman_node.volumes.transfer import mirror, volumecopy
from steersman_node.volumes.transfer.changes import Layer
from steersman_node.volumes.transfer.volumecopy import FileCopy, ImageCopy, Original, SnapshotCopy, VolumeCopy

CgroupsOf = Callable[[PersistentVolume], Sequence[str]]  # returns the cgroups of the pods that have a volume now
Known = Mapping[str, Container[bytes]]  # by volume: the stamps of the files that a backup has already

READ_BYTES_PER_S: Final = 50_000_000  # a cautious guess of how fast a backup takes a volume in


class DataMissingError(ConfigError):
    """The node does not have the volume's data."""


class MomentLostError(OSError):
    """Says why the volumes themselves could not be read to their end while their writes waited."""


class _NoMomentError(Exception):
    """Says why the volumes have to be read live."""


class Sources(NamedTuple):
    """What to send of each volume: a directory, the image of a block volume, or a finished archive."""

    paths: list[Path]
    live_reason: str = ""
    check: filecopy.Check = lambda: None  # call it between reading and sending: it raises OSError if the data is void
    layers: Mapping[str, Layer] = {}  # by volume
    plain_reasons: Mapping[str, str] = {}  # by volume: why its files could not be compared
    stops_writes: bool = False  # until the sources have been read
    confirm: Callable[[str], None] = lambda _volume: None  # like `check`, for the end of a volume


def unused(volumes: Sequence[PersistentVolume], notes: Path) -> Sources:
    """Return the original volumes as sources, and mount them if necessary. Raises ConfigError, OSError."""
    paths = []
    for volume in volumes:
        with provisioned.volume_lock(volume):
            paths.append(_source(volume, notes))
    return Sources(paths)


def _source(volume: PersistentVolume, notes: Path) -> Path:
    path = provisioned.path_of(volume)
    if userdirectories.is_in_place(volume):
        if not userdirectories.exists(path, notes):
            raise DataMissingError(f"the directory {path} does not exist")
        return path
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


def staging_path(volume: PersistentVolume, notes: Path) -> Path:
    """Return the path beside which a volume's temporary copies are made. Raises NoRoomError, OSError."""
    path = provisioned.path_of(volume)
    if not userdirectories.is_in_place(volume):
        return path
    if notes.resolve().is_relative_to(path):
        raise NoRoomError(f"a copy would be inside {path}")
    return userdirectories.copies_directory(notes) / volume.name


class _DistantCopy(FileCopy):
    """A mirror on another disk than its volume. It shares no blocks, whatever that disk supports."""

    def estimate(self) -> int:
        return self._size_of_files()


@contextmanager
def captured(
    volumes: Sequence[PersistentVolume],
    pod_cgroups: CgroupsOf,
    notes: Path,
    limit_s: int,
    room: Room,
    known: Known | None = None,
    *,
    may_stop_writes: bool = False,
) -> Iterator[Sources]:
    """Yield the sources, and delete any copies when the block ends. The volumes in `known` get layers if possible.

    Raises ConfigError, MomentLostError, NoRoomError, OSError.
    """
    originals = unused(volumes, notes).paths
    if any(map(shared.is_shared, volumes)):
        yield Sources(originals, "shared storage cannot be frozen")
        return
    with ExitStack() as cleanup:
        try:
            try:
                sources = cleanup.enter_context(_copied(volumes, pod_cgroups, notes, limit_s, room, known or {}))
            except NoRoomError as error:
                if not may_stop_writes:
                    raise _NoMomentError(error) from None
                sources = cleanup.enter_context(
                    _uncopied(volumes, pod_cgroups, notes, limit_s, known or {}, str(error))
                )
        except _NoMomentError as error:
            sources = Sources(originals, str(error))
        yield sources


@contextmanager
def planning(
    volumes: Sequence[PersistentVolume], notes: Path, room: Room, known: Known
) -> Iterator[tuple[list[VolumeCopy], Allowance]]:
    """Yield copies that have not been taken yet, and delete them when the block ends. Raises NoRoomError, OSError."""
    with ExitStack() as cleanup:
        snapshots = {}
        for volume in volumes:
            snapshots[volume.name] = cleanup.enter_context(volumecopy.snapshot_place(volume))
        directories = [staging_path(volume, notes).parent for volume in volumes if snapshots[volume.name] is None]
        allowance = cleanup.enter_context(room.writing(directories))

        def plan(volume: PersistentVolume) -> VolumeCopy:
            beside, stamps = staging_path(volume, notes), known.get(volume.name)
            if snapshot := snapshots[volume.name]:
                return SnapshotCopy(volume, stamps, snapshot)
            place = cleanup.enter_context(staging.staged(beside, "backup", notes))
            if userdirectories.is_in_place(volume) and _device(provisioned.path_of(volume)) != _device(place.parent):
                return _DistantCopy(volume, stamps, place, allowance.check)
            if not volumecopy.needs_image_copy(volume, place):
                return FileCopy(volume, stamps, place, allowance.check)
            archive_place = cleanup.enter_context(staging.staged(beside, "layer", notes))
            return ImageCopy(volume, stamps, place, archive_place, allowance.check)

        with allowance.enforced():
            planned = [plan(volume) for volume in volumes]
        yield planned, allowance


@contextmanager
def _copied(
    volumes: Sequence[PersistentVolume], pod_cgroups: CgroupsOf, notes: Path, limit_s: int, room: Room, known: Known
) -> Iterator[Sources]:
    with planning(volumes, notes, room, known) as (planned, allowance):
        with allowance.enforced():
            _require_room(planned, notes, room)
            mirror.catch_up(lambda: sum(copy.advance() for copy in planned))
            with _writes_stopped(planned, pod_cgroups, notes, limit_s):
                for copy in planned:
                    copy.take()
            paths = [copy.finish() for copy in planned]
        if any(copy.is_torn for copy in planned):
            raise _NoMomentError("a program outside its pods changed files during the copy")

        def check() -> None:
            allowance.check()
            for copy in planned:
                copy.check()

        yield _sources(planned, paths, check)


def _sources(copies: Sequence[VolumeCopy], paths: list[Path], check: filecopy.Check) -> Sources:
    layers = {copy.volume.name: copy.layer for copy in copies if copy.layer}
    reasons = {copy.volume.name: copy.plain_reason for copy in copies if copy.plain_reason}
    return Sources(paths, "", check, layers, reasons)


def _device(path: Path) -> int:
    return path.stat().st_dev


def _require_room(planned: Sequence[VolumeCopy], notes: Path, room: Room) -> None:
    """Raise NoRoomError if the disks cannot take the copies. If an estimate is too low, the allowance stops the copy."""
    needed: Counter[int] = Counter()  # bytes, by device
    for copy in planned:
        if not (size := copy.estimate()):
            continue
        directory = staging_path(copy.volume, notes).parent
        device = _device(directory)
        needed[device] += size
        spare = room.spare(directory).size
        if needed[device] > spare:
            raise NoRoomError(
                f"a copy needs {needed[device] >> 20} MiB, and the disk of {directory} can spare {max(0, spare) >> 20} MiB"
            )


@contextmanager
def _uncopied(
    volumes: Sequence[PersistentVolume], pod_cgroups: CgroupsOf, notes: Path, limit_s: int, known: Known, no_room: str
) -> Iterator[Sources]:
    """Yield the volumes themselves, and keep their writes stopped. `no_room` says why there is no copy."""
    originals = {volume.name: Original(volume, known.get(volume.name)) for volume in volumes}
    copies = list(originals.values())
    size = sum(copy.bytes_to_read() for copy in copies)
    if limit_s and size > limit_s * READ_BYTES_PER_S:
        raise _NoMomentError(f"{no_room}; and reading {mebibytes(size)} MiB would stop its writes for over {limit_s} s")
    for copy in copies:
        copy.advance()
    is_read = False
    try:
        with _writes_stopped(copies, pod_cgroups, notes, limit_s) as check:
            for copy in copies:
                copy.take()

            def confirm(volume: str) -> None:
                originals[volume].confirm()
                check()

            sources = _sources(copies, [copy.finish() for copy in copies], check)
            yield sources._replace(stops_writes=True, confirm=confirm)
            is_read = True
    except OSError as error:
        if not is_read:
            raise MomentLostError(f"{no_room}; and reading the volume itself failed: {error}") from None


@contextmanager
def _writes_stopped(
    copies: Sequence[VolumeCopy], pod_cgroups: CgroupsOf, notes: Path, limit_s: int
) -> Iterator[filecopy.Check]:
    """Yield a function that raises OSError unless the writes have been stopped until now."""
    with ExitStack() as locks:
        for copy in sorted(copies, key=lambda copy: copy.volume.name):
            # The lock keeps the volume from being expanded, deleted or mounted by a new pod.
            locks.enter_context(provisioned.volume_lock(copy.volume))
            _source(copy.volume, notes)  # it may have been unmounted or deleted meanwhile
        mount_points = [copy.original for copy in copies if copy.freezes]
        waiting = {cgroup for copy in copies if copy.freezes for cgroup in pod_cgroups(copy.volume)}
        pausing = {cgroup for copy in copies if not copy.freezes for cgroup in pod_cgroups(copy.volume)}
        with freezing.frozen(mount_points, notes, limit_s, pausing=pausing, waiting=waiting) as check:
            yield check

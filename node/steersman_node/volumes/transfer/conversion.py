"""Turns a volume's ext4 image into a directory on the same disk, for `steer volume move` within a node.

The files are copied as by a restore, but from the image itself. The volume's lock is held throughout, so a pod that
arrives meanwhile waits, and then gets the directory. The description file stays, and with it the lineage.

Every agent, also an older one after a rollback, mounts the image if there is one, and otherwise uses the directory.
The order of the steps therefore leaves exactly one current copy, wherever the agent is killed or the power fails:

    step                                    pods get         `sweep` or `staging.sweep` then deletes
    1. the copy is written, and synced      the image        the copy
    2. the copy replaces the mount point    the image        the copy, which the mounted image would hide
    3. the image is renamed                 the directory    the image
    4. the image is deleted                 the directory    nothing

A note says from step 2 on that the files at the mount point are such a copy. No other files there are ever deleted.
All functions block, and raise ConfigError or OSError.
"""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from steersman._files import sync_directory, write_atomically
from steersman.clock import SystemClock
from steersman_common import strictpath
from steersman_common.gate import decide
from steersman_common.gate.erasing import Overwrite
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import builder, local
from steersman_common.volumes.room import NoRoomError, Space, mebibytes
from steersman_node.host import mounts
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import diskimage, loopdevices
from steersman_node.volumes.files import archives, disks
from steersman_node.volumes.records import provisioned, staging
from steersman_node.volumes.space.room import Room
from steersman_node.volumes.transfer.restore import Restore, Target

log = logging.getLogger(__name__)

NOTE_PREFIX: Final = ".converting-"
RELEASE_POLL_S: Final = 0.1
RELEASE_POLLS: Final = 100  # how long the mounts of a pod that has just ended may take to disappear
REPORT_S: Final = 0.5  # more frequent reports could fill the buffers of a suspended client, and stall the copy

Report = Callable[[int], None]  # gets the bytes that were copied since its last call, and raises OSError to cancel


def required_bytes(volume: PersistentVolume, notes: Path, room: Room) -> int:
    """Return the size of the copy, and raise NoRoomError unless the disk can take it. Pods may be using the volume."""
    path = provisioned.path_of(volume)
    with provisioned.volume_lock(volume):
        _finish_interrupted(volume, notes)
        layout = _image_to_convert(volume, notes)
        if layout is None:
            return 0
        if not path.is_mount():
            layout.mount()
        usage = os.statvfs(path)
    required = Space((usage.f_blocks - usage.f_bfree) * usage.f_frsize, usage.f_files - usage.f_ffree)
    spare = room.spare(path.parent)
    if required.size > spare.size:
        needed = f"{mebibytes(required.size)} MiB"
        available = f"{mebibytes(max(0, spare.size))} MiB"
    elif required.inodes > spare.inodes and os.statvfs(path.parent).f_files:  # Btrfs has no limit, and reports 0
        needed = f"{required.inodes} inodes"
        available = f"{max(0, spare.inodes)} inodes"
    else:
        return required.size
    raise NoRoomError(
        f"a copy of the files needs {needed}, and the disk of {path.parent} can spare {available}. Free space on that "
        "disk, or move the volume to another node"
    )


def convert(
    volume: PersistentVolume, notes: Path, room: Room, request: Callable[[], Overwrite], report: Report
) -> None:
    """Make a volume a directory, unless it is one. `request` returns the current facts for the gate."""
    with provisioned.volume_lock(volume):
        layout = _image_to_convert(volume, notes)
        if layout is None:
            return
        restore = Restore(volume, notes, request, overwrite=True, is_assigned=True)
        with restore.directory(room, keeps_old_data=False) as target:
            _release(volume, notes)  # a container that outlives its pod would write to the image during the copy
            _copy(layout.mount(), target, report)
            sealed = target.seal()
            report(0)  # the last moment at which Ctrl-C cancels
            # The claim's pods have waited for the lock, but one with a hostPath has not.
            if refusal := decide(Overwrite(str(layout.path), request().users, pods=())):
                raise ConfigError(refusal)
            _release(volume, notes)
            _switch(volume, sealed, notes)


def _image_to_convert(volume: PersistentVolume, notes: Path) -> layouts.Ext4Image | None:
    """None: the volume is a directory already."""
    provisioned.check_disk(volume, notes)
    if not provisioned.has_data(volume, notes):
        raise ConfigError(local.missing_message(volume, provisioned.path_of(volume)))
    layout = provisioned.layout_of(volume)
    if isinstance(layout, layouts.Directory):
        return None
    if not (isinstance(layout, layouts.Ext4Image) and builder.wants_directory(volume.to_dict())):
        raise ConfigError(f"{volume.name} stays a disk image, because it is reserved, replicated or a block volume")
    return layout


def _release(volume: PersistentVolume, notes: Path) -> None:
    """Unmount a volume's image and remove its mount point. Fail if anything else still has the image mounted."""
    path = provisioned.path_of(volume)
    image = diskimage.image_at(path)
    mounts.unmount(path)
    _finish_interrupted(volume, notes)
    if strictpath.exists(path) and not disks.is_empty(path):
        raise ConfigError(f"{path} has files that the disk image {image} hides when it is mounted: move them elsewhere")
    with suppress(FileNotFoundError):
        path.rmdir()  # also detaches the mount's copies in other mount namespaces
    for _ in range(RELEASE_POLLS):
        if not loopdevices.is_mounted(image):
            return
        time.sleep(RELEASE_POLL_S)
    raise ConfigError(
        f"a container or another program still has {path} open, so the volume was not changed. Repeat the command "
        "when it has ended"
    )


def _copy(source: Path, target: Target, report: Report) -> None:
    clock = SystemClock()
    unreported, reported_at = 0, clock.monotonic()
    with (
        target.allowance.enforced(),
        archives.unpacking(target.directory) as write,
        archives.packing(source) as chunks,
    ):
        for chunk in chunks:
            write(chunk)
            target.check_room()
            unreported += len(chunk)
            if clock.monotonic() - reported_at >= REPORT_S:
                report(unreported)
                unreported, reported_at = 0, clock.monotonic()
    report(unreported)


def _switch(volume: PersistentVolume, copy: Path, notes: Path) -> None:
    """Steps 2 to 4. Each is synced before the next, and step 3 before any pod gets the directory."""
    path = provisioned.path_of(volume)
    image = diskimage.image_at(path)
    with staging.staged(path, "replaced", notes) as discarded:
        write_atomically(_note_of(volume, notes), msgspec.json.encode(volume.to_dict()), durable=True)
        try:
            copy.rename(path)
            sync_directory(path.parent)
            image.rename(diskimage.image_at(discarded))
        finally:
            _finish_interrupted(volume, notes)


def _note_of(volume: PersistentVolume, notes: Path) -> Path:
    return notes / f"{NOTE_PREFIX}{volume.name}"


def _finish_interrupted(volume: PersistentVolume, notes: Path) -> None:
    """If a volume has the note of a conversion, delete the copy before step 3, or record the new layout after it."""
    path, note = provisioned.path_of(volume), _note_of(volume, notes)
    if not strictpath.exists(note) or path.is_mount():
        return
    provisioned.check_disk(volume, notes)
    if isinstance(layouts.unopened_at(path), layouts.DiskImage):
        with staging.staged(path, "hidden", notes) as discarded, suppress(FileNotFoundError):
            path.rename(discarded)
    elif strictpath.exists(path):
        provisioned.record_layout(volume, notes)
    sync_directory(path.parent)
    note.unlink()


def sweep(notes: Path) -> None:
    """Clean up after the conversions in which an earlier agent was killed. Errors are logged."""
    for note in notes.glob(f"{NOTE_PREFIX}*"):
        try:
            volume = PersistentVolume.decode(note.read_bytes())
            with provisioned.volume_lock(volume):
                _finish_interrupted(volume, notes)
        except (ConfigError, OSError, msgspec.MsgspecError) as error:
            log.warning("cannot clean up after the interrupted move noted in %s: %s", note, error)

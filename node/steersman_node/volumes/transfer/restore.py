"""Fills a new volume beside the old one, and renames it into place when it is complete.

No pod ever sees a partly restored volume, and a restore that fails changes nothing. The new volume is created like any
other, so it gets the layout of its class whatever layout it had before. The old data goes to the trash
(`replaced`). The new volume gets only free space (`room`), even if it is reserved.
"""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from msgspec.structs import replace

from steersman._files import sync_directory
from steersman_common import strictpath
from steersman_common.gate import decide
from steersman_common.gate.erasing import Overwrite
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.archives import BLOCK_FILE
from steersman_common.volumes.room import NoRoomError
from steersman_node.host import mounts as kernel
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.files import disks
from steersman_node.volumes.interface import make_directory
from steersman_node.volumes.records import inventory, provisioned, replaced, shared, staging
from steersman_node.volumes.space import reservations
from steersman_node.volumes.space.room import Allowance, Room


class DataExistsError(ConfigError):
    """The volume has data, and overwriting was not asked for."""


class Target:
    """The temporary volume that a restore fills. Its methods raise ConfigError and OSError."""

    def __init__(self, volume: PersistentVolume, directory: Path, allowance: Allowance) -> None:
        self.directory = directory
        self.allowance = allowance
        self._is_block, self._size = provisioned.is_block(volume), provisioned.size_of(volume)
        self._layout = layouts.at(directory)
        self._is_reserved = provisioned.requires_reservation(volume)
        self._image = directory / BLOCK_FILE if self._is_block else diskimage.image_at(directory)

    def check_room(self) -> None:
        """Fail if the disk has no room for the volume, counting the space that it has not taken yet."""
        pending = 0
        if strictpath.is_file(self._image) and self._is_reserved:
            pending = diskimage.unallocated(self._image)
        else:
            pending = self._layout.unwritten()
        self.allowance.check(pending)

    def seal(self) -> Path:
        """Check and sync the unpacked data. Returns its image or directory."""
        self.check_room()
        with self.allowance.enforced():
            kernel.sync_file_system(self.directory)
            if self._is_block:
                self._check_block_file()
            elif strictpath.exists(self._image):
                kernel.unmount(self.directory)
                self.directory.rmdir()
            if self._is_reserved and strictpath.exists(self._image):
                if self._is_block:
                    os.truncate(self._image, max(self._image.stat().st_size, diskimage.in_blocks(self._size)))
                self.allowance.reserve(self._image)
        return self._image if strictpath.exists(self._image) else self.directory

    def _check_block_file(self) -> None:
        if self._image.is_symlink() or not strictpath.is_file(self._image):
            raise ConfigError("the archive does not hold a block volume")
        if (size := self._image.stat().st_size) >= self._size + diskimage.BLOCK:
            raise ConfigError(f"the block volume has {size} bytes, which is more than the claim's size")


class Restore:
    """The restore of one volume. `request` returns the current facts for the gate.

    `is_assigned` says whether the PersistentVolume is on this node already. `replaced` is the name under which the old
    data goes to the trash. With `renames_orphan`, the data of an unassigned volume gets a new name, and stays an orphan.
    """

    def __init__(
        self,
        volume: PersistentVolume,
        notes: Path,
        request: Callable[[], Overwrite],
        *,
        overwrite: bool,
        is_assigned: bool,
        renames_orphan: bool = False,
    ) -> None:
        self._volume = volume
        self._path = provisioned.path_of(volume)
        self._notes = notes
        self._request = request
        self._overwrite = overwrite
        self._is_assigned = is_assigned
        self._renames_orphan = renames_orphan and not (overwrite or is_assigned or shared.is_shared(volume))
        self.replaced = ""

    def _has_data(self) -> bool:
        has_files = strictpath.is_dir(self._path) and any(self._path.iterdir())
        return has_files or provisioned.has_data(self._volume, self._notes)

    def _was_used(self) -> bool:
        """Whether pods may have written to the present data. Otherwise an interrupted import left it."""
        if shared.is_shared(self._volume):
            return bool(self._volume.uid)
        return self._is_assigned or provisioned.read_description(self._path).get("uid") != ""

    def _check(self) -> None:
        if shared.is_shared(self._volume):
            shared.check(self._path)
        else:
            disks.check(self._path.parent, self._notes)
        request, has_data = self._request(), self._has_data()
        if not (has_data and self._overwrite):  # pods lose nothing, and may be waiting for this data
            request = dataclasses.replace(request, pods=())
        if refusal := decide(request):
            raise ConfigError(refusal)
        if has_data and not (self._overwrite or self._renames_orphan):
            raise DataExistsError(f"{self._path} already has data")

    @contextmanager
    def directory(self, room: Room, *, keeps_old_data: bool) -> Iterator[Target]:
        """Yield the empty volume to unpack the archive into. Raises ConfigError, NoRoomError, OSError.

        `keeps_old_data` says whether the present data goes to the trash.
        """
        self._check()
        make_directory(self._path.parent, Path(self._path.anchor))
        is_shared, is_replacing = shared.is_shared(self._volume), keeps_old_data and self._has_data()
        try:
            with (
                room.writing([self._path.parent]) as allowance,
                staging.staged(self._path, "restore", self._notes) as path,
            ):
                with allowance.enforced():
                    if is_shared or provisioned.is_block(self._volume):
                        path.mkdir(mode=0o700)
                    else:
                        layouts.for_new(self._volume, path).create_for_data(
                            provisioned.size_of(self._volume), discard=not reservations.is_wanted(self._volume)
                        )
                yield Target(self._volume, path, allowance)
        except NoRoomError as error:
            if not is_replacing:
                raise
            raise NoRoomError(
                f"{error}. The disk must hold the restored data beside the current data, which goes to the trash. "
                "To use another node's disk, restore into a new claim with --into and --to"
            ) from None

    def commit(self, sealed: Path) -> str:
        """Replace the volume's data with the sealed data, and return its layout. Raises ConfigError, OSError."""
        with provisioned.volume_lock(self._volume), staging.staged(self._path, "replaced", self._notes) as discarded:
            self._check()
            old = discarded
            if self._has_data() and self._renames_orphan:
                old = replaced.new_place(self._volume, self._notes, goes_to_trash=False)
            elif self._has_data() and self._was_used():
                old = replaced.new_place(self._volume, self._notes)
                self.replaced = old.name
            replaced.move_data(self._path, old)
            sealed.rename(self._path if strictpath.is_dir(sealed) else diskimage.image_at(self._path))
            provisioned.record_layout(self._volume, self._notes)
            if not shared.is_shared(self._volume):
                # Without a UID, the data is listed as orphaned until a PersistentVolume on this node names it.
                inventory.describe(replace(self._volume, metadata=replace(self._volume.metadata, uid="")), self._notes)
            sync_directory(self._path.parent)
            return layouts.unopened_at(self._path).kind

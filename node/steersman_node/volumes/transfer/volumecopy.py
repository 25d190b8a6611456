"""The temporary copy of one volume that a backup reads. `export` decides when its steps run.

| Volume | Copy | Space that it needs |
|---|---|---|
| Replicated | A snapshot inside its own image | None |
| Block; ext4 image on a disk with reflinks | A copy of the image | None with reflinks, unless it is reserved (`filecopy`) |
| Any other | A `mirror` of its files | None with reflinks |

If an earlier backup has some of the files (`changes`), a copy that needs space has only the others.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Container, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from steersman_common import strictpath
from steersman_node.host import mounts
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.copying import filecopy, imagedata
from steersman_node.volumes.copying.filecopy import Check
from steersman_node.volumes.diskimages import btrfs, diskimage, loopdevices
from steersman_node.volumes.files import archives
from steersman_node.volumes.files.usage import tree_size
from steersman_node.volumes.records import provisioned, staging
from steersman_node.volumes.transfer import changes
from steersman_node.volumes.transfer.mirror import Mirror

ARCHIVE: Final = "layer.tar"


class VolumeCopy(ABC):
    """The steps of a copy, in the order of its methods. They block, and raise OSError.

    `known` has the stamps of the files that the backup has already, and is None if the backup wants a plain archive.

    Attributes:
        freezes: whether its writes are stopped by freezing its own file system, and not by pausing its pods.
        layer: None if the copy has all files, and no stamps. It is only an estimate until `finish`.
        plain_reason: why there is no layer, although one was wanted.
        is_torn: something that was not stopped changed files while they were copied.
    """

    def __init__(self, volume: PersistentVolume, known: Container[bytes] | None) -> None:
        self.volume = volume
        self.original = provisioned.path_of(volume)
        self._layout = provisioned.layout_of(volume)
        self.freezes = isinstance(self._layout, layouts.FileSystemImage)
        self.layer: changes.Layer | None = None
        self.plain_reason = ""
        self.is_torn = False
        self._known = None if provisioned.is_block(volume) else known

    def estimate(self) -> int:
        """Return the bytes that the copy needs on the volume's disk."""
        return 0

    def advance(self) -> int:
        """Do what shortens `take`, while pods write. Returns the cost for `mirror.catch_up`."""
        return 0

    @abstractmethod
    def take(self) -> None:
        """Copy the volume, whose writes must be stopped."""

    @abstractmethod
    def finish(self) -> Path:
        """Return the copied directory, the archive of its layer, or the image of a block volume. Writes have resumed."""

    def check(self) -> None:  # noqa: B027 - only a snapshot can vanish
        """Fail if the copy is gone."""

    def _compare(self, directory: Path, moment: changes.Moment | None = None) -> None:
        """Set `layer` for the files in a directory as they were at a moment, or else estimate it."""
        self.layer = None
        if self._known is None:
            return
        try:
            found = changes.scan(directory, may_change=moment is None)
            self.layer = changes.layer_of(found._replace(moment=moment or found.moment), self._known)
        except changes.NotComparableError as error:
            self._known, self.plain_reason = None, str(error)

    def _size_of_files(self) -> int:
        self._compare(self.original)
        return self.layer.size if self.layer is not None else tree_size(self.original)[0]


class SnapshotCopy(VolumeCopy):
    """A Btrfs snapshot at a path from `snapshot_place`."""

    def __init__(self, volume: PersistentVolume, known: Container[bytes] | None, snapshot: Path) -> None:
        super().__init__(volume, known)
        self.freezes = False  # Btrfs takes no snapshot while it is frozen
        self._snapshot = snapshot
        self._taken: changes.Moment | None = None

    def advance(self) -> int:
        mounts.sync_file_system(self.original)
        return 0

    def take(self) -> None:
        self._taken = changes.now()
        mounts.sync_file_system(self.original)
        btrfs.snapshot(self._snapshot.with_name(btrfs.DATA), self._snapshot)

    def finish(self) -> Path:
        self._compare(self._snapshot, self._taken)
        return self._snapshot

    def check(self) -> None:
        """Tar may take a deleted snapshot for an empty one."""
        if not strictpath.exists(self._snapshot):
            raise OSError("the backup's snapshot was deleted, because the volume was nearly full: expand the claim")


class FileCopy(VolumeCopy):
    """A mirror at the unused path `place`."""

    def __init__(self, volume: PersistentVolume, known: Container[bytes] | None, place: Path, check: Check) -> None:
        super().__init__(volume, known)
        self._place = place
        self._has_reflinks = isinstance(self._layout, layouts.Directory) and _supports_reflinks(place)
        place.mkdir(mode=0o700)
        self._mirror = Mirror(self.original, place, check, known)

    def estimate(self) -> int:
        return 0 if self._has_reflinks else self._size_of_files()

    def advance(self) -> int:
        cost = self._mirror.advance()
        if self.freezes:  # otherwise freezing writes all of it, while writes wait
            mounts.sync_file_system(self.original)
        return cost

    def take(self) -> None:
        self._mirror.take()

    def finish(self) -> Path:
        self._mirror.finish()
        self.layer = self._mirror.layer
        self.plain_reason = self._mirror.plain_reason
        self.is_torn = self._mirror.is_torn
        return self._place


class ImageCopy(VolumeCopy):
    """A copy of a disk image. `place` and `archive_place` are unused paths."""

    def __init__(
        self, volume: PersistentVolume, known: Container[bytes] | None, place: Path, archive_place: Path, check: Check
    ) -> None:
        super().__init__(volume, known)
        self._place = place
        self._image = diskimage.image_at(place)
        self._archive = archive_place / ARCHIVE
        self._check = check
        self._taken: changes.Moment | None = None
        self._has_reflinks = _supports_reflinks(place)
        is_reserved = provisioned.requires_reservation(volume)
        self._must_separate = self._has_reflinks and is_reserved and diskimage.sharing_ends_reservations(place.parent)

    def estimate(self) -> int:
        if self._must_separate:
            self._compare(self.original)
            if self.layer is not None and self.layer.omits_files:
                return self.layer.size
        elif self._has_reflinks:
            return 0
        written = imagedata.written_bytes(self._layout.data)
        return min(written, shutil.disk_usage(self.original).used) if self.freezes else written

    def advance(self) -> int:
        if self.freezes:
            mounts.sync_file_system(self.original)
        with filecopy.flushed(loopdevices.attach(self._layout.data)):
            return 0

    def take(self) -> None:
        self._taken = changes.now()
        with filecopy.flushed(loopdevices.attach(self._layout.data)):
            filecopy.copy_image(self._layout.data, self._image, self._check, formatted=self.freezes)

    def finish(self) -> Path:
        if self._must_separate and not (self.layer is not None and self.layer.omits_files):
            filecopy.separate(self._image, self._check, formatted=self.freezes)
            self._must_separate = False
        if provisioned.is_block(self.volume):
            return self._image
        layouts.Ext4Image(self._place).mount(discard=False)
        self._compare(self._place, self._taken)
        if not self._must_separate:
            return self._place
        with self._image.open("r+b") as file:
            self._pack()
            staging.remove(self._place)
            os.truncate(file.fileno(), 0)  # XFS would release the blocks of a deleted file only later
        return self._archive

    def _pack(self) -> None:
        names = None if self.layer is None else self.layer.names
        self._archive.parent.mkdir(mode=0o700)
        with self._archive.open("xb") as file, archives.packing(self._place, names=names) as chunks:
            for chunk in chunks:
                self._check()
                file.write(chunk)


class Original(VolumeCopy):
    """No copy at all. The volume itself is read between `finish` and `confirm`, while its writes are still stopped."""

    def __init__(self, volume: PersistentVolume, known: Container[bytes] | None) -> None:
        super().__init__(volume, known)
        self._synced: changes.Moment | None = None
        self._fingerprint: bytes | None = None

    def bytes_to_read(self) -> int:
        if isinstance(self._layout, layouts.BlockImage):
            return imagedata.written_bytes(self._layout.image)
        return self._size_of_files()

    def advance(self) -> int:
        """A file gets a stamp only if it has not changed since shortly before its pages were written back."""
        if self._known is not None:
            self._synced = changes.now()
            mounts.sync_file_system(self.original)
        return 0

    def take(self) -> None:
        if isinstance(self._layout, layouts.BlockImage):
            with filecopy.flushed(loopdevices.attach(self._layout.image)):
                return
        if not self.freezes:
            self._fingerprint = changes.fingerprint(self.original)
        self._compare(self.original, self._synced)

    def finish(self) -> Path:
        return self._layout.image if isinstance(self._layout, layouts.BlockImage) else self.original

    def confirm(self) -> None:
        """Fail if files have changed since `take`. Pausing pods does not stop the host's own programs."""
        if self._fingerprint is not None and changes.fingerprint(self.original) != self._fingerprint:
            raise OSError("a program outside its pods changed files")


@contextmanager
def snapshot_place(volume: PersistentVolume) -> Iterator[Path | None]:
    """Yield the path for a volume's snapshot, which is deleted when the block ends. None: its files must be copied."""
    layout = provisioned.layout_of(volume)
    if not isinstance(layout, layouts.BtrfsImage):
        yield None
        return
    with layout.all_subvolumes() as top:
        try:
            btrfs.delete(top, btrfs.subvolumes(top) & {btrfs.BACKUP})
            has_room = btrfs.has_room_for_snapshot(top) and not btrfs.is_too_full(top, layout.image)
            is_possible = has_room and not btrfs.has_nested_subvolume(top)
            yield top / btrfs.BACKUP if is_possible else None
        finally:
            btrfs.delete(top, btrfs.subvolumes(top) & {btrfs.BACKUP})


def needs_image_copy(volume: PersistentVolume, free_path: Path) -> bool:
    """Whether to copy a volume's image. An unknown file system of the host might not keep all attributes of files."""
    layout = provisioned.layout_of(volume)
    if isinstance(layout, layouts.Ext4Image):
        return _supports_reflinks(free_path) or mounts.type_at(free_path.parent) not in changes.FILE_SYSTEMS
    return isinstance(layout, layouts.BlockImage)


def _supports_reflinks(free_path: Path) -> bool:
    free_path.mkdir()
    try:
        (free_path / "original").write_bytes(b"x")
        command = ("cp", "--reflink=always", "original", "copy")
        return subprocess.run(command, cwd=free_path, capture_output=True, check=False).returncode == 0
    finally:
        shutil.rmtree(free_path)

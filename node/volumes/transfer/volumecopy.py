"""The temporary copy of one volume that a backup reads. `export` decides when its steps run.

The copy is a reflink where the disk supports them, which takes no time and no space. Otherwise it needs the space of the
volume's data. So does the copy of a reserved volume, which must keep its blocks to itself (`filecopy`).

If an earlier backup has some of the files (`changes`), a copy that needs space is only an archive of the others.

The copy of a replicated volume is a snapshot inside its own image, and needs no space on the disk.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Container, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from node.host import mounts
from node.state.persistentvolumes import PersistentVolume
from node.volumes import archives, btrfs, diskimage, filecopy, imagedata, layouts, loopdevices, provisioned, staging
from node.volumes.transfer import changes
from node.volumes.usage import tree_size

ARCHIVE: Final = "layer.tar"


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
            is_possible = not (btrfs.has_nested_subvolume(top) or btrfs.is_too_full(top))
            yield top / btrfs.BACKUP if is_possible else None
        finally:
            btrfs.delete(top, btrfs.subvolumes(top) & {btrfs.BACKUP})


class VolumeCopy:
    """The steps of a copy, in the order of its methods. They block, and raise OSError.

    `place` and `archive_place` are unused temporary paths. `known` has the stamps of the files that the backup has
    already, and is None if the backup wants a plain archive. `snapshot` is from `snapshot_place`.

    Attributes:
        layer: None if the copy has all files, and no stamps.
        chosen: set it before `take` to copy only the files with these stamps.
        plain_reason: why there is no layer, although one was wanted.
        is_torn: something changed files that were not frozen while they were copied.
    """

    def __init__(
        self,
        volume: PersistentVolume,
        place: Path,
        archive_place: Path,
        known: Container[bytes] | None,
        snapshot: Path | None,
    ) -> None:
        self.volume = volume
        self.original = provisioned.path_of(volume)
        # Btrfs takes no snapshot while it is frozen, so such a volume is treated like a directory.
        layout = provisioned.layout_of(volume)
        has_btrfs = isinstance(layout, layouts.BtrfsImage)
        self._has_image = isinstance(layout, layouts.DiskImage) and not has_btrfs
        self.has_file_system = isinstance(layout, layouts.Ext4Image)
        self._snapshot = snapshot
        self.layer: changes.Layer | None = None
        self.chosen: Container[bytes] | None = None
        self.plain_reason = ""
        self.is_torn = False
        self._image = layout.data
        self._place = place
        self._archive = archive_place / ARCHIVE
        self._known = None if provisioned.is_block(volume) else known
        self._has_reflinks = snapshot is not None or (not has_btrfs and _supports_reflinks(place))
        self._needs_own_blocks = (
            provisioned.requires_reservation(volume)
            and self._has_image
            and diskimage.sharing_ends_reservations(self._image.parent)
        )

    @property
    def _needs_space(self) -> bool:
        return self._needs_own_blocks or not self._has_reflinks

    @property
    def is_archive(self) -> bool:
        return self.layer is not None and self.layer.omits_files and self._needs_space

    def prepare(self) -> int:
        """Estimate the bytes that the copy needs. This also fills the kernel's caches, which shortens the pause."""
        self._compare(may_change=True)
        if not self._needs_space:
            return 0
        if self.layer is not None and self.is_archive:
            return self.layer.size
        if not self._has_image:
            return tree_size(self.original)[0]
        written = imagedata.written_bytes(self._image)
        return min(written, shutil.disk_usage(self.original).used) if self.has_file_system else written

    def _compare(self, *, may_change: bool) -> bytes:
        """Set `layer`. Returns the fingerprint of files that could change although the pods are paused, or nothing."""
        self.layer = None
        if self._known is None:
            return b""
        try:
            if not self.has_file_system:  # freezing a file system syncs it
                mounts.sync_file_system(self.original)
            found = changes.scan(self.original, may_change=may_change)
        except changes.NotComparableError as error:
            self._known, self.plain_reason = None, str(error)
            return b""
        self.layer = changes.layer_of(found, self._known)
        if self.chosen is not None:
            self.layer = self.layer.only(self.chosen)
        return b"" if self.has_file_system else found.fingerprint()

    def take(self, check: filecopy.Check) -> None:
        """Copy the volume, whose writes must be stopped."""
        fingerprint = self._compare(may_change=False)
        try:
            if self._snapshot is not None:
                btrfs.snapshot(self._snapshot.with_name(btrfs.DATA), self._snapshot)
            elif self.is_archive and not self._has_reflinks:
                self._pack(self.original, check)
            elif self._has_image:
                with filecopy.flushed(loopdevices.attach(self._image)):
                    filecopy.copy_image(
                        self._image, diskimage.image_at(self._place), check, formatted=self.has_file_system
                    )
            else:
                self._place.mkdir(mode=0o700)
                filecopy.copy_directory(self.original, self._place, check)
        except OSError:
            if not (self.is_archive and self._has_changed(fingerprint)):
                raise
            self.is_torn = True
        else:
            self.is_torn = self._has_changed(fingerprint)

    def _has_changed(self, fingerprint: bytes) -> bool:
        """Pausing pods does not stop the host's own programs."""
        if not fingerprint:
            return False
        try:
            return changes.scan(self.original).fingerprint() != fingerprint
        except changes.NotComparableError:
            return True

    def release_blocks(self, check: filecopy.Check) -> None:
        """Stop sharing blocks with a reserved volume. Writes may have resumed."""
        if not (self._needs_own_blocks and self._has_reflinks):
            return
        image = diskimage.image_at(self._place)
        if not self.is_archive:
            filecopy.separate(image, check, formatted=self.has_file_system)
            return
        layouts.Ext4Image(self._place).mount(discard=False)
        with image.open("r+b") as file:
            self._pack(self._place, check)
            staging.remove(self._place)
            os.truncate(file.fileno(), 0)  # XFS would release the blocks of a deleted file only later

    def open(self) -> Path:
        """Return the archive, the copied directory, or the image of a block volume."""
        image = diskimage.image_at(self._place)
        if self._snapshot is not None:
            return self._snapshot
        if self.is_archive:
            return self._archive
        if provisioned.is_block(self.volume):
            return image
        return layouts.at(self._place).mount(discard=False)

    def check(self) -> None:
        """Fail if the copy is gone. tar may take a deleted snapshot for an empty one."""
        if self._snapshot is not None and not self._snapshot.exists():
            raise OSError("the backup's snapshot was deleted, because the volume was nearly full: expand the claim")

    def _pack(self, directory: Path, check: filecopy.Check) -> None:
        assert self.layer is not None
        self._archive.parent.mkdir(mode=0o700)
        with self._archive.open("xb") as file, archives.packing(directory, names=self.layer.names) as chunks:
            for chunk in chunks:
                check()
                file.write(chunk)


def _supports_reflinks(free_path: Path) -> bool:
    free_path.mkdir()
    try:
        (free_path / "original").write_bytes(b"x")
        command = ("cp", "--reflink=always", "original", "copy")
        return subprocess.run(command, cwd=free_path, capture_output=True, check=False).returncode == 0
    finally:
        shutil.rmtree(free_path)

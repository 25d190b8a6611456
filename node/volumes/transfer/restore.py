"""Fills a new volume beside the old one, and renames it into place when it is complete.

No pod ever sees a partly restored volume, and a restore that fails changes nothing. The new volume is created like any
other, so it gets this node's kind of size limit whatever kind it had before. The old data goes to the trash
(`replaced`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from msgspec.structs import replace

from node.host import mounts as kernel
from node.host.commands import run
from node.podspec.environment import ConfigError
from node.state.persistentvolumes import PersistentVolume
from node.volumes import diskimage, disks, inventory, provisioned, replaced, shared, staging
from node.volumes.interface import make_directory
from steersman._files import sync_directory
from steersman_common.localvolumes import DIRECTORY, IMAGE, SIZE
from steersman_common.volumearchives import BLOCK_FILE


class DataExistsError(ConfigError):
    """The volume has data, and overwriting was not asked for."""


class Restore:
    """The restore of one volume. `check_unused` raises ConfigError if a pod uses the volume.

    `is_assigned` says whether the PersistentVolume is on this node already. `replaced` is the old data's new name.
    """

    def __init__(
        self,
        volume: PersistentVolume,
        notes: Path,
        check_unused: Callable[[], None],
        *,
        overwrite: bool,
        is_assigned: bool,
    ) -> None:
        self._volume = volume
        self._path = provisioned.path_of(volume)
        self._notes = notes
        self._check_unused = check_unused
        self._overwrite = overwrite
        self._is_assigned = is_assigned
        self.replaced = ""

    def _has_data(self) -> bool:
        return (self._path.is_dir() and any(self._path.iterdir())) or provisioned.has_data(self._volume, self._notes)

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
        if self._has_data():
            if not self._overwrite:
                raise DataExistsError(f"{self._path} already has data")
            self._check_unused()

    @contextmanager
    def directory(self, make_room: Callable[[], None]) -> Iterator[Path]:
        """The empty directory to unpack the archive into. Raises ConfigError, OSError."""
        self._check()
        make_room()  # after the check: a refused restore must not empty the trash
        with staging.staged(self._path, "restore", self._notes) as path:
            if provisioned.is_block(self._volume):
                make_directory(path.parent, Path(path.anchor))
                path.mkdir(mode=0o700)
            elif shared.is_shared(self._volume):
                path.mkdir(mode=0o700)
            else:
                provisioned.prepare(self._empty_volume_at(path), self._notes)
            yield path

    def _empty_volume_at(self, path: Path) -> PersistentVolume:
        volume = self._volume
        annotations = {key: value for key, value in volume.metadata.annotations.items() if key == SIZE}
        metadata = replace(volume.metadata, name=path.name, annotations=annotations)
        return replace(volume, metadata=metadata, spec={**volume.spec, "local": {"path": str(path)}})

    def seal(self, directory: Path) -> Path:
        """Check and sync the unpacked data. Returns its image or directory. Raises ConfigError, OSError."""
        run("sync", "--file-system", str(directory))
        new_image = directory / BLOCK_FILE if provisioned.is_block(self._volume) else staging.image_at(directory)
        if provisioned.is_block(self._volume):
            self._check_block_file(new_image)
        elif new_image.exists():
            kernel.unmount(directory)
            directory.rmdir()
        return new_image if new_image.exists() else directory

    def commit(self, sealed: Path) -> str:
        """Replace the volume's data with the sealed data, and return its layout. Raises ConfigError, OSError."""
        with provisioned.volume_lock(self._volume), staging.staged(self._path, "replaced", self._notes) as discarded:
            self._check()
            image, old = provisioned.image_of(self._volume), discarded
            if self._has_data() and self._was_used():
                old = replaced.new_place(self._volume, self._notes)
                self.replaced = old.name
            kernel.unmount(self._path)
            if image.exists():
                diskimage.detach(image)
                image.rename(staging.image_at(old))
            if self._path.exists():
                self._path.rename(old)
            sealed.rename(self._path if sealed.is_dir() else image)
            provisioned.record_layout(self._volume, self._notes)
            if not shared.is_shared(self._volume):
                # Without a UID, the data is listed as orphaned until a PersistentVolume on this node names it.
                inventory.describe(replace(self._volume, metadata=replace(self._volume.metadata, uid="")), self._notes)
            sync_directory(self._path.parent)
            return IMAGE if image.exists() else DIRECTORY

    def _check_block_file(self, file: Path) -> None:
        if file.is_symlink() or not file.is_file():
            raise ConfigError("the archive does not hold a block volume")
        if file.stat().st_size >= provisioned.size_of(self._volume) + diskimage.BLOCK:
            raise ConfigError(f"the block volume has {file.stat().st_size} bytes, which is more than the claim's size")

"""Clones volumes on this host (a claim's `dataSource`).

A clone of a disk image is a point-in-time copy: its file system is frozen during the copy, which blocks its pods'
writes. Plain directories and block volumes cannot be frozen, so stop their writers before cloning them.

A clone gets only free space (`room`), and appears when it is complete and synced. If the agent is killed meanwhile,
`freezing` thaws the original, and `staging` deletes the partial copy.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from node.host.commands import run
from node.podspec.environment import ConfigError
from node.state.persistentvolumes import PersistentVolume
from node.volumes import copies, diskimage, disks, freezing, provisioned, quota, shared, staging
from node.volumes.interface import make_directory
from node.volumes.room import Allowance, Room
from steersman._files import sync_directory
from steersman_common.localvolumes import COPY_OF, RESERVED, SIZE, is_local


def is_clone(volume: PersistentVolume) -> bool:
    """Whether a volume starts as a copy of another volume."""
    return is_local(volume) and not volume.deleting and COPY_OF in volume.metadata.annotations


def create(volume: PersistentVolume, notes: Path, room: Room, volumes: Iterable[PersistentVolume] = ()) -> None:
    """Create a clone, unless it already exists. `volumes` are the node's. Raises ConfigError, NoRoomError, OSError."""
    original, path = Path(volume.metadata.annotations[COPY_OF]), provisioned.path_of(volume)
    with provisioned.lock_at(original), provisioned.volume_lock(volume):
        if provisioned.expected_layout(volume, notes):
            return  # it was already copied; if that copy is lost, the source's newer data must not replace it
        if not path.exists() and not provisioned.image_of(volume).exists():
            _check_source(original, notes, volumes)
            provisioned.check_disk(volume, notes)
            make_directory(path.parent, Path(path.anchor))
            namespace = provisioned.namespace_of(volume)  # its users read the error
            with (
                room.writing([path.parent], expects_trash=shared.is_shared(volume), namespace=namespace) as allowance,
                staging.staged(path, "clone", notes) as temporary,
            ):
                if staging.image_at(original).exists():
                    _clone_image(volume, original, staging.image_at(temporary), notes, allowance)
                else:
                    _clone_directory(volume, original, temporary, allowance)
        sync_directory(path.parent)
        provisioned.record_layout(volume, notes)


def _check_source(original: Path, notes: Path, volumes: Iterable[PersistentVolume]) -> None:
    """Raise ConfigError unless the source's data is here. The empty mount point of a lost image does not count."""
    sources = [volume for volume in volumes if is_local(volume) and provisioned.path_of(volume) == original]
    exists = staging.image_at(original).exists() or original.is_dir()
    if not exists or any(provisioned.is_missing(source, notes) for source in sources):
        disks.check(original.parent, notes)
        raise ConfigError(f'the clone source "{original}" no longer exists')


def _clone_image(volume: PersistentVolume, original: Path, temporary: Path, notes: Path, allowance: Allowance) -> None:
    image, formatted = staging.image_at(original), not provisioned.is_block(volume)
    is_reserved = volume.metadata.annotations.get(SIZE) == RESERVED
    if is_reserved:
        allowance.check(image.stat().st_size)
    if formatted:
        diskimage.mount(image, original, 0)
    with allowance.enforced():
        with freezing.frozen([original], notes) if formatted else copies.flushed(diskimage.attach(image)):
            copies.copy_image(image, temporary, allowance.check)
        if is_reserved:
            diskimage.extend(temporary, provisioned.size_of(volume), formatted=formatted)
            allowance.reserve(temporary)
        run("sync", str(temporary))
    temporary.rename(provisioned.image_of(volume))


def _clone_directory(volume: PersistentVolume, original: Path, temporary: Path, allowance: Allowance) -> None:
    with allowance.enforced():
        temporary.mkdir()
        if quota.project_of(original):
            quota.limit(temporary, provisioned.size_of(volume))
        copies.copy_directory(original, temporary, allowance.check)
        run("sync", "--file-system", str(temporary))
    temporary.rename(provisioned.path_of(volume))

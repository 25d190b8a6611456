"""Clones volumes on this host (a claim's `dataSource`).

A clone of a disk image is a point-in-time copy: its file system is frozen during the copy, which blocks its pods'
writes. Plain directories and block volumes cannot be frozen, so stop their writers before cloning them.

If the source or the clone is reserved, they share no blocks (`filecopy`).

A clone has the layout of its own class. If the source's layout differs, its files are copied one by one.

A clone gets only free space (`room`), and appears when it is complete and synced. If the agent is killed meanwhile,
`freezing` thaws the original, and `staging` deletes the partial copy.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterable, Sequence
from pathlib import Path

from node.host import mounts as kernel
from node.state.persistentvolumes import PersistentVolume
from node.volumes import (
    diskimage,
    disks,
    filecopy,
    freezing,
    layouts,
    loopdevices,
    provisioned,
    quota,
    reservations,
    shared,
    staging,
)
from node.volumes.interface import make_directory
from node.volumes.room import Allowance, Room
from steersman._files import sync_directory
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import failover
from steersman_common.volumes.local import COPY_OF, IMAGE, SIZE, WATCHED, is_local
from steersman_common.volumes.room import NoRoomError


def is_clone(volume: PersistentVolume) -> bool:
    """Whether a volume starts as a copy of another volume."""
    return is_local(volume) and not volume.deleting and COPY_OF in volume.metadata.annotations


def create(volume: PersistentVolume, notes: Path, room: Room, volumes: Iterable[PersistentVolume] = ()) -> None:
    """Create a clone, unless it already exists. `volumes` are the node's. Raises ConfigError, NoRoomError, OSError."""
    original, path = Path(volume.metadata.annotations[COPY_OF]), provisioned.path_of(volume)
    with provisioned.lock_at(original), provisioned.volume_lock(volume):
        if provisioned.expected_layout(volume, notes):
            return  # it was already copied; if that copy is lost, the source's newer data must not replace it
        if not layouts.unopened_at(path).data.exists():
            sources = [other for other in volumes if is_local(other) and provisioned.path_of(other) == original]
            _check_source(original, notes, sources)
            provisioned.check_disk(volume, notes)
            make_directory(path.parent, Path(path.anchor))
            namespace = provisioned.namespace_of(volume)  # its users read the error
            with (
                room.writing([path.parent], namespace=namespace) as allowance,
                staging.staged(path, "clone", notes) as temporary,
            ):
                _copy(volume, original, temporary, notes, allowance, sources)
        sync_directory(path.parent)
        provisioned.record_layout(volume, notes)


def _check_source(original: Path, notes: Path, sources: Sequence[PersistentVolume]) -> None:
    """Raise ConfigError unless the source's data is here. The empty mount point of a lost image does not count."""
    exists = layouts.unopened_at(original).data.exists()
    if not exists or any(provisioned.is_missing(source, notes) for source in sources):
        disks.check(original.parent, notes)
        for source in sources:
            provisioned.check_disk(source, notes)
        raise ConfigError(f'the clone source "{original}" no longer exists')


def _is_unlimited_like(volume: PersistentVolume, original: Path, sources: Sequence[PersistentVolume]) -> bool:
    """Whether a clone stays in the class of a directory that predates size limits, and may exceed its capacity."""
    if layouts.unopened_at(original).kind == IMAGE or quota.project_of(original) or SIZE in volume.metadata.annotations:
        return False
    if failover.is_replicated(volume):
        return False
    own_class = volume.spec.get("storageClassName")
    is_beside = original.parent == provisioned.path_of(volume).parent
    return is_beside and all(source.spec.get("storageClassName") == own_class for source in sources)


def _copy(
    volume: PersistentVolume,
    original: Path,
    temporary: Path,
    notes: Path,
    allowance: Allowance,
    sources: Sequence[PersistentVolume],
) -> None:
    """Fill the temporary volume in the layout of the clone's class, and rename it into place."""
    is_unlimited = _is_unlimited_like(volume, original, sources)
    is_plain = is_unlimited or shared.is_shared(volume) or volume.metadata.annotations.get(SIZE) == WATCHED
    source = layouts.at(original, is_block=provisioned.is_block(volume))
    suits_image = (
        isinstance(layouts.for_new(volume, temporary), layouts.Ext4Image)
        and isinstance(source, layouts.Ext4Image)
        and source.can_grow_unmounted(provisioned.size_of(volume))
    )
    if provisioned.is_block(volume) or suits_image:
        may_share = not any(map(provisioned.requires_reservation, (volume, *sources)))
        _clone_image(volume, original, temporary, notes, allowance, may_share=may_share)
        return
    with allowance.enforced():
        if is_plain:
            temporary.mkdir()
        else:
            layout = layouts.for_new(volume, temporary)
            layout.create(provisioned.size_of(volume))
            layout.mount(discard=not reservations.is_wanted(volume))
    _clone_files(volume, original, temporary, notes, allowance)


def _clone_image(
    volume: PersistentVolume, original: Path, place: Path, notes: Path, allowance: Allowance, *, may_share: bool
) -> None:
    formatted = not provisioned.is_block(volume)
    copy = layouts.Ext4Image(place) if formatted else layouts.BlockImage(place)
    image, temporary = diskimage.image_at(original), copy.image
    size = provisioned.size_of(volume)
    is_reserved = provisioned.requires_reservation(volume)
    if is_reserved:
        allowance.check(image.stat().st_size)
    if formatted:
        layouts.at(original).mount()
    with allowance.enforced():
        with freezing.frozen([original], notes) if formatted else filecopy.flushed(loopdevices.attach(image)):
            filecopy.copy_image(image, temporary, allowance.check, formatted=formatted)
        if not may_share:
            filecopy.separate(temporary, allowance.check, formatted=formatted)
        if is_reserved:
            allowance.check(copy.grown_size(size) - diskimage.allocated(temporary))
        _grow(copy, size)
        if is_reserved:
            allowance.reserve(temporary)
        kernel.sync_file(temporary)
    temporary.rename(diskimage.image_at(provisioned.path_of(volume)))


def _grow(copy: layouts.DiskImage, size: int) -> None:
    """Give a copied image the clone's size. Raises NoRoomError, so that the source is not frozen again at once."""
    try:
        if isinstance(copy, layouts.Ext4Image):
            copy.check_and_grow(size)
        else:
            copy.extend(size)
    except OSError as error:
        raise NoRoomError(f"the copy cannot get the requested size: {error}") from None


def _clone_files(volume: PersistentVolume, original: Path, temporary: Path, notes: Path, allowance: Allowance) -> None:
    source, copy = layouts.at(original), layouts.at(temporary)
    source.mount()

    def check_room() -> None:
        allowance.check(copy.unwritten())

    try:
        with allowance.enforced():
            with freezing.frozen([original] if source.kind == IMAGE else [], notes):
                filecopy.copy_directory(original, temporary, check_room)
            kernel.sync_file_system(temporary)
    except OSError as error:
        if not any(os.strerror(code) in str(error) for code in (errno.ENOSPC, errno.EDQUOT)):
            raise
        capacity = volume.spec["capacity"]["storage"]
        raise NoRoomError(
            f"the source's files do not fit into {capacity}: create the claim with a larger size"
        ) from None
    if not isinstance(copy, layouts.DiskImage):
        temporary.rename(provisioned.path_of(volume))
        return
    image = copy.image
    kernel.unmount(temporary)
    temporary.rmdir()
    if provisioned.requires_reservation(volume):
        allowance.reserve(image)
    kernel.sync_file(image)
    image.rename(diskimage.image_at(provisioned.path_of(volume)))

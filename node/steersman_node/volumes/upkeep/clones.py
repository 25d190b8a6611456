"""Clones volumes on this host (a claim's `dataSource`).

A clone is from one moment. To get that, the source's own file system is frozen, or else its pods are paused. An image is
copied in that time. Files are copied beforehand, and only the last changes in that time (`mirror`). Programs on the host
cannot be paused, and neither can the pods of a shared source, for whose end the controller waits. If either writes during
the copy, it is discarded.

If the source or the clone is reserved, they share no blocks (`filecopy`).

A clone has the layout of its own class. Only if both are images of one layout is the image itself copied.

A clone gets only free space (`room`), and appears when it is complete and synced. If the agent is killed meanwhile,
`freezing` thaws the original, and `staging` deletes the partial copy.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path

from steersman._files import sync_directory
from steersman_common import strictpath
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.local import COPY_OF, is_local
from steersman_common.volumes.room import NoRoomError
from steersman_node.host import mounts as kernel
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.copying import filecopy, freezing
from steersman_node.volumes.diskimages import diskimage, loopdevices
from steersman_node.volumes.files import disks
from steersman_node.volumes.interface import make_directory
from steersman_node.volumes.records import provisioned, shared, staging
from steersman_node.volumes.space import reservations
from steersman_node.volumes.space.room import Allowance, Room
from steersman_node.volumes.transfer.export import CgroupsOf
from steersman_node.volumes.transfer.mirror import Mirror, catch_up


class TornError(OSError):
    """Something that could not be paused has changed the source during the copy."""


def is_clone(volume: PersistentVolume) -> bool:
    """Whether a volume starts as a copy of another volume."""
    return is_local(volume) and not volume.deleting and COPY_OF in volume.metadata.annotations


def create(
    volume: PersistentVolume,
    notes: Path,
    room: Room,
    volumes: Iterable[PersistentVolume] = (),
    pod_cgroups: CgroupsOf = lambda _volume: (),
) -> None:
    """Create a clone, unless it already exists. `volumes` are the node's. Raises ConfigError, OSError."""
    original, path = Path(volume.metadata.annotations[COPY_OF]), provisioned.path_of(volume)
    # The source's lock keeps it from being deleted during the copy.
    with provisioned.lock_at(original), freezing.about_to_freeze(original), provisioned.volume_lock(volume):
        if provisioned.expected_layout(volume, notes):
            return  # it was already copied; if that copy is lost, the source's newer data must not replace it
        if not strictpath.exists(layouts.unopened_at(path).data):
            sources = [other for other in volumes if is_local(other) and provisioned.path_of(other) == original]
            _check_source(original, notes, sources)
            provisioned.check_disk(volume, notes)
            make_directory(path.parent, Path(path.anchor))
            namespace = provisioned.namespace_of(volume)  # its users read the error
            with (
                room.writing([path.parent], namespace=namespace) as allowance,
                staging.staged(path, "clone", notes) as temporary,
            ):
                layout = layouts.at(original, is_block=provisioned.is_block(volume))
                _copy(volume, _Source(layout, sources, pod_cgroups, notes), temporary, allowance)
        sync_directory(path.parent)
        provisioned.record_layout(volume, notes)


def _check_source(original: Path, notes: Path, sources: Sequence[PersistentVolume]) -> None:
    """Raise ConfigError unless the source's data is here. The empty mount point of a lost image does not count."""
    exists = strictpath.exists(layouts.unopened_at(original).data)
    if not exists or any(provisioned.is_missing(source, notes) for source in sources):
        disks.check(original.parent, notes)
        for source in sources:
            provisioned.check_disk(source, notes)
        raise ConfigError(f'the clone source "{original}" no longer exists')


@dataclass(frozen=True)
class _Source:
    """The volume that is cloned. `volumes` are the PersistentVolumes with its path, which is usually one."""

    layout: layouts.Layout
    volumes: Sequence[PersistentVolume]
    pod_cgroups: CgroupsOf
    notes: Path

    def writes_stopped(self) -> AbstractContextManager[object]:
        cgroups = {cgroup for volume in self.volumes for cgroup in self.pod_cgroups(volume)}
        if isinstance(self.layout, layouts.FileSystemImage):
            return freezing.frozen([self.layout.path], self.notes, waiting=cgroups)
        return freezing.frozen([], self.notes, pausing=cgroups)


def _copy(volume: PersistentVolume, source: _Source, temporary: Path, allowance: Allowance) -> None:
    """Fill the temporary volume in the layout of the clone's class, and rename it into place."""
    size = provisioned.size_of(volume)
    copy = layouts.Directory(temporary) if shared.is_shared(volume) else layouts.for_new(volume, temporary)
    suits_image = (
        isinstance(copy, layouts.Ext4Image)
        and isinstance(source.layout, layouts.Ext4Image)
        and source.layout.can_grow_unmounted(size)
    )
    if provisioned.is_block(volume) or suits_image:
        _clone_image(volume, source, temporary, allowance)
        return
    with allowance.enforced():
        copy.create_for_data(size, discard=not reservations.is_wanted(volume))
    _clone_files(volume, source, copy, allowance)


def _clone_image(volume: PersistentVolume, source: _Source, place: Path, allowance: Allowance) -> None:
    formatted = not provisioned.is_block(volume)
    copy = layouts.Ext4Image(place) if formatted else layouts.BlockImage(place)
    image, temporary = source.layout.data, copy.image
    size = provisioned.size_of(volume)
    is_reserved = provisioned.requires_reservation(volume)
    if is_reserved:
        allowance.check(image.stat().st_size)
    if formatted:
        source.layout.mount()
        kernel.sync_file_system(source.layout.path)  # otherwise freezing writes all of it, while writes wait
    with allowance.enforced():
        with source.writes_stopped(), filecopy.flushed(loopdevices.attach(image)):
            filecopy.copy_image(image, temporary, allowance.check, formatted=formatted)
        if any(map(provisioned.requires_reservation, (volume, *source.volumes))):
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


def _clone_files(volume: PersistentVolume, source: _Source, copy: layouts.Layout, allowance: Allowance) -> None:
    original, temporary = source.layout.mount(), copy.path

    def check_room() -> None:
        allowance.check(copy.unwritten())

    try:
        with allowance.enforced():
            mirror = Mirror(original, temporary, check_room)
            catch_up(mirror.advance)
            with source.writes_stopped():
                mirror.take()
            mirror.finish()
            kernel.sync_file_system(temporary)
    except OSError as error:
        if not any(os.strerror(code) in str(error) for code in (errno.ENOSPC, errno.EDQUOT)):
            raise
        capacity = volume.spec["capacity"]["storage"]
        raise NoRoomError(
            f"the source's files do not fit into {capacity}: create the claim with a larger size"
        ) from None
    if mirror.is_torn:
        raise TornError("a program on the host, or a pod on another node, changed the source during the copy: stop it")
    if not isinstance(copy, layouts.DiskImage):
        copy.grow(provisioned.size_of(volume))
        temporary.rename(provisioned.path_of(volume))
        return
    image = copy.image
    kernel.unmount(temporary)
    temporary.rmdir()
    if provisioned.requires_reservation(volume):
        allowance.reserve(image)
    kernel.sync_file(image)
    image.rename(diskimage.image_at(provisioned.path_of(volume)))

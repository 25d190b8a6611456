"""Expands volumes. A volume that cannot grow keeps working at its present size.

A file system cannot shrink, so an expansion that the disk cannot provide is never started. Errors that cannot be
foreseen are remembered until the next attempt, so that `health` can report them. Reasons contain no measurements of
free space, because each new text would be a write to the control plane. All functions block, and raise OSError.
"""

from __future__ import annotations

import logging
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from steersman import quantity
from steersman_common.volumes.local import ACTUAL_CAPACITY
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.layouts import DiskImage, FileSystemImage, GrowthError, Layout
from steersman_node.volumes.layouts.directory import NO_LIMIT_BYTES
from steersman_node.volumes.margins import margin
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.space.reservations import KeepFree

log = logging.getLogger(__name__)

METADATA_SHARE: Final = 1 / 32768  # of a file system's new size: a generous estimate of what resize2fs writes
_errors: dict[Path, tuple[int, str]] = {}  # by image: the size that the last attempt failed to reach, and why


def grow(volume: PersistentVolume, keep_free: KeepFree) -> None:
    """Expand a volume that is in use to its current capacity, if that is possible."""
    with provisioned.volume_lock(volume):
        if obstacle(volume, keep_free):
            return
        layout = provisioned.layout_of(volume)
        size = NO_LIMIT_BYTES if provisioned.has_no_limit(volume) else provisioned.size_of(volume)
        has_to_grow = _is_too_small(volume)
        with attempt(layout, size):
            layout.grow(size)
        if has_to_grow:
            margin.establish(volume, keep_free)


def obstacle(volume: PersistentVolume, keep_free: KeepFree) -> str:
    """Return why a volume that is smaller than its capacity must not be expanded now, or ""."""
    if not _is_too_small(volume):
        return ""
    layout = provisioned.layout_of(volume)
    size = provisioned.size_of(volume)
    parent = layout.path.parent
    disk = shutil.disk_usage(parent)
    if size > disk.total:
        return f"that is more than the whole file system of {parent}"
    if isinstance(layout, DiskImage) and provisioned.requires_reservation(volume):
        missing_bytes = layout.grown_size(size) - diskimage.allocated(layout.image)
        if disk.free - missing_bytes < max(keep_free(parent), diskimage.MINIMUM_ROOM):
            return f"the disk of {parent} has too little free space to reserve that size"
    if isinstance(layout, FileSystemImage) and disk.free < diskimage.MINIMUM_ROOM + size * METADATA_SHARE:
        return f"the disk of {parent} is full"
    return ""


def _is_too_small(volume: PersistentVolume) -> bool:
    layout = provisioned.layout_of(volume)
    size = provisioned.size_of(volume)
    if isinstance(layout, DiskImage):
        return not layout.holds(size)
    reported = volume.metadata.annotations.get(ACTUAL_CAPACITY)  # a directory has no size of its own
    return reported is not None and quantity.units(reported) < size


@contextmanager
def attempt(layout: Layout, size: int) -> Iterator[None]:
    """Run a block that may grow a volume. If growing fails, remember why instead of raising."""
    try:
        yield
    except GrowthError as error:
        log.warning("cannot expand %s: %s", layout.data, error)
        _errors[layout.data] = size, str(error)


def problem(volume: PersistentVolume, keep_free: KeepFree) -> str:
    """Explain why a volume with data did not get the capacity that it asks for, or return ""."""
    if not _is_too_small(volume):
        return ""
    reason = obstacle(volume, keep_free)
    failed_size, last_error = _errors.get(provisioned.layout_of(volume).data, (0, ""))
    if not reason and failed_size == provisioned.size_of(volume):
        reason = last_error
    if not reason:
        return ""
    return (
        f"The volume cannot be expanded to {volume.spec['capacity']['storage']}: {reason}. It keeps its "
        "present size. Provide more disk space, or lower the claim's request to any size above the present one"
    )

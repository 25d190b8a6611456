"""Decides whether a volume can be expanded. A volume that cannot keeps working at its present size.

A file system cannot shrink, so an expansion that the disk cannot provide is never started. Errors that cannot be
foreseen are remembered until the next attempt, so that `health` can report them. Reasons contain no measurements of
free space, because each new text would be a write to the control plane. All functions block.
"""

from __future__ import annotations

import logging
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from node.volumes import diskimage

log = logging.getLogger(__name__)

METADATA_SHARE: Final = 1 / 32768  # of a file system's new size: a generous estimate of what resize2fs writes
_errors: dict[Path, tuple[int, str]] = {}  # by image: the size that the last attempt failed to reach, and why


def disk_obstacle(parent: Path, size: int) -> str:
    """Return why no volume in a directory can grow to `size` bytes, or "". Raises OSError."""
    return f"that is more than the whole file system of {parent}" if size > shutil.disk_usage(parent).total else ""


def image_obstacle(image: Path, size: int, *, formatted: bool, keep_free: int | None) -> str:
    """Return why an image cannot grow to hold `size` bytes, or "". Raises OSError.

    `keep_free` is what the reservation of a reserved image must leave free, and None for a sparse image.
    """
    if reason := disk_obstacle(image.parent, size):
        return reason
    free = shutil.disk_usage(image).free
    if keep_free is not None:
        missing_bytes = diskimage.grown_size(image, size, formatted=formatted) - image.stat().st_blocks * 512
        if free - missing_bytes < max(keep_free, diskimage.MINIMUM_ROOM):
            return f"the disk of {image.parent} has too little free space to reserve that size"
    if formatted and free < diskimage.MINIMUM_ROOM + size * METADATA_SHARE:
        return f"the disk of {image.parent} is full"
    return ""


@contextmanager
def attempt(image: Path, size: int) -> Iterator[None]:
    """Run a block that may grow an image. If growing fails, remember why instead of raising."""
    try:
        yield
    except diskimage.GrowthError as error:
        log.warning("cannot expand %s: %s", image, error)
        _errors[image] = size, str(error)


def last_error(image: Path, size: int) -> str:
    """Return why an attempt to grow an image to this size has failed, or ""."""
    failed_size, message = _errors.get(image, (0, ""))
    return message if failed_size == size else ""

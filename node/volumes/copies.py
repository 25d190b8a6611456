"""Clones volumes on this host (a claim's `dataSource`).

A clone of a disk image is a point-in-time copy: its file system is frozen during the copy, which blocks its pods'
writes. With reflinks (XFS, Btrfs) that is nearly instant. Plain directories and block volumes cannot be frozen, so stop
their writers before cloning them.

A clone appears when it is complete and synced. `freezing` thaws the original even if the agent is killed meanwhile.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from node.host.commands import run
from node.volumes import archives, diskimage, freezing, staging

COPY: Final = ("cp", "--archive", "--reflink=auto", "--sparse=always")


def copy_image(original: Path, place: Path, image: Path, notes: Path, *, formatted: bool) -> None:
    """Copy a disk image. If it is `formatted`, `place` is the original's mount point. Raises OSError."""
    if formatted:
        diskimage.mount(original, place, 0)
    temporary = image.with_name(f".{image.name}")
    try:
        with freezing.frozen([place], notes) if formatted else flushed(diskimage.attach(original)):
            run(*COPY, str(original), str(temporary))
        run("sync", str(temporary))
    except OSError:
        temporary.unlink(missing_ok=True)  # the partial copy may have filled the disk
        raise
    temporary.rename(image)


def copy_directory(original: Path, fresh: Path) -> None:
    """Copy a directory's contents, with their owners, into a new one. Raises OSError."""
    try:
        try:
            run("env", "LC_ALL=C", *COPY, f"{original}/.", str(fresh))
        except OSError as error:
            if os.strerror(errno.ENAMETOOLONG) not in str(error):
                raise
            run("find", str(fresh), "-mindepth", "1", "-delete")
            with archives.unpacking(fresh) as write, archives.packing(original, in_use=True) as chunks:
                for chunk in chunks:
                    write(chunk)
    except OSError:
        staging.remove(fresh)  # the partial copy may have filled the disk
        raise


@contextmanager
def flushed(device: Path) -> Iterator[None]:
    """Flush a device's cached writes, and keep the device open during the block."""
    handle = os.open(device, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(handle)
        yield
    finally:
        os.close(handle)

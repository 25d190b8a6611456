"""Clones volumes on this host (a claim's `dataSource`).

A copy holds what the original held at one point in time: the file system of an image is frozen while it is copied, so
its pods' writes wait until then. On disks that share blocks between files (XFS, Btrfs) that is no time at all. What has
no file system of its own can't be frozen: directories are copied file by file, and devices as they are. So stop their
writers before copying these.

A copy appears when it is complete. `freezing` thaws the original even if the agent is killed meanwhile.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from node.host.commands import run
from node.volumes import diskimage, freezing

COPY: Final = ("cp", "--archive", "--reflink=auto", "--sparse=always")


def copy_image(original: Path, place: Path, image: Path, notes: Path, *, formatted: bool) -> None:
    """Copy an image. `place` is where the original's files are, if it is `formatted`. Raises OSError."""
    if formatted:
        diskimage.mount(original, place, 0)
    fresh = image.with_name(f".{image.name}")
    try:
        with freezing.frozen([place], notes) if formatted else flushed(diskimage.attach(original)):
            run(*COPY, str(original), str(fresh))
    except OSError:
        fresh.unlink(missing_ok=True)  # it may have filled the disk
        raise
    fresh.rename(image)


def copy_directory(original: Path, fresh: Path) -> None:
    """Copy a directory's contents, with their owners, into a new one. Raises OSError."""
    try:
        run(*COPY, f"{original}/.", str(fresh))
    except OSError:
        shutil.rmtree(fresh, ignore_errors=True)  # it may have filled the disk
        raise


@contextmanager
def flushed(device: Path) -> Iterator[None]:
    handle = os.open(device, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(handle)
        yield
    finally:
        os.close(handle)

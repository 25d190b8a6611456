"""Clones volumes on this host (a claim's `dataSource`).

A copy holds what the original held at one point in time: the file system of an image is frozen while it is copied, so
its pods' writes wait until then. On disks that share blocks between files (XFS, Btrfs) that is no time at all. What has
no file system of its own can't be frozen: directories are copied file by file, and devices as they are. So stop their
writers before copying these.

A copy appears when it is whole. An agent that is killed meanwhile leaves a frozen file system behind; the next one
thaws it before anything else.
"""

from __future__ import annotations

import fcntl
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from node.host.commands import run
from node.volumes import diskimage
from steersman._shared.files import write_atomically

FIFREEZE, FITHAW = 0xC0045877, 0xC0045878  # linux/fs.h
FROZEN: Final = ".frozen-"  # begins the names of notes
COPY: Final = ("cp", "--archive", "--reflink=auto", "--sparse=always")


def copy_image(original: Path, place: Path, image: Path, notes: Path, *, formatted: bool) -> None:
    """Copy an image. `place` is where the original's files are, if it is `formatted`. Raises OSError."""
    if formatted:
        diskimage.mount(original, place, 0)
    fresh = image.with_name(f".{image.name}")
    with _frozen(place, notes) if formatted else _flushed(diskimage.attach(original)):
        run(*COPY, str(original), str(fresh))
    fresh.rename(image)


def copy_directory(original: Path, fresh: Path) -> None:
    """Copy a directory's contents, with their owners, into a new one. Raises OSError."""
    try:
        run(*COPY, f"{original}/.", str(fresh))
    except OSError:
        shutil.rmtree(fresh, ignore_errors=True)  # it may have filled the disk
        raise


@contextmanager
def _frozen(place: Path, notes: Path) -> Iterator[None]:
    """Freeze a file system, with everything written to it flushed to disk."""
    notes.mkdir(parents=True, exist_ok=True)
    note = notes / f"{FROZEN}{place.name}"
    write_atomically(note, str(place))
    _control(place, FIFREEZE)
    try:
        yield
    finally:
        _control(place, FITHAW)
        note.unlink()


def thaw(notes: Path) -> None:
    """Thaw the file systems that an earlier agent froze. `notes` is the directory of notes."""
    for note in notes.glob(f"{FROZEN}*"):
        with suppress(OSError):  # it was not frozen yet, or no longer
            _control(Path(note.read_text()), FITHAW)
        note.unlink()


def _control(place: Path, request: int) -> None:
    handle = os.open(place, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.ioctl(handle, request, 0)
    finally:
        os.close(handle)


@contextmanager
def _flushed(device: Path) -> Iterator[None]:
    handle = os.open(device, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(handle)
        yield
    finally:
        os.close(handle)

"""Copies disk images and directories on this host, for clones and backups. With reflinks (XFS, Btrfs) that is nearly instant.

On XFS, a write to a shared block needs a new block, so a reserved image must share none. Its reflink keeps the freeze
short, and is then replaced by a real copy (`separate`).

A copy stops when its `check` raises, and when the agent dies. The caller deletes a partial copy. All functions block,
and raise OSError.
"""

from __future__ import annotations

import errno
import fcntl
import os
import shutil
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from steersman_common.volumes.archives import environment
from steersman_node.host.commands import run
from steersman_node.volumes.copying import imagedata
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.files import archives

COPY: Final = ("cp", "--archive", "--reflink=auto", "--sparse=always")
ENDS_WITH_AGENT: Final = ("setpriv", "--pdeathsig", "KILL")
FICLONE: Final = 0x40049409  # linux/fs.h
CHECK_S: Final = 0.01  # a fast disk takes tens of megabytes in this time

Check = Callable[[], None]


def copy_image(original: Path, image: Path, check: Check, *, formatted: bool) -> None:
    """Copy a disk image. Without reflinks, the copy is sparse. The file system of a `formatted` image must be frozen."""
    image.touch(mode=0o600, exist_ok=False)
    try:
        with original.open("rb") as source, image.open("r+b") as target:
            fcntl.ioctl(target, FICLONE, source.fileno())
    except OSError:
        os.truncate(image, 0)
        imagedata.copy(original, image, check, formatted=formatted)


def separate(image: Path, check: Check, *, formatted: bool) -> None:
    """Give a new, unused copy its own blocks. If that fails, the copy is incomplete."""
    if not diskimage.shared_extents(image):
        return
    separated = image.with_name(f".{image.name}")  # `staging` deletes this name too
    separated.unlink(missing_ok=True)
    separated.touch(mode=0o600)
    try:
        imagedata.copy(image, separated, check, formatted=formatted)
    finally:
        os.truncate(image, 0)  # XFS would release the blocks of a deleted file only later
        separated.rename(image)


def copy_directory(original: Path, fresh: Path, check: Check) -> None:
    """Copy a directory's contents, with their owners, into a new one."""
    try:
        _copy(f"{original}/.", fresh, check)
    except OSError as error:
        if os.strerror(errno.ENAMETOOLONG) not in str(error):
            raise
        run("find", str(fresh), "-mindepth", "1", "-delete")
        with archives.unpacking(fresh) as write, archives.packing(original, changed=threading.Event()) as chunks:
            for chunk in chunks:
                check()
                write(chunk)


def ending_with_agent(*command: str) -> tuple[str, ...]:
    """Return a command that is killed when the thread that starts it ends."""
    return (*ENDS_WITH_AGENT, *command) if shutil.which(ENDS_WITH_AGENT[0]) else command


def _copy(source: str, target: Path, check: Check) -> None:
    command, errors = ending_with_agent(*COPY, source, str(target)), None
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, env=environment()) as process:
        try:
            while errors is None:
                check()
                with suppress(subprocess.TimeoutExpired):
                    _, errors = process.communicate(timeout=CHECK_S)
        finally:
            process.kill()
    if process.returncode:
        raise OSError(" ".join(errors.decode(errors="replace").split()) or f"cp exited with {process.returncode}")


@contextmanager
def flushed(device: Path) -> Iterator[None]:
    """Flush a device's cached writes, and keep the device open during the block."""
    handle = os.open(device, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(handle)
        yield
    finally:
        os.close(handle)

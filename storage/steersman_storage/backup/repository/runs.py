"""Records the restic processes that this user starts, so that the lock of a killed one can be recognized.

A process ID proves nothing: another host or container may have the same host name, and the member's sandbox hides
other users' processes. So each process inherits a locked file, which the kernel unlocks when the process ends, in any
PID namespace and also by a reboot. While the process runs, the file's modification time is kept current.

A record that cannot be written or read only means that the lock has to expire. That is always so on Windows.
"""

from __future__ import annotations

import os
import socket
import sys
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from steersman.clock import SystemClock
from steersman_common import strictpath

KEEP_S: Final = 7 * 24 * 3600  # longer than the usual time between two backups


class Run(msgspec.Struct, frozen=True):
    """A restic process. Times are seconds since the epoch."""

    repository: str
    hostname: str
    pid: int
    started_at: float
    seen_at: float = 0  # the last time at which it is known to have run
    has_ended: bool = False


def now() -> float:
    return SystemClock().now().timestamp()


def default_directory() -> Path:
    return Path(os.path.expanduser(os.environ.get("XDG_CACHE_HOME") or "~/.cache"), "steersman-restic")  # noqa: PTH111


class Record:
    """The record of a process that is about to start. The process must inherit `descriptors`."""

    def __init__(self, directory: Path | None) -> None:
        self.descriptors: tuple[int, ...] = ()
        self._path = ""
        self._started_at = now()
        if sys.platform != "win32" and directory is not None:
            import fcntl  # noqa: PLC0415 - Windows lacks it

            with suppress(OSError):
                _prepare(directory)
                descriptor, self._path = tempfile.mkstemp(".run", dir=directory)
                try:
                    fcntl.flock(descriptor, fcntl.LOCK_EX)
                except OSError:
                    os.close(descriptor)
                    raise
                self.descriptors = (descriptor,)

    def start(self, repository: str, pid: int) -> None:
        for descriptor in self.descriptors:
            with suppress(OSError):
                os.write(descriptor, msgspec.json.encode(Run(repository, socket.gethostname(), pid, self._started_at)))

    def touch(self) -> None:
        with suppress(OSError):
            os.utime(self._path)

    def close(self, *, may_have_left_lock: bool) -> None:
        if not may_have_left_lock:
            with suppress(OSError):
                os.unlink(self._path)  # noqa: PTH108 - "" must not mean the current directory
        for descriptor in self.descriptors:
            os.close(descriptor)


def _prepare(directory: Path) -> None:
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    for path in directory.iterdir():
        with suppress(FileNotFoundError):
            if now() - path.stat().st_mtime > KEEP_S:
                path.unlink()


def recorded(directory: Path, repository: str) -> Iterator[Run]:
    """The processes that use this repository, or may have left a lock in it."""
    with suppress(OSError):
        for path in directory.glob("*.run"):
            with suppress(OSError, msgspec.MsgspecError), path.open("rb") as file:
                run = msgspec.json.decode(file.read(), type=Run)
                if run.repository == repository:
                    has_ended = _is_unlocked(file.fileno())
                    yield msgspec.structs.replace(run, seen_at=os.fstat(file.fileno()).st_mtime, has_ended=has_ended)


def _is_unlocked(descriptor: int) -> bool:
    if sys.platform != "win32":
        import fcntl  # noqa: PLC0415 - Windows lacks it

        with suppress(BlockingIOError):
            fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
            return True
    return False


def first_seen(directory: Path, lock_id: str) -> float:
    """When this function was first called for a lock. restic gives a lock a new ID whenever it refreshes it."""
    path = directory / f"{lock_id}.seen"
    with suppress(OSError):
        _prepare(directory)
        if not strictpath.exists(path):
            path.touch()
        return path.stat().st_mtime
    return now()

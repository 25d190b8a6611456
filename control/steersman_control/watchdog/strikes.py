"""Counts how often in a row the work on an object did not finish, across restarts of the member.

Work that is interrupted gets a strike at once. A process that dies can record nothing, so the name of the work in
progress is kept in a marker in shared memory, and the next start turns it into a strike. Work that finishes loses its
strike. An object that was in progress by chance when the member was killed is therefore cleared by its next attempt.

The marker is in /dev/shm rather than in the data directory for two reasons: a slow disk must not block the event loop,
and a power failure is no object's fault. Strikes are rare, and are written to the data directory by a thread.
"""

from __future__ import annotations

import fcntl
import hashlib
import logging
import mmap
import os
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from steersman._files import reserve, write_atomically
from steersman.version import VERSION

log = logging.getLogger(__name__)

STRIKES_FILE: Final = "set-aside.json"
SHARED_MEMORY: Final = Path("/dev/shm")  # noqa: S108 - the owner is checked, and links are not followed
MARKER_PREFIX: Final = "steersman-watchdog-"
MARKER_SIZE: Final = 256  # a length byte, then the name
MARKER_KEPT_S: Final = 3600  # the marker of a killed member that never restarted is deleted after this time
MAX_NAMES: Final = 1000  # names with strikes; the oldest are forgotten


class _Saved(msgspec.Struct):
    version: str  # another release tries every object again
    strikes: dict[str, int]


class Strikes:
    """The strikes of one member. Until `open` is called they are kept in memory only."""

    def __init__(self) -> None:
        self.counts: dict[str, int] = {}
        self._marker = mmap.mmap(-1, MARKER_SIZE)
        self._marker_path: Path | None = None
        self._file: Path | None = None
        self._writer = ThreadPoolExecutor(1, "strikes")
        self._saving: Future[None] | None = None

    def open(self, data_dir: Path) -> None:
        """Load the strikes, and add one for the work that was in progress when the previous process died."""
        self._file = data_dir / STRIKES_FILE
        with suppress(OSError, msgspec.DecodeError):
            saved = msgspec.json.decode(self._file.read_bytes(), type=_Saved)
            self.counts = saved.strikes if saved.version == VERSION else {}
        try:
            self._marker_path, self._marker = _open_marker(data_dir)
        except OSError as error:
            log.warning("cannot detect objects that crash this member: %s", error)
            return
        name = self._marker[1 : 1 + self._marker[0]].decode(errors="replace")
        self.leave()
        if name:
            log.warning("the previous process of this member exited while processing: %s", name)
            self.add(name)
            self._wait_until_saved()  # the same work may end this process too

    def close(self) -> None:
        """Delete the marker, when the member stops in an orderly way."""
        self._wait_until_saved()
        if self._marker_path is not None:
            self._marker_path.unlink(missing_ok=True)

    def enter(self, name: bytes) -> None:
        """Mark work as in progress. The name has fewer than MARKER_SIZE bytes."""
        self._marker[1 : 1 + len(name)] = name
        self._marker[0] = len(name)

    def leave(self) -> None:
        self._marker[0] = 0

    def add(self, name: str) -> None:
        self.counts[name] = self.counts.pop(name, 0) + 1
        if len(self.counts) > MAX_NAMES:
            del self.counts[next(iter(self.counts))]
        self._save()

    def clear(self, name: str) -> None:
        if self.counts.pop(name, None) is not None:
            self._save()

    def _save(self) -> None:
        if self._file is not None:
            self._saving = self._writer.submit(_write, self._file, dict(self.counts))

    def _wait_until_saved(self) -> None:
        if self._saving is not None:
            self._saving.result()


def _write(file: Path, counts: dict[str, int]) -> None:
    try:
        if counts:
            write_atomically(file, msgspec.json.encode(_Saved(VERSION, counts)))
        else:
            file.unlink(missing_ok=True)
    except OSError as error:
        log.warning("cannot write %s: %s", file, error)


def _open_marker(data_dir: Path) -> tuple[Path, mmap.mmap]:
    """The marker of a data directory, locked for as long as it is mapped. Raises OSError."""
    identity = hashlib.sha256(os.fsencode(data_dir.resolve())).hexdigest()[:16]
    path = SHARED_MEMORY / f"{MARKER_PREFIX}{identity}"
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    try:
        if os.fstat(descriptor).st_uid != os.geteuid():
            raise PermissionError(f"{path} belongs to another user")
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        reserve(descriptor, MARKER_SIZE)
        os.utime(descriptor)
        _delete_abandoned(os.fstat(descriptor).st_mtime - MARKER_KEPT_S)
        return path, mmap.mmap(descriptor, MARKER_SIZE)  # mmap keeps a duplicate of the descriptor, and so the lock
    finally:
        os.close(descriptor)


def _delete_abandoned(older_than: float) -> None:
    for path in SHARED_MEMORY.glob(f"{MARKER_PREFIX}*"):
        with suppress(OSError):
            descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
            try:
                if os.fstat(descriptor).st_mtime < older_than:
                    # Fails if the marker's member is still running.
                    fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    path.unlink()
            finally:
                os.close(descriptor)

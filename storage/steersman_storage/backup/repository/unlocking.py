"""Reads a repository's locks, and is the only code that removes them. `locks` decides which are dead.

In a directory, the file of each dead lock is deleted. On a server, only `restic unlock` can remove a lock, and it cannot
be told which one. So it runs only if every lock is dead, and no other has appeared while they were read. That leaves
the time that restic needs to start. restic 0.15 and newer count the removed locks, which shows if one was new.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgspec

from steersman_storage.backup.repository import locks, rawfiles, runs
from steersman_storage.backup.repository.errors import BackupError, LockedError, ResticError
from steersman_storage.backup.repository.locks import Lock

READ_TIMEOUT_S: Final = 30.0  # restic retries a lock that it may not read for up to 15 minutes
REMOVED: Final = re.compile(rb"removed (\d+) locks")


@dataclass(frozen=True)
class RepositoryLocks:
    """The locks of one repository.

    Attributes:
        directory: None if the repository is on a server.
        records: the directory of `runs`.
        restic: runs restic with these arguments and this time-out (0: none), and returns its output.
        files: None if only restic can list the locks.
    """

    repository: str
    directory: Path | None
    records: Path
    restic: Callable[[Sequence[str], float], bytes]
    files: rawfiles.RawFiles | None = None

    def make_way(self, *, exclusive: bool) -> None:
        """Remove the dead locks that would keep out a new lock. Raises LockedError for an unreadable lock that lives.

        restic itself reports the other locks.
        """
        present = [self._read(lock_id) for lock_id in sorted(self._ids())]
        if not all(lock.is_readable for lock in present):  # it may have been released meanwhile
            remaining = self._ids()
            present = [lock for lock in present if lock.id in remaining]
        if not any(exclusive or lock.is_exclusive for lock in present):
            return
        own_runs = list(runs.recorded(self.records, self.repository))
        dead = [lock for lock in present if locks.is_dead(lock, own_runs, runs.now())]
        for lock in present:
            if not lock.is_readable and lock not in dead:
                raise self.unreadable_error(lock.id)
        if self.directory is not None:
            for lock in dead:
                with suppress(OSError):  # restic then reports the lock
                    (self.directory / "locks" / lock.id).unlink()
        elif dead == present:
            self._unlock(dead)

    def unreadable_error(self, lock_id: str) -> LockedError:
        return LockedError(
            f"the repository {self.repository} has the lock {lock_id[:8]}, which this user cannot read, so another user "
            "may be writing to it. Repeat the command when that has finished. The lock of a killed process expires "
            "after 30 minutes"
        )

    def forbidden(self) -> list[str]:
        """The locks in a directory that this user has no permission to read. This does not run restic."""
        if self.directory is None:
            return []
        paths = [self.directory / "locks" / lock_id for lock_id in self._ids()]
        return [path.name for path in paths if not os.access(path, os.R_OK) and os.path.lexists(path)]

    def _ids(self) -> set[str]:
        with suppress(OSError):
            if self.files is not None:
                return self.files.ids("locks")
        if self.directory is not None:  # restic reports the error, or creates the directory
            return set()
        return rawfiles.ids_among(self.restic(("list", "locks", "--no-lock"), 0).decode().split())

    def _read(self, lock_id: str) -> Lock:
        if lock_id not in self.forbidden():
            with suppress(ResticError, msgspec.MsgspecError):
                return locks.parse(lock_id, self.restic(("cat", "lock", "--no-lock", lock_id), READ_TIMEOUT_S))
        if self.directory is not None:
            with suppress(OSError):
                return Lock(lock_id, (self.directory / "locks" / lock_id).stat().st_mtime)
        return Lock(lock_id, runs.first_seen(self.records, lock_id))

    def _unlock(self, dead: Sequence[Lock]) -> None:
        # restic sends SIGHUP to the process ID of a lock that has not expired, and another program may have it by now.
        if any(not locks.has_expired(lock, runs.now()) and _may_signal(lock.pid) for lock in dead):
            return
        if self._ids() != {lock.id for lock in dead}:
            return
        flags = [] if all(lock.is_readable for lock in dead) else ["--remove-all"]
        removed = REMOVED.search(self.restic(("unlock", "--no-lock", *flags), 0))
        if removed and int(removed[1]) > len(dead):
            raise BackupError(
                f"another process locked {self.repository} while a dead lock was being removed, and has lost its lock. "
                "Repeat the command when that process has finished"
            )


def _may_signal(pid: int) -> bool:
    if sys.platform == "win32":
        return False
    try:
        os.kill(pid, 0)
    except OSError:
        return False
    return True

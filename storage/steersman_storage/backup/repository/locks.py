"""Decides whether a lock in a repository is dead. Pure functions.

A lock is alive unless one of our own processes left it and has ended (`runs`), or it was not refreshed for 30 minutes.
restic's own rules are not safe. `restic unlock` removes the lock of any process with this host's name that it cannot
signal, such as another user's. restic 0.14 ignores a lock that it cannot read. A prune then deletes the data of a
running backup.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from steersman_storage.backup.repository.runs import Run

EXPIRY_S: Final = 30 * 60  # restic refreshes its lock every 5 minutes
HEARTBEAT_SLACK_S: Final = 2.0  # how long a killed process may have run after it was last seen


class Lock(NamedTuple):
    """A lock. Of an unreadable lock, only the ID and the time are known, and it counts as exclusive."""

    id: str
    refreshed_at: float
    is_readable: bool = False
    is_exclusive: bool = True
    hostname: str = ""
    pid: int = 0


class _LockFile(msgspec.Struct):
    time: dt.datetime
    exclusive: bool = False
    hostname: str = ""
    pid: int = 0


def parse(lock_id: str, content: bytes) -> Lock:
    """Interpret the output of `restic cat lock`. Raises msgspec.MsgspecError."""
    file = msgspec.json.decode(content, type=_LockFile)
    return Lock(lock_id, file.time.timestamp(), True, file.exclusive, file.hostname, file.pid)


def has_expired(lock: Lock, now: float) -> bool:
    return now - lock.refreshed_at > EXPIRY_S


def is_dead(lock: Lock, runs: Sequence[Run], now: float) -> bool:
    if has_expired(lock, now):
        return True
    same_pid = [run for run in runs if (run.hostname, run.pid) == (lock.hostname, lock.pid)]
    if not all(run.has_ended for run in same_pid):
        return False
    return any(run.started_at <= lock.refreshed_at <= run.seen_at + HEARTBEAT_SLACK_S for run in same_pid)

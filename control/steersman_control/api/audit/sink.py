"""The audit log's file.

A thread encodes and writes, so that no request waits for a disk. The queue is bounded. If the disk cannot keep up,
events are dropped instead of stalling the API. They are counted in `steersman_audit_lost`, so alert on that metric if
no event may be lost. Events reach the kernel at once, and the disk when the file is rotated or closed.

Rotation: a file that would exceed its size is renamed with the time (audit-2026-01-02T03-04-05.678.log) and a new one
is started; old ones are removed by count and by age. `-` writes to standard output and rotates nothing.
"""

from __future__ import annotations

import datetime as dt
import logging
import os
import re
import sys
import threading
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import msgspec
from prometheus_client import Counter

from steersman._files import sync
from steersman._wallclock import Alarm
from steersman.clock import Clock

log = logging.getLogger("control.audit")

# Events waiting to be written: a few seconds' worth on a busy member, or about 20 MB at the most detailed levels.
BUFFER_EVENTS: Final = 10_000
MEGABYTE: Final = 1 << 20
TRUST_CLOCK_AFTER_S: Final = 3600.0  # no log is deleted for its age this soon after a start or a clock jump
MANY_BACKUPS: Final = 10  # above this, each rotation without a retention limit logs a warning
STDOUT: Final = "-"

EVENTS = Counter("steersman_audit_events", "Audit events written")
DROPPED_EVENTS = Counter("steersman_audit_lost", "Audit events dropped", ["why"])


@dataclass(frozen=True, slots=True)
class Rotation:
    """The limits for rotating the file and removing old files. 0 disables a limit."""

    max_megabytes: int = 100
    max_backups: int = 0
    max_days: int = 0


class AuditLog:
    """An audit log file. `put` never blocks, and `close` writes the remaining events."""

    def __init__(self, path: str, rotation: Rotation, clock: Clock, limit: int = BUFFER_EVENTS) -> None:
        """Open the audit log. Raises OSError: the file cannot be opened."""
        self._path = Path(path) if path != STDOUT else None
        self._rotation = rotation
        self._clock = clock
        self._alarm = Alarm(clock)
        self._limit = limit
        self._waiting: deque[dict[str, Any]] = deque()
        self._ready = threading.Condition()
        self._closed = False
        self._size = 0
        self._descriptor = self._open()
        self._thread = threading.Thread(target=self._run, name="audit", daemon=True)
        self._thread.start()

    def put(self, event: dict[str, Any]) -> None:
        """Queue an event."""
        with self._ready:
            if len(self._waiting) >= self._limit:
                DROPPED_EVENTS.labels("buffer full").inc()
                return
            self._waiting.append(event)
            if len(self._waiting) == 1:
                self._ready.notify()

    def close(self) -> None:
        """Write the remaining events and stop."""
        with self._ready:
            self._closed = True
            self._ready.notify()
        self._thread.join()

    # --- the thread ---

    def _run(self) -> None:
        while True:
            with self._ready:
                while not self._waiting and not self._closed:
                    self._ready.wait()
                events = list(self._waiting)
                self._waiting.clear()
                ending = self._closed
            if events:
                self._write(events)
            if ending:
                self._close_file(self._descriptor)
                return

    def _write(self, events: list[dict[str, Any]]) -> None:
        """Write events in as few system calls as possible, rotating the file when it is full."""
        lines: list[bytes] = []
        size = 0
        for event in events:
            try:
                line = msgspec.json.encode(event) + b"\n"
            except (msgspec.MsgspecError, TypeError) as error:
                DROPPED_EVENTS.labels("unwritable").inc()
                log.warning("dropped an audit event: %s", error)
                continue
            limit = self._rotation.max_megabytes * MEGABYTE
            if self._path is not None and limit and self._size + size and self._size + size + len(line) > limit:
                self._append(lines)
                lines, size = [], 0
                try:
                    self._rotate()
                except OSError as error:
                    self._size = 0  # keep the open file, and try again when it has grown by the limit once more
                    log.warning("cannot rotate the audit log: %s", error)
            lines.append(line)
            size += len(line)
        self._append(lines)

    def _append(self, lines: list[bytes]) -> None:
        if not lines:
            return
        data = memoryview(b"".join(lines))
        try:
            while data:
                written = os.write(self._descriptor, data)
                self._size += written
                data = data[written:]
        except OSError as error:
            DROPPED_EVENTS.labels("write failed").inc(len(lines))
            log.warning("dropped up to %d audit events: %s", len(lines), error.strerror)
        else:
            EVENTS.inc(len(lines))

    def _open(self) -> int:
        if self._path is None:
            return sys.stdout.fileno()
        self._path.parent.mkdir(parents=True, exist_ok=True)
        descriptor = os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
        self._size = os.fstat(descriptor).st_size
        return descriptor

    def _close_file(self, descriptor: int) -> None:
        if self._path is None:
            return
        try:
            sync(descriptor)
        except OSError as error:
            log.warning("cannot flush the audit log, so its last events may be lost: %s", error.strerror)
        finally:
            os.close(descriptor)

    def _rotate(self) -> None:
        assert self._path is not None
        now = self._clock.now()
        stamp = f"{now:%Y-%m-%dT%H-%M-%S}.{now.microsecond // 1000:03d}"
        backup = self._path.with_name(f"{self._path.stem}-{stamp}{self._path.suffix}")
        number = 0
        while backup.exists():  # the log was rotated twice within a millisecond
            number += 1
            backup = self._path.with_name(f"{self._path.stem}-{stamp}_{number}{self._path.suffix}")
        with suppress(FileNotFoundError):  # another program, such as logrotate, has moved it
            self._path.rename(backup)
        previous, self._descriptor = self._descriptor, self._open()
        self._close_file(previous)
        self._prune_backups(now)

    def _prune_backups(self, now: dt.datetime) -> None:
        """Remove backups that are too many or too old."""
        assert self._path is not None
        pattern = re.compile(
            rf"{re.escape(self._path.stem)}-(\d{{4}}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{{3}})(_\d+)?{re.escape(self._path.suffix)}"
        )
        stamped = [(match[1], path) for path in self._path.parent.iterdir() if (match := pattern.fullmatch(path.name))]
        # Among files with the same timestamp, the one modified last is the newest.
        backups = sorted(stamped, key=lambda backup: (backup[0], backup[1].stat().st_mtime_ns), reverse=True)
        if not self._rotation.max_backups and not self._rotation.max_days and len(backups) > MANY_BACKUPS:
            log.warning(
                "%s has %d rotated audit logs, and they will fill the disk: "
                "archive them, or set --audit-log-maxbackup or --audit-log-maxage",
                self._path.parent,
                len(backups),
            )
        by_age = self._rotation.max_days and self._alarm.steady_s() >= TRUST_CLOCK_AFTER_S
        oldest = f"{now - dt.timedelta(days=self._rotation.max_days):%Y-%m-%dT%H-%M-%S}" if by_age else ""
        for index, (stamp, path) in enumerate(backups):
            if (self._rotation.max_backups and index >= self._rotation.max_backups) or (oldest and stamp < oldest):
                path.unlink(missing_ok=True)

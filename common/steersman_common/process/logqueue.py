"""Writes a server's own log in a thread. Standard error is a file or journald's socket, and a stalled disk blocks both."""

from __future__ import annotations

import logging
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from queue import SimpleQueue
from threading import Thread
from typing import Final

from steersman_common.process.logs import LineFormatter

MAX_QUEUED: Final = 2_000  # records; further ones are dropped and counted
CLOSE_S: Final = 2.0  # how long an exiting server waits for its last records
STDERR: Final = 2


class QueuedHandler(logging.Handler):
    """A log handler that never waits for its file descriptor."""

    def __init__(self, descriptor: int) -> None:
        super().__init__()
        self.setFormatter(LineFormatter())
        self._descriptor = descriptor
        self._records: SimpleQueue[logging.LogRecord | None] = SimpleQueue()
        self._dropped = 0
        self._thread = Thread(target=self._write_records, name="own log", daemon=True)
        self._thread.start()

    def emit(self, record: logging.LogRecord) -> None:
        if self._records.qsize() >= MAX_QUEUED:
            self._dropped += 1
            return
        if self._dropped:
            message = f"dropped {self._dropped} log records while the log could not be written"
            self._records.put(logging.LogRecord(__name__, logging.WARNING, "", 0, message, None, None))
            self._dropped = 0
        with suppress(Exception):  # the thread reports a malformed record
            record.msg, record.args = record.getMessage(), None  # the arguments may change later
        self._records.put(record)

    def close(self) -> None:
        self._records.put(None)
        self._thread.join(CLOSE_S)
        super().close()

    def _write_records(self) -> None:
        while (record := self._records.get()) is not None:
            try:
                # Formatting belongs here too, because a traceback quotes source files.
                line = f"{self.format(record)}\n".encode(errors="backslashreplace")
                while line:
                    line = line[os.write(self._descriptor, line) :]
            except Exception:
                self.handleError(record)


@contextmanager
def logging_in_thread() -> Iterator[None]:
    """Send all log records to standard error through a `QueuedHandler`, until the block ends."""
    root = logging.getLogger()
    previous = root.handlers
    handler = QueuedHandler(STDERR)
    root.handlers = [handler]
    try:
        yield
    finally:
        handler.close()
        root.handlers = previous

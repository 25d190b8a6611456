"""Reads containers' logs without delaying the event loop, however large they are and however many clients read them.

One thread reads, parses and formats for all clients, one block at a time. Clients take turns, and the event loop hands
out each turn. So the thread competes for the GIL for at most one block in each iteration of the loop.

A follower waits for the log writer's notification and never polls.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, NamedTuple

from steersman_node.runtime.interface import LogOptions, NotFound, OutputLost
from steersman_node.runtime.stdio import runs
from steersman_node.runtime.stdio.logfiles import Cursor
from steersman_node.runtime.stdio.loglines import Lines
from steersman_node.runtime.stdio.logs import MAX_FILE_BYTES, MAX_FILES, LogWriter, Loss, loss_marker
from steersman_node.runtime.stdio.logseek import TimeIndex, seek_tail

_KEPT: Final = f"a node keeps the last {MAX_FILES * MAX_FILE_BYTES >> 20} MiB of a container's output"


class _Turn(NamedTuple):
    output: bytes = b""
    must_wait: bool = False  # for the writer
    is_last: bool = False


class LogReader:
    """Reads all logs of this node."""

    def __init__(self, writer: LogWriter) -> None:
        self._writer = writer
        self._index = TimeIndex()
        self._thread = ThreadPoolExecutor(1, "log reader")
        self._turn = asyncio.Lock()

    def close(self) -> None:
        self._thread.shutdown(wait=False)

    async def read(self, path: Path, options: LogOptions) -> AsyncGenerator[bytes, None]:
        """Read a container's log. See Runtime.logs. Raises NotFound: there is no such file and nobody writes it."""
        changed = self._writer.subscribe(str(path)) if options.follow else None
        turns = self._turns(path, options, follow=changed is not None)
        try:
            while True:
                async with self._turn:
                    if changed is not None:
                        changed.clear()
                    turn = await asyncio.wrap_future(self._thread.submit(turns.__next__))
                if turn.output:
                    yield turn.output
                if turn.is_last:
                    return
                if turn.must_wait and changed is not None:
                    await changed.wait()
        finally:
            if changed is not None:
                self._writer.unsubscribe(str(path), changed)
            with suppress(RuntimeError):  # the agent is exiting
                self._thread.submit(turns.close)  # closing a deleted file writes to the disk

    def _turns(self, path: Path, options: LogOptions, *, follow: bool) -> Generator[_Turn, None, None]:
        """Serve one client. This runs in the thread."""
        lines = Lines(options)
        wants_all = options.complete and options.tail_lines is None and options.since is None
        earlier = runs.before(path) if options.all_runs else []

        def has_lost(loss: Loss) -> bool:
            return any(loss_marker(log, loss).exists() for log in (*earlier, path))

        with closing(Cursor(path, earlier)) as cursor:
            misses_start = wants_all and has_lost("expired")
            reports_drops = wants_all or (options.complete and not has_lost("dropped"))
            if not cursor.files and not follow:
                raise NotFound(f"log file {path} not found")
            if options.tail_lines is not None:
                yield from (_Turn() for _ in seek_tail(cursor, lines, options.tail_lines))
            elif options.since is not None:
                yield from (_Turn() for _ in self._index.seek(cursor, lines))
            while True:
                may_grow = follow and self._writer.writing(str(path))
                output, is_at_end = _next_output(cursor, lines)
                if is_at_end and follow and cursor.open_newer():
                    is_at_end = False
                if options.complete and cursor.has_skipped:
                    yield _Turn(output)
                    raise OutputLost(f"the container wrote faster than its log was read, and {_KEPT}")
                if is_at_end and not may_grow:
                    break
                yield _Turn(output, must_wait=is_at_end)
        yield _Turn(output + lines.flush())
        if misses_start:
            raise OutputLost(f"its beginning was rotated away, because {_KEPT}")
        if reports_drops and has_lost("dropped"):
            raise OutputLost("the node could not write a part of it: check the free space on the node's disk")
        yield _Turn(is_last=True)


def _next_output(cursor: Cursor, lines: Lines) -> tuple[bytes, bool]:
    block, is_at_end = cursor.read()
    return lines.feed(block), is_at_end

"""Moves a cursor to where `--since` or `--tail` begins. The functions block, and yield after each block that they read.

A binary search by time would lose lines, because times are out of order once the clock has been set back. So an index
in memory has the newest time in each block. The first request for a file builds it from the records' headers, and
later requests read only the blocks from the first one with a line for them.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from io import FileIO
from typing import NamedTuple

from steersman_node.runtime.stdio import logfiles
from steersman_node.runtime.stdio.logfiles import Cursor
from steersman_node.runtime.stdio.loglines import MAX_JOINED_PARTS, RECORDS, STREAMS, LineCount, Lines

INDEXED_FILES = 64  # the most recently read; a full file's index has about 7 kB
IDENTITY_BYTES = 256  # the times of its first records tell a file from an earlier one with the same inode
MIN_RECORD_BYTES = len("2026-01-02T03:04:05.678901000Z stdout F \n")
LINE_END = re.compile(rb"^[^ \n]* std(?:out|err) F .*\n", re.MULTILINE)


class _Block(NamedTuple):
    """What a reader must know to skip a block. `stdout` and `stderr` are the stream's tags from its last F on."""

    end: int
    newest: bytes
    stdout: bytes
    stderr: bytes


class TimeIndex:
    """The index of one node's logs. Only one thread may use it."""

    def __init__(self) -> None:
        self._files: dict[tuple[int, bytes], list[_Block]] = {}  # least recently used first

    def seek(self, cursor: Cursor, lines: Lines) -> Iterator[None]:
        """Skip the leading blocks in which every record is older than `lines.since`."""
        parts = dict.fromkeys(STREAMS, 0)  # of each stream's unfinished line
        for block in self._walk(cursor):
            if block is None:
                yield
                continue
            if block.newest >= lines.since:
                break
            cursor.offset = block.end
            for stream, tags in zip(STREAMS, (block.stdout, block.stderr), strict=True):
                earlier = 0 if tags.startswith(b"F") else parts[stream]
                parts[stream] = (earlier + tags.count(b"P")) % MAX_JOINED_PARTS
        for stream, count in parts.items():
            if count:
                lines.begin_within_line(stream, count)

    def _walk(self, cursor: Cursor) -> Iterator[_Block | None]:
        """Yield the block at the cursor as the caller advances it, and None after indexing a block."""
        while cursor.files:
            file = cursor.files[0]
            size = logfiles.size_of(file)
            may_grow = len(cursor.files) == 1
            number = 0
            while size - cursor.offset > (logfiles.BLOCK_BYTES if may_grow else 0):
                if number == 0:
                    blocks = self._blocks_of(file)
                if number == len(blocks):
                    data = logfiles.block_after(file, cursor.offset, size)
                    if not data:
                        break
                    blocks.append(_summarize(data, cursor.offset))
                    yield None
                yield blocks[number]
                number += 1
            if may_grow:
                return
            cursor.next_file()

    def _blocks_of(self, file: FileIO) -> list[_Block]:
        identity = logfiles.inode_of(file), os.pread(file.fileno(), IDENTITY_BYTES, 0)
        blocks = self._files[identity] = self._files.pop(identity, [])
        if len(self._files) > INDEXED_FILES:
            del self._files[next(iter(self._files))]
        return blocks


def _summarize(data: bytes, offset: int) -> _Block:
    newest = b""
    tags = dict.fromkeys(STREAMS, b"")
    for records in RECORDS.finditer(data):
        time, stream, ends_line = records.group("time", "stream", "ends_line")
        newest = max(newest, time)
        tags[stream] = ends_line or (tags[stream] + b"P").removesuffix(b"P" * MAX_JOINED_PARTS)
    return _Block(offset + len(data), newest, *tags.values())


def seek_tail(cursor: Cursor, lines: Lines, count: int) -> Iterator[None]:
    """Skip all but the last `count` lines. Unfinished lines count too."""
    ends = {file: logfiles.size_of(file) for file in cursor.files}
    if count <= 0:
        while len(cursor.files) > 1:
            cursor.next_file()
        cursor.offset = ends[cursor.files[0]] if cursor.files else 0
        return
    if count * MIN_RECORD_BYTES >= sum(ends.values()):
        return
    # Go back one more line for each stream, because the stream's earliest line may be incomplete.
    yield from _seek_line_end(cursor, ends, count + len(STREAMS))
    present = LineCount()
    offset = cursor.offset
    for file in cursor.files:
        while block := logfiles.block_after(file, offset, ends[file]):
            present.feed(block)
            offset += len(block)
            yield
        offset = 0
    lines.to_skip = max(0, present.finished - max(0, count - len(present.unfinished)))


def _seek_line_end(cursor: Cursor, ends: dict[FileIO, int], count: int) -> Iterator[None]:
    """Move to the record that ends the line which is `count` lines from the end, if the log has that many."""
    for file, end in reversed(ends.items()):
        for offset, block in logfiles.blocks_before(file, end):
            starts = [match.start() for match in LINE_END.finditer(block)]
            if len(starts) >= count:
                while cursor.files[0] is not file:
                    cursor.next_file()
                cursor.offset = offset + starts[-count]
                return
            count -= len(starts)
            yield

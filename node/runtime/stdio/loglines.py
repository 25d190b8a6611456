"""Turns the records of a log file into the lines that a client asked for. Pure.

A record is "TIME STREAM TAG TEXT". The tag F ends a line, and P marks a part that the stream's next record continues.
A line has the time of its first part. Malformed records, as after a torn write, are skipped.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from node.runtime.interface import LogOptions
from node.runtime.stdio.logs import timestamp

MAX_JOINED_PARTS = 64  # a longer line is split, which limits the memory for it; each part has up to 16 KiB
STREAMS = (b"stdout", b"stderr")

RECORD = re.compile(rb"^([^ \n]*) (stdout|stderr) ([FP]) (.*\n)", re.MULTILINE)
HEADER = re.compile(rb"^([^ \n]* std(?:out|err) [FP]) .*\n", re.MULTILINE)  # a record without its text


@dataclass(slots=True)
class _UnfinishedLine:
    time: bytes
    parts: list[bytes] = field(default_factory=list)


class Lines:
    """Joins, selects and formats the lines of consecutive blocks. The first `to_skip` lines are left out."""

    def __init__(self, options: LogOptions) -> None:
        self.since = timestamp(options.since).encode() if options.since is not None else b""
        self.to_skip = 0
        self._streams = (options.stream.encode(),) if options.stream else STREAMS
        self._timestamps = options.timestamps
        self._unfinished: dict[bytes, _UnfinishedLine] = {}  # by stream

    def begin_within_line(self, stream: bytes, parts: int) -> None:
        """Leave out the rest of a line whose first `parts` records are older than `since`."""
        self._unfinished[stream] = _UnfinishedLine(b"", [b""] * parts)

    def feed(self, block: bytes) -> bytes:
        """Return the output for the lines that end in a block."""
        lines = []
        for time, stream, tag, text in RECORD.findall(block):
            if tag == b"F" and stream not in self._unfinished:
                lines.append((time, stream, text))
                continue
            line = self._unfinished.setdefault(stream, _UnfinishedLine(time))
            line.parts.append(text if tag == b"F" else text[:-1])
            if tag == b"F" or len(line.parts) >= MAX_JOINED_PARTS:
                lines.append(self._finish(stream))
        skipped = min(self.to_skip, len(lines))
        self.to_skip -= skipped
        return self._format(lines[skipped:])

    def flush(self) -> bytes:
        """Return the output for the unfinished lines at the end of the log."""
        return self._format([self._finish(stream) for stream in list(self._unfinished)])

    def _finish(self, stream: bytes) -> tuple[bytes, bytes, bytes]:
        line = self._unfinished.pop(stream)
        return line.time, stream, b"".join(line.parts)

    def _format(self, lines: list[tuple[bytes, bytes, bytes]]) -> bytes:
        output = bytearray()
        for time, stream, text in lines:
            if time >= self.since and stream in self._streams:
                output += time + b" " + text if self._timestamps else text
        return bytes(output)


class LineCount:
    """Counts the lines of consecutive blocks as `Lines` joins them."""

    def __init__(self) -> None:
        self.finished = 0
        self.unfinished: dict[bytes, int] = {}  # the number of parts, by stream

    def feed(self, block: bytes) -> None:
        for _, stream, tag, _ in RECORD.findall(block):
            parts = self.unfinished.pop(stream, 0) + 1
            if tag == b"F" or parts >= MAX_JOINED_PARTS:
                self.finished += 1
            else:
                self.unfinished[stream] = parts

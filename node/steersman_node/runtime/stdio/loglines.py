"""Turns the records of a log file into the lines that a client asked for. Pure.

A record is "TIME STREAM TAG TEXT". The tag F ends a line, and P marks a part that the stream's next record continues.
A line has the time of its first part. Malformed records, as after a torn write, are skipped.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from steersman_node.runtime.interface import LogOptions
from steersman_node.runtime.stdio.logs import timestamp

MAX_JOINED_PARTS = 64  # a longer line is split, which limits the memory for it; each part has up to 16 KiB
STREAMS = (b"stdout", b"stderr")

# The lines of one write have the same header, and handling them together is several times faster.
RECORDS = re.compile(
    rb"""
    ^(?P<header> (?P<time>[^ \n]*) [ ] (?P<stream>stdout|stderr) [ ] (?: (?P<ends_line>F) | P ) [ ] )
    (?P<text> .*\n )
    (?P<more> (?(ends_line) (?: (?P=header) .*\n ){0,255} ) )  # further whole lines; the limit saves memory
    """,
    re.MULTILINE | re.VERBOSE,
)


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
        output = bytearray()
        for records in RECORDS.finditer(block):
            header, time, stream, ends_line, text, more = records.groups()
            if ends_line and stream not in self._unfinished:
                output += self._format(time, stream, text)
            else:
                line = self._unfinished.setdefault(stream, _UnfinishedLine(time))
                line.parts.append(text if ends_line else text[:-1])
                if ends_line or len(line.parts) >= MAX_JOINED_PARTS:
                    output += self._finish(stream)
            while more and self.to_skip:
                more = more.partition(b"\n")[2]
                self.to_skip -= 1
            if more:
                separator = b"\n%s " % time if self._timestamps else b"\n"
                output += self._format(time, stream, more.removeprefix(header).replace(b"\n" + header, separator))
        return bytes(output)

    def flush(self) -> bytes:
        """Return the output for the unfinished lines at the end of the log."""
        return b"".join(self._finish(stream) for stream in list(self._unfinished))

    def _finish(self, stream: bytes) -> bytes:
        line = self._unfinished.pop(stream)
        return self._format(line.time, stream, b"".join(line.parts))

    def _format(self, time: bytes, stream: bytes, text: bytes) -> bytes:
        if self.to_skip:
            self.to_skip -= 1
            return b""
        if time < self.since or stream not in self._streams:
            return b""
        return time + b" " + text if self._timestamps else text


class LineCount:
    """Counts the lines of consecutive blocks as `Lines` joins them."""

    def __init__(self) -> None:
        self.finished = 0
        self.unfinished: dict[bytes, int] = {}  # the number of parts, by stream

    def feed(self, block: bytes) -> None:
        for records in RECORDS.finditer(block):
            stream = records["stream"]
            parts = self.unfinished.pop(stream, 0) + 1
            if records["ends_line"] or parts >= MAX_JOINED_PARTS:
                self.finished += 1 + records["more"].count(b"\n")
            else:
                self.unfinished[stream] = parts

"""Prints containers' logs to standard output, for `logs` and `compose logs`.

A log arrives in frames that can end anywhere. Only whole lines are printed, so that logs that are followed at the same
time do not mix. The bytes are not changed. The only additions are the prefix, and a line break between one log's
unfinished last line and the next log.
"""

from __future__ import annotations

import sys
from collections.abc import AsyncIterator
from typing import Final

from steersman.v1 import streams_pb2 as pb

MAX_HELD_BYTES: Final = 16 << 20  # a longer line is printed in parts, so another log can interrupt it


class LogOutput:
    """The standard output of one command, which several logs may share."""

    def __init__(self) -> None:
        self._unfinished: object | None = None  # the log whose last printed line has no line break yet

    async def copy(self, responses: AsyncIterator[pb.LogsResponse], prefix: str = "") -> None:
        """Print one log. Whatever has arrived is printed, also if the stream fails. Raises ApiError, OSError."""
        held = bytearray()
        try:
            async for response in responses:
                lines, newline, rest = response.data.rpartition(b"\n")
                if newline:
                    complete = bytes(held) + lines + newline
                    held.clear()
                    self._print(responses, complete, prefix.encode())
                held += rest
                if len(held) > MAX_HELD_BYTES:
                    part = bytes(held)
                    held.clear()
                    self._print(responses, part, prefix.encode())
        finally:
            if held:
                self._print(responses, bytes(held), prefix.encode())

    def end_line(self) -> None:
        """Print a line break if the last line has none."""
        if self._unfinished is not None:
            self._unfinished = None
            _write(b"\n")

    def _print(self, log: object, data: bytes, prefix: bytes) -> None:
        continues_line = self._unfinished is log
        if not continues_line:
            self.end_line()
        self._unfinished = None if data.endswith(b"\n") else log
        if prefix:
            data = data[:-1].replace(b"\n", b"\n" + prefix) + data[-1:]
        _write(data if continues_line else prefix + data)


def _write(data: bytes) -> None:
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()

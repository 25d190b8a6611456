"""Length-prefixed frames for talking to child processes: a four-byte length, then the bytes."""

from __future__ import annotations

from typing import IO, Final

LENGTH: Final = 4


def framed(data: bytes) -> bytes:
    """Prefix data with its length."""
    return len(data).to_bytes(LENGTH, "big") + data


def write_frame(stream: IO[bytes], data: bytes) -> None:
    """Write a frame. The caller must flush the stream. Raises OSError."""
    stream.write(len(data).to_bytes(LENGTH, "big"))
    stream.write(data)


def read_frame(stream: IO[bytes]) -> bytes:
    """The next frame. Raises EOFError, OSError."""
    length = stream.read(LENGTH)
    if len(length) < LENGTH:
        raise EOFError
    data = stream.read(size := int.from_bytes(length, "big"))
    if len(data) < size:
        raise EOFError
    return data

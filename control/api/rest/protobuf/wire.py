"""The wire format of protobuf (protobuf.dev, "Encoding"): numbered fields, each an integer or bytes."""

from __future__ import annotations

from collections.abc import Iterator


class MalformedError(ValueError):
    """Bytes that are not the message they should be."""


def fields(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Number and value of each field: an integer, or the bytes of whatever has a length. Raises MalformedError."""
    at, end = 0, len(data)
    while at < end:
        tag, at = _read_varint(data, at)
        number, wire = tag >> 3, tag & 7
        if wire == 0:
            value, at = _read_varint(data, at)
            yield number, value
        elif wire == 2:
            length, at = _read_varint(data, at)
            if at + length > end:
                raise MalformedError("the message is truncated")
            yield number, data[at : at + length]
            at += length
        elif wire in (1, 5):
            width = 8 if wire == 1 else 4
            if at + width > end:
                raise MalformedError("the message is truncated")
            yield number, int.from_bytes(data[at : at + width], "little")
            at += width
        else:
            raise MalformedError(f"unsupported wire type {wire} at byte {at}")


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while shift < 64:
        if at >= len(data):
            raise MalformedError("the message is truncated")
        byte = data[at]
        at += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value & ((1 << 64) - 1), at
        shift += 7
    raise MalformedError("a varint is longer than 64 bits")


def integer(number: int, value: int) -> bytes:
    """A field that holds an integer or a boolean."""
    return _varint(number << 3) + _varint(value & ((1 << 64) - 1))


def double(number: int, value: bytes) -> bytes:
    """A field that holds eight bytes."""
    return _varint(number << 3 | 1) + value


def block(number: int, value: bytes) -> bytes:
    """A field that holds a string, bytes or a message."""
    return _varint(number << 3 | 2) + _varint(len(value)) + value


def _varint(value: int) -> bytes:
    if value < 0x80:
        return bytes((value,))
    out = bytearray()
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)

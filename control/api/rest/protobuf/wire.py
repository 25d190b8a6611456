"""The wire format of protobuf (protobuf.dev, "Encoding"): numbered fields, each an integer or bytes."""

from __future__ import annotations

from collections.abc import Iterator


class MalformedError(ValueError):
    """Bytes that are not the message they should be."""


def fields(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Yield each field's number and value. Length-delimited values are bytes. Raises MalformedError."""
    offset, end = 0, len(data)
    while offset < end:
        tag, offset = _read_varint(data, offset)
        number, wire_type = tag >> 3, tag & 7
        if wire_type == 0:
            value, offset = _read_varint(data, offset)
            yield number, value
        elif wire_type == 2:
            length, offset = _read_varint(data, offset)
            if offset + length > end:
                raise MalformedError("the message is truncated")
            yield number, data[offset : offset + length]
            offset += length
        elif wire_type in (1, 5):
            width = 8 if wire_type == 1 else 4
            if offset + width > end:
                raise MalformedError("the message is truncated")
            yield number, int.from_bytes(data[offset : offset + width], "little")
            offset += width
        else:
            raise MalformedError(f"unsupported wire type {wire_type} at byte {offset}")


def _read_varint(data: bytes, offset: int) -> tuple[int, int]:
    value = shift = 0
    while shift < 64:
        if offset >= len(data):
            raise MalformedError("the message is truncated")
        byte = data[offset]
        offset += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value & ((1 << 64) - 1), offset
        shift += 7
    raise MalformedError("a varint is longer than 64 bits")


def integer(number: int, value: int) -> bytes:
    """Encode a field that holds an integer or a boolean."""
    return _varint(number << 3) + _varint(value & ((1 << 64) - 1))


def double(number: int, value: bytes) -> bytes:
    """Encode a field that holds eight bytes."""
    return _varint(number << 3 | 1) + value


def block(number: int, value: bytes) -> bytes:
    """Encode a field that holds a string, bytes or a message."""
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

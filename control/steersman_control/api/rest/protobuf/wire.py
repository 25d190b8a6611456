"""The wire format of protobuf (protobuf.dev, "Encoding"): numbered fields, each an integer or bytes.

Unlike Kubernetes, the library protobuf 7.37 ignores a field with the wrong wire type. It also needs 380 MiB of memory
for a body of 3 MB, against 30 MiB here.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

_ONE_BYTE: Final = tuple(bytes((value,)) for value in range(0x80))  # the varints of small numbers


class MalformedError(ValueError):
    """Bytes that are not the message they should be."""


def fields(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Yield each field's number and value. Length-delimited values are bytes. Raises MalformedError."""
    offset, end = 0, len(data)
    while offset < end:
        tag = data[offset]
        if tag < 0x80:  # nearly always
            offset += 1
        else:
            tag, offset = _read_varint(data, offset)
        number, wire_type = tag >> 3, tag & 7
        if wire_type == 0:
            value, offset = _read_varint(data, offset)
            yield number, value
        elif wire_type == 2:
            if offset < end and (length := data[offset]) < 0x80:
                offset += 1
            else:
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
    if offset < len(data) and data[offset] < 0x80:
        return data[offset], offset + 1
    if offset + 1 < len(data) and data[offset + 1] < 0x80:  # the length of most messages
        return data[offset] & 0x7F | data[offset + 1] << 7, offset + 2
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


def block_writer(number: int) -> Callable[[bytes], bytes]:
    """Return a faster `block` for one field."""
    tag = _varint(number << 3 | 2)

    def write(value: bytes) -> bytes:
        size = len(value)
        return tag + (_ONE_BYTE[size] if size < 0x80 else _varint(size)) + value

    return write


def _varint(value: int) -> bytes:
    if value < 0x80:
        return _ONE_BYTE[value]
    out = bytearray()
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)

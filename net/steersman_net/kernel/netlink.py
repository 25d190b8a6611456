"""Netlink's framing, for the messages that are too frequent for pyroute2. See netlink(7)."""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator
from typing import Final

HEADER: Final = struct.Struct("=IHHII")  # length, type, flags, sequence number, sender
NLMSG_ERROR, NLMSG_DONE = 2, 3
NLM_F_REQUEST, NLM_F_ACK, NLM_F_DUMP = 0x1, 0x4, 0x300
NLM_F_REPLACE, NLM_F_EXCL, NLM_F_CREATE = 0x100, 0x200, 0x400
NESTED, KIND_MASK = 0x8000, 0x3FFF
READ_SIZE: Final = 1 << 16


def open_socket(protocol: int) -> socket.socket:
    """Open a socket, which stays in the calling thread's network namespace."""
    return socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)


def message(kind: int, flags: int, body: bytes) -> bytes:
    return HEADER.pack(HEADER.size + len(body), kind, flags | NLM_F_REQUEST, 0, 0) + body


def attribute(kind: int, payload: bytes) -> bytes:
    return struct.pack("=HH", 4 + len(payload), kind) + payload + b"\0" * (-len(payload) % 4)


def messages(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and the body of each message."""
    offset = 0
    while offset + HEADER.size <= len(data):
        length, kind = struct.unpack_from("=IH", data, offset)
        if length < HEADER.size:
            return
        yield kind, data[offset + HEADER.size : offset + length]
        offset += (length + 3) & ~3


def attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and the payload of each attribute."""
    offset = 0
    while offset + 4 <= len(data):
        length, kind = struct.unpack_from("=HH", data, offset)
        if length < 4:
            return
        yield kind & KIND_MASK, data[offset + 4 : offset + length]
        offset += (length + 3) & ~3


def check(body: bytes) -> None:
    """Raise OSError, unless the body of an NLMSG_ERROR is an acknowledgement."""
    if code := -struct.unpack_from("=i", body)[0]:
        raise OSError(code, os.strerror(code))


def change(channel: socket.socket, request: bytes) -> None:
    """Send a request that has NLM_F_ACK, and wait for the result. Raises OSError."""
    channel.send(request)
    check(channel.recv(READ_SIZE)[HEADER.size :])

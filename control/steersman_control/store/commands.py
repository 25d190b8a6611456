"""The encoding of the store's Raft log entries: transactions and the time at which they were proposed.

One byte of format version, then MessagePack: an array of the time (milliseconds since the epoch) and the transactions,
each an array of operations (tagged by kind) and its cause. Encoding costs about 1 µs and 30 bytes beside key and value.

Decoding an unknown version raises an error, which stops the member. Skipping the command would make this member's state
differ from that of the members that applied it. Upgrading the member fixes the error.
"""

from __future__ import annotations

import msgspec

from steersman_control.store.interface import StoreError, Txn

# Increment this and control.raft.format.FORMAT when a command's meaning changes. Keep older versions readable.
VERSION = b"\x01"


class CommandError(StoreError):
    """An entry of the log cannot be understood by this version."""


class Command(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One entry of the log."""

    time: int  # milliseconds since the epoch, by the proposer's clock
    txns: tuple[Txn, ...]


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(Command)


def encode(command: Command) -> bytes:
    """Encode a command as the data of a log entry."""
    return VERSION + _encoder.encode(command)


def decode(data: bytes) -> Command:
    """Decode a log entry.

    Raises:
        CommandError: another version wrote it, or it is damaged.
    """
    if data[:1] != VERSION:
        raise CommandError(
            f"the log contains a command of the unsupported version {data[:1].hex() or 'none'}: upgrade this member"
        )
    try:
        return _decoder.decode(memoryview(data)[1:])
    except msgspec.DecodeError as error:
        raise CommandError(f"a command in the log cannot be decoded: {error}") from error


def weight(txn: Txn) -> int:
    """Return an upper estimate of a transaction's size in the log, in bytes."""
    total = 64 + 4 * len(txn.cause.actor)
    for op in txn.ops:
        value = getattr(op, "value", None)
        total += 4 * len(op.key) + 48 + (len(value) if value else 0)
    return total

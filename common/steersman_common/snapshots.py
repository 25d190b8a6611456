"""Saves, reads and verifies snapshot files of a cluster's state.

Layout, integers little-endian: magic, then frames of kind (1 byte), length u32, CRC-32 of the payload u32, payload.

    "STEERSNAPSHOT" and a newline | H SnapshotHeader | C chunk | C chunk | … | T SnapshotTrailer

Header and trailer are the protobuf messages of `cluster.proto`; the chunks are the store's own: a kind, a checksum and
records in MessagePack, each record a key's value at a revision. So there are three checks: a checksum per chunk as it
was made, one per frame, and SHA-256 over all; and the counts of chunks, records, keys and the newest revision must be
those that were announced.

A file under its own name is whole and durable: it is written as NAME.partial, synced, and renamed.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import AsyncIterable, Callable, Iterator
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Any, BinaryIO, Final

import msgspec
from google.protobuf.message import DecodeError

from steersman._files import open_atomically
from steersman.v1 import cluster_pb2 as pb

FORMAT: Final = 1  # raise it when the meaning of the bytes changes, and keep reading the older ones
MAGIC: Final = b"STEERSNAPSHOT\n"
# The mark on the first page of a bbolt file, which etcd's snapshots are, and its offset.
ETCD_MARK, ETCD_MARK_AT = ((0xED0CDAED).to_bytes(4, "little"), 16)
FRAME: Final = struct.Struct("<cII")
HEADER, CHUNK, TRAILER = b"H", b"C", b"T"
# A chunk holds 256 KiB of records, and one record at least: the largest object fits many times.
MAX_FRAME_BYTES: Final = 64 << 20


class SnapshotFileError(Exception):
    """A snapshot is incomplete or corrupt. The message says where, and what to do."""


@dataclass(frozen=True, slots=True)
class Report:
    """The contents of a verified snapshot, in counts."""

    header: pb.SnapshotHeader
    chunks: int
    bytes: int
    records: int
    keys: int
    sealed: int  # of the keys, those whose values are encrypted
    sha256: str


async def save(
    parts: AsyncIterable[pb.SnapshotPart], path: Path, progress: Callable[[int], None] = lambda _: None
) -> pb.SnapshotHeader:
    """Write the parts that `SaveSnapshot` gives to a new file; `progress` is called with the bytes so far.

    Raises:
        SnapshotFileError: the stream ended early, or what arrived is not what was sent.
        OSError: the file exists, or cannot be written.
    """
    if path.exists():  # noqa: ASYNC240 - a look at one name
        raise FileExistsError(f"{path} already exists: choose another name")
    with open_atomically(path, 0o600, durable=True) as file:
        return await _write(parts, file, progress)


async def _write(
    parts: AsyncIterable[pb.SnapshotPart], file: BinaryIO, progress: Callable[[int], None]
) -> pb.SnapshotHeader:
    header: pb.SnapshotHeader | None = None
    digest, count, total = sha256(), 0, 0
    file.write(MAGIC)
    async for part in parts:
        match part.WhichOneof("part"):
            case "header" if header is None:
                header = part.header
                _put(file, HEADER, header.SerializeToString())
            case "chunk" if header is not None:
                chunk = part.chunk
                if chunk.number != count or zlib.crc32(chunk.data) != chunk.crc32:
                    raise SnapshotFileError(f"chunk {count} arrived corrupt or out of order: save the snapshot again")
                digest.update(chunk.data)
                _put(file, CHUNK, chunk.data)
                count, total = count + 1, total + len(chunk.data)
                progress(total)
            case "trailer" if header is not None:
                if part.trailer != pb.SnapshotTrailer(chunks=count, bytes=total, sha256=digest.digest()):
                    raise SnapshotFileError(
                        "the received snapshot does not match its checksum: save the snapshot again"
                    )
                _put(file, TRAILER, part.trailer.SerializeToString())
                return header
            case _:
                raise SnapshotFileError(
                    "the member sent an unknown message: it may be newer than this client, so upgrade steer"
                )
    raise SnapshotFileError("the snapshot stream ended early: save the snapshot again")


def _put(file: BinaryIO, kind: bytes, payload: bytes) -> None:
    file.write(FRAME.pack(kind, len(payload), zlib.crc32(payload)) + payload)


def read(path: Path) -> tuple[pb.SnapshotHeader, Iterator[bytes]]:
    """Read a file's header at once, and its chunks as they are consumed; trust none before all have been read.

    Raises:
        SnapshotFileError: now or while the chunks are taken.
        OSError: the file cannot be read.
    """
    file = path.open("rb")
    try:
        begin = file.read(ETCD_MARK_AT + len(ETCD_MARK))
        if begin.endswith(ETCD_MARK) and len(begin) == ETCD_MARK_AT + len(ETCD_MARK):
            raise SnapshotFileError(
                f"{path} is an etcd snapshot: verify it with `etcdctl snapshot status {path}`, and restore it with "
                "`etcdctl snapshot restore`"
            )
        if not begin.startswith(MAGIC):
            raise SnapshotFileError(f"{path} is not a snapshot: its file signature is wrong")
        file.seek(len(MAGIC))
        kind, payload = _frame(path, file)
        if kind != HEADER:
            raise _damaged(path, file, "its header is missing")
        header = _message(path, file, pb.SnapshotHeader(), payload)
        if header.format != FORMAT:
            raise SnapshotFileError(
                f"{path} has format {header.format}, but this version reads format {FORMAT}: upgrade Steersman"
            )
    except BaseException:
        file.close()
        raise
    return header, _chunks(path, file)


def _chunks(path: Path, file: BinaryIO) -> Iterator[bytes]:
    digest, count, total = sha256(), 0, 0
    with file:
        while True:
            kind, payload = _frame(path, file)
            if kind == TRAILER:
                break
            if kind != CHUNK:
                raise _damaged(path, file, f"it has a frame of unknown kind {kind!r}")
            digest.update(payload)
            count, total = count + 1, total + len(payload)
            yield payload
        found = pb.SnapshotTrailer(chunks=count, bytes=total, sha256=digest.digest())
        if _message(path, file, pb.SnapshotTrailer(), payload) != found:
            raise _damaged(path, file, "its chunks do not match the checksum in its trailer")
        if file.read(1):
            raise _damaged(path, file, "it has extra data after its trailer")


def verify(path: Path) -> Report:
    """Read a file from end to end and verify its checksums and counts.

    Raises:
        SnapshotFileError, OSError.
    """
    header, chunks = read(path)
    digest, count, total, records, newest = sha256(), 0, 0, 0, 0
    living: dict[str, bool] = {}  # key -> whether its newest value is encrypted
    for data in chunks:
        digest.update(data)
        count, total = count + 1, total + len(data)
        if zlib.crc32(data[5:]).to_bytes(4, "big") != data[1:5]:
            raise SnapshotFileError(
                f"{path}: chunk {count - 1} was already corrupt when it was saved: save another snapshot"
            )
        try:
            content: Any = msgspec.msgpack.decode(data[5:])
        except msgspec.DecodeError as error:
            raise SnapshotFileError(f"{path}: chunk {count - 1} cannot be decoded: {error}") from None
        if data[:1] != b"R":
            continue
        for key, value, _created, revision, deleted, *_ in content:
            records += 1
            newest = max(newest, revision)
            if deleted:
                living.pop(key, None)
            else:
                living[key] = value.startswith(b"\0st")  # documents begin with "{"
    for what, announced, found in (
        ("records", header.records, records),
        ("keys", header.keys, len(living)),
    ):
        if announced != found:
            raise SnapshotFileError(
                f"{path} should have {announced} {what} according to its header, but has {found}: save another snapshot"
            )
    if newest > header.revision or (header.revision > header.compacted and newest != header.revision):
        raise SnapshotFileError(
            f"{path} is marked as revision {header.revision}, but its newest change has revision {newest}"
        )
    return Report(header, count, total, records, len(living), sum(living.values()), digest.hexdigest())


def _frame(path: Path, file: BinaryIO) -> tuple[bytes, bytes]:
    head = file.read(FRAME.size)
    if len(head) < FRAME.size:
        raise _damaged(path, file, "it is truncated")
    kind, length, checksum = FRAME.unpack(head)
    payload = file.read(length) if length <= MAX_FRAME_BYTES else b""
    if len(payload) != length or zlib.crc32(payload) != checksum:
        raise _damaged(path, file, "a checksum does not match, or it is truncated")
    return kind, payload


def _message(path: Path, file: BinaryIO, into: Any, payload: bytes) -> Any:
    try:
        into.ParseFromString(payload)
    except DecodeError:
        raise _damaged(path, file, "a frame cannot be decoded") from None
    return into


def _damaged(path: Path, file: BinaryIO, what: str) -> SnapshotFileError:
    return SnapshotFileError(f"{path} is corrupt before byte {file.tell()}: {what}; use another snapshot")

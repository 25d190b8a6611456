"""Saves a snapshot of a cluster's state to a file.

Only `save` and its error are public. The functions that read and verify a file serve `steer` and the members.

Layout, integers little-endian: magic, then frames of kind (1 byte), length u32, CRC-32 of the payload u32, payload.

    "STEERSNAPSHOT" and a newline | H SnapshotHeader | C chunk | C chunk | … | T SnapshotTrailer

The header and trailer are protobuf messages from `cluster.proto`. Chunks are in the store's format: a kind, a checksum
and MessagePack records. Each record is a key's value at a revision.

Verification checks the store's checksum of each chunk, the checksum of each frame, and a SHA-256 of all chunks. The
counts of chunks, records and keys, and the newest revision, must also match the header and trailer.

A snapshot is written to a temporary file, synced and renamed, so a file with the final name is complete and durable.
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
# The magic number of bbolt, which is etcd's snapshot format, and its offset.
ETCD_MARK, ETCD_MARK_AT = ((0xED0CDAED).to_bytes(4, "little"), 16)
FRAME: Final = struct.Struct("<cII")
HEADER, CHUNK, TRAILER = b"H", b"C", b"T"
# A chunk holds 256 KiB of records, or one larger record. This limit is many times the largest object.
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
    sealed: int  # the number of keys with encrypted values
    sha256: str


async def save(
    parts: AsyncIterable[pb.SnapshotPart],
    path: Path,
    progress: Callable[[int], None] = lambda _: None,
) -> pb.SnapshotHeader:
    """Write the stream of `AsyncClient.snapshot_parts` to a new file. `progress` is called with the number of bytes so far.

    Raises:
        SnapshotFileError: the stream ended early or is corrupt.
        OSError: the file exists, or cannot be written.
    """
    if path.exists():  # noqa: ASYNC240 - a single stat call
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
                _write_frame(file, HEADER, header.SerializeToString())
            case "chunk" if header is not None:
                chunk = part.chunk
                if chunk.number != count or zlib.crc32(chunk.data) != chunk.crc32:
                    raise SnapshotFileError(f"chunk {count} arrived corrupt or out of order: save the snapshot again")
                digest.update(chunk.data)
                _write_frame(file, CHUNK, chunk.data)
                count, total = count + 1, total + len(chunk.data)
                progress(total)
            case "trailer" if header is not None:
                if part.trailer != pb.SnapshotTrailer(chunks=count, bytes=total, sha256=digest.digest()):
                    raise SnapshotFileError(
                        "the received snapshot does not match its checksum: save the snapshot again"
                    )
                _write_frame(file, TRAILER, part.trailer.SerializeToString())
                return header
            case _:
                raise SnapshotFileError(
                    "the member sent an unknown message: it may be newer than this client, so upgrade steer"
                )
    raise SnapshotFileError("the snapshot stream ended early: save the snapshot again")


def _write_frame(file: BinaryIO, kind: bytes, payload: bytes) -> None:
    file.write(FRAME.pack(kind, len(payload), zlib.crc32(payload)) + payload)


def read(path: Path) -> tuple[pb.SnapshotHeader, Iterator[bytes]]:
    """Return a snapshot's header and a lazy iterator of its chunks. Do not trust any chunk until the iterator ends.

    Raises:
        SnapshotFileError: the file is invalid. The iterator can also raise this.
        OSError: the file cannot be read.
    """
    file = path.open("rb")
    try:
        prefix = file.read(ETCD_MARK_AT + len(ETCD_MARK))
        if prefix.endswith(ETCD_MARK) and len(prefix) == ETCD_MARK_AT + len(ETCD_MARK):
            raise SnapshotFileError(
                f"{path} is an etcd snapshot: verify it with `etcdctl snapshot status {path}`, and restore it with "
                "`etcdctl snapshot restore`"
            )
        if not prefix.startswith(MAGIC):
            raise SnapshotFileError(f"{path} is not a snapshot: its file signature is wrong")
        file.seek(len(MAGIC))
        kind, payload = _read_frame(path, file)
        if kind != HEADER:
            raise _corruption_error(path, file, "its header is missing")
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
            kind, payload = _read_frame(path, file)
            if kind == TRAILER:
                break
            if kind != CHUNK:
                raise _corruption_error(path, file, f"it has a frame of unknown kind {kind!r}")
            digest.update(payload)
            count, total = count + 1, total + len(payload)
            yield payload
        actual = pb.SnapshotTrailer(chunks=count, bytes=total, sha256=digest.digest())
        if _message(path, file, pb.SnapshotTrailer(), payload) != actual:
            raise _corruption_error(path, file, "its chunks do not match the checksum in its trailer")
        if file.read(1):
            raise _corruption_error(path, file, "it has extra data after its trailer")


def verify(path: Path) -> Report:
    """Read a file from end to end and verify its checksums and counts.

    Raises:
        SnapshotFileError, OSError.
    """
    header, chunks = read(path)
    digest, count, total, records, newest = sha256(), 0, 0, 0, 0
    live_keys: dict[str, bool] = {}  # key -> whether its newest value is encrypted
    for data in chunks:
        digest.update(data)
        count, total = count + 1, total + len(data)
        # A chunk is one byte for its kind ("R" for records), a four-byte CRC-32, and the payload.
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
                live_keys.pop(key, None)
            else:
                live_keys[key] = value.startswith(b"\0st")  # documents begin with "{"
    for noun, expected, actual in (
        ("records", header.records, records),
        ("keys", header.keys, len(live_keys)),
    ):
        if expected != actual:
            raise SnapshotFileError(
                f"{path} should have {expected} {noun} according to its header, but has {actual}: save another snapshot"
            )
    if newest > header.revision or (header.revision > header.compacted and newest != header.revision):
        raise SnapshotFileError(
            f"{path} is marked as revision {header.revision}, but its newest change has revision {newest}"
        )
    return Report(header, count, total, records, len(live_keys), sum(live_keys.values()), digest.hexdigest())


def _read_frame(path: Path, file: BinaryIO) -> tuple[bytes, bytes]:
    head = file.read(FRAME.size)
    if len(head) < FRAME.size:
        raise _corruption_error(path, file, "it is truncated")
    kind, length, checksum = FRAME.unpack(head)
    payload = file.read(length) if length <= MAX_FRAME_BYTES else b""
    if len(payload) != length or zlib.crc32(payload) != checksum:
        raise _corruption_error(path, file, "a checksum does not match, or it is truncated")
    return kind, payload


def _message(path: Path, file: BinaryIO, into: Any, payload: bytes) -> Any:
    try:
        into.ParseFromString(payload)
    except DecodeError:
        raise _corruption_error(path, file, "a frame cannot be decoded") from None
    return into


def _corruption_error(path: Path, file: BinaryIO, problem: str) -> SnapshotFileError:
    return SnapshotFileError(f"{path} is corrupt before byte {file.tell()}: {problem}; use another snapshot")

"""Snapshot files. Each is written under a temporary name, and renamed once it is complete and synced.

A file named `snapshot-INDEX-TERM` is therefore always complete. Temporary files that a crash left behind are removed.
Layout, all integers little-endian:

    magic "STSNAP01" | frame(meta as JSON) | frame(chunk)... | end marker | number of chunks
    frame: length u32 | CRC-32 of the bytes u32 | bytes

The file `room-for-snapshot` reserves space for the next snapshot, which is written into it. The log can therefore be
compacted even on a full disk.

A snapshot from the leader is copied byte for byte to `incoming-INDEX-TERM`, so an interrupted transfer can resume.

By default, a member writes a new snapshot after 100,000 entries, or 64 MiB of log, or half the size of the last
snapshot if that is more. A small host or a quiet member writes it earlier, because the log is also held in memory.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterable, Iterator
from contextlib import closing
from threading import Lock

import msgspec

from steersman_control.raft.files import File, Files
from steersman_control.raft.interface import LogDamagedError
from steersman_control.raft.messages import SnapshotMeta

MAGIC = b"STSNAP01"
FRAME = struct.Struct("<II")
END_LENGTH = 0xFFFF_FFFF  # this length marks the last frame, whose CRC field holds the number of chunks
WRITE_BYTES = 1 << 20  # chunks are gathered up to this much before they are written
RESERVE_FILE = "room-for-snapshot"


class SnapshotStore:
    """The snapshots in a directory."""

    def __init__(self, files: Files) -> None:
        self._files = files
        self._room_lock = Lock()  # the log thread creates the reserve file, and the snapshot thread consumes it

    def newest(self) -> SnapshotMeta | None:
        """The meta of the newest snapshot; None when there is none. Raises LogDamagedError."""
        names = [name for name in self._files.names() if name.startswith("snapshot-")]
        return self._read_meta(max(names)) if names else None

    def write(self, meta: SnapshotMeta, chunks: Iterable[bytes]) -> int:
        """Write a snapshot durably; return its size in bytes. Raises OSError."""
        temporary = f"writing-{meta.index:020d}-{meta.term:020d}"
        self._files.remove(temporary)
        with self._room_lock:
            reserved = RESERVE_FILE in self._files.names()
            if reserved:
                self._files.rename(RESERVE_FILE, temporary)
        try:
            size = self._write(temporary, meta, chunks)
            self._files.rename(temporary, _name("snapshot", meta))
        except BaseException:
            if reserved:
                with self._room_lock:
                    # Keep the reserved space, because the next snapshot may be smaller.
                    self._files.rename(temporary, RESERVE_FILE)
            else:
                self._files.remove(temporary)
            raise
        self._files.sync_folder()
        return size

    def chunks(self, meta: SnapshotMeta) -> Iterator[bytes]:
        """Yield a snapshot's chunks. Raises LogDamagedError at the first sign of corruption."""
        return self._chunks(_name("snapshot", meta))

    def open(self, meta: SnapshotMeta) -> File:
        """Open a snapshot's file for sending. Raises FileNotFoundError if a newer snapshot has replaced it."""
        return self._files.open(_name("snapshot", meta), create=False)

    def remove_before(self, meta: SnapshotMeta) -> None:
        """Remove the snapshots and partial transfers that are older than `meta`."""
        for name in self._files.names():
            kind, _, rest = name.partition("-")
            if kind in ("snapshot", "incoming") and rest < _name("", meta)[1:]:
                self._files.remove(name)

    def reserve_space(self, log_bytes: int) -> bool:
        """Reserve the size of the newest snapshot plus `log_bytes`, and return whether the disk had the space."""
        with self._room_lock:
            newest = [name for name in self._files.names() if name.startswith("snapshot-")][-1:]
            size = log_bytes
            for name in newest:
                with closing(self._files.open(name)) as file:
                    size += file.size()
            with closing(self._files.open(RESERVE_FILE)) as file:
                before = file.size()
                try:
                    file.reserve(size)
                except OSError:
                    file.truncate(before)
                    return False
        return True

    def clean(self) -> None:
        """Remove the partly written snapshots that a crash left behind."""
        for name in self._files.names():
            if name.startswith("writing-"):
                self._files.remove(name)

    def incoming_size(self, meta: SnapshotMeta) -> int:
        """How much of a snapshot has arrived so far."""
        name = _name("incoming", meta)
        if name not in self._files.names():
            return 0
        with closing(self._files.open(name)) as file:
            return file.size()

    def receive(self, meta: SnapshotMeta, offset: int, data: bytes) -> None:
        """Add bytes of the leader's file at `offset`. Raises OSError."""
        with closing(self._files.open(_name("incoming", meta))) as file:
            file.write(offset, data)

    def check_incoming(self, meta: SnapshotMeta) -> None:
        """Verify and sync a received snapshot. If it is damaged, remove it and raise LogDamagedError."""
        name = _name("incoming", meta)
        try:
            if self._read_meta(name) != meta:
                raise LogDamagedError(
                    f"{self._files.describe(name)} does not match the snapshot that the leader announced"
                )
            for _ in self._chunks(name):
                pass
        except LogDamagedError:
            self._files.remove(name)
            raise
        with closing(self._files.open(name)) as file:
            file.sync()

    def accept(self, meta: SnapshotMeta) -> None:
        """Durably rename a verified incoming snapshot to its final name."""
        self._files.rename(_name("incoming", meta), _name("snapshot", meta))
        self._files.sync_folder()

    def _write(self, name: str, meta: SnapshotMeta, chunks: Iterable[bytes]) -> int:
        with closing(self._files.open(name)) as file:
            encoded = _encode_meta(meta)
            pending, offset, count = bytearray(MAGIC), 0, 0
            pending += FRAME.pack(len(encoded), zlib.crc32(encoded)) + encoded
            for chunk in chunks:
                pending += FRAME.pack(len(chunk), zlib.crc32(chunk))
                pending += chunk
                count += 1
                if len(pending) >= WRITE_BYTES:
                    file.write(offset, bytes(pending))
                    offset += len(pending)
                    pending.clear()
            pending += FRAME.pack(END_LENGTH, count)
            file.write(offset, bytes(pending))
            size = offset + len(pending)
            file.truncate(size)
            file.sync()
            return size

    def _read_meta(self, name: str) -> SnapshotMeta:
        with closing(self._files.open(name, create=False)) as file:
            if file.read(0, len(MAGIC)) != MAGIC:
                raise self._damage_error(name, 0, "the file header is invalid")
            encoded, _ = self._frame(name, file, len(MAGIC))
        try:
            return msgspec.json.decode(encoded, type=SnapshotMeta)
        except msgspec.DecodeError as error:
            raise self._damage_error(name, len(MAGIC), str(error)) from error

    def _chunks(self, name: str) -> Iterator[bytes]:
        with closing(self._files.open(name, create=False)) as file:
            _, offset = self._frame(name, file, len(MAGIC))
            count = 0
            while True:
                header = file.read(offset, FRAME.size)
                if len(header) < FRAME.size:
                    raise self._damage_error(name, offset, "the file is truncated")
                length, number = FRAME.unpack(header)
                if length == END_LENGTH:
                    if number != count:
                        raise self._damage_error(name, offset, f"it has {count} chunks instead of {number}")
                    return
                chunk, offset = self._frame(name, file, offset)
                count += 1
                yield chunk

    def _frame(self, name: str, file: File, offset: int) -> tuple[bytes, int]:
        header = file.read(offset, FRAME.size)
        if len(header) == FRAME.size:
            length, checksum = FRAME.unpack(header)
            data = file.read(offset + FRAME.size, min(length, file.size()))
            if len(data) == length and zlib.crc32(data) == checksum:
                return data, offset + FRAME.size + length
        raise self._damage_error(name, offset, "a checksum does not match")

    def _damage_error(self, name: str, offset: int, reason: str) -> LogDamagedError:
        return LogDamagedError(
            f"snapshot {self._files.describe(name)} is damaged at byte {offset}: {reason}. If the other members are "
            "healthy, stop this member, move its raft directory aside, remove it from the cluster and add it again."
        )


def _name(prefix: str, meta: SnapshotMeta) -> str:
    return f"{prefix}-{meta.index:020d}-{meta.term:020d}"


def _encode_meta(meta: SnapshotMeta) -> bytes:
    membership = msgspec.Raw(meta.membership.encode())
    return msgspec.json.encode({"index": meta.index, "term": meta.term, "membership": membership})

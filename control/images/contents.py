"""Content-addressed blobs, stored as files in the member's data directory.

    sha256/HEX       whole and checked
    arriving/ID      uploads in progress; removed when the member starts

A file is renamed into place, once its bytes are on the disk and have the expected digest. Nothing here runs
long on the event loop: reading, writing and hashing happen in threads, a piece at a time.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import re
import shutil
from collections.abc import AsyncIterator, Collection
from pathlib import Path
from typing import Final

from steersman._files import sync_directory
from steersman.clock import Clock, Entropy

CHUNK_BYTES: Final = 256 << 10  # bytes: TLS encrypts one in a fraction of a millisecond
RESERVE: Final = 1 << 30  # bytes of the disk that stay free: the member's log is on it
YOUNG_S: Final = 3600.0  # contents arrive before the name that keeps them, and may wait this long for it

_DIGEST = re.compile(r"sha256:[0-9a-f]{64}")


class ContentError(Exception):
    """Contents can't be accepted; the message says why."""


class RegistryFullError(ContentError):
    """The registry is full, or the disk is."""


class DigestError(ContentError):
    """The bytes do not have the expected digest."""


def is_digest(text: str) -> bool:
    """Whether it is a digest that contents here can have."""
    return _DIGEST.fullmatch(text) is not None


class Contents:
    """The files of one member.

    Args:
        limit: bytes that they may take together.
    """

    def __init__(self, folder: Path, limit: int, clock: Clock, entropy: Entropy) -> None:
        self._whole, self._arriving = folder / "sha256", folder / "arriving"
        self._limit = limit
        self._clock = clock
        self._entropy = entropy
        self._sizes: dict[str, int] | None = None  # digest -> bytes; read from the disk when first needed
        self._scanning = asyncio.Lock()
        self._coming: dict[str, Arrival] = {}

    async def _known(self) -> dict[str, int]:
        async with self._scanning:  # a second scan would delete the uploads that began after the first
            if self._sizes is None:
                self._sizes = await asyncio.to_thread(self._scan)
        return self._sizes

    def _scan(self) -> dict[str, int]:
        self._whole.mkdir(parents=True, exist_ok=True)
        shutil.rmtree(self._arriving, ignore_errors=True)
        self._arriving.mkdir()
        return {f"sha256:{entry.name}": entry.stat().st_size for entry in os.scandir(self._whole)}

    def _path(self, digest: str) -> Path:
        return self._whole / digest.removeprefix("sha256:")

    async def size(self, digest: str) -> int | None:
        """How many bytes contents have; None: they are not here."""
        return (await self._known()).get(digest)

    async def used(self) -> int:
        """Bytes that all contents take, also those still being uploaded."""
        return sum((await self._known()).values()) + sum(arrival.size for arrival in self._coming.values())

    async def read(self, digest: str, offset: int = 0) -> AsyncIterator[bytes]:
        """Contents that are here, from `offset` on. Raises FileNotFoundError."""
        file = await asyncio.to_thread(self._path(digest).open, "rb")
        try:
            await asyncio.to_thread(file.seek, offset)
            while piece := await asyncio.to_thread(file.read, CHUNK_BYTES):
                yield piece
        finally:
            file.close()

    async def whole(self, digest: str) -> bytes:
        """Contents that are here and small: a manifest. Raises FileNotFoundError."""
        return await asyncio.to_thread(self._path(digest).read_bytes)

    # --- arriving ---

    async def arrival(self, expected: int = 0) -> Arrival:
        """Begin to take contents, `expected` bytes if that is known. Raises NoRoomError."""
        await self._known()
        await self.check_room(expected)
        arrival = Arrival(self, self._arriving / self._entropy.token(24))
        self._coming[arrival.id] = arrival
        return arrival

    def arriving(self, identity: str) -> Arrival | None:
        """An upload in progress, by its id."""
        return self._coming.get(identity)

    async def check_room(self, more: int) -> None:
        """Check the available space. Raises NoRoomError unless there is room for this many more bytes."""
        used = await self.used()
        if used + more > self._limit:
            raise RegistryFullError(
                f"the cluster's image registry is full: {_gib(used)} of {_gib(self._limit)} GiB are used, and "
                f"{_gib(more)} GiB more are needed. Delete images with `steer image remove`, or raise "
                "`--image-storage` on the members"
            )
        free = shutil.disk_usage(self._whole).free
        if free - more < RESERVE:
            raise RegistryFullError(
                f"the disk of this member is nearly full: the remaining {_gib(free)} GiB are reserved for the Raft log"
            )

    def arrived(self, arrival: Arrival, digest: str) -> None:
        """Move uploaded contents into place. Runs in a thread."""
        arrival.path.replace(self._path(digest))
        sync_directory(self._whole)

    def end_arrival(self, arrival: Arrival, digest: str = "") -> None:
        """Record the end of an upload, which either stored contents under their digest or stored nothing."""
        self._coming.pop(arrival.id, None)
        if digest and self._sizes is not None:
            self._sizes[digest] = arrival.size

    async def sweep(self, kept: Collection[str]) -> int:
        """Remove contents that are not in `kept`, except recent ones; return the bytes freed."""
        known = await self._known()
        unused = [digest for digest in known if digest not in kept]
        removed = await asyncio.to_thread(self._remove_old, unused)
        return sum(known.pop(digest, 0) for digest in removed)

    def _remove_old(self, digests: list[str]) -> list[str]:
        before = self._clock.now().timestamp() - YOUNG_S
        removed = []
        for digest in digests:
            path = self._path(digest)
            try:
                if path.stat().st_mtime < before:
                    path.unlink()
                    removed.append(digest)
            except FileNotFoundError:
                removed.append(digest)
        return removed

    async def remove(self, digests: Collection[str]) -> None:
        """Remove contents that are needed no longer, whatever their age."""
        known = await self._known()
        for digest in digests:
            if known.pop(digest, None) is not None:
                await asyncio.to_thread(self._path(digest).unlink, missing_ok=True)

    async def touch(self, digest: str) -> None:
        """Contents that are here are about to be used again: they count as new."""
        await asyncio.to_thread(os.utime, self._path(digest))


class Arrival:
    """An upload in progress: `add` its pieces, then `finish`, or `give_up`."""

    def __init__(self, contents: Contents, path: Path) -> None:
        self._contents = contents
        self.path = path
        self.id = path.name
        self.size = 0
        self._hash = hashlib.sha256()
        self._file = path.open("wb")
        self._checked = 0

    async def add(self, piece: bytes) -> None:
        """Take the next bytes. Raises NoRoomError."""
        if self.size + len(piece) > self._checked:
            await self._contents.check_room(len(piece))
            self._checked = self.size + (64 << 20)
        await asyncio.to_thread(self._write, piece)
        self.size += len(piece)

    def _write(self, piece: bytes) -> None:
        self._hash.update(piece)
        self._file.write(piece)

    async def finish(self, digest: str = "") -> str:
        """Complete the upload and return its digest. Raises DigestError if that is not the expected one."""
        found = f"sha256:{self._hash.hexdigest()}"
        if digest and found != digest:
            await self.give_up()
            raise DigestError(f"digest mismatch: the content has the digest {found}, not {digest}")
        try:
            await asyncio.to_thread(self._keep, found)
        except BaseException:
            await self.give_up()
            raise
        self._contents.end_arrival(self, found)
        return found

    def _keep(self, digest: str) -> None:
        self._file.flush()
        os.fdatasync(self._file.fileno())
        self._file.close()
        self._contents.arrived(self, digest)

    async def give_up(self) -> None:
        """Discard the upload."""
        self._file.close()
        self.path.unlink(missing_ok=True)
        self._contents.end_arrival(self)


def _gib(size: int) -> str:
    return f"{size / (1 << 30):.1f}"

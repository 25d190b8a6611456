"""Content-addressed blobs, stored as files in the member's data directory.

    sha256/HEX       complete and verified blobs
    arriving/ID      uploads in progress; removed when they are abandoned, and when the member starts

A file is renamed into place, once its bytes are on the disk and have the expected digest. Nothing here runs
long on the event loop: reading, writing and hashing happen in threads, a piece at a time.
"""

from __future__ import annotations

import asyncio
import hashlib
import io
import os
import re
import shutil
from collections.abc import AsyncIterator, Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final, ParamSpec, TypeVar

from steersman._files import sync_data, sync_directory
from steersman.clock import Clock, Entropy
from steersman_common.volumes.room import GetFloor, no_floor

CHUNK_BYTES: Final = 256 << 10  # TLS encrypts a chunk of this size in a fraction of a millisecond
RESERVE: Final = 1 << 30  # bytes to keep free for the Raft log, which is on the same disk
CHECK_BYTES: Final = 4 << 20  # how much an upload writes between two checks of the free space
YOUNG_S: Final = 3600.0  # grace period for unreferenced blobs, which are uploaded before their tag
ABANDONED_S: Final = 3600.0  # an upload that receives nothing for this long is discarded

_DIGEST = re.compile(r"sha256:[0-9a-f]{64}")

# Not the event loop's own threads: on a stalled disk, a few pushes would take all of those, and API requests need them.
_THREADS: Final = ThreadPoolExecutor(thread_name_prefix="images")

P = ParamSpec("P")
T = TypeVar("T")


class ContentError(Exception):
    """A blob was rejected. The message says why."""


class RegistryFullError(ContentError):
    """The registry, a namespace's quota or the disk is full. `shortfall` is the bytes to free, or 0 if that is no help."""

    def __init__(self, message: str, shortfall: int = 0) -> None:
        super().__init__(message)
        self.shortfall = shortfall


class QuotaError(RegistryFullError):
    """A namespace's quota is full."""


class DigestError(ContentError):
    """The bytes do not have the expected digest."""


def is_digest(text: str) -> bool:
    """Whether the text is a well-formed SHA-256 digest."""
    return _DIGEST.fullmatch(text) is not None


class Contents:
    """The blob store of one member. `limit` is its maximum total size in bytes, and `floor` is what it leaves free."""

    def __init__(self, folder: Path, limit: int, clock: Clock, entropy: Entropy, floor: GetFloor = no_floor) -> None:
        self._floor = floor
        self._blob_dir, self._upload_dir = folder / "sha256", folder / "arriving"
        self._limit = limit
        self._clock = clock
        self._entropy = entropy
        self._sizes: dict[str, int] | None = None  # digest -> bytes; read from the disk when first needed
        self._scanning = asyncio.Lock()
        self._uploads: dict[str, Upload] = {}

    async def _load_sizes(self) -> dict[str, int]:
        async with self._scanning:  # a second scan would delete the uploads that began after the first
            if self._sizes is None:
                self._sizes = await _on_disk(self._scan)
        return self._sizes

    def _scan(self) -> dict[str, int]:
        self._blob_dir.mkdir(parents=True, exist_ok=True)
        shutil.rmtree(self._upload_dir, ignore_errors=True)
        self._upload_dir.mkdir()
        return {f"sha256:{entry.name}": entry.stat().st_size for entry in os.scandir(self._blob_dir)}

    def _path(self, digest: str) -> Path:
        return self._blob_dir / digest.removeprefix("sha256:")

    async def size(self, digest: str) -> int | None:
        """Return a blob's size in bytes, or None if this member does not have it."""
        return (await self._load_sizes()).get(digest)

    async def used(self) -> int:
        """Return the total size of all blobs in bytes, including uploads in progress."""
        return sum((await self._load_sizes()).values()) + sum(upload.size for upload in self._uploads.values())

    async def capacity(self) -> int:
        """Return the most that the blobs can take in bytes: the limit, or less on a small disk."""
        return min(self._limit, await self.used() + max(0, await self._free_bytes() - RESERVE))

    async def _free_bytes(self) -> int:
        return (await _on_disk(shutil.disk_usage, self._blob_dir)).free

    async def read(self, digest: str, offset: int = 0) -> AsyncIterator[bytes]:
        """Stream a blob, starting at `offset`. Raises FileNotFoundError."""
        file = await _on_disk(self._path(digest).open, "rb")
        try:
            await _on_disk(file.seek, offset)
            while piece := await _on_disk(file.read, CHUNK_BYTES):
                yield piece
        finally:
            file.close()

    async def whole(self, digest: str) -> bytes:
        """Read a small blob, such as a manifest, into memory. Raises FileNotFoundError."""
        return await _on_disk(self._path(digest).read_bytes)

    # --- uploads ---

    async def start_upload(self, expected: int = 0, namespace: str = "") -> Upload:
        """Start an upload of `expected` bytes (0 if unknown). Raises RegistryFullError."""
        await self._load_sizes()
        upload = Upload(self, self._upload_dir / self._entropy.token(24), self._clock, namespace)
        self._uploads[upload.id] = upload  # before waiting for the disk, so that the quotas count it
        try:
            await self.check_room(expected)
            await upload.create_file()
        except BaseException:
            await upload.abort()
            raise
        return upload

    def find_upload(self, identity: str) -> Upload | None:
        """Return the upload in progress with this ID, or None."""
        return self._uploads.get(identity)

    def uploads_of(self, namespace: str) -> list[Upload]:
        """Return a namespace's uploads in progress."""
        return [upload for upload in self._uploads.values() if upload.namespace == namespace]

    async def discard_abandoned(self) -> None:
        """Discard the uploads of interrupted pushes. Each holds a file descriptor, and counts towards the limit."""
        for upload in list(self._uploads.values()):
            if self._clock.monotonic() - upload.active_at > ABANDONED_S:
                await upload.abort()

    async def check_room(self, needed_bytes: int) -> None:
        """Raise RegistryFullError unless there is space for `needed_bytes` additional bytes."""
        used = await self.used()
        free = await self._free_bytes()
        floor = await self._floor()
        shortfall = needed_bytes - min(self._limit - used, free - RESERVE)
        if floor:
            shortfall = max(shortfall, needed_bytes - floor.spare_bytes(self._blob_dir))
        if used + needed_bytes > self._limit:
            raise RegistryFullError(
                f"the cluster's image registry is full: {_gib(used)} of {_gib(self._limit)} GiB are used, and "
                f"{_gib(needed_bytes)} GiB more are needed. Delete images with `steer image remove`, or raise "
                "`--image-storage` on the members",
                shortfall,
            )
        if free - needed_bytes < RESERVE:
            raise RegistryFullError(
                f"the disk of this member is nearly full: the remaining {_gib(free)} GiB are reserved for the Raft log",
                shortfall,
            )
        if floor and (problem := floor.problem(self._blob_dir, needed_bytes)):
            raise RegistryFullError(f"{problem}, for example with `steer image remove`", shortfall)

    def commit_upload(self, upload: Upload, digest: str) -> None:
        """Move an uploaded blob into place. Runs in a thread."""
        upload.path.replace(self._path(digest))
        sync_directory(self._blob_dir)

    def end_upload(self, upload: Upload, digest: str = "") -> None:
        """Record the end of an upload. `digest` is empty if no blob was stored."""
        self._uploads.pop(upload.id, None)
        if digest and self._sizes is not None:
            self._sizes[digest] = upload.size

    async def sweep(self, kept: Collection[str]) -> int:
        """Remove the blobs that are not in `kept`, except recent blobs. Return the bytes freed."""
        known = await self._load_sizes()
        unused = [digest for digest in known if digest not in kept]
        removed = await _on_disk(self._remove_old, unused)
        return sum(known.pop(digest, 0) for digest in removed)

    def _remove_old(self, digests: list[str]) -> list[str]:
        now = self._clock.now().timestamp()
        removed = []
        for digest in digests:
            path = self._path(digest)
            try:
                age_s = now - path.stat().st_mtime
                if age_s < -YOUNG_S:  # a wrong clock has dated it
                    os.utime(path)
                elif age_s > YOUNG_S:
                    path.unlink()
                    removed.append(digest)
            except FileNotFoundError:
                removed.append(digest)
        return removed

    async def remove(self, digests: Collection[str]) -> None:
        """Remove these blobs, regardless of their age."""
        known = await self._load_sizes()
        for digest in digests:
            if known.pop(digest, None) is not None:
                await _on_disk(self._path(digest).unlink, missing_ok=True)

    async def touch(self, digest: str) -> None:
        """Reset the age of a blob that is about to be reused, so that `sweep` keeps it."""
        await _on_disk(os.utime, self._path(digest))


class Upload:
    """A blob upload in progress. Call `add` for each chunk, and then `finish` or `abort`."""

    def __init__(self, contents: Contents, path: Path, clock: Clock, namespace: str) -> None:
        self.namespace = namespace
        self._contents = contents
        self._clock = clock
        self.active_at = clock.monotonic()
        self.path = path
        self.id = path.name
        self.size = 0
        self._hash = hashlib.sha256()
        self._file: BinaryIO = io.BytesIO()  # until `create_file`
        self._space_checked_until = 0

    async def create_file(self) -> None:
        self._file = await _on_disk(lambda: self.path.open("wb"))

    async def add(self, piece: bytes) -> None:
        """Append a chunk. Raises ContentError."""
        if self._file.closed:
            raise ContentError("the upload has ended or expired: start it again")
        self.active_at = self._clock.monotonic()
        if self.size + len(piece) > self._space_checked_until:
            await self._contents.check_room(len(piece))
            self._space_checked_until = self.size + CHECK_BYTES
        await _on_disk(self._write, piece)
        self.size += len(piece)

    def _write(self, piece: bytes) -> None:
        self._hash.update(piece)
        self._file.write(piece)

    async def finish(self, digest: str = "") -> str:
        """Complete the upload and return its digest. Raises DigestError if that is not the expected one."""
        self.active_at = self._clock.monotonic()
        actual_digest = f"sha256:{self._hash.hexdigest()}"
        if digest and actual_digest != digest:
            await self.abort()
            raise DigestError(f"digest mismatch: the content has the digest {actual_digest}, not {digest}")
        try:
            await _on_disk(self._commit, actual_digest)
        except BaseException:
            await self.abort()
            raise
        self._contents.end_upload(self, actual_digest)
        return actual_digest

    def _commit(self, digest: str) -> None:
        self._file.flush()
        sync_data(self._file.fileno())
        self._file.close()
        self._contents.commit_upload(self, digest)

    async def abort(self) -> None:
        """Discard the upload."""
        self._contents.end_upload(self)
        await asyncio.shield(_on_disk(self._discard))

    def _discard(self) -> None:
        self._file.close()
        self.path.unlink(missing_ok=True)


async def _on_disk(function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
    return await asyncio.get_running_loop().run_in_executor(_THREADS, partial(function, *args, **kwargs))


def _gib(size: int) -> str:
    return f"{size / (1 << 30):.1f}"

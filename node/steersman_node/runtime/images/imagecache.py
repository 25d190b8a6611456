"""A directory of blobs and manifests that all nodes on one machine share, so that each is downloaded once.

    blobs/ALGORITHM-HEX      complete content; its modification time says when it was last used
    partial/ALGORITHM-HEX    a download; whoever holds its flock appends to it

Nodes may be in different PID and mount namespaces, so nothing but flock and rename coordinates them. The kernel releases the
lock of a node that is killed, and the next node continues the download. Content is verified every time it is used.

The cache never fails a pull: when it is full, unwritable or stuck, the content comes straight from the registry. It does
not authorize anything either. The caller must first resolve the image at the registry.
"""

from __future__ import annotations

import fcntl
import hashlib
import logging
import os
import shutil
import time
from collections.abc import Callable, Generator, Iterable
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, TypeAlias

from steersman_common.images.errors import RegistryError
from steersman_common.images.manifests import digest_of, hasher
from steersman_common.images.transport import CHUNK_BYTES

log = logging.getLogger("node.runtime.images.pull")

DEFAULT_LIMIT_BYTES = 10 << 30
RESERVE_BYTES = 1 << 30  # disk space to keep free, in addition to the space for unpacking the blob
UNPACKED_FACTOR = 4  # disk space per byte of a blob: the cached file, containerd's copy and the unpacked files
POLL_S = 0.05  # the polling interval for a lock that another node holds
STALL_S = 45.0  # stop waiting for another node's download after this long without progress

Download: TypeAlias = Callable[[int], Iterable[bytes]]  # the content from an offset on


class _BypassError(Exception):
    """Some content cannot be cached; the message says why."""


class ImageCache:
    """The cache in one directory. Calls block."""

    def __init__(self, directory: Path, limit_bytes: int = DEFAULT_LIMIT_BYTES) -> None:
        self._directory = directory
        self._blobs, self._partial = directory / "blobs", directory / "partial"
        self._limit_bytes = limit_bytes
        self.keep_free: Callable[[Path], int] = lambda _directory: 0  # the floor of its disk, in bytes

    def read(
        self, digest: str, size: int, offset: int, download: Download, cancelled: Callable[[], bool]
    ) -> Generator[bytes, None, None]:
        """Yield content from `offset` on, downloading it only if no node has done so. `size` may be an estimate.

        Raises:
            RegistryError: the download failed, or does not match the digest.
        """
        hasher(digest)  # validate the digest, because it becomes a file name
        try:
            with self._complete(digest) or self._fill(digest, size, download, cancelled) as file:
                file.seek(offset)
                while chunk := file.read(CHUNK_BYTES):
                    offset += len(chunk)
                    yield chunk
            return
        except (OSError, _BypassError) as error:
            log.warning("skipping the image cache %s for %s: %s", self._directory, digest, error)
        yield from download(offset)

    def _complete(self, digest: str) -> BinaryIO | None:
        """Return the verified content, if it is there. An open file stays readable when another node evicts it."""
        path = self._blobs / _file_name(digest)
        try:
            file = path.open("rb")
        except FileNotFoundError:
            return None
        try:
            if digest_of(_hash(file, digest)) == digest:
                with suppress(OSError):  # a read-only cache is still good for reading
                    os.utime(file.fileno())
                return file
            log.warning("%s is corrupted, downloading it again", path)
            if _is_at(file, path):
                path.unlink(missing_ok=True)
        except BaseException:
            file.close()
            raise
        file.close()
        return None

    def _fill(self, digest: str, size: int, download: Download, cancelled: Callable[[], bool]) -> BinaryIO:
        """Download the content, or wait for the node that is downloading it."""
        if size > self._limit_bytes:
            raise _BypassError(f"its size of {size} bytes exceeds the cache's size limit")
        for directory in (self._directory, self._blobs, self._partial):
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)  # it holds private images
        path = self._partial / _file_name(digest)
        while True:
            with path.open("a+b") as partial:
                _lock(partial, cancelled)
                is_current = _is_at(partial, path)  # False if the previous holder finished or abandoned the download
                if (file := self._complete(digest)) is not None:
                    if is_current:
                        path.unlink()
                    return file
                if is_current:
                    return self._download(partial, path, digest, size, download)

    def _download(self, partial: BinaryIO, path: Path, digest: str, size: int, download: Download) -> BinaryIO:
        try:
            self._make_room(size - os.fstat(partial.fileno()).st_size)
            resumed = os.fstat(partial.fileno()).st_size > 0
            received = _append(partial, digest, download)
            if received != digest and resumed:  # what an earlier download left was damaged
                partial.truncate(0)
                received = _append(partial, digest, download)
            if received != digest:
                path.unlink()
                raise RegistryError(f"digest mismatch: expected {digest}, received {received}")
            file = path.open("rb")
        except (OSError, _BypassError):
            path.unlink(missing_ok=True)
            raise
        with suppress(OSError):  # the open file serves this pull in any case
            path.rename(self._blobs / path.name)
            self._make_room(0, needed=False)  # concurrent downloads may together have exceeded the limit
        return file

    def _make_room(self, size: int, *, needed: bool = True) -> None:
        """Evict the least recently used entries until `size` more bytes fit into the limit and onto the disk."""
        entries = []
        for path in (*self._blobs.iterdir(), *self._partial.iterdir()):
            with suppress(FileNotFoundError):
                status = path.stat()
                entries.append((status.st_mtime_ns, status.st_size, path))
        used = sum(entry_size for _, entry_size, _ in entries)
        excess = used + size - self._limit_bytes
        if needed:
            reserve = max(RESERVE_BYTES, self.keep_free(self._directory))
            excess = max(excess, reserve + UNPACKED_FACTOR * size - shutil.disk_usage(self._directory).free)
        if excess > used and needed:
            raise _BypassError("the cache's disk is nearly full")
        for _, entry_size, path in sorted(entries):
            if excess <= 0:
                return
            if self._evict(path):
                excess -= entry_size

    def _evict(self, path: Path) -> bool:
        """Remove an entry, unless it is a download in progress."""
        try:
            with path.open("rb") as file:
                if path.parent == self._partial:
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                if _is_at(file, path):
                    path.unlink()
        except BlockingIOError:
            return False
        except FileNotFoundError:
            pass
        return True


def _file_name(digest: str) -> str:
    return digest.replace(":", "-")


def _is_at(file: BinaryIO, path: Path) -> bool:
    """Whether a path still names an open file."""
    try:
        return os.path.samestat(os.fstat(file.fileno()), path.stat())
    except FileNotFoundError:
        return False


def _hash(file: BinaryIO, digest: str) -> hashlib._Hash:
    hashed = hasher(digest)
    file.seek(0)
    while chunk := file.read(CHUNK_BYTES):
        hashed.update(chunk)
    return hashed


def _append(partial: BinaryIO, digest: str, download: Download) -> str:
    """Resume a partial download, and return the digest of the whole file."""
    hashed = _hash(partial, digest)
    for chunk in download(partial.tell()):
        partial.write(chunk)
        partial.flush()
        hashed.update(chunk)
    return digest_of(hashed)


def _lock(partial: BinaryIO, cancelled: Callable[[], bool]) -> None:
    """Take a download's lock, waiting for as long as its holder makes progress."""
    size, stalled_s = -1, 0.0
    while True:
        with suppress(BlockingIOError):
            fcntl.flock(partial, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        if cancelled():
            raise RegistryError("the pull was cancelled")
        before, size = size, os.fstat(partial.fileno()).st_size
        stalled_s = stalled_s + POLL_S if size == before else 0.0
        if stalled_s > STALL_S:
            raise _BypassError(f"another node's download has made no progress for {STALL_S:.0f}s")
        time.sleep(POLL_S)

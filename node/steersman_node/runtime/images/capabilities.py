"""Restores the capabilities that hard-linked programs lose when containerd unpacks a layer.

containerd sets the owner again for each link, which clears the capabilities, and GNU tar does not repeat them in a link's
entry. The repair reads the layer a second time, but only as far as its last hard-linked program.
"""

from __future__ import annotations

import asyncio
import io
import logging
import os
import stat
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

import grpc.aio

from steersman_node.host.isolation import in_thread
from steersman_node.runtime.client import Containerd
from steersman_node.runtime.containerd import content_pb2, types_pb2
from steersman_node.runtime.images.rebase import upper_directory

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

log = logging.getLogger(__name__)

ATTRIBUTE: Final = "security.capability"
READ_TIMEOUT_S: Final = 600.0


class _Chunks(io.RawIOBase):
    """A file that reads from a function, which returns b"" at the end."""

    def __init__(self, next_chunk: Callable[[], bytes]) -> None:
        self._next_chunk = next_chunk
        self._chunk = io.BytesIO()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        if count := self._chunk.readinto(buffer):
            return count
        self._chunk = io.BytesIO(self._next_chunk())
        return self._chunk.readinto(buffer)


async def restore(client: Containerd, digest: str, snapshot: types_pb2.Mount) -> None:
    """Repair a snapshot that is not committed yet, so nothing else can change its files. Raises AioRpcError."""
    root = upper_directory(snapshot)
    try:
        if programs := await in_thread(_linked_programs, root):
            await _repair(client, digest, root, programs)
    except (OSError, ValueError) as error:
        log.warning("hard-linked files of layer %s may have lost their capabilities: %s", digest, error)


async def _repair(client: Containerd, digest: str, root: Path, programs: Mapping[str, os.stat_result]) -> None:
    loop = asyncio.get_running_loop()
    request = content_pb2.ReadContentRequest(digest=digest)
    call = client.content.Read(request, metadata=client.metadata, timeout=READ_TIMEOUT_S)

    async def receive() -> bytes:
        part = await call.read()
        return b"" if part is grpc.aio.EOF else bytes(part.data)

    layer = _Chunks(lambda: asyncio.run_coroutine_threadsafe(receive(), loop).result(READ_TIMEOUT_S))
    try:
        await in_thread(_copy_capabilities, io.BufferedReader(layer), root, programs)
    finally:
        call.cancel()


def _linked_programs(root: Path) -> dict[str, os.stat_result]:
    """Find the executables with several links, by their names in the layer. No symbolic link is followed."""
    programs = {}
    for directory, _, names in os.walk(root):
        for name in names:
            status = os.lstat(f"{directory}/{name}")
            if stat.S_ISREG(status.st_mode) and status.st_nlink > 1 and status.st_mode & 0o111:
                programs[str(Path(directory, name).relative_to(root))] = status
    return programs


def _copy_capabilities(layer: io.BufferedReader, root: Path, programs: Mapping[str, os.stat_result]) -> None:
    """Give each program the capabilities of the entry that has its contents."""
    import tarfile  # noqa: PLC0415 - only pulls need it

    from steersman_common.images.compression import decompressing  # noqa: PLC0415 - likewise

    remaining = {status.st_ino for status in programs.values()}
    try:
        with decompressing(layer) as plain, tarfile.open(fileobj=plain, mode="r|", encoding="utf-8") as archive:
            while remaining and (entry := archive.next()):
                archive.members.clear()  # type: ignore[attr-defined]  # a layer may have millions of files
                name = os.path.normpath(f"/{entry.name}").lstrip("/")
                status = programs.get(name)
                if status is None or not entry.isreg() or entry.size != status.st_size:
                    continue
                remaining.discard(status.st_ino)
                if value := entry.pax_headers.get(f"SCHILY.xattr.{ATTRIBUTE}"):
                    os.setxattr(root / name, ATTRIBUTE, value.encode(errors="surrogateescape"), follow_symlinks=False)
    except tarfile.TarError as error:
        raise ValueError(str(error)) from error

"""Finds out whether a volume has the files of a backup. The data ID cannot tell, because it survives writes.

Names, link targets and contents count. Owners, modes and times do not, because mounting a volume can change them.
"""

from __future__ import annotations

import asyncio
import hashlib
import tarfile
from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from types import SimpleNamespace
from typing import IO, Final, cast

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_storage.backup.contents.extraction import name_of
from steersman_storage.volumes import transfer
from steersman_storage.volumes.orphaned import VolumeError

CHANGED: Final = "its files have changed since the backup"


async def check_same_files(
    client: AsyncClient, node: str, volume: Document, saved_archive: Generator[bytes, None, None]
) -> None:
    """Read a volume without pausing its pods. Raises VolumeError at the first difference, ApiError, BackupError."""
    loop = asyncio.get_running_loop()
    async with transfer.exported(client, node, [volume], unused=True) as export:
        archive = export.next_archive()

        async def receive() -> bytes:
            return await anext(archive, b"")

        def compare() -> None:
            with closing(saved_archive) as chunks:
                saved = set(_files(lambda: next(chunks, b"")))  # layers do not keep the order of the files
            for file in _files(lambda: asyncio.run_coroutine_threadsafe(receive(), loop).result()):
                if file not in saved:
                    raise VolumeError(CHANGED)
                saved.remove(file)
            if saved:
                raise VolumeError(CHANGED)

        await asyncio.to_thread(compare)


def _files(next_chunk: Callable[[], bytes]) -> Iterator[bytes]:
    """Yield a hash of each file of an archive."""
    stream = cast("IO[bytes]", SimpleNamespace(read=lambda _size: next_chunk()))  # tarfile buffers any excess
    try:
        with tarfile.open(fileobj=stream, mode="r|") as archive:
            while entry := archive.next():
                archive.members.clear()  # type: ignore[attr-defined]  # a volume may have millions of files
                digest = hashlib.sha256(ascii((name_of(entry), entry.isdir(), entry.linkname, entry.size)).encode())
                if entry.isfile() and (file := archive.extractfile(entry)):
                    while piece := file.read(transfer.CHUNK):
                        digest.update(piece)
                if entry.name != "./lost+found":  # only disk images have it
                    yield digest.digest()
    except tarfile.TarError as error:
        raise VolumeError(f"its files cannot be compared with the backup: {error}") from None
    while next_chunk():  # the checksum is verified at the end
        pass

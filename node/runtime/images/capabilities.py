"""Restores the capabilities that hard-linked programs lose when containerd unpacks a layer.

containerd sets the owner again for each link, which clears the capabilities, and GNU tar does not repeat them in a link's
entry. The repair reads the layer a second time. Most base images have hard links, so it covers only an image's VOLUMEs.
"""

from __future__ import annotations

import asyncio
import logging
import os
import stat
import tempfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import IO, Final

from node.runtime.client import Containerd
from node.runtime.containerd import content_pb2, types_pb2
from node.runtime.images.rebase import upper_directory

log = logging.getLogger(__name__)

ATTRIBUTE: Final = "security.capability"
READ_TIMEOUT_S: Final = 600.0


async def restore(client: Containerd, digest: str, snapshot: types_pb2.Mount, volumes: Iterable[str]) -> None:
    """Repair a snapshot that is not committed yet, so nothing else can change its files. Raises AioRpcError."""
    root = upper_directory(snapshot)
    try:
        if programs := await asyncio.to_thread(_linked_programs, root, volumes):
            with tempfile.TemporaryFile(dir=root.parent) as layer:
                request = content_pb2.ReadContentRequest(digest=digest)
                async for part in client.content.Read(request, metadata=client.metadata, timeout=READ_TIMEOUT_S):
                    await asyncio.to_thread(layer.write, part.data)
                await asyncio.to_thread(_copy_capabilities, layer, programs)
    except (OSError, ValueError) as error:
        log.warning("hard-linked files of layer %s may have lost their capabilities: %s", digest, error)


def _linked_programs(root: Path, volumes: Iterable[str]) -> dict[str, Path]:
    """Find the executables with several links, by their names in the layer. No symbolic link is followed."""
    root, programs = root.resolve(), {}
    for top in {root / _relative(volume) for volume in volumes}:
        if os.path.realpath(top) != str(top):
            continue
        for directory, _, names in os.walk(top):
            for path in (Path(directory, name) for name in names):
                status = path.lstat()
                if stat.S_ISREG(status.st_mode) and status.st_nlink > 1 and status.st_mode & 0o111:
                    programs[str(path.relative_to(root))] = path
    return programs


def _copy_capabilities(layer: IO[bytes], programs: Mapping[str, Path]) -> None:
    import tarfile  # noqa: PLC0415 - seldom needed

    from steersman_common.images.packing import unpacked  # noqa: PLC0415 - loads zstandard

    layer.seek(0)
    values: dict[str, str] = {}
    try:
        with unpacked(layer) as plain, tarfile.open(fileobj=plain, mode="r:", encoding="utf-8") as archive:
            for entry in archive:
                inherited = values.get(_relative(entry.linkname), "") if entry.islnk() else ""
                values[_relative(entry.name)] = entry.pax_headers.get(f"SCHILY.xattr.{ATTRIBUTE}", inherited)
    except tarfile.TarError as error:
        raise ValueError(str(error)) from error
    for name, path in programs.items():
        if value := values.get(name):
            os.setxattr(path, ATTRIBUTE, value.encode(errors="surrogateescape"), follow_symlinks=False)


def _relative(name: str) -> str:
    return os.path.normpath(f"/{name}").lstrip("/")

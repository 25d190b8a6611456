"""Copies files to and from containers with the rules of `docker cp`. The containers must have `tar`."""

from __future__ import annotations

import asyncio
import io
import shutil
import tarfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from steersman import streams
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_common.process.scratch import scratch_directory


async def copy_in(client: AsyncClient, pod: str, source: Path, target: str, *, contents: bool, owners: bool) -> None:
    """Copy a file or directory into a container. With `contents`, copy its entries. Raises ApiError, OSError."""
    if contents:
        await _run(client, pod, ["mkdir", "-p", target])
    for path in await asyncio.to_thread(lambda: sorted(source.iterdir())) if contents else [source]:
        await streams.copy_to(client, pod, path, target, preserve=owners)


async def copy_out(client: AsyncClient, pod: str, source: str, target: Path, *, contents: bool) -> list[str]:
    """Copy out of a container, and return the names that were skipped. Raises ApiError, OSError."""
    if not contents:
        return await streams.copy_from(client, pod, source, target)
    with TemporaryDirectory(dir=scratch_directory()) as directory:
        copy = Path(directory, "copy")
        skipped = await streams.copy_from(client, pod, source, copy)
        await asyncio.to_thread(shutil.copytree, copy, target, dirs_exist_ok=True)
    return skipped


async def write(client: AsyncClient, pod: str, files: Mapping[str, Path]) -> None:
    """Write files of this machine to absolute paths in a container, creating their directories. Raises ApiError."""
    if files:
        await _run(client, pod, ["tar", "-xmof", "-", "-C", "/"], await asyncio.to_thread(_archive, files))


async def delete(client: AsyncClient, pod: str, paths: Sequence[str]) -> None:
    """Delete files in a container. Raises ApiError."""
    if paths:
        await _run(client, pod, ["xargs", "-0", "rm", "-f"], "\0".join(paths).encode())


def _archive(files: Mapping[str, Path]) -> bytes:
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as archive:
        for target, file in files.items():
            with suppress(FileNotFoundError):  # deleted meanwhile
                archive.add(file, arcname=target.lstrip("/"), recursive=False)
    return data.getvalue()


async def _run(client: AsyncClient, pod: str, command: Sequence[str], stdin: bytes | None = None) -> None:
    result = await streams.run(client, pod, command, stdin=stdin)
    if result.code:
        message = result.stderr.decode(errors="replace").strip() or f"{command[0]} exited with code {result.code}"
        raise ApiError("InternalError", message)

"""Keeps restic's repository, temporary files and cache, and snapshots, above the floor of a node's disk.

The node sets the floor, as it does for its own writes (`steersman_node.volumes.space.room`). An upload is stopped
before it gets there, the cache is skipped, and pruning repacks only as much as fits. The temporary files are small, and
have a lower floor, so that a disk under pressure can be backed up to another one.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import urlencode

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.types import Node
from steersman_common.notfound import ignoring
from steersman_common.volumes.listing import Volume
from steersman_common.volumes.room import Floor, Space, disk_id, floor_of
from steersman_storage import nodepages
from steersman_storage.backup.repository.restic import NoSpaceError, Restic
from steersman_storage.floors import assumed_space, floor_of_local_agent, nearest_existing
from steersman_storage.volumes.listing import list_trash

BUFFERED_MAX: Final = 64 << 20  # bytes that restic may have read and not written yet: four of its pack files
CACHE_BYTES: Final = 256 << 20  # the space that restic's cache needs: the index of a few terabytes
NODE_TIMEOUT_S: Final = 15.0


async def floor_for(client: AsyncClient, directory: Path, *, lower: bool = False) -> Floor | None:
    """Return what must stay free on a directory's disk, or None if no node uses that disk. Raises OSError.

    The `lower` floor is only for small temporary files.
    """
    if sys.platform != "linux":  # nodes run only on Linux
        return None
    try:
        return floor_of(nearest_existing(directory), await client.list(Node), lower=lower)
    except ApiError:
        return floor_of_local_agent(directory)


async def guarded(client: AsyncClient, restic: Restic, *, uploads: bool = True) -> Restic:
    """Return a repository whose commands cost no node its trash or a pod.

    Raises ApiError, and BackupError if the caller `uploads` and a disk is too full already.
    """
    cache, temporary = _cache_directory(restic), Path(tempfile.gettempdir())
    restic = _without_cache_below(await floor_for(client, cache), restic)
    limits = []
    if restic.directory is not None and (floor := await _floor_of_repository(client, restic.directory)):
        remedy = "use a repository on another disk, or delete old backups with `steer backup prune --keep N`"
        limits.append((nearest_existing(restic.directory), floor, remedy))
        restic = replace(restic, spare_bytes=partial(floor.spare_bytes, nearest_existing(restic.directory)))
    if uploads and (floor := await floor_for(client, temporary, lower=True)):
        limits.append((temporary, floor, "set TMPDIR to another disk"))

    def check(file_bytes: int) -> None:
        for directory, floor, remedy in limits:
            if problem := floor.problem(directory, min(file_bytes, BUFFERED_MAX)):
                raise NoSpaceError(f"{problem}. Or {remedy}")

    if uploads:
        check(0)
    return replace(restic, check_room=check)


def guarded_without_cluster(restic: Restic) -> Restic:
    """Like `guarded`, for commands that need no cluster. It assumes the default floor on the disks of a local agent."""
    restic = _without_cache_below(floor_of_local_agent(_cache_directory(restic)), restic)
    if restic.directory is not None and (floor := floor_of_local_agent(restic.directory)):
        return replace(restic, spare_bytes=partial(floor.spare_bytes, nearest_existing(restic.directory)))
    return restic


async def _floor_of_repository(client: AsyncClient, directory: Path) -> Floor | None:
    """Ask the nodes that have trash too, because their advice names it."""
    if sys.platform != "linux":
        return None
    floors = await _floors_of_trash(client, nearest_existing(directory))
    if reported := await floor_for(client, directory):
        floors.append(reported)
    return max(floors, key=lambda floor: floor.space, default=None)


def _cache_directory(restic: Restic) -> Path:
    for flag in restic.flags:
        if flag.startswith("--cache-dir="):
            return Path(flag.partition("=")[2]).absolute()
    directory = os.environ.get("RESTIC_CACHE_DIR") or os.environ.get("XDG_CACHE_HOME") or "~/.cache"
    return Path(os.path.expanduser(directory)).absolute()  # noqa: PTH111 - never raises


def _without_cache_below(floor: Floor | None, restic: Restic) -> Restic:
    directory = nearest_existing(_cache_directory(restic))
    if floor is None or "--no-cache" in restic.flags or floor.spare_bytes(directory) >= CACHE_BYTES:
        return restic
    restic.warn(f"restic runs without its cache, which is slower, because the disk of {directory} is nearly full")
    return replace(restic, flags=(*restic.flags, "--no-cache"))


async def _floors_of_trash(client: AsyncClient, directory: Path) -> list[Floor]:
    trash: list[Volume] = []
    with ignoring("Forbidden"):
        trash = await list_trash(client)
    nodes, query = sorted({volume.node for volume in trash if volume.node}), urlencode({"disk": disk_id(directory)})
    answers = await asyncio.gather(*(nodepages.read(client, node, "room", query, NODE_TIMEOUT_S) for node in nodes))
    floors = []
    for node, (status, body) in zip(nodes, answers, strict=True):
        if status != 200:
            floors += _assumed_floors(directory, [volume for volume in trash if volume.node == node])
        elif answer := json.loads(body):
            floors.append(Floor(node, Space(answer["bytes"], answer["inodes"]), answer["advice"]))
    return floors


def _assumed_floors(directory: Path, trash: Sequence[Volume]) -> list[Floor]:
    """The floor for a node that did not answer, if this host has one of its trashed volumes on a directory's disk."""
    for volume in trash:
        for path in (Path(volume.path), Path(f"{volume.path}.img")):
            with suppress(OSError):
                if path.stat().st_dev == directory.stat().st_dev:
                    advice = f"Start the agent of {volume.node}, which may need less"
                    return [Floor(volume.node, assumed_space(directory), advice)]
    return []

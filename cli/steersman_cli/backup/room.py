"""Keeps a repository in a local directory from filling a disk on which a node keeps trash.

The node sets the level that must stay free, as it does for its own writes. restic is stopped before it gets there.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final
from urllib.parse import urlencode

from steersman.client import AsyncClient
from steersman_cli.backup.restic import NoSpaceError, Restic
from steersman_cli.machine import nodepages
from steersman_cli.volumes.listing import list_trash
from steersman_common.notfound import ignoring
from steersman_common.room import Space, disk_id, shortage, statvfs
from steersman_common.volumelisting import Volume

BUFFERED_MAX: Final = 64 << 20  # bytes that restic may have read and not written yet: four of its pack files
NODE_TIMEOUT_S: Final = 15.0
ASSUMED_SHARE: Final = 0.22  # of a disk: the most that an agent with the default eviction thresholds keeps free


@dataclass(frozen=True, slots=True)
class _Floor:
    node: str
    space: Space
    advice: str


async def guarded(client: AsyncClient, restic: Restic) -> Restic:
    """Return a repository whose uploads stop before they cost a node's trash. Raises ApiError, BackupError."""
    if restic.directory is None or sys.platform != "linux":  # nodes run only on Linux
        return restic
    existing = _nearest_existing(restic.directory)
    floors = await _floors(client, existing)

    def check(file_bytes: int) -> None:
        for floor in floors:
            if problem := shortage(existing, floor.space, min(file_bytes, BUFFERED_MAX)):
                raise NoSpaceError(
                    f"{problem}, because {floor.node} keeps its trash there. {floor.advice}. Or use a "
                    "repository on another disk, or delete old backups with `steer backup prune --keep N`"
                )

    check(0)
    return replace(restic, check_room=check)


def _nearest_existing(directory: Path) -> Path:
    return next(path for path in (directory, *directory.parents) if os.path.exists(path))  # noqa: PTH110 - never raises


async def _floors(client: AsyncClient, directory: Path) -> list[_Floor]:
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
            floors.append(_Floor(node, Space(answer["bytes"], answer["inodes"]), answer["advice"]))
    return floors


def _assumed_floors(directory: Path, trash: Sequence[Volume]) -> list[_Floor]:
    """The floor for a node that did not answer, if this host has one of its trashed volumes on a directory's disk."""
    disk = statvfs(directory)
    space = Space(int(ASSUMED_SHARE * disk.f_blocks * disk.f_frsize), int(ASSUMED_SHARE * disk.f_files))
    for volume in trash:
        for path in (Path(volume.path), Path(f"{volume.path}.img")):
            with suppress(OSError):
                if path.stat().st_dev == directory.stat().st_dev:
                    advice = f"Start or upgrade the agent of {volume.node}, which may need less"
                    return [_Floor(volume.node, space, advice)]
    return []

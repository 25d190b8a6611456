"""Keeps a repository in a local directory from filling a disk on which a node keeps trash.

The node sets the level that must stay free, as it does for its own writes. restic is stopped before it gets there.
"""

from __future__ import annotations

import asyncio
import json
import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final
from urllib.parse import urlencode

from steersman.client import AsyncClient
from steersman_cli.backup.restic import NoSpaceError, Restic
from steersman_cli.machine import nodepages
from steersman_cli.volumes.listing import list_trash
from steersman_common.mountpoints import disk_id
from steersman_common.notfound import ignoring
from steersman_common.room import Space, shortage

BUFFERED_MAX: Final = 64 << 20  # bytes that restic may have read and not written yet: four of its pack files
NODE_TIMEOUT_S: Final = 15.0


@dataclass(frozen=True, slots=True)
class _Floor:
    node: str
    space: Space
    advice: str


async def guarded(client: AsyncClient, restic: Restic) -> Restic:
    """Return a repository whose uploads stop before they cost a node's trash. Raises ApiError, BackupError."""
    if restic.directory is None:
        return restic
    existing = _nearest_existing(restic.directory)
    floors = await _floors(client, existing)

    def check(file_bytes: int) -> None:
        for floor in floors:
            if problem := shortage(existing, floor.space, min(file_bytes, BUFFERED_MAX)):
                raise NoSpaceError(
                    f"{problem}, because {floor.node} keeps its trash there. Use a repository on another disk, or "
                    f"delete old backups with `steer backup prune --keep N`. {floor.advice}"
                )

    check(0)
    return replace(restic, check_room=check)


def _nearest_existing(directory: Path) -> Path:
    return next(path for path in (directory, *directory.parents) if os.path.exists(path))  # noqa: PTH110 - never raises


async def _floors(client: AsyncClient, directory: Path) -> list[_Floor]:
    try:
        query = urlencode({"disk": disk_id(directory)})
    except OSError:  # not Linux, so no node runs here
        return []
    nodes: list[str] = []
    with ignoring("Forbidden"):
        nodes = sorted({volume.node for volume in await list_trash(client) if volume.node})
    answers = await asyncio.gather(*(nodepages.read(client, node, "room", query, NODE_TIMEOUT_S) for node in nodes))
    floors = []
    for node, (status, body) in zip(nodes, answers, strict=True):
        if status == 200 and (answer := json.loads(body)):
            floors.append(_Floor(node, Space(answer["bytes"], answer["inodes"]), answer["advice"]))
    return floors

"""Keeps a snapshot file from filling a disk that a node needs."""

from __future__ import annotations

from collections.abc import AsyncIterable, AsyncIterator
from pathlib import Path

from steersman.v1.cluster_pb2 import SnapshotPart
from steersman_common.volumes.room import Floor


async def within_floor(
    parts: AsyncIterable[SnapshotPart], path: Path, floor: Floor | None
) -> AsyncIterator[SnapshotPart]:
    """Pass on the parts of a snapshot that is being saved to `path`. Raises OSError once less than `floor` is free."""
    directory = path.absolute().parent  # noqa: ASYNC240 - reads no file
    async for part in parts:
        if floor and (problem := floor.problem(directory)):
            raise OSError(f"the snapshot was not saved: {problem}")
        yield part

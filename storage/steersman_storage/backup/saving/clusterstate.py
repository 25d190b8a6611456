"""Reads what `cluster.tar` saves of a cluster: the control plane's state, and all objects."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final, NamedTuple

from steersman import snapshots
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_common.backups.snapshotfloor import within_floor
from steersman_common.process.scratch import scratch_directory
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.contents.catalog import Omission
from steersman_storage.backup.repository import room
from steersman_storage.backup.repository.restic import BackupError

PAGE: Final = 500  # objects per request
SMALL_PAGE: Final = 16  # so many of the largest objects fit into a response
NOT_SAVED: Final = (("v1", "Event"), ("events.k8s.io/v1", "Event"), ("storage.steersman.io/v1", "TrashedVolume"))


class Objects(NamedTuple):
    """All objects as the API serves them, and the kinds that could not be listed."""

    documents: list[Document]
    failed: list[Omission]


async def read_snapshot(client: AsyncClient) -> bytes:
    """Return a verified snapshot of the control plane's state. Raises ApiError, BackupError."""
    with tempfile.TemporaryDirectory(dir=scratch_directory()) as directory:
        path = Path(directory, catalog.STATE)
        floor = await room.floor_for(client, path.parent, lower=True)
        try:
            await snapshots.save(within_floor(client.snapshot_parts(), path, floor), path)
        except snapshots.SnapshotFileError as error:
            raise BackupError(str(error)) from None
        return await asyncio.to_thread(path.read_bytes)


async def read_objects(client: AsyncClient) -> Objects:
    """A namespace is restored from these objects, without starting a control plane. Raises ApiError."""
    objects = Objects([], [])
    for kind in await client.kinds():
        if kind.stored_as or (kind.api_version, kind.kind) in NOT_SAVED or not {"list", "create"} <= set(kind.verbs):
            continue
        try:
            async for item in _list(client, f"{kind.api_version}/{kind.kind}"):
                objects.documents.append({**item, "apiVersion": kind.api_version, "kind": kind.kind})
        except ApiError as error:
            if kind.api_version == "v1":  # without the core kinds, the backup would not know its volumes
                raise
            objects.failed.append(Omission(f"the {kind.plural} of {kind.api_version}", error.message))
    return objects


async def _list(client: AsyncClient, kind: str) -> AsyncIterator[Document]:
    token = ""
    limit = PAGE
    while True:
        try:
            page = await client.list(kind, limit=limit, continue_token=token)
        except ApiError as error:
            if error.reason not in ("TooManyRequests", "RequestEntityTooLarge") or limit == SMALL_PAGE:
                raise
            limit = SMALL_PAGE  # gRPC reports an oversized response with these reasons
            continue
        for item in page.items:
            yield item
        if not (token := page.continue_token):
            return

"""Exports the whole state as a snapshot, for an administrator to save.

The answering member catches up with the leader first, so that the snapshot holds everything acknowledged before it was
asked for. The state is taken in one turn of the event loop (references, not copies) and encoded by a thread while the
member continues, at the pace at which the client reads. Values that the store encrypts stay encrypted, so restoring a
snapshot needs the encryption keys.
"""

from __future__ import annotations

import asyncio
import zlib
from collections.abc import AsyncGenerator, Iterator
from contextlib import suppress
from hashlib import sha256
from typing import Protocol

from steersman.clock import Clock
from steersman.snapshots import FORMAT
from steersman.v1 import cluster_pb2 as pb
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import from_store, no_leader
from steersman_control.ca.files import PkiFolder
from steersman_control.ca.identity import Caller
from steersman_control.raft.interface import NotLeaderError
from steersman_control.raft.messages import SnapshotMeta
from steersman_control.store import snapshot
from steersman_control.store.embedded import EmbeddedStore
from steersman_control.store.interface import StoreError


class Raft(Protocol):
    """The part of Raft that snapshots use."""

    def snapshot(self) -> tuple[SnapshotMeta, Iterator[bytes]]: ...


class SnapshotHandlers:
    """`SaveSnapshot`, as `(request, caller) -> parts`."""

    def __init__(self, context: ApiContext, raft: Raft, clock: Clock, *, version: str, pki: PkiFolder) -> None:
        self._pki = pki
        self._context = context
        self._raft = raft
        self._clock = clock
        self._version = version

    async def export_keys(self, _request: pb.ExportKeysRequest, _caller: Caller) -> pb.ExportKeysResponse:
        """Return the keys and settings that a restore needs."""
        files, settings = await asyncio.to_thread(self._pki.shared_files), self._pki.join_settings(control=True)
        with suppress(FileNotFoundError):  # only the installer writes the settings file
            files[settings.name] = await asyncio.to_thread(settings.read_bytes)
        return pb.ExportKeysResponse(files=files)

    async def save(
        self, _request: pb.SaveSnapshotRequest, _caller: Caller, *, history: bool = True
    ) -> AsyncGenerator[pb.SnapshotPart, None]:
        """Stream the current state in parts. Raises ApiError."""
        try:
            await self._context.barrier.wait()
            keys = (await self._context.store.range("", limit=1)).count
            meta, chunks = self._raft.snapshot()
            if not history and isinstance(self._context.store, EmbeddedStore):
                chunks = self._context.store.snapshot_without_history()
        except StoreError as error:
            raise from_store(error) from None
        except NotLeaderError as error:
            raise no_leader(error.leader, str(error)) from None
        first = next(chunks)
        state, _ = snapshot.read((first,))
        yield pb.SnapshotPart(
            header=pb.SnapshotHeader(
                format=FORMAT,
                cluster_id=meta.membership.cluster_id,
                member=self._context.leadership.name,
                version=self._version,
                revision=state.revision,
                compacted=state.compacted,
                raft_index=meta.index,
                raft_term=meta.term,
                taken=self._clock.now().isoformat(timespec="seconds"),
                records=state.base + state.history,
                keys=keys,
            )
        )
        digest, count, total = sha256(), 0, 0
        data: bytes | None = first
        while data is not None:
            digest.update(data)
            yield pb.SnapshotPart(chunk=pb.SnapshotChunk(number=count, data=data, crc32=zlib.crc32(data)))
            count, total = count + 1, total + len(data)
            data = await asyncio.to_thread(next, chunks, None)
        yield pb.SnapshotPart(trailer=pb.SnapshotTrailer(chunks=count, bytes=total, sha256=digest.digest()))

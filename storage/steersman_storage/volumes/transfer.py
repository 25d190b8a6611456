"""Reads and writes the data of local volumes through the API, as tar archives. Backups and moves both use this."""

from __future__ import annotations

import asyncio
import hashlib
import json
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Generator, Iterable, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager, closing, suppress
from typing import Final, Protocol

from steersman._causes import NODE_SIMULATED, has_cause
from steersman._mergepatch import merge_patch
from steersman._streamframes import FRAME_BYTES
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.transport import Duplex
from steersman.v1 import streams_pb2 as pb
from steersman_common.volumes import stamps
from steersman_common.volumes.builder import attainable_capacity
from steersman_storage.volumes.orphaned import VolumeError

Start = pb.VolumesStart

CHUNK: Final = FRAME_BYTES


class DataExistsError(VolumeError):
    """The volume has data, which is not overwritten."""


class NoDataError(VolumeError):
    """The node does not have the volume's data."""


class MomentLostError(VolumeError):
    """An export that `stops_writes` could not be read to its end as it was at one moment."""


class SimulatedNodeError(VolumeError):
    """The node belongs to a test cluster, and has no disk."""


class Progress(Protocol):
    """Receives the progress of a long operation. Its methods may be called from any thread."""

    def begin(self, step: str, total_bytes: int | None = None) -> None: ...
    def advance(self, count: int) -> None: ...
    def warn(self, message: str) -> None: ...


def format_size(count: int) -> str:
    return f"{count / 1e9:.1f} GB" if count >= 1e9 else f"{count / 1e6:.1f} MB"


async def read_in_thread(chunks: Generator[bytes, None, None]) -> AsyncGenerator[bytes, None]:
    """Yield the chunks of a generator that blocks, and close it."""
    with closing(chunks):
        while True:
            reading = asyncio.ensure_future(asyncio.to_thread(next, chunks, b""))
            try:
                chunk = await asyncio.shield(reading)
            finally:
                await asyncio.gather(reading, return_exceptions=True)  # a running generator cannot be closed
            if not chunk:
                return
            yield chunk


class _Call:
    """One call of `Streams.Volumes`."""

    def __init__(self, client: AsyncClient, node: str) -> None:
        self.stream: Duplex = client.transport.duplex("Streams", "Volumes")
        self._node = node

    async def send(self, frame: pb.StreamFrame) -> bool:
        """Send a frame. Return False if the call has ended, in which case `receive` raises the reason."""
        with suppress(ApiError, asyncio.InvalidStateError):
            await self.stream.send(frame)
            return True
        return False

    async def start(
        self,
        mode: Start.Mode.ValueType,
        volumes: Sequence[Document],
        max_freeze_s: int = 0,
        *,
        hold: bool = False,
        spare_bytes: int = 0,
        wants_lineage: bool = False,
        lineage: str = "",
        renames_orphan: bool = False,
        wants_layers: bool = False,
        max_steps: int = 0,
        may_stop_writes: bool = False,
        docker_volume: str = "",
    ) -> pb.VolumesReady:
        documents = [json.dumps(volume).encode() for volume in volumes]
        await self.send(
            pb.StreamFrame(
                volumes=Start(
                    node=self._node,
                    volumes=documents,
                    mode=mode,
                    max_freeze_seconds=max_freeze_s,
                    hold=hold,
                    spare_bytes=spare_bytes,
                    wants_lineage=wants_lineage,
                    lineage=lineage,
                    renames_orphan=renames_orphan,
                    wants_layers=wants_layers,
                    max_steps=max_steps,
                    may_stop_writes=may_stop_writes,
                    docker_volume=docker_volume,
                )
            )
        )
        return (await self.receive("volumes_ready")).volumes_ready

    async def send_stamps(self, known: Iterable[bytes]) -> None:
        content = b"\n".join(known)
        for start in range(0, len(content), CHUNK):
            await self.send(pb.StreamFrame(stdin=content[start : start + CHUNK]))
        await self.send(pb.StreamFrame(volume_end=pb.VolumeEnd(sha256=hashlib.sha256(content).hexdigest())))

    async def receive(self, *expected: str) -> pb.StreamFrame:
        try:
            frame: pb.StreamFrame | None = await self.stream.receive()
        except ApiError as error:
            if error.reason == "Forbidden":
                raise
            if has_cause(error, NODE_SIMULATED):
                raise SimulatedNodeError(f"{self._node}: {error.message}") from None
            kinds = {"AlreadyExists": DataExistsError, "Gone": NoDataError, "Expired": MomentLostError}
            raise kinds.get(error.reason, VolumeError)(f"{self._node}: {error.message}") from None
        if frame is None or frame.WhichOneof("frame") not in expected:
            raise VolumeError(f"{self._node} ended the transfer unexpectedly")
        return frame


class Commit:
    """Swaps an unpacked archive into place when it is called. Until then, its node may give it up to free space."""

    def __init__(self, call: _Call, end: pb.StreamFrame) -> None:
        self._call = call
        self._end = end
        self._answer = asyncio.ensure_future(call.receive("volume_end"))

    async def check(self) -> None:
        """Raise ApiError or VolumeError if the node has given the archive up."""
        if self._answer.done():
            await self._answer

    async def __call__(self) -> pb.VolumeEnd:
        await self._call.send(self._end)
        result = (await self._answer).volume_end
        await self._call.receive("exit")
        return result

    def close(self) -> None:
        if not self._answer.cancel() and not self._answer.cancelled():
            self._answer.exception()  # keeps asyncio from logging an error that nobody needed


class Export:
    """The archives of some volumes. `live_reason` says why they are not a point-in-time copy; "" if they are."""

    def __init__(self, call: _Call, ready: pb.VolumesReady, names: Sequence[str]) -> None:
        self._call = call
        self.live_reason = ready.live_reason
        self.stops_writes = ready.stops_writes  # until the last archive has been read
        self.total_bytes = ready.total_bytes  # of a Docker volume, as is the fingerprint
        self.fingerprint = ready.fingerprint
        self.layered = frozenset(ready.layered)  # call `next_files` before `next_archive` for these volumes
        self.plain_reasons = dict(ready.plain_reasons)  # by volume: why its files could not be compared
        self.files_changed = False  # whether the node saw files change while it read the last archive
        self.sha256 = ""  # the verified checksum of the last archive
        self._lineages = dict(zip(names, ready.lineages, strict=False))

    def lineage(self, volume: str) -> str:
        """The lineage of a volume's archive; "" if it is unknown."""
        return self._lineages.get(volume, "")

    async def next_files(self) -> list[stamps.File]:
        """The files of the next volume that have a stamp. Its archive lacks the known ones. Raises VolumeError."""
        content = bytearray()
        async with aclosing(self.next_archive()) as chunks:
            async for chunk in chunks:
                content += chunk
                if len(content) > stamps.MAX_LIST_BYTES:
                    raise VolumeError("the volume's list of files is too large")
        try:
            return stamps.decode(bytes(content))
        except ValueError as error:
            raise VolumeError(str(error)) from None

    async def next_archive(self) -> AsyncGenerator[bytes, None]:
        """The archive of the next volume. Raises VolumeError instead of ending if it is incomplete."""
        digest = hashlib.sha256()
        while (frame := await self._call.receive("stdout", "volume_end")).WhichOneof("frame") == "stdout":
            chunk = frame.stdout  # each access copies it
            digest.update(chunk)
            yield chunk
        if frame.volume_end.sha256 != digest.hexdigest():
            raise VolumeError("the volume's archive was damaged on its way")
        self.sha256 = frame.volume_end.sha256
        self.files_changed = frame.volume_end.files_changed


@asynccontextmanager
async def exported(
    client: AsyncClient,
    node: str,
    volumes: Sequence[Document],
    *,
    max_freeze_s: int = 0,
    unused: bool = False,
    wants_lineage: bool = False,
    known: Mapping[str, Iterable[bytes]] | None = None,
    may_stop_writes: bool = False,
) -> AsyncIterator[Export]:
    """Have a node copy PersistentVolumes at one point in time. Volumes that are `unused` are read without a copy.

    With `known`, which has stamps for each volume by its name, the node may leave out the files that have them.
    With `may_stop_writes`, a node without room for a copy may stop the writes while the volumes themselves are read.

    Raises ApiError, MomentLostError, NoDataError, VolumeError.
    """
    call = _Call(client, node)
    try:
        mode = Start.EXPORT_UNUSED if unused else Start.EXPORT
        ready = await call.start(
            mode,
            volumes,
            max_freeze_s,
            wants_lineage=wants_lineage,
            wants_layers=known is not None,
            may_stop_writes=may_stop_writes,
        )
        names = [volume["metadata"]["name"] for volume in volumes]
        if known is not None and ready.wants_stamps:
            for name in names:
                await call.send_stamps(known[name])
            ready = (await call.receive("volumes_ready")).volumes_ready
        yield Export(call, ready, names)
        await call.receive("exit")  # the node has deleted its copies
    finally:
        call.stream.cancel()


@asynccontextmanager
async def exported_from_docker(client: AsyncClient, node: str, name: str) -> AsyncIterator[Export]:
    """Have a node read one of Docker's volumes. Its archive fails if the files change. Raises ApiError, VolumeError."""
    call = _Call(client, node)
    try:
        yield Export(call, await call.start(Start.EXPORT_UNUSED, [], docker_volume=name), ())
    finally:
        call.stream.cancel()


async def steps(
    client: AsyncClient,
    node: str,
    volumes: Sequence[Document],
    known: Mapping[str, Iterable[bytes]],
    *,
    max_freeze_s: int,
    max_steps: int,
) -> AsyncGenerator[Export, None]:
    """Have a node send the files that it would have no space for in `exported`. Each step has one `layered` volume.

    There is no step if the node refuses the call. `exported` then fails for the same reason.

    Raises VolumeError.
    """
    call = _Call(client, node)
    try:
        try:
            await call.start(Start.EXPORT_STEPS, volumes, max_freeze_s, max_steps=max_steps)
        except (ApiError, VolumeError):
            return
        for volume in volumes:
            await call.send_stamps(known[volume["metadata"]["name"]])
        while (frame := await call.receive("volumes_ready", "exit")).HasField("volumes_ready"):
            yield Export(call, frame.volumes_ready, ())
    finally:
        call.stream.cancel()


async def new_version(client: AsyncClient, node: str, volume: Document) -> str:
    """Have a node give an unused volume a new version, and return its lineage. Raises ApiError, VolumeError."""
    call = _Call(client, node)
    try:
        ready = await call.start(Start.EXPORT_UNUSED, [volume], wants_lineage=True)
    finally:
        call.stream.cancel()
    if not any(ready.lineages):
        raise VolumeError(f"{node} cannot record the volume's version: free space on its disk")
    return str(ready.lineages[0])


async def check_destination(client: AsyncClient, node: str, volume: Document) -> None:
    """Raise ApiError or VolumeError unless a node has the disk or shared storage of a new volume. This leaves no data."""
    call = _Call(client, node)
    try:
        await call.start(Start.IMPORT, [volume], hold=True)
    finally:
        call.stream.cancel()


async def check_conversion(client: AsyncClient, node: str, volume: Document) -> None:
    """Raise ApiError or VolumeError unless a node could turn a volume's image into a directory. Pods may be using it."""
    async with _conversion(client, node, volume):
        pass


async def convert(client: AsyncClient, node: str, volume: Document, step: str, progress: Progress) -> None:
    """Have a node turn an unused volume's image into a directory, all or nothing. Raises ApiError, VolumeError."""
    async with _conversion(client, node, volume) as (call, total_bytes):
        progress.begin(step, total_bytes)
        await call.send(pb.StreamFrame(volume_end=pb.VolumeEnd()))
        while (frame := await call.receive("volumes_ready", "volume_end")).HasField("volumes_ready"):
            progress.advance(frame.volumes_ready.copied_bytes)
        await call.receive("exit")


@asynccontextmanager
async def _conversion(client: AsyncClient, node: str, volume: Document) -> AsyncIterator[tuple[_Call, int]]:
    """Yield a conversion that waits to be started, and the bytes that it will copy."""
    call = _Call(client, node)
    try:
        ready = await call.start(Start.CONVERT, [volume])
        yield call, ready.total_bytes
    finally:
        call.stream.cancel()


async def import_volume(
    client: AsyncClient,
    node: str,
    volume: Document,
    archive: AsyncIterable[bytes],
    progress: Progress,
    *,
    overwrite: bool,
    lineage: str = "",
) -> str:
    """Give a volume on a node the contents of an archive, all or nothing. Returns the volume's layout on that node.

    Raises ApiError, DataExistsError, VolumeError.
    """
    async with staged_import(client, node, volume, archive, progress, overwrite=overwrite, lineage=lineage) as commit:
        return (await commit()).layout


@asynccontextmanager
async def staged_import(
    client: AsyncClient,
    node: str,
    volume: Document,
    archive: AsyncIterable[bytes],
    progress: Progress,
    *,
    overwrite: bool,
    spare_bytes: int = 0,
    lineage: str = "",
    renames_orphan: bool = False,
) -> AsyncIterator[Commit]:
    """Unpack an archive beside a volume. The volume changes only if the block calls the function that it gets.

    The node uses only free space. With the archive's size in `spare_bytes`, it also leaves room for the replaced data
    to stay in the trash. With `renames_orphan`, an orphan at the volume's path gets a new name, and stays an orphan.

    Raises ApiError, DataExistsError, VolumeError.
    """
    call, digest = _Call(client, node), hashlib.sha256()

    # An expansion that has failed must not make the volume's data impossible to move or restore.
    volume = merge_patch(volume, {"spec": {"capacity": {"storage": attainable_capacity(volume)}}})
    commit = None
    try:
        await call.start(
            Start.IMPORT_OVERWRITE if overwrite else Start.IMPORT,
            [volume],
            hold=True,
            spare_bytes=spare_bytes,
            lineage=lineage,
            renames_orphan=renames_orphan,
        )
        async for chunk in archive:
            digest.update(chunk)
            if not await call.send(pb.StreamFrame(stdin=chunk)):
                await call.receive()  # raises the reason
            progress.advance(len(chunk))
        end = pb.StreamFrame(volume_end=pb.VolumeEnd(sha256=digest.hexdigest()))
        await call.send(end)
        await call.receive("volumes_ready")
        yield (commit := Commit(call, end))
    finally:
        if commit is not None:
            commit.close()
        call.stream.cancel()

"""Receives Raft messages from other members over a `stream`, and snapshots over gRPC.

A client needs a certificate from the cluster CA with the common name `system:member:NAME`, and can send messages only as
NAME.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

import grpc

from steersman_common.process.logs import fields
from steersman_control.raft import transport_pb2 as pb
from steersman_control.raft import transport_pb2_grpc as rpc
from steersman_control.raft import wire
from steersman_control.raft.interface import LogDamagedError
from steersman_control.raft.stream import Stream
from steersman_control.raft.transport import Receiver

logger = logging.getLogger(__name__)

MEMBER_PREFIX = "system:member:"

Context = Any  # grpc.aio.ServicerContext: grpc has no types, and its stubs want another name for it


class _RefusedError(Exception):
    def __init__(self, code: grpc.StatusCode, message: str) -> None:
        super().__init__(message)
        self.code = code


class Servicer(rpc.RaftTransportServicer):
    """The Raft server of member `name`. `heard` is called with each batch that is accepted.

    `foreign` is called with a sender that belongs to another cluster.
    """

    def __init__(
        self, name: str, receiver: Receiver, heard: Callable[[pb.Batch], None], foreign: Callable[[str], None]
    ) -> None:
        self._foreign = foreign
        self._name = name
        self._receiver = receiver
        self._heard = heard
        self._incoming: set[tuple[int, int]] = set()  # snapshots that a call is delivering now

    async def serve(self, stream: Stream) -> None:
        """Receive batches until the sender is rejected or the stream ends, which raises OSError."""
        names = stream.common_names
        if len(names) != 1 or not names[0].startswith(MEMBER_PREFIX):  # checked before reading any message
            await stream.refuse(
                f"only members may connect: the client certificate must have the common name {MEMBER_PREFIX}NAME"
            )
            return
        try:
            await stream.receive(lambda message: self._receive_batch(pb.Batch.FromString(message), names))
        except _RefusedError as refused:
            await stream.refuse(str(refused))

    def _receive_batch(self, batch: pb.Batch, names: Sequence[str]) -> None:
        sender = batch.sender
        self._admit(names, sender, batch.cluster_id)
        if refusal := self._receiver.stranger(sender):
            raise _RefusedError(grpc.StatusCode.FAILED_PRECONDITION, refusal)
        self._heard(batch)
        messages = []
        for message in batch.messages:
            try:
                messages.append(wire.decode(message, sender, self._name))
            except ValueError as error:  # a message type of a newer version is treated as lost
                logger.warning("cannot decode a Raft message %s", fields(sender=sender, error=str(error)))
        if messages:
            self._receiver.receive(messages)

    async def SnapshotProgress(self, request: pb.SnapshotHeader, context: Context) -> pb.SnapshotOffset:  # noqa: N802
        await self._admit_call(context, request.sender, request.cluster_id)
        meta = wire.decode_header(request, self._name).meta
        return pb.SnapshotOffset(offset=await self._receiver.incoming_size(meta))

    async def InstallSnapshot(  # noqa: N802
        self, request_iterator: AsyncIterator[pb.SnapshotChunk], context: Context
    ) -> pb.SnapshotReceived:
        first = await anext(request_iterator)
        await self._admit_call(context, first.header.sender, first.header.cluster_id)
        message = wire.decode_header(first.header, self._name)
        key = (message.meta.index, message.meta.term)
        if key in self._incoming:
            await context.abort(grpc.StatusCode.ABORTED, "this snapshot is already being received")
        self._incoming.add(key)
        try:
            if first.offset > await self._receiver.incoming_size(message.meta):
                await context.abort(grpc.StatusCode.OUT_OF_RANGE, "the start of the snapshot is missing")
            async for chunk in request_iterator:
                await self._receiver.receive_snapshot(message.meta, chunk.offset, chunk.data)
            await self._receiver.finish_snapshot(message)
        except (OSError, LogDamagedError) as error:
            await context.abort(grpc.StatusCode.DATA_LOSS, f"{self._name} cannot store the snapshot: {error}")
        finally:
            self._incoming.discard(key)
        return pb.SnapshotReceived()

    async def _admit_call(self, context: Context, sender: str, cluster_id: str) -> None:
        try:
            self._admit(_common_names(context), sender, cluster_id)
        except _RefusedError as refused:
            await context.abort(refused.code, str(refused))

    def _admit(self, names: Sequence[str], sender: str, cluster_id: str) -> None:
        """Reject a sender whose certificate does not match its member name, or that belongs to another cluster."""
        if names != [MEMBER_PREFIX + sender]:
            actual = ", ".join(names) or "none"
            raise _RefusedError(
                grpc.StatusCode.PERMISSION_DENIED,
                f"only members may connect: the certificate of {sender} must have the common name "
                f"{MEMBER_PREFIX}{sender}, not {actual}",
            )
        own_id = self._receiver.cluster_id
        if own_id and cluster_id and own_id != cluster_id:
            self._foreign(sender)
            raise _RefusedError(
                grpc.StatusCode.FAILED_PRECONDITION,
                f"cluster ID mismatch: {sender} belongs to cluster {cluster_id}, and {self._name} to cluster {own_id}. A "
                "member cannot join with the data of another cluster",
            )


def _common_names(context: Context) -> list[str]:
    return [name.decode() for name in context.auth_context().get("x509_common_name", ())]

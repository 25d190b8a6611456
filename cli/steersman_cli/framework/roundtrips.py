"""Handles many objects without a round trip for each: writes go to the member as a sequence, and reads overlap."""

from __future__ import annotations

import asyncio
import json
from collections import deque
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from steersman._client.results import WriteResult, batch_result, write_result
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_cli.framework.onechange import CommandTransport

Write = pb.ApplyRequest | pb.DeleteRequest  # those that are safe to repeat

# The writes that a member leaves for the next call are sent again, so a call has about as many as it can carry out.
SEQUENCE_WRITES: Final = 250
SEQUENCE_BYTES: Final = 256 << 10
CONCURRENT_READS: Final = 48  # fewer than the 50 requests of one flow that a member queues
_UNANSWERED: Final = ("ServiceUnavailable", "Timeout")


class OrderedWrites:
    """Carries out writes in order, with the results that single calls would have.

    Nothing is sent until a result is needed. After an error, `stop_on_error` leaves the next write until then too.
    """

    def __init__(
        self, client: AsyncClient, writes: Iterable[Write], timeout: float, *, stop_on_error: bool = False
    ) -> None:
        self._client = client
        self._unsent = iter(writes)
        self._timeout = timeout
        self._stop_on_error = stop_on_error
        self._pending: deque[Write] = deque()
        self._results: deque[WriteResult] = deque()
        self._sends_sequences = isinstance(client.transport, CommandTransport)  # a simulation takes single calls
        self._in_doubt = 0  # how many of the pending writes were in a sequence that got no reply
        self._sent_at = 0.0  # of the last sequence

    async def next_result(self) -> WriteResult:
        """Return the result of the next write, which may be a failure."""
        if not self._results:
            self._take_writes()
            if self._sends_sequences and len(self._pending) > 1:
                await self._send_sequence()
        if self._results:
            return self._results.popleft()
        write = self._pending.popleft()
        if not self._in_doubt:
            return await send_alone(self._client, write, self._timeout)
        result = await self._recover(write)
        is_unanswered = result.error is not None and result.error.reason in _UNANSWERED
        self._in_doubt = 0 if is_unanswered else self._in_doubt - 1  # no history can be read either
        return result

    def _take_writes(self) -> None:
        size = sum(write.ByteSize() for write in self._pending)
        while len(self._pending) < SEQUENCE_WRITES and size < SEQUENCE_BYTES:
            write = next(self._unsent, None)
            if write is None:
                return
            self._pending.append(write)
            size += write.ByteSize()

    async def _send_sequence(self) -> None:
        """After a failure of the member, single calls take over: they are repeated, and each object gets its error."""
        request = pb.SequenceRequest(stop_on_error=self._stop_on_error)
        for write in self._pending:
            if isinstance(write, pb.ApplyRequest):
                request.writes.add(apply=write)
            else:
                request.writes.add(delete=write)
        transport = self._client.transport
        self._sent_at = asyncio.get_running_loop().time()
        try:
            response = await transport.unary("Objects", "Sequence", request, timeout=self._timeout, idempotent=False)
        except ApiError as error:
            self._sends_sequences = False
            if error.reason in _UNANSWERED and not self._pending[0].options.dry_run:
                self._in_doubt = len(self._pending)
            return
        for result in response.results:
            self._pending.popleft()
            self._results.append(batch_result(result))
            if result.error.reason == "Timeout":
                self._sends_sequences = False

    async def _recover(self, write: Write) -> WriteResult:
        """Return the result of a write that the member may have carried out. The object's history tells."""
        transport = self._client.transport
        assert isinstance(transport, CommandTransport)
        if isinstance(write, pb.DeleteRequest):  # look first, because a new object may have taken the name
            entry = await transport.find_lost_write(write, None, self._sent_at)
            if entry is None or not (outcome := _deletion_outcome(entry)):
                return await send_alone(self._client, write, self._timeout)
            result = WriteResult(outcome, entry.object)
        else:
            result = await send_alone(self._client, write, self._timeout)
            if result.outcome != "UNCHANGED":
                return result
            entry = await transport.find_lost_write(write, pb.WriteResponse(object=result.object), self._sent_at)
            if entry is None:
                return result
            result = replace(result, outcome="CREATED" if entry.kind == pb.WatchEvent.ADDED else "CHANGED")
        transport.change.revision = transport.change.revision or entry.revision
        return result


def _deletion_outcome(entry: pb.HistoryEntry) -> str:
    """Return DELETED or DELETING, or "" if the object was written in another way."""
    if entry.kind == pb.WatchEvent.DELETED:
        return "DELETED"
    return "DELETING" if "deletionTimestamp" in json.loads(entry.object.json or "{}").get("metadata", ()) else ""


async def send_alone(client: AsyncClient, write: Write, timeout: float) -> WriteResult:
    """Send one write, and return its result, which may be a failure."""
    method = "Apply" if isinstance(write, pb.ApplyRequest) else "Delete"
    try:
        return write_result(await client.transport.unary("Objects", method, write, timeout=timeout))
    except ApiError as error:
        return WriteResult("", None, (), error)

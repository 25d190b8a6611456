"""Sends Raft messages to one peer.

Sending never blocks. The queue is bounded, and messages that do not fit or cannot be sent are dropped. The core is
notified, and Raft retransmits as needed. A failed connection is retried with exponential backoff.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from functools import lru_cache
from typing import Protocol

from steersman.clock import Entropy
from steersman_common.process.logs import fields
from steersman_control.raft import stream
from steersman_control.raft import transport_pb2 as pb
from steersman_control.raft.channels import reason_of
from steersman_control.raft.interface import RaftConfig, TlsFiles
from steersman_control.raft.messages import Append, Message, size
from steersman_control.raft.metrics import RaftMetrics
from steersman_control.raft.transport import Receiver

logger = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 2.0
RECONNECT_MIN_S = 0.05
RECONNECT_MAX_S = 1.0  # a member that comes back is found within a second
MAX_QUEUED_MESSAGES = 4096
MAX_BATCH_BYTES = 2 << 20
MESSAGE_OVERHEAD_BYTES = 64


class Network(Protocol):
    """The part of the transport's interface that a peer uses."""

    config: RaftConfig
    tls: TlsFiles
    entropy: Entropy
    metrics: RaftMetrics
    receiver: Receiver
    address: str
    own_problem: str

    def encoded(self, message: Message) -> bytes:
        """Serialize a batch that has only this message."""
        ...

    def candidates(self, peer: Peer) -> list[str]:
        """The addresses at which a peer may be, the most likely first."""
        ...

    def moved(self) -> dict[str, str]:
        """The members that are connected at another address than the membership has."""
        ...

    def on_connected(self, peer: Peer) -> None: ...

    def dismiss(self, peer: Peer) -> None:
        """Remove a disconnected guest (see `Peer`)."""
        ...


class Peer:
    """The connection to one peer. A guest is a peer that the local log does not list, and is not reconnected."""

    def __init__(self, transport: Network, name: str, address: str, *, guest: bool = False) -> None:
        self.name = name
        self.guest = guest
        self.address = address
        self.connected = False
        self._transport = transport
        self._queue: deque[Message] = deque()
        self._queued_bytes = 0
        self._waiting = False  # true between connection attempts, when messages are dropped
        self._wake = asyncio.Event()
        self._retry = asyncio.Event()
        self._poked = True  # send an initial batch with this member's name and problem
        self._errors: dict[str, str] = {}  # by address, the least recently tried first
        self._stream: stream.Stream | None = None  # set while `flush` may write to it
        self._task = asyncio.get_running_loop().create_task(self._run())

    async def stop(self) -> None:
        """Close the stream."""
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)

    def add(self, message: Message) -> None:
        """Queue a message for the next `flush`, or drop it."""
        if self._queue and isinstance(message, Append) and is_empty_append(self._queue[-1]):
            self._queued_bytes -= _bytes(self._queue.pop())  # the new message has the commit index too
        length = _bytes(message)
        limit = 2 * self._transport.config.max_inflight_bytes
        if self._waiting or len(self._queue) >= MAX_QUEUED_MESSAGES or self._queued_bytes + length > limit:
            self._drop(1)
            return
        self._queue.append(message)
        self._queued_bytes += length

    def flush(self) -> None:
        """Send the queued messages now if the stream has room, or else leave them to the connection's task."""
        if self._queue and self._stream is not None and self._stream.writable.is_set():
            self._stream.send(self._next_batch())
        if self._queue:
            self._wake.set()

    def poke(self) -> None:
        """Send a batch even if it has no messages, to report this member's problem."""
        self._poked = True
        self._wake.set()

    def reconnect_now(self) -> None:
        """Skip the back-off and reconnect now, because a message from the member has arrived."""
        if self._waiting:
            self._retry.set()

    def _drop(self, count: int) -> None:
        self._transport.metrics.dropped_messages.labels(self.name).inc(count)
        asyncio.get_running_loop().call_soon(self._transport.receiver.unreachable, self.name)

    async def _run(self) -> None:
        pause = RECONNECT_MIN_S
        while True:
            try:
                await self._session()
            except (Exception, asyncio.CancelledError) as error:
                self._stream = None
                reason = reason_of(error)
                if self.connected or reason != self._errors.pop(self.address, ""):
                    logger.info(
                        "cannot connect to a peer %s", fields(member=self.name, address=self.address, error=reason)
                    )
                self._errors[self.address] = reason
            if self.guest:
                self._transport.dismiss(self)
                return
            if self.connected:
                pause = RECONNECT_MIN_S
            self.connected = False
            self._waiting = True
            self._retry.clear()
            if self._queue:
                self._drop(len(self._queue))
                self._queue.clear()
                self._queued_bytes = 0
            try:
                async with asyncio.timeout(pause * (0.5 + self._transport.entropy.jitter())):
                    await self._retry.wait()
            except TimeoutError:
                pass
            pause = min(2 * pause, RECONNECT_MAX_S)
            self._waiting = False
            order = {address: index for index, address in enumerate(self._errors)}
            self.address = min(self._transport.candidates(self), key=lambda address: order.get(address, -1))

    async def _session(self) -> None:
        """Connect to the peer, and send queued messages until the connection ends."""
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            connection = await stream.connect(self.address, self.name, self._transport.tls)
        ended = asyncio.create_task(connection.receive(_raise_refusal))
        ended.add_done_callback(lambda _: self._wake.set())
        try:
            self._poked = True
            while not ended.done():
                if not self._queue and not self._poked:
                    self._wake.clear()
                    await self._wake.wait()
                    continue
                connection.send(self._next_batch())
                await connection.writable.wait()
                if not self.connected:
                    logger.info("connected %s", fields(member=self.name, address=self.address))
                    self.connected, self._stream = True, connection
                    self._errors.clear()
                    self._transport.on_connected(self)
            await ended
        finally:
            ended.cancel()
            try:
                await asyncio.gather(ended, return_exceptions=True)
            finally:
                connection.close()

    def _next_batch(self) -> bytes:
        """Serialize a batch from parts, which protobuf merges when it parses them."""
        transport, total = self._transport, 0
        parts = [
            _header(transport.config.name, transport.address, transport.receiver.cluster_id, transport.own_problem)
        ]
        while self._queue and total < MAX_BATCH_BYTES:
            message = self._queue.popleft()
            total += _bytes(message)
            parts.append(transport.encoded(message))
        self._queued_bytes -= total
        if self._poked:
            self._poked = False
            parts.append(pb.Batch(moved=transport.moved()).SerializeToString())
        return b"".join(parts)


@lru_cache(maxsize=1)
def _header(sender: str, address: str, cluster_id: str, problem: str) -> bytes:
    return pb.Batch(sender=sender, sender_address=address, cluster_id=cluster_id, problem=problem).SerializeToString()


def _raise_refusal(reason: bytes) -> None:
    raise ConnectionError(reason.decode(errors="replace"))


def is_empty_append(message: Message) -> bool:
    """Return whether a message carries only the commit index."""
    return isinstance(message, Append) and not message.entries


def _bytes(message: Message) -> int:
    if isinstance(message, Append):
        return MESSAGE_OVERHEAD_BYTES + sum(map(size, message.entries))
    return MESSAGE_OVERHEAD_BYTES

"""The agent's session with the control plane: connects to a member, sends heartbeats, and reconnects.

The agent asks any known member for a session. A member that does not serve this node redirects it with the trailing
metadata `steersman-leader`. The target is the leader or, in a large cluster, a follower that relays to the leader.
While there is no leader, the agent tries the members in turn (see `leader`).

Within a session, one task writes and one reads. A heartbeat is sent every `heartbeat_seconds`, ahead of all queued
messages. The agent abandons a leader that is silent for several heartbeats, because a dead connection can look alive
for a long time. Streams use a second connection, because on a slow link heartbeats would wait behind their data.
They outlive the session (see `openstreams`).

The leader sends the list of members at the start of a session and whenever it changes. The addresses that the agent was
started with remain as a last resort. So an agent stays connected even if all members are replaced one by one.

After losing a session, an agent waits for a random part of an interval that the leader sets, to spread out reconnections.

The lease runs from the time when the last acknowledged heartbeat was *sent* (see `steersman_node.controlplane.fencing`).
"""

from __future__ import annotations

import asyncio
import logging
import math
import zlib
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Protocol

import grpc
import grpc.aio

from steersman.clock import Clock, Entropy
from steersman.errors import ApiError
from steersman.v1 import node_pb2, node_pb2_grpc
from steersman_common.cluster.identity import FOREIGN_CLUSTER
from steersman_common.process.cancellation import is_cancelled
from steersman_node.controlplane.clusterclock import ClusterClock
from steersman_node.controlplane.fencing import Terms
from steersman_node.controlplane.leader import Connect, Search
from steersman_node.controlplane.openstreams import OpenStreams, Stream
from steersman_node.controlplane.streamchannel import StreamChannel
from steersman_node.metrics import NodeMetrics

log = logging.getLogger(__name__)

LEADER_KEY = "steersman-leader"
LATE_SHARE = 0.75  # waking up late by this fraction of the heartbeat period means that the agent itself was stalled
SILENT_HEARTBEATS = 5.0  # the session is abandoned after this many unacknowledged heartbeats
SILENT_SHARE = 0.625  # abandon a silent session within this fraction of the lease, to leave time for a new session
FOREIGN_LOG_PERIOD_S = 60.0  # the error about a different cluster is repeated, so that it stays at the end of the log
WELCOME_TIMEOUT_S = 15.0  # a leader that all agents connect to at once needs time


class Lease:
    """The period during which the control plane is known to consider this node alive. See `fencing.Terms`."""

    def __init__(self, lease_s: float, acknowledged: float) -> None:
        self.lease_s = lease_s
        self.acknowledged = acknowledged
        self._sent: deque[tuple[int, float]] = deque()

    @property
    def terms(self) -> Terms:
        return Terms(self.acknowledged, self.lease_s)

    def sent(self, sequence: int, at: float) -> None:
        """Record when a heartbeat was sent."""
        self._sent.append((sequence, at))

    def confirm(self, sequence: int) -> float | None:
        """Record an acknowledgement. Return when that heartbeat was sent, or None if it was not pending."""
        sent_at = None
        while self._sent and self._sent[0][0] <= sequence:
            sent_at = self._sent.popleft()[1]
        if sent_at is not None:
            self.acknowledged = max(self.acknowledged, sent_at)
        return sent_at

    def forget(self) -> None:
        """Drop the pending heartbeats of a session that has ended."""
        self._sent.clear()


class Handler(Protocol):
    """The consumer of the session. `steersman_node.agent.agent.Agent` documents each call."""

    def hello(self) -> node_pb2.Hello: ...
    def check_cluster(self, cluster_uid: str) -> None: ...
    async def welcomed(self, welcome: node_pb2.Welcome) -> None: ...
    def changes(self, changes: node_pb2.Changes) -> None: ...
    def status_ack(self, ack: node_pb2.StatusAck) -> None: ...
    def open_stream(self, command: node_pb2.OpenStream, channel: grpc.aio.Channel) -> asyncio.Task[None]: ...
    def close_stream(self, stream_id: str) -> None: ...
    def heartbeat_acked(self) -> None: ...
    def image_source(self, source: node_pb2.ImageSource) -> None: ...
    def cpu_thresholds(self, thresholds: node_pb2.CpuRates) -> None: ...
    def request_query(self, query: node_pb2.RequestQuery) -> None: ...
    def revoked(self) -> None: ...
    def disconnected(self) -> None: ...


class Outbox:
    """The current session's send queue. Urgent messages (heartbeats) are sent first."""

    def __init__(self) -> None:
        self._urgent: deque[node_pb2.AgentMessage] = deque()
        self._plain: deque[node_pb2.AgentMessage] = deque()
        self._ready = asyncio.Event()

    def put(self, message: node_pb2.AgentMessage, *, urgent: bool = False) -> None:
        (self._urgent if urgent else self._plain).append(message)
        self._ready.set()

    async def get(self) -> node_pb2.AgentMessage:
        while not self._urgent and not self._plain:
            self._ready.clear()
            await self._ready.wait()
        return (self._urgent or self._plain).popleft()


class ControlPlane:
    """Keeps a session with the control plane.

    Args:
        members: gRPC addresses to begin with.
        connect: makes a channel to an address with the node's current certificate.
        save_members: called with the current members' addresses.

    Attributes:
        revoked: whether a member has refused the node's certificate since the last session, as for a deleted Node.
        ca_pem: the CAs that the leader trusts; empty until the leader sends them.
        is_direct: whether the last session used a member's own address.
        had_session: whether this process has ever had a session.
        problem: why the last session ended or was refused.
    """

    def __init__(
        self,
        members: Sequence[str],
        connect: Connect,
        lease: Lease,
        metrics: NodeMetrics,
        clock: Clock,
        entropy: Entropy,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
        *,
        save_members: Callable[[Sequence[str]], None],
    ) -> None:
        self.members = list(members)
        self._save_members = save_members
        self.ca_pem = b""
        self.revoked = False
        self.had_session = False
        self.is_direct = False
        self.problem = ""
        self._has_started = False
        self._initial_members = tuple(members)
        self.lease = lease
        self.cluster_clock = ClusterClock(clock)
        self.connected = False
        self.channel: grpc.aio.Channel | None = None
        self._connect = connect
        self._streams = OpenStreams()
        self._search = Search(connect, self._streams.release, clock, entropy, sleep)
        self._stream_channel: grpc.aio.Channel | None = None  # made for a session's first stream
        self._stream_channels: list[grpc.aio.Channel] = []  # including those with an outdated certificate
        self._entropy = entropy
        self._spread_s = 0.0  # the interval over which agents spread their reconnections
        self._metrics = metrics
        self._clock = clock
        self._sleep = sleep
        self._outbox: Outbox | None = None
        self._last_message = -math.inf  # when the leader last sent anything
        self._period_s = 1.0  # the heartbeat interval
        self._sequence = 0
        self._foreign_logged_at = -math.inf

    @property
    def is_searching(self) -> bool:
        """Whether the agent is trying to find the leader. It begins only once the container runtime answers."""
        return self._has_started and not self.connected and not self.revoked

    def send(self, message: node_pb2.AgentMessage) -> bool:
        """Queue a message in the current session. Return False if there is no session."""
        if self._outbox is None or not self.connected:
            return False
        self._outbox.put(message)
        return True

    def learn(self, members: Sequence[str]) -> None:
        """Update the member addresses. An empty list is ignored."""
        if members:
            self.members = list(dict.fromkeys((*members, *self._initial_members)))
            self._save_members(members)

    def credentials_changed(self) -> None:
        """Use new channels for the next session and stream: a channel keeps the certificate that it was made with."""
        self._search.redial = True
        self._stream_channel = None

    def _channel_for_streams(self, target: str) -> grpc.aio.Channel:
        if self._stream_channel is None:
            self._stream_channel = self._connect(target)
            self._stream_channels.append(self._stream_channel)
        return self._stream_channel

    async def run(self, handler: Handler) -> None:
        """Keep a session open and pass its messages to `handler`, until cancelled."""
        reasons: dict[str, str] = {}  # by member: why the current search got no session there
        self._has_started = True
        try:
            while True:
                target, channel = await self.dial()
                welcomed, leader, problem, retry_after = await self._session(target, channel, handler)
                if is_cancelled():  # gRPC may report a cancellation as a failed call
                    raise asyncio.CancelledError
                self.problem = f"{target}: {problem}"
                if reasons.get(target) != problem:
                    log.info("no session with %s: %s", target, problem)
                    reasons[target] = problem
                if welcomed:
                    await self._search.end(leader)
                    reasons = {}
                    await self._sleep(self._spread_s * self._entropy.jitter())
                else:
                    self._search.refused(target, leader, max(retry_after, self._spread_s / 2))
        finally:
            await self._search.end()
            await self._streams.close()

    async def dial(self) -> tuple[str, grpc.aio.Channel]:
        """Return the member to ask next, and its channel."""
        return await self._search.next(self.members, self._spread_s / 10)

    async def _session(self, target: str, channel: grpc.aio.Channel, handler: Handler) -> tuple[bool, str, str, float]:
        """Run one session.

        Return whether it was established, the leader to try next ("" if unknown), why it ended, and the seconds to
        wait.
        """
        began = self._clock.monotonic()
        self.channel = channel
        call = node_pb2_grpc.NodeGatewayStub(channel).Session()
        outbox = self._outbox = Outbox()
        hello = handler.hello()
        # Serves 0.9.0: without these, its members treat the agent as too old.
        hello.takes_packed_changes = hello.takes_longer_lease = hello.takes_cluster_cidrs = hello.takes_ipv6 = True
        hello.dialled = target
        hello.unreachable_leader = self._search.unreachable_leader(target)
        outbox.put(node_pb2.AgentMessage(hello=hello))
        tasks: list[asyncio.Task[Any]] = []
        welcomed = False
        try:
            tasks.append(asyncio.create_task(_write(call, outbox)))
            async with asyncio.timeout(WELCOME_TIMEOUT_S):
                first = await call.read()
            if first is grpc.aio.EOF:
                await _raise_status(call)
                return False, "", "the member closed the session without a response", 0.0
            welcome = first.welcome
            handler.check_cluster(welcome.cluster_uid)
            self.lease.lease_s = welcome.lease_seconds
            self._spread_s, self._period_s = welcome.reconnect_seconds, welcome.heartbeat_seconds or 1.0
            self.lease.acknowledged = max(self.lease.acknowledged, began)  # the leader counts the Hello as a heartbeat
            self.learn(welcome.members)
            self.ca_pem = welcome.ca_pem
            await handler.welcomed(welcome)
            welcomed = self.connected = self.had_session = True
            self.revoked, self.is_direct = False, target in welcome.members
            await self._search.close_others(target)
            self._metrics.session.set(1)
            self._metrics.sessions.inc()
            log.info("session with %s is up", target)
            tasks.append(asyncio.create_task(self._heartbeats(outbox)))
            streams: Callable[[], grpc.aio.Channel]
            if self.is_direct:
                streams = partial(self._channel_for_streams, target)
            else:
                second = StreamChannel(channel, partial(self._connect, target), self._streams.release, self._sleep)
                tasks.append(asyncio.create_task(second.run()))
                streams = second.current
            tasks.append(asyncio.create_task(self._read(call, handler, streams)))
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
            await _raise_status(call)
        except grpc.aio.AioRpcError as error:
            trailing = error.trailing_metadata() or ()
            leader = next((str(value) for key, value in trailing if key == LEADER_KEY), "")
            refusal = ApiError.from_rpc(error)
            self._on_refusal(target, refusal, handler)
            return welcomed, leader, refusal.message, float(refusal.retry_after)
        except ApiError as error:
            self._on_refusal(target, error, handler)
            return welcomed, "", error.message, 0.0
        except TimeoutError as error:
            return welcomed, "", str(error) or "timed out waiting for the member to accept the session", 0.0
        else:
            return welcomed, "", "the member ended the session", 0.0
        finally:
            self.connected = False
            self._outbox = None
            self.channel = None
            self.lease.forget()
            self._metrics.session.set(0)
            for task in tasks:
                task.cancel()
            call.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            if welcomed:
                handler.disconnected()
            self._stream_channel = None
            while self._stream_channels:
                await self._streams.release(self._stream_channels.pop())

    def _on_refusal(self, target: str, error: ApiError, handler: Handler) -> None:
        now = self._clock.monotonic()
        if error.reason == "Unauthorized" and not self.revoked:
            self.revoked = True
            handler.revoked()
        elif error.reason == FOREIGN_CLUSTER and now - self._foreign_logged_at >= FOREIGN_LOG_PERIOD_S:
            self._foreign_logged_at = now
            log.error("ignoring the control plane at %s: %s", target, error)

    async def _heartbeats(self, outbox: Outbox) -> None:
        """Send heartbeats. Raises TimeoutError if the leader is silent for too long."""
        began = due = wake_at = self._clock.monotonic()
        while True:
            now, period = self._clock.monotonic(), self._period_s
            if now - wake_at > LATE_SHARE * period:
                began = now  # the agent was stalled, so do not blame the leader for the silence
            last_message = max(self._last_message, began)  # any message shows that the leader is alive
            deadline = last_message + min(SILENT_HEARTBEATS * period, SILENT_SHARE * self.lease.lease_s)
            if now >= deadline:
                raise TimeoutError(f"no message from the leader for {now - last_message:.1f} s")
            if max(now, wake_at) >= due:
                due = now + period
                self._sequence += 1
                self.lease.sent(self._sequence, now)
                outbox.put(node_pb2.AgentMessage(heartbeat=node_pb2.Heartbeat(sequence=self._sequence)), urgent=True)
            wake_at = min(due, deadline)
            await self._sleep(wake_at - now)

    def unpack(self, packed: bytes, handler: Handler) -> None:
        """Deliver changes that the leader compressed once for all nodes."""
        handler.changes(node_pb2.Changes.FromString(zlib.decompress(packed)))

    async def _read(self, call: Any, handler: Handler, streams: Callable[[], grpc.aio.Channel]) -> None:
        while (message := await call.read()) is not grpc.aio.EOF:
            self._last_message = self._clock.monotonic()
            match message.WhichOneof("message"):
                case "heartbeat_ack":
                    self.learn(message.heartbeat_ack.members)
                    self.cluster_clock.follow(message.heartbeat_ack.time)
                    self._period_s = message.heartbeat_ack.heartbeat_seconds or self._period_s
                    self._spread_s = message.heartbeat_ack.reconnect_seconds or self._spread_s
                    self.lease.lease_s = message.heartbeat_ack.lease_seconds or self.lease.lease_s
                    sent = self.lease.confirm(message.heartbeat_ack.sequence)
                    if sent is not None:
                        self._metrics.heartbeat.observe(self._clock.monotonic() - sent)
                        handler.heartbeat_acked()
                case "changes":
                    handler.changes(message.changes)
                case "packed_changes":
                    self.unpack(message.packed_changes, handler)
                case "status_ack":
                    handler.status_ack(message.status_ack)
                case "image_source":
                    handler.image_source(message.image_source)
                case "cpu_thresholds":
                    handler.cpu_thresholds(message.cpu_thresholds)
                case "request_query":
                    handler.request_query(message.request_query)
                case "close_stream":
                    handler.close_stream(message.close_stream.stream_id)
                case "open_stream":
                    channel = streams()
                    task = handler.open_stream(message.open_stream, channel)
                    self._streams.add(Stream(message.open_stream.stream_id, channel, task, handler.close_stream))


async def _write(call: Any, outbox: Outbox) -> None:
    """Send queued messages until the call is over; its status says why it ended."""
    with suppress(asyncio.InvalidStateError):  # gRPC raises this if the call ended between two messages
        while True:
            await call.write(await outbox.get())


async def _raise_status(call: Any) -> None:
    """Raise the call's final status unless it is OK."""
    code = await call.code()
    if code is not grpc.StatusCode.OK:
        raise grpc.aio.AioRpcError(
            code, await call.initial_metadata(), await call.trailing_metadata(), details=await call.details()
        )

"""The sessions that one member serves, from the agent's Hello to the end of the stream.

The member sends the agent its objects, and passes the agent's messages to the leader's `coordinator`, directly or
through a `relay`. A session keeps unanswered messages, so that it can continue under the next leader.

One task writes to the stream, and the leader's responses have priority. The task asks the feed for changes only when it
can send, so a slow agent gets the newest state and never a backlog.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from typing import Any, Final, Protocol

import grpc.aio

from steersman.errors import ApiError, bad_request, forbidden, unavailable
from steersman.v1 import node_pb2
from steersman_control.sessions import relay_pb2
from steersman_control.sessions.coordinator import Endpoint, settings_digest
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.nodefeed import Feed

log = logging.getLogger(__name__)

NOT_LEADING: Final = "this member is not the leader: connect to the leader to open a session"
CSI_VOLUME: Final = b"kubernetes.io/csi/"  # begins the name of a CSI volume in a node's status
COALESCE_S: Final = 0.002  # delay before sending, so that the changes of one controller round share a message
HELLO_TIMEOUT_S = 5.0
# Sessions wait for a leader for this fraction of the lease, which leaves agents time to move.
LEADERLESS_SHARE: Final = 0.5


class Leader(Protocol):
    """The leader's `Coordinator`, or a relay to it."""

    async def open(self, endpoint: Endpoint) -> None: ...
    def resume(self, endpoint: Endpoint, state: relay_pb2.Resume) -> None: ...
    def take(self, endpoint: Endpoint, message: node_pb2.AgentMessage) -> None: ...
    def close(self, endpoint: Endpoint) -> None: ...


async def hello_of(context: Any) -> node_pb2.Hello:
    """Read the agent's Hello. Call this even before refusing a session.

    In gRPC for Python, a call that ends while the client is sending loses its status, and with it the leader's address.
    Raises ApiError.
    """
    try:
        async with asyncio.timeout(HELLO_TIMEOUT_S):
            first: Any = await context.read()
    except TimeoutError:
        raise bad_request(f"the agent did not send Hello within {HELLO_TIMEOUT_S:g} s") from None
    if first is grpc.aio.EOF or first.WhichOneof("message") != "hello":
        raise bad_request("the first message of a session must be Hello")
    return first.hello


class Session:
    """One node's session.

    `write` sends the queued messages and the feed's changes. The control plane calls `end` to end the session.

    If a gRPC call ends while a message is being sent, its status is lost and the peer waits forever. So the writing
    task is never cancelled. After `close`, it ends when the peer has read the current message or has disconnected.

    Attributes:
        state: what a new leader needs to know to resume the session.
        problem: why the session was ended.
    """

    follower = ""

    def __init__(self, hello: node_pb2.Hello, certificate: bytes = b"") -> None:
        self.hello = hello
        self.certificate = certificate
        self.state = relay_pb2.Resume(hello=hello)
        self.state.hello.ClearField("node_json")
        self.problem: ApiError | None = None
        self._pending = asyncio.Event()  # wakes `write`, which replaces it with the feed's event
        self._urgent: deque[node_pb2.GatewayMessage] = deque()
        self._volume_acks: asyncio.Queue[node_pb2.GatewayMessage] = asyncio.Queue()  # for `release_volume_acks`
        self._after_changes: list[node_pb2.GatewayMessage] = []  # acknowledgements that must not overtake the feed
        self._heartbeat: node_pb2.AgentMessage | None = None  # the latest heartbeat, until it is acknowledged
        self._reports: dict[int, node_pb2.AgentMessage] = {}  # by sequence, until they are acknowledged
        self._ended = asyncio.Event()
        self._closed = False

    @property
    def unanswered(self) -> list[node_pb2.AgentMessage]:
        """The agent's messages that no leader has answered."""
        return [*filter(None, [self._heartbeat]), *self._reports.values()]

    def received(self, message: node_pb2.AgentMessage) -> None:
        """Keep a message from the agent until it is answered."""
        match message.WhichOneof("message"):
            case "heartbeat":
                self._heartbeat = message
            case "status":
                self._reports[message.status.sequence] = message
                if message.status.HasField("csi_drivers"):
                    self.state.csi_drivers.CopyFrom(message.status.csi_drivers)

    def send(self, message: node_pb2.GatewayMessage) -> None:
        match message.WhichOneof("message"):
            case "welcome":
                self.state.lease_seconds = message.welcome.lease_seconds
                self.state.settings_digest = settings_digest(message.welcome)
            case "heartbeat_ack":
                self.state.lease_seconds = message.heartbeat_ack.lease_seconds
                if self._heartbeat and self._heartbeat.heartbeat.sequence <= message.heartbeat_ack.sequence:
                    self._heartbeat = None
            case "status_ack":
                report = self._reports.pop(message.status_ack.sequence, None)
                if report is not None and CSI_VOLUME in report.status.node_status_json:
                    self._volume_acks.put_nowait(message)
                    return
        self._urgent.append(message)
        self._pending.set()

    async def release_volume_acks(self, feeds: Feeds) -> None:
        """Queue the acknowledgements of CSI volumes in use behind earlier changes to attachments, until cancelled.

        The agent mounts a volume after this answer, so it must have seen a detach that began before its report was stored.
        """
        while True:
            message = await self._volume_acks.get()
            await feeds.attachments_reached(message.status_ack.revision)
            self._after_changes.append(message)
            self._pending.set()

    def end(self, problem: ApiError) -> None:
        self.problem = self.problem or problem
        self._ended.set()

    async def ended(self) -> None:
        await self._ended.wait()

    def close(self) -> None:
        """Stop sending messages."""
        self._closed = True
        self._ended.set()
        self._pending.set()

    async def write(self, feed: Feed, context: Any) -> None:
        """Send until closed."""
        self._pending = feed.pending
        while not self._closed:
            if not self._urgent:
                await feed.pending.wait()
            if not self._urgent:
                await asyncio.sleep(COALESCE_S)
            while self._urgent and not self._closed:
                await context.write(self._urgent.popleft())
            message = None if self._closed else feed.take()
            if not feed.pending.is_set():  # this is the last of the changes
                self._urgent.extend(self._after_changes)
                self._after_changes.clear()
            if message is not None:
                await context.write(message)


class Sessions:
    """The sessions of this member. New ones begin only while a leader is attached."""

    def __init__(self, feeds: Feeds) -> None:
        self._feeds = feeds
        self._leader: Leader | None = None
        self._sessions: dict[str, Session] = {}
        self._giving_up: asyncio.TimerHandle | None = None

    @property
    def nodes(self) -> list[str]:
        """The nodes that have a session here."""
        return list(self._sessions)

    @property
    def has_leader(self) -> bool:
        return self._leader is not None

    def get(self, node: str) -> Session | None:
        return self._sessions.get(node)

    def attach(self, leader: Leader) -> None:
        """Continue every session under this leader."""
        self._leader = leader
        if self._giving_up is not None:
            self._giving_up.cancel()
        for session in self._sessions.values():
            if session.problem is None:
                leader.resume(session, session.state)
                for message in session.unanswered:
                    leader.take(session, message)

    def detach(self, leader: Leader) -> None:
        """Forget a leader that is gone. The sessions end unless another one is attached soon."""
        if self._leader is not leader:
            return
        self._leader = None
        if self._sessions:
            lease_s = min(session.state.lease_seconds for session in self._sessions.values())
            self._giving_up = asyncio.get_running_loop().call_later(
                LEADERLESS_SHARE * lease_s, self.end_all, unavailable("this member cannot reach a leader")
            )

    def end_all(self, problem: ApiError) -> None:
        for session in self._sessions.values():
            session.end(problem)

    async def serve(self, node: str, hello: node_pb2.Hello, context: Any, certificate: bytes = b"") -> None:
        """Serve a session from its Hello (see `hello_of`) to its end. Raises ApiError if it is refused or ended."""
        if hello.node_name != node:
            raise forbidden("nodes", hello.node_name, f'the client certificate belongs to node "{node}"')
        leader, session = self._leader, Session(hello, certificate)
        if leader is None:
            raise unavailable(NOT_LEADING)
        await leader.open(session)
        if self._leader is not leader:  # the next leader would never learn of this session
            raise unavailable(NOT_LEADING)
        feed = self._feeds.open(node)
        self._sessions[node] = session
        log.info("node %s opened a session (agent %s)", node, session.hello.agent_version)
        writing = asyncio.create_task(session.write(feed, context))
        others = [
            asyncio.create_task(self._read(session, context)),
            asyncio.create_task(session.release_volume_acks(self._feeds)),
            asyncio.create_task(session.ended()),
        ]
        try:
            done, _ = await asyncio.wait((writing, *others), return_when=asyncio.FIRST_COMPLETED)
            if session.problem is not None:
                raise session.problem
            for task in done:
                task.result()
        finally:
            session.close()
            for task in others:
                task.cancel()
            self._feeds.close(feed)
            if self._sessions.get(node) is session:
                del self._sessions[node]
            if self._leader is not None:
                self._leader.close(session)
            log.info("the session of node %s ended", node)
            await asyncio.gather(writing, *others, return_exceptions=True)

    async def _read(self, session: Session, context: Any) -> None:
        """Forward the agent's messages to the leader until the agent ends the session."""
        while (message := await context.read()) is not grpc.aio.EOF:
            session.received(message)
            if self._leader is not None:
                self._leader.take(session, message)

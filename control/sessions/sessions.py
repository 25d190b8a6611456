"""The leader's side of each node's session, from the agent's Hello to the end of the stream.

A session is the agent's: it says who it is (Hello), the leader makes sure that the Node object exists and sends the
cluster's ranges (Welcome), then changes go down, statuses and heartbeats come up. One task writes to the stream,
heartbeats' acknowledgements before everything else, and asks the feed for changes only when it can send, so a slow
agent is sent the newest state and never a backlog. The newest session of a node ends the one before.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from ipaddress import IPv4Network
from typing import Any

import grpc.aio
import msgspec

from control.controllers.nodes.nodelifecycle import heartbeat_period
from control.sessions.documents import NodeDocument
from control.sessions.feed import Feed, Feeds
from control.sessions.heartbeats import Heartbeats
from control.sessions.lease import NodeLease
from control.sessions.reports import StatusWriter, node_status_request
from control.sessions.settings import SessionSettings
from steersman._shared.labels import NODE_RESTRICTION
from steersman._shared.nodelabels import may_label
from steersman.client import AsyncClient
from steersman.errors import ApiError, bad_request, forbidden
from steersman.types import Node
from steersman.v1 import node_pb2

log = logging.getLogger(__name__)

COALESCE_S = 0.002  # between a change and its sending: what one controller round changes travels together
HELLO_TIMEOUT_S = 5.0
# sessions that a leader can begin without holding up other work: agents are asked to spread out accordingly
SESSIONS_PER_S = 100.0
MAX_STARTING_SESSIONS = 32  # sessions at once; the others wait, and count as heard from
MAX_WAITING_SESSIONS = 200  # of sessions that wait to begin: what an agent waits for its Welcome, minus a margin
ENSURE_ATTEMPTS = 5  # attempts at bringing the Node object in line while others change it


class _HelloMetadata(msgspec.Struct):
    labels: dict[str, str] = {}


class _HelloSpec(msgspec.Struct, omit_defaults=True):
    taints: list[dict[str, str]] = []
    provider_id: str = msgspec.field(default="", name="providerID")


class _HelloNode(msgspec.Struct):
    """The relevant part of the Node document in a Hello."""

    metadata: _HelloMetadata
    spec: _HelloSpec = msgspec.field(default_factory=_HelloSpec)
    status: dict[str, Any] = {}


# Is called with an agent's measurements: (node, samples).
TakeSamples = Callable[[str, node_pb2.ResourceSamples], None]

_hello = msgspec.json.Decoder(_HelloNode)


async def hello_of(context: Any) -> node_pb2.Hello:
    """What an agent begins its session with: to be read before the session is refused, too.

    A call that ends while its client still sends loses its status in gRPC for Python, and with it the leader's name.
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
    """One node's session. `write` sends what `send` and the feed give; `end` ends it from the leader's side.

    gRPC cannot end a call while a message of it is being sent: its status is lost, and the peer waits forever. So the
    task that writes is never cancelled; after `close` it ends with the message that is under way, when the peer takes
    it or is gone.

    Attributes:
        since: the revision at which the Node object said what the agent's Hello says.
        lease_s: the longest lease that this session has granted.
        takes_longer_lease: whether the lease can grow after the Welcome. Agents of version 0.2.0 ignore that.
        takes_cluster_cidrs: whether the agent supports several pod ranges. Likewise.
        confirmed: whether a heartbeat has shown that the agent received the Welcome.
    """

    def __init__(self, node: str, feed: Feed, since: int, lease_s: float, hello: node_pb2.Hello) -> None:
        self.node = node
        self.feed = feed
        self.since = since
        self.lease_s = lease_s
        self.takes_longer_lease = hello.takes_longer_lease
        self.takes_cluster_cidrs = hello.takes_cluster_cidrs
        self.confirmed = False
        self.problem: ApiError | None = None  # why the leader ended it
        self._urgent: deque[node_pb2.GatewayMessage] = deque()
        self._ended = asyncio.Event()
        self._closed = False
        self.known_members: tuple[str, ...] = ()  # the members' addresses that the agent knows

    def send(self, message: node_pb2.GatewayMessage) -> None:
        self._urgent.append(message)
        self.feed.pending.set()

    def end(self, problem: ApiError) -> None:
        self.problem = self.problem or problem
        self._ended.set()

    async def ended(self) -> None:
        await self._ended.wait()

    def close(self) -> None:
        """Nothing more is sent."""
        self._closed = True
        self.feed.pending.set()

    async def write(self, context: Any) -> None:
        """Send until closed."""
        while not self._closed:
            if not self._urgent:
                await self.feed.pending.wait()
            if not self._urgent:
                await asyncio.sleep(COALESCE_S)
            while self._urgent and not self._closed:
                await context.write(self._urgent.popleft())
            message = None if self._closed else self.feed.take()
            if message is not None:
                await context.write(message)


class Sessions:
    """All sessions of one term of leadership."""

    def __init__(
        self,
        client: AsyncClient,
        feeds: Feeds,
        writer: StatusWriter,
        heartbeats: Heartbeats,
        lease: NodeLease,
        settings: SessionSettings,
        members: Callable[[], Sequence[str]],
        take_samples: TakeSamples | None = None,
    ) -> None:
        self._take_samples = take_samples
        self._members = members  # addresses of those there are now
        self._client = client
        self._feeds = feeds
        self._writer = writer
        self._heartbeats = heartbeats
        self._lease = lease
        self._settings = settings
        self._added_cidrs: tuple[str, ...] = ()
        self._sessions: dict[str, Session] = {}
        self._over: ApiError | None = None  # why there are none any more
        self._beginning = asyncio.Semaphore(MAX_STARTING_SESSIONS)
        self._queue = 0
        self._booked_until = 0.0  # by agents that were asked to retry; on the event loop's clock

    @property
    def nodes(self) -> list[str]:
        """The nodes that have a session."""
        return list(self._sessions)

    def get(self, node: str) -> Session | None:
        return self._sessions.get(node)

    async def adapt_lease(self) -> None:
        """Give the lease the length that the number of nodes needs."""
        await self._lease.adapt(len(self._feeds.nodes), self._longest_lease)

    def _longest_lease(self) -> float:
        """The longest lease that an agent holds. A node without a confirmed session may hold any lease."""
        sessions = [self._sessions.get(node.name) for node in self._feeds.nodes.list()]
        return max((session.lease_s if session and session.confirmed else math.inf for session in sessions), default=0)

    def announce_pod_ranges(self, added: Iterable[IPv4Network]) -> None:
        """Set the pod ranges besides the first. After a change, agents reconnect to get them with a new Welcome."""
        before, self._added_cidrs = self._added_cidrs, tuple(map(str, added))
        if before != self._added_cidrs:
            for session in self._sessions.values():
                session.end(ApiError("ServiceUnavailable", "the cluster's pod ranges have changed"))

    def nodes_with_one_pod_range(self) -> list[str]:
        """The connected nodes whose agents are too old for added pod ranges."""
        return sorted(node for node, session in self._sessions.items() if not session.takes_cluster_cidrs)

    def end_all(self, problem: ApiError) -> None:
        """The member no longer leads: every session ends, and none begins."""
        self._over = problem
        for session in self._sessions.values():
            session.end(problem)

    async def serve(self, node: str, hello: node_pb2.Hello, context: Any) -> None:
        """One session from Hello (see `hello_of`) to its end. Raises ApiError when the leader refuses or ends it."""
        if hello.node_name != node:
            raise forbidden("nodes", hello.node_name, f'the client certificate belongs to node "{node}"')
        pod_cidr, since = await self._admit(node, hello.node_json)
        if self._over is not None:  # else its heartbeats would be acknowledged by a member that does not lead, forever
            raise self._over
        before = self._sessions.get(node)
        if before is not None:
            before.end(ApiError("Conflict", f'node "{node}" opened a new session'))
        feed = self._feeds.open(node, takes_packed=hello.takes_packed_changes)
        session = Session(node, feed, since, self._lease.granted_s, hello)
        self._sessions[node] = session
        log.info("node %s opened a session (agent %s)", node, hello.agent_version)
        session.known_members = tuple(self._members())
        session.send(node_pb2.GatewayMessage(welcome=self._welcome(session, pod_cidr)))
        writing = asyncio.create_task(session.write(context))
        others = [asyncio.create_task(self._read(session, context)), asyncio.create_task(session.ended())]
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
            self._feeds.close(session.feed)
            if self._sessions.get(node) is session:
                del self._sessions[node]
            log.info("the session of node %s ended", node)
            await asyncio.gather(writing, *others, return_exceptions=True)

    async def _admit(self, node: str, node_json: bytes) -> tuple[str, int]:
        """Let an agent in when there is time for it: after an outage all come at once. Returns what `_ensure_node`
        returns.

        Raises:
            ApiError: too many wait already; it says when to ask again.
        """
        if self._queue >= MAX_WAITING_SESSIONS:
            now = asyncio.get_running_loop().time()
            self._booked_until = max(self._booked_until, now + self._queue / SESSIONS_PER_S) + 1 / SESSIONS_PER_S
            # asking counts as a heartbeat
            self._booked_until = min(self._booked_until, now + self._lease.granted_s / 2)
            wait = math.ceil(self._booked_until - now)
            raise ApiError(
                "ServiceUnavailable",
                f"too many nodes are connecting: {self._queue} are waiting for a session",
                retry_after=wait,
            )
        self._queue += 1
        try:
            async with self._beginning:
                return await self._ensure_node(node, node_json)
        finally:
            self._queue -= 1

    def _period(self, session: Session) -> float:
        return heartbeat_period(len(self._feeds.nodes), session.lease_s, self._settings.heartbeat_s)

    def _spread(self) -> float:
        """Seconds over which agents spread themselves when all have lost their sessions."""
        return min(len(self._feeds.nodes) / SESSIONS_PER_S, self._lease.granted_s / 2)

    def _welcome(self, session: Session, pod_cidr: str) -> node_pb2.Welcome:
        settings = self._settings
        return node_pb2.Welcome(
            lease_seconds=session.lease_s,
            heartbeat_seconds=self._period(session),
            pod_cidr=pod_cidr,
            cluster_cidr=settings.cluster_cidr,
            cluster_cidrs=(settings.cluster_cidr, *self._added_cidrs),
            service_cidr=settings.service_cidr,
            dns_ip=settings.dns_ip,
            cluster_domain=settings.cluster_domain,
            members=session.known_members,
            fences_on_request=True,
            ca_pem=settings.ca_pem,
            confine_by_default=settings.confine_by_default,
            protection=node_pb2.PodNetworkProtection(
                allowed_sources=settings.allowed_sources,
                encrypt=settings.encrypt_pod_traffic,
                key_rotation_seconds=settings.key_rotation_s,
            ),
            reconnect_seconds=self._spread(),
        )

    async def _read(self, session: Session, context: Any) -> None:
        """Take in what the agent sends until it ends the session."""

        def acknowledge(ack: node_pb2.StatusAck) -> None:
            session.send(node_pb2.GatewayMessage(status_ack=ack))

        while (message := await context.read()) is not grpc.aio.EOF:
            match message.WhichOneof("message"):
                case "heartbeat":
                    if why := self._take_heartbeat(session):
                        # A new Hello says what the node is, its Ready condition too.
                        session.end(ApiError("ServiceUnavailable", why, retry_after=1))
                        return
                    session.confirmed = True
                    if session.takes_longer_lease:
                        session.lease_s = max(session.lease_s, self._lease.granted_s)
                    ack = node_pb2.HeartbeatAck(
                        lease_seconds=session.lease_s,
                        sequence=message.heartbeat.sequence,
                        heartbeat_seconds=self._period(session),
                        reconnect_seconds=self._spread(),
                    )
                    members = tuple(self._members())
                    if members != session.known_members:  # or the agent would look for the control plane where it was
                        session.known_members = members
                        ack.members.extend(members)
                    session.send(node_pb2.GatewayMessage(heartbeat_ack=ack))
                case "samples":
                    if self._take_samples is not None:
                        self._take_samples(session.node, message.samples)
                case "local_volume":
                    self._writer.local_volumes.submit(session.node, message.local_volume)
                case "status":
                    self._writer.submit(session.node, message.status, acknowledge)

    def _take_heartbeat(self, session: Session) -> str:
        """Note a heartbeat; returns why the node may count as lost all the same, empty: it does not.

        A node that comes back just when its lease ends may be called lost by a decision that was taken a moment before
        its Hello. Its agent then has nothing new to report, and would never correct that.
        """
        silence = self._heartbeats.beat(session.node)
        if silence > session.lease_s:
            return f'node "{session.node}" sent no heartbeat for {silence:.1f} s, which is longer than its lease'
        node = self._feeds.nodes.get("", session.node)
        if node is not None and node.lost and node.metadata.revision > session.since:
            return f'node "{session.node}" was marked as lost although it is sending heartbeats'
        return ""

    async def _ensure_node(self, name: str, node_json: bytes) -> tuple[str, int]:
        """Make the Node object match what the agent reports; returns the node's pod range, and the revision that says
        so.

        The agent's labels are added to what is there; labels and taints of others stay. Labels that REST would refuse
        are ignored rather than refused, so that a node that already has one can still connect. As with the kubelet, the
        agent's taints apply only to a new Node, so that a taint that was removed stays removed.
        """
        try:
            hello = _hello.decode(node_json)
        except (msgspec.MsgspecError, RecursionError) as error:
            raise bad_request(f"cannot parse the Node object in Hello: {error}") from None
        labels, status_json = hello.metadata.labels, msgspec.json.encode(hello.status)
        provider_id = hello.spec.provider_id
        restricted = sorted(key for key in labels if key.startswith(NODE_RESTRICTION))
        if restricted:
            why = (
                f"an agent may not set the label {restricted[0]}: only administrators may set labels that begin with "
                f"{NODE_RESTRICTION}"
            )
            raise forbidden("nodes", name, why)
        if ignored := sorted(key for key in labels if not may_label(key)):
            log.warning(
                "ignoring labels that node %s may not set on itself: %s. Set them with `steer label node`",
                name,
                ", ".join(ignored),
            )
            labels = {key: value for key, value in labels.items() if key not in ignored}
        # The cache is good enough to see that there is nothing to write, as for most nodes that come back. What it does
        # not show yet makes a write fail, or the first heartbeat ask for another Hello.
        held = self._feeds.nodes.get("", name)
        for _ in range(ENSURE_ATTEMPTS):
            held = held or await self._node(name)
            try:
                if held is None:
                    metadata = {"name": name, "labels": labels}
                    spec = msgspec.to_builtins(hello.spec)
                    body = {
                        "apiVersion": "v1",
                        "kind": "Node",
                        "metadata": metadata,
                        "spec": spec,
                        "status": hello.status,
                    }
                    node = Node.from_dict(await self._client.create(body))
                    log.info("registered node %s", name)
                    return node.spec.pod_cidr, node.metadata.revision
                if any(held.metadata.labels.get(key) != value for key, value in labels.items()):
                    await self._client.patch(Node, name, {"metadata": {"uid": held.uid, "labels": labels}})
                    held = None
                    continue
                if provider_id and not held.provider_id:
                    await self._client.patch(
                        Node, name, {"metadata": {"uid": held.uid}, "spec": {"providerID": provider_id}}
                    )
                    held = None
                    continue
                if provider_id not in ("", held.provider_id):
                    log.warning(
                        "ignoring --provider-id %r of node %s: its provider ID is %r and cannot change. "
                        "Delete the Node and join it again",
                        provider_id,
                        name,
                        held.provider_id,
                    )
                revision = held.metadata.revision
                request = node_status_request(name, held, status_json)
                if request is not None:
                    (result,) = await self._client.batch([request])
                    revision = Node.from_dict(result.document).metadata.revision
            except ApiError as error:
                if error.reason not in ("AlreadyExists", "Conflict", "NotFound"):
                    raise
                held = None
            else:
                return held.pod_cidr, revision
        raise ApiError("ServiceUnavailable", f'node "{name}" is being modified concurrently: try again', retry_after=1)

    async def _node(self, name: str) -> NodeDocument | None:
        try:
            return await self._client.get(NodeDocument, name)
        except ApiError as error:
            if error.reason == "NotFound":
                return None
            raise

"""The leader's half of every node's session: it admits agents, grants their leases and takes their reports.

The other half, the gRPC stream with the agent, is in the leader or in a follower (see `sessions` and `relay`). Either
way the coordinator sees it as an `Endpoint`. A node's new session ends its previous session.

A *referral* redirects an agent to another member. A *handover* refers an agent that already has a session with the
leader to a follower.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import math
import zlib
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network
from typing import Final, Protocol

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.v1 import node_pb2
from steersman_common.annotations import OBSERVED_ADDRESS
from steersman_control.controllers.nodes.nodelifecycle import heartbeat_period
from steersman_control.ranges.dualstack import Ipv6Ranges
from steersman_control.sessions import relay_pb2
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.identity import outdated_agent
from steersman_control.sessions.imagetracker import ImageTracker
from steersman_control.sessions.lease import NodeLease
from steersman_control.sessions.registration import ensure_node
from steersman_control.sessions.reports import StatusWriter
from steersman_control.sessions.returns import Returns
from steersman_control.sessions.settings import SessionSettings
from steersman_control.transport.rpc import ReferralError

log = logging.getLogger(__name__)

# Sessions that a leader can begin without holding up other work. Agents are asked to spread out accordingly.
SESSIONS_PER_S: Final = 100.0
MAX_STARTING_SESSIONS: Final = 32  # further agents wait, and count as alive meanwhile
MAX_WAITING_SESSIONS: Final = 200  # slightly fewer than can start before an agent's wait for its Welcome times out
# An agent that has not reached its follower after this fraction of the lease may use any member.
REFERRAL_SHARE: Final = 0.25
HAND_OVERS_AT_ONCE: Final = 25  # sessions that the leader passes to followers in one round, which takes a second
# Handovers start after this many rounds without additional sessions. Otherwise they would queue behind new agents.
QUIET_ROUNDS: Final = 3
AT_ONCE_S: Final = 0.001  # as `reconnect_seconds`, where 0 means "unchanged"
# The fields of the Welcome message that `settings_digest` ignores.
NODE_FIELDS: Final = ("lease_seconds", "heartbeat_seconds", "pod_cidr", "ipv6_pod_cidr", "members", "reconnect_seconds")

# Is called with a node's name and its measurements, surges or waiting requests. Returns CPU thresholds for the node.
TakeSamples = Callable[[str, node_pb2.AgentMessage], node_pb2.CpuRates | None]
TakeCertificate = Callable[[str, bytes], Awaitable[None]]  # is called with a node's name and certificate


class Endpoint(Protocol):
    """The half of a session that talks to the agent."""

    hello: node_pb2.Hello
    certificate: bytes  # the agent's certificate, as PEM
    follower: str  # the name of the follower that the agent is connected to; empty: the leader itself

    def send(self, message: node_pb2.GatewayMessage) -> None: ...
    def end(self, problem: ApiError) -> None: ...


@dataclass(slots=True)
class _Presence:
    """The leader's state for one session.

    Attributes:
        since: the revision at which the Node object matched the agent's Hello.
        lease_s: the longest lease that this session has granted.
        confirmed: whether a heartbeat has shown that the agent received the Welcome.
        known_members: the members' addresses that the agent knows.
        stays: the agent came to the leader because it did not reach its follower.
    """

    endpoint: Endpoint
    since: int
    lease_s: float
    confirmed: bool = False
    known_members: tuple[str, ...] = ()
    stays: bool = False


def settings_digest(welcome: node_pb2.Welcome) -> bytes:
    """Hash the settings in a Welcome that all nodes share, and that an agent gets in no other message."""
    shared = node_pb2.Welcome()
    shared.CopyFrom(welcome)
    for name in NODE_FIELDS:
        shared.ClearField(name)
    return hashlib.blake2b(shared.SerializeToString(deterministic=True), digest_size=16).digest()


class Coordinator:
    """The sessions of all members, during one term of leadership.

    Args:
        address_of: returns a member's gRPC address. The result is not cached, because it is only a guess until that
            member has announced its address.

    Attributes:
        followers: the names of the followers that agents are referred to.
    """

    def __init__(
        self,
        client: AsyncClient,
        feeds: Feeds,
        writer: StatusWriter,
        heartbeats: Heartbeats,
        lease: NodeLease,
        returns: Returns,
        settings: SessionSettings,
        members: Callable[[], Sequence[str]],
        address_of: Callable[[str], str],
        take_samples: TakeSamples | None = None,
        take_certificate: TakeCertificate | None = None,
        credentials_time: Callable[[], float] = float,
    ) -> None:
        self._credentials_time = credentials_time
        self.followers: set[str] = set()
        self._address_of = address_of
        self._take_samples = take_samples
        self._take_certificate = take_certificate
        self._members = members  # returns the addresses of the current members
        self._client = client
        self._feeds = feeds
        self._writer = writer
        self._heartbeats = heartbeats
        self._lease = lease
        self._returns = returns
        self._settings = settings
        self._added_cidrs: tuple[str, ...] = ()
        self._ipv6: Ipv6Ranges | None = None
        self._presences: dict[str, _Presence] = {}
        self._images = ImageTracker(self._node_address, self._observed_address)
        # When each node was first referred to a follower, by the event loop's clock.
        self._referred: dict[str, float] = {}
        self._leaving: dict[str, _Presence] = {}  # the leader's own sessions that the next round hands over
        self._most_sessions = 0
        self._quiet_rounds = 0  # rounds since the number of sessions last reached a new maximum
        self._beginning = asyncio.Semaphore(MAX_STARTING_SESSIONS)
        self._queue = 0  # the number of sessions that are starting or waiting to start
        self._booked_until = 0.0  # the end of the retry times that were assigned to agents, by the event loop's clock

    def endpoint(self, node: str) -> Endpoint | None:
        """The node's session, if it has one."""
        presence = self._presences.get(node)
        return presence.endpoint if presence is not None else None

    def _node_address(self, name: str) -> str:
        node = self._feeds.nodes.get("", name)
        return node.address("InternalIP") if node else ""

    def _observed_address(self, name: str) -> str:
        node = self._feeds.nodes.get("", name)
        return node.metadata.annotations.get(OBSERVED_ADDRESS, "") if node else ""

    # --- settings that change while the cluster runs ---

    async def adapt_lease(self) -> None:
        """Adapt the duration of the node lease to the number of nodes."""
        await self._lease.adapt(len(self._feeds.nodes), self._longest_lease)

    def _longest_lease(self) -> float:
        """The longest lease that an agent holds. A node without a confirmed session may hold any lease."""
        presences = [self._presences.get(node.name) for node in self._feeds.nodes.list()]
        return max(
            (presence.lease_s if presence and presence.confirmed else math.inf for presence in presences), default=0
        )

    def announce_pod_ranges(self, added: Iterable[IPv4Network], ipv6: Ipv6Ranges | None) -> None:
        """Set the pod ranges besides the first. After a change, agents reconnect to get them with a new Welcome."""
        before = self._added_cidrs, self._ipv6
        self._added_cidrs, self._ipv6 = tuple(map(str, added)), ipv6
        if before != (self._added_cidrs, ipv6):
            for node in list(self._presences):
                self._end(node, ApiError("ServiceUnavailable", "the cluster's pod ranges have changed"))

    def ipv6_obstacles(self) -> dict[str, str]:
        """Return why each connected node cannot use IPv6, or "" if it can."""
        return {node: presence.endpoint.hello.ipv6_obstacle for node, presence in self._presences.items()}

    # --- the life of a session ---

    async def open(self, endpoint: Endpoint) -> None:
        """Begin a session and send its Welcome. Raises ApiError."""
        node = endpoint.hello.node_name
        if refusal := outdated_agent(endpoint.hello):  # a follower of the previous release has accepted it
            raise refusal
        self._heartbeats.beat(node, endpoint.follower)
        follower = self._follower_for(node)
        stays = follower is not None
        self._refer(node, endpoint.follower, follower or endpoint.follower)
        with self._heartbeats.waiting(node):
            if self._take_certificate is not None:
                await self._take_certificate(node, endpoint.certificate)
            pod_cidrs, since = await self._admit(endpoint.hello)
        if self._ipv6 is not None and len(pod_cidrs) == 1:
            raise ApiError("ServiceUnavailable", "the cluster has just become dual stack")
        self._end(node, ApiError("Conflict", f'node "{node}" opened a new session'))
        self._referred.pop(node, None)
        presence = _Presence(endpoint, since, self._lease.granted_s, known_members=tuple(self._members()), stays=stays)
        self._presences[node] = presence
        endpoint.send(node_pb2.GatewayMessage(welcome=self._welcome(presence, *pod_cidrs)))

    def resume(self, endpoint: Endpoint, state: relay_pb2.Resume) -> None:
        """Take over a session that an earlier leader began, or end it so that the agent begins a new one."""
        node = endpoint.hello.node_name
        presence = _Presence(endpoint, 0, state.lease_seconds)
        if node in self._presences:
            endpoint.end(ApiError("Conflict", f'node "{node}" has another session'))
        elif refusal := outdated_agent(endpoint.hello):
            endpoint.end(refusal)
        elif state.settings_digest != settings_digest(self._welcome(presence, "")):
            endpoint.end(ApiError("ServiceUnavailable", "the new leader has other settings"))
        else:
            self._presences[node] = presence
            if state.HasField("csi_drivers"):
                self._writer.drivers.submit(node, state.csi_drivers.drivers)

    def take(self, endpoint: Endpoint, message: node_pb2.AgentMessage) -> None:
        """Handle a message from an agent. Messages of a session that has ended are dropped."""
        node = endpoint.hello.node_name
        presence = self._presences.get(node)
        if presence is None or presence.endpoint is not endpoint:
            return
        match message.WhichOneof("message"):
            case "heartbeat":
                self._answer_heartbeat(node, presence, message.heartbeat.sequence)
            case "samples" | "cpu_surges" | "waiting_requests" | "request_counts" if self._take_samples is not None:
                if thresholds := self._take_samples(node, message):
                    endpoint.send(node_pb2.GatewayMessage(cpu_thresholds=thresholds))
            case "local_volume":
                self._writer.local_volumes.submit(node, message.local_volume)
            case "unanswered_volume":
                self._writer.local_volumes.submit_unanswered(node, message.unanswered_volume)
            case "trash_erasure":
                self._writer.local_volumes.submit_erasure(node, message.trash_erasure)
            case "replaced_data":
                self._writer.local_volumes.submit_replaced(node, message.replaced_data)
            case "image_offer":
                self._images.offer(node, message.image_offer)
            case "image_query":
                source = self._images.find(node, message.image_query, asyncio.get_running_loop().time())
                endpoint.send(node_pb2.GatewayMessage(image_source=source))
            case "status":
                self._writer.submit(
                    node, message.status, lambda ack: endpoint.send(node_pb2.GatewayMessage(status_ack=ack))
                )

    def close(self, endpoint: Endpoint) -> None:
        """Forget a session that has ended, or whose follower is no longer connected."""
        if self.endpoint(endpoint.hello.node_name) is endpoint:
            del self._presences[endpoint.hello.node_name]
            self._images.forget(endpoint.hello.node_name)

    def _end(self, node: str, problem: ApiError) -> None:
        if (presence := self._presences.pop(node, None)) is not None:
            self._images.forget(node)
            presence.endpoint.end(problem)

    # --- which member serves a node ---

    def hand_over(self) -> None:
        """Move a batch of the leader's own sessions to followers, where they survive a change of leader."""
        self._quiet_rounds = 0 if len(self._presences) > self._most_sessions else self._quiet_rounds + 1
        self._most_sessions = max(self._most_sessions, len(self._presences))
        leaving, self._leaving = self._leaving, {}
        for node, presence in leaving.items():
            if self._presences.get(node) is presence and (name := self._follower_for(node)):
                self._end(node, ReferralError(self._address_of(name)))

    def _should_leave(self, node: str, presence: _Presence) -> bool:
        """Return whether the next round should hand this session over to a follower."""
        if presence.endpoint.follower or presence.stays:
            return False
        # While a member is down, the remaining follower would end up with all sessions.
        is_complete = len(self.followers) >= len(self._members()) - 1
        has_room = len(self._leaving) < HAND_OVERS_AT_ONCE and self._quiet_rounds >= QUIET_ROUNDS
        return is_complete and has_room and self._follower_for(node) is not None

    def _follower_for(self, node: str) -> str | None:
        """Choose the follower that serves a node.

        The member on the node's own host is excluded, because the leader could not tell that they failed together.
        """
        names = sorted(name for name in self.followers if name != node and self._heartbeats.is_relaying(name))
        return names[zlib.crc32(node.encode()) % len(names)] if names else None

    def _refer(self, node: str, asked: str, chosen: str) -> None:
        """Raise ReferralError to send a node to the `chosen` member, unless the `asked` member may serve it."""
        if chosen == asked:
            self._referred.pop(node, None)
            return
        now = asyncio.get_running_loop().time()
        if now - self._referred.setdefault(node, now) < REFERRAL_SHARE * self._lease.granted_s:
            raise ReferralError(self._address_of(chosen))

    async def _admit(self, hello: node_pb2.Hello) -> tuple[tuple[str, ...], int]:
        """Call `ensure_node` with limited concurrency, because all agents reconnect at once after an outage.

        Raises:
            ApiError: too many agents are waiting. The error says when to retry.
        """
        if self._queue >= MAX_WAITING_SESSIONS:
            now = asyncio.get_running_loop().time()
            self._booked_until = max(self._booked_until, now + self._queue / SESSIONS_PER_S) + 1 / SESSIONS_PER_S
            # A retry counts as a heartbeat, so it must come before the lease expires.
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
                return await ensure_node(
                    self._client, self._feeds.nodes, self._returns, hello, dual_stack=self._ipv6 is not None
                )
        finally:
            self._queue -= 1

    def _period(self, presence: _Presence) -> float:
        return heartbeat_period(len(self._feeds.nodes), presence.lease_s, self._settings.heartbeat_s)

    def _spread(self) -> float:
        """Return the seconds over which agents should spread their reconnections after all sessions are lost."""
        return min(len(self._feeds.nodes) / SESSIONS_PER_S, self._lease.granted_s / 2)

    def _welcome(self, presence: _Presence, pod_cidr: str = "", ipv6_pod_cidr: str = "") -> node_pb2.Welcome:
        settings = self._settings
        return node_pb2.Welcome(
            lease_seconds=presence.lease_s,
            heartbeat_seconds=self._period(presence),
            pod_cidr=pod_cidr,
            ipv6_pod_cidr=ipv6_pod_cidr,
            ipv6_cluster_cidr=self._ipv6.cluster_cidr if self._ipv6 else "",
            ipv6_service_cidr=self._ipv6.service_cidr if self._ipv6 else "",
            cluster_cidr=settings.cluster_cidr,
            cluster_cidrs=(settings.cluster_cidr, *self._added_cidrs),
            service_cidr=settings.service_cidr,
            dns_ip=settings.dns_ip,
            cluster_domain=settings.cluster_domain,
            members=presence.known_members,
            fences_on_request=True,  # Serves 0.9.0: its agent would stop all pods when its lease ends
            cluster_uid=settings.cluster_uid,
            ca_pem=settings.ca_pem,
            confine_by_default=settings.confine_by_default,
            protection=node_pb2.PodNetworkProtection(
                allowed_sources=settings.allowed_sources,
                encrypt=settings.encrypt_pod_traffic,
                key_rotation_seconds=settings.key_rotation_s,
            ),
            reconnect_seconds=self._spread(),
        )

    def _answer_heartbeat(self, node: str, presence: _Presence, sequence: int) -> None:
        if reason := self._take_heartbeat(node, presence):
            # The agent's next Hello restores the Node's status, including its Ready condition.
            self._end(node, ApiError("ServiceUnavailable", reason, retry_after=1))
            return
        presence.confirmed = True
        presence.lease_s = max(presence.lease_s, self._lease.granted_s)
        ack = node_pb2.HeartbeatAck(
            lease_seconds=presence.lease_s,
            sequence=sequence,
            time=self._credentials_time(),
            heartbeat_seconds=self._period(presence),
            reconnect_seconds=self._spread(),
        )
        if self._should_leave(node, presence):  # the lease was just renewed, so the agent has the most time to move
            self._leaving[node] = presence
            ack.reconnect_seconds = AT_ONCE_S
        members = tuple(self._members())
        if members != presence.known_members:  # otherwise the agent would reconnect to outdated addresses
            presence.known_members = members
            ack.members.extend(members)
        presence.endpoint.send(node_pb2.GatewayMessage(heartbeat_ack=ack))

    def _take_heartbeat(self, name: str, presence: _Presence) -> str:
        """Record a heartbeat. Return the reason why the node may still count as lost, or "".

        A node that returns just as its lease expires can be marked lost by a decision made just before its Hello. Its
        agent has nothing new to report, so it would never correct that status.
        """
        silence = self._heartbeats.beat(name, presence.endpoint.follower)
        if silence > presence.lease_s:
            return f'node "{name}" sent no heartbeat for {silence:.1f} s, which is longer than its lease'
        node = self._feeds.nodes.get("", name)
        if node is not None and node.lost and node.metadata.revision > presence.since:
            return f'node "{name}" was marked as lost although it is sending heartbeats'
        return ""

"""The session service of one member: it serves node agents and connects clients' streams to them.

The leader runs `SessionService.lead`, which coordinates all sessions. In a small cluster the leader also serves every
session, so sessions end with its term, and followers only redirect agents to the leader. In a large cluster the
followers serve sessions through `SessionService.follow`, and their sessions survive a change of leader.

A *detour* is the session of an agent that reaches a follower but not the leader. A small cluster's follower loads its
caches and relays to the leader only while it has a detour.

The gRPC methods are in `servicers`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple, Protocol

import grpc.aio

from steersman._reconciliation.events import EventRecorder
from steersman.client import AsyncClient
from steersman.clock import Clock, Entropy
from steersman.errors import ApiError, unavailable
from steersman.v1 import node_pb2
from steersman_common.network import mesh
from steersman_control.ca.certificates import CertificateAuthority
from steersman_control.ca.files import PkiFolder
from steersman_control.ca.node_keys import NodeKeys
from steersman_control.ca.tokens import JoinTokens
from steersman_control.ca.users import UserRecords
from steersman_control.ranges import dualstack, podranges
from steersman_control.sessions import relay_pb2
from steersman_control.sessions.bootstrap import Bootstrap
from steersman_control.sessions.coordinator import Coordinator, TakeSamples
from steersman_control.sessions.documents import NodeDocument, PodDocument
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.follower import key_prefix
from steersman_control.sessions.gateway import Gateway, SharedGateway
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.identity import ClusterIdentity
from steersman_control.sessions.lease import ADAPT_PERIOD_S, NodeLease
from steersman_control.sessions.relay.client import RelayClient, ask, locate
from steersman_control.sessions.relay.server import Relays
from steersman_control.sessions.remotestreams import open_over
from steersman_control.sessions.reports import StatusWriter
from steersman_control.sessions.returns import Returns
from steersman_control.sessions.sessions import NOT_LEADING, Session
from steersman_control.sessions.settings import SessionSettings
from steersman_control.sessions.streams import (
    NOT_STARTED,
    POLL_INTERVAL_S,
    Bridges,
    Frame,
    Target,
    follower_of,
    not_started,
    target_of,
)
from steersman_control.store.interface import Store, StoreError
from steersman_control.transport.duplex import Duplex
from steersman_control.transport.pacing import PacedDuplex
from steersman_control.transport.rpc import ReferralError

log = logging.getLogger(__name__)

ELECTION_S: Final = 5.0  # how long a client's stream waits for a leader: an election takes about a second
REROUTE_S: Final = 10.0  # how long a new stream is retried while the leader or the node's member changes
SIZE_PERIOD_S: Final = 1.0  # how often the nodes of a small cluster are counted
RELAY_RETRY_S: Final = 0.1
CATCH_UP_S: Final = 5.0  # how long a new session waits for this member's caches


class Cluster(Protocol):
    """The addresses of the other members, and channels to them."""

    def leader_address(self) -> str:
        """Return the leader's gRPC address, or "" if the leader is unknown or is this member."""
        ...

    def member_addresses(self) -> Sequence[str]:
        """The gRPC addresses of all members."""
        ...

    def member_names(self) -> Iterable[str]:
        """The names of all members."""
        ...

    def member_address(self, name: str) -> str:
        """The gRPC address of a member."""
        ...

    def leader_channel(self) -> grpc.aio.Channel | None:
        """Return a channel to the leader, or None if the leader is unknown or is this member.

        The channel uses this member's certificate.
        """
        ...

    def new_channel(self, address: str) -> grpc.aio.Channel:
        """Open a stream's channel to a member, with this member's certificate. The caller must close the channel."""
        ...


# Issues a token for a pod: (namespace, account, pod name, pod UID, audience, seconds). Returns the token and its
# lifetime. Raises ApiError.
IssueToken = Callable[[str, str, str, str, str, int], Awaitable[tuple[str, int]]]


# Sends documents of its own to the nodes, as the Ingress controller does. It runs until it is cancelled.
Publisher = Callable[[Feeds], Coroutine[Any, Any, None]]


class _Term(NamedTuple):
    """The components that exist only while this member leads."""

    gateway: Gateway
    coordinator: Coordinator
    relays: Relays


class SessionService:
    """Serves the sessions of node agents, and clients' streams to them.

    Args:
        client: an API client that uses this member's local transport.
        store: this member's store.
        heartbeats: shared with the node lifecycle controller.
        cluster: addresses of members and the leader.
        pki: this member's PKI directory.
        issue_token: issues service account tokens for the pods of nodes.
        take_samples: is called with agents' measurements.
        count_requests: counts API requests, which have priority over bulk transfers.
        simulate_stream: serves all streams in a test cluster.
    """

    def __init__(
        self,
        client: AsyncClient,
        store: Store,
        heartbeats: Heartbeats,
        authority: CertificateAuthority,
        tokens: JoinTokens,
        cluster: Cluster,
        clock: Clock,
        entropy: Entropy,
        settings: SessionSettings,
        *,
        pki: PkiFolder,
        issue_token: IssueToken,
        take_samples: TakeSamples | None,
        count_requests: Callable[[], int],
        simulate_stream: Callable[[Target], Duplex] | None = None,
    ) -> None:
        self.settings = settings
        self.heartbeats = heartbeats
        self.lease = NodeLease(store, self.settings.lease_s)
        self.clock = clock
        self._authority = authority
        self._client = client
        self._store = store
        self._cluster = cluster
        self._issue_token = issue_token
        self._take_samples = take_samples
        self._count_requests = count_requests
        self.simulate_stream = simulate_stream
        self._term: _Term | None = None
        self._gateway = SharedGateway(client, store)
        self.bridges = Bridges(self._session_of, entropy)
        self._is_large = False  # once set, it stays until the member restarts
        self._detours = 0
        self._detour_began = asyncio.Event()
        self._events = EventRecorder(client, "node-sessions", clock)
        self.identity = ClusterIdentity(store, self._events)
        self.bootstrap = Bootstrap(
            authority,
            tokens,
            NodeKeys(store),
            UserRecords(store),
            client,
            heartbeats,
            cluster.member_addresses,
            clock,
            self.lease,
            self.term,
            pki=pki,
            member_names=cluster.member_names,
            protection=node_pb2.PodNetworkProtection(
                allowed_sources=settings.allowed_sources, encrypt=settings.encrypt_pod_traffic
            ),
        )

    @property
    def nodes(self) -> list[str]:
        """The nodes that have a session with this member."""
        return self._gateway.current.sessions.nodes if self._gateway.current is not None else []

    def member_addresses(self) -> Sequence[str]:
        return self._cluster.member_addresses()

    def _session_of(self, node: str) -> Session | None:
        return self._gateway.current.sessions.get(node) if self._gateway.current is not None else None

    def send(self, node: str, message: node_pb2.GatewayMessage) -> bool:
        """Send a message to a node's agent. Return False unless this member leads, and the node has a session."""
        endpoint = self._term.coordinator.endpoint(node) if self._term is not None else None
        if endpoint is not None:
            endpoint.send(message)
        return endpoint is not None

    def ipv6_obstacles(self) -> dict[str, str]:
        """Return why each connected node cannot use IPv6, or "" if it can. Raises ApiError unless this member leads."""
        return self.term().coordinator.ipv6_obstacles()

    async def lead(self, *publishers: Publisher) -> None:
        """Coordinate the nodes' sessions until cancelled. The publishers start once the feeds are complete."""
        async with self._gateway.use() as gateway:
            feeds = gateway.feeds
            writer = StatusWriter(self._client, feeds, self.clock)
            coordinator = Coordinator(
                self._client,
                feeds,
                writer,
                self.heartbeats,
                self.lease,
                Returns(feeds, self.heartbeats, self.lease, self._events, self.clock),
                replace(self.settings, cluster_uid=self.identity.uid()),
                self._cluster.member_addresses,
                self._cluster.member_address,
                self._take_samples,
                self.bootstrap.connected,
                lambda: self._authority.clock.now().timestamp(),
            )
            relays = Relays(coordinator, feeds, self.heartbeats, self.lease)
            try:
                async with asyncio.TaskGroup() as group:
                    group.create_task(self.heartbeats.watch())
                    group.create_task(gateway.watch())
                    await feeds.synced()
                    await self._update_settings(coordinator)
                    for part in (writer, writer.drivers, writer.local_volumes, self._events):
                        group.create_task(part.run())
                    for publish in publishers:
                        group.create_task(publish(feeds))
                    self._term = _Term(gateway, coordinator, relays)
                    gateway.sessions.attach(coordinator)
                    log.info("serving node sessions: %d pods, %d nodes", len(feeds.pods), len(feeds.nodes))
                    while True:
                        await asyncio.sleep(ADAPT_PERIOD_S)
                        await self._update_settings(coordinator)
                        coordinator.hand_over()
                        self.heartbeats.forget_deleted(lambda node: feeds.nodes.get("", node) is not None)
            finally:
                self._term = None
                gateway.sessions.detach(coordinator)
                relays.close_all()
                feeds.remove_listeners()

    async def _update_settings(self, coordinator: Coordinator) -> None:
        """Refresh the settings that change while the cluster runs."""
        coordinator.announce_pod_ranges((await podranges.added(self._store)).networks, dualstack.stored(self._store))
        await coordinator.adapt_lease()

    async def follow(self) -> None:
        """Serve a large cluster's sessions, or else detours, whenever another member leads. Runs until cancelled."""
        while True:
            self._detour_began.clear()
            if not await self._should_relay():
                with suppress(TimeoutError):
                    async with asyncio.timeout(SIZE_PERIOD_S):
                        await self._detour_began.wait()
                continue
            async with self._gateway.use() as gateway, asyncio.TaskGroup() as group:
                tasks = group.create_task(gateway.watch()), group.create_task(self._keep_relaying(gateway))
                while await self._should_relay():
                    await asyncio.sleep(SIZE_PERIOD_S)
                for task in tasks:
                    task.cancel()

    async def _should_relay(self) -> bool:
        if not self._is_large:
            nodes = await self._store.range(key_prefix(NodeDocument), limit=1)
            self._is_large = nodes.count >= self.settings.followers_from
        return self._serves_as_follower

    @property
    def _serves_as_follower(self) -> bool:
        return self._is_large or self._detours > 0

    async def _keep_relaying(self, gateway: Gateway) -> None:
        await gateway.feeds.synced()
        while True:
            if (channel := self._cluster.leader_channel()) is not None:
                await self._relay(gateway, channel)
            await asyncio.sleep(RELAY_RETRY_S)

    async def _relay(self, gateway: Gateway, channel: grpc.aio.Channel) -> None:
        is_large = self._is_large
        try:
            await RelayClient(gateway.sessions, gateway.feeds, detours_only=not is_large).run(
                channel, lambda: self._cluster.leader_channel() is channel and self._is_large == is_large
            )
        except ApiError as error:  # the leader is not ready yet, or has just failed
            log.debug("cannot relay sessions to the leader: %s", error)

    # --- helpers for the servicers ---

    def term(self) -> _Term:
        """Return the state of the current leadership term.

        Raises ApiError on a follower, or before sessions are served.
        """
        if self._term is None:
            raise unavailable(NOT_LEADING)
        return self._term

    @property
    def leading(self) -> bool:
        return self._term is not None

    def gateway(self) -> Gateway:
        """Return the gateway. Raises ApiError if this member serves no sessions."""
        if self._gateway.current is None:
            raise unavailable(NOT_LEADING)
        return self._gateway.current

    @property
    def member_to_ask(self) -> str:
        """Return the leader's address for a refused agent to try, or "" if this member serves sessions itself."""
        return "" if self._serves_sessions else self._cluster.leader_address()

    @property
    def _serves_sessions(self) -> bool:
        return self._gateway.current is not None and self._gateway.current.sessions.has_leader

    async def serve_session(self, node: str, hello: node_pb2.Hello, context: Any, certificate: bytes) -> None:
        """Serve an agent's session to its end. Raises ApiError."""
        self.heartbeats.beat(node)  # a connection attempt shows that the node is alive, even if it is refused
        leader = self._cluster.leader_address()
        if self._is_large or not leader:
            await self._serve_session(node, hello, context, certificate)
            return
        if hello.unreachable_leader != leader:
            raise ReferralError(leader, NOT_LEADING)
        self._detours += 1
        try:
            await self._start_relaying(leader)
            await self._serve_session(node, hello, context, certificate)
        finally:
            self._detours -= 1

    async def _start_relaying(self, leader: str) -> None:
        """Wait up to `CATCH_UP_S` for the relay. Raises ApiError if the leader changes, since it was probably down."""
        self._detour_began.set()
        for _ in range(round(CATCH_UP_S / POLL_INTERVAL_S)):
            if self._cluster.leader_address() != leader:
                raise ReferralError(self._cluster.leader_address(), NOT_LEADING)
            if self._serves_sessions:
                return
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _serve_session(self, node: str, hello: node_pb2.Hello, context: Any, certificate: bytes) -> None:
        gateway = self.gateway()
        has_relays = self._term is not None and self._term.relays.were_used
        if (self._serves_as_follower or has_relays) and self._serves_sessions:
            # The agent may come from a member that was ahead. Older state would make it stop a new pod.
            try:
                async with asyncio.timeout(CATCH_UP_S):
                    await gateway.feeds.caught_up()
            except (StoreError, TimeoutError):
                raise unavailable("this member is behind the others: try another member") from None
        await gateway.sessions.serve(node, hello, context, certificate)

    async def serve_relay(self, follower: str, context: Any, *, detours_only: bool) -> None:
        """Serve a follower's relay to its end. Raises ApiError."""
        await self.term().relays.serve(follower, context, detours_only=detours_only)

    async def renew(self, renewal: relay_pb2.Renewal) -> node_pb2.JoinResponse:
        """Renew a node's certificate, at the leader. Raises ApiError."""
        channel = self._cluster.leader_channel() if self._serves_as_follower else None
        if channel is None:
            return await self.bootstrap.renew(renewal.node, renewal.request, renewal.certificate_pem)
        response: node_pb2.JoinResponse = await ask(channel, "Renew", renewal)
        return response

    def _pod_of(self, node: str, namespace: str, name: str, uid: str) -> PodDocument:
        """Return a pod if it is bound to this node. Raises ApiError otherwise."""
        pod = self.gateway().feeds.get("Pod", f"{namespace}/{name}")
        if not isinstance(pod, PodDocument) or pod.node_name != node or pod.uid != uid:
            raise ApiError(
                "Forbidden",
                f'node "{node}" may only act for pods that are bound to it, and pod {namespace}/{name} is not',
            )
        return pod

    def mesh_certificate(self, node: str, request: node_pb2.MeshCertificateRequest) -> node_pb2.JoinResponse:
        """Issue a mesh certificate for a pod's service account, or for the node itself. Raises ApiError."""
        domain = self.settings.cluster_domain
        if not request.pod:
            return self.bootstrap.mesh(f"spiffe://{domain}/node/{node}", request.csr_pem)
        pod = self._pod_of(node, request.namespace, request.pod, request.pod_uid)
        return self.bootstrap.mesh(mesh.identity(domain, pod.namespace, pod.account), request.csr_pem)

    async def account_token(self, node: str, request: node_pb2.AccountTokenRequest) -> node_pb2.AccountTokenResponse:
        """Issue a service account token for a pod that is bound to this node. Raises ApiError."""
        pod = self._pod_of(node, request.namespace, request.pod, request.pod_uid)
        token, life = await self._issue_token(
            request.namespace, pod.account, pod.name, pod.uid, request.audience, request.expiration_seconds
        )
        return node_pb2.AccountTokenResponse(token=token, life_seconds=life)

    async def led(self) -> None:
        """Wait up to `ELECTION_S` until another member is known to lead, or this member serves as the leader."""
        for _ in range(round(ELECTION_S / POLL_INTERVAL_S)):
            if self.leading or self._cluster.leader_channel() is not None:
                return
            await asyncio.sleep(POLL_INTERVAL_S)

    async def locate(self, start: Frame) -> tuple[Target, str]:
        """Return a stream's target, and the address of the follower that has the node's session.

        The address is "" if this member, the leader, has the session. Raises ApiError.
        """
        await self.led()
        term = self._term
        if term is None:
            raise not_started(NOT_LEADING)
        target = target_of(term.gateway.feeds, start)
        follower = await follower_of(target, term.gateway.feeds, term.coordinator, lambda: self._term is term)
        return target, follower and self._cluster.member_address(follower)

    async def connect(self, start: Frame, *, forwarded: bool = False) -> Duplex:
        """Open a stream through the member that has the node's session. The caller must already be authorized.

        That member trusts this member's authorization, because the original request (a Service proxy, a webhook call)
        may differ from the stream that carries it. Only the leader passes on a `forwarded` stream, so streams cannot
        loop.

        Raises:
            ApiError: the pod or container does not exist, the pod is not scheduled, or its node or the leader does not
                respond.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + REROUTE_S
        while True:
            try:
                duplex = await self._open_stream(start, forwarded=forwarded)
            except ApiError as error:
                may_retry = any(cause.reason == NOT_STARTED for cause in error.causes)
                if forwarded or not may_retry or loop.time() >= deadline:
                    raise
                await asyncio.sleep(POLL_INTERVAL_S)
            else:
                return PacedDuplex(duplex, self._count_requests, self.clock)

    async def _open_stream(self, start: Frame, *, forwarded: bool) -> Duplex:
        if self.simulate_stream is not None:
            await self.led()
            feeds = self.term().gateway.feeds
            await feeds.caught_up()  # the caller may just have seen the pod
            return self.simulate_stream(target_of(feeds, start))
        if not self.leading and (target := self._local_target(start)) is not None:
            return await self.bridges.connect(target)
        await self.led()
        if self.leading:
            target, address = await self.locate(start)
            if not address:
                return await self.bridges.connect(target)
            return await open_over(self._cluster.new_channel(address), start)
        if forwarded:
            raise not_started("the node is no longer connected to the member that was asked: try again")
        channel = self._cluster.leader_channel()
        if channel is None:
            raise unavailable("the control plane has no leader at the moment: try again")
        leader = self._cluster.leader_address()
        return await open_over(self._cluster.new_channel(await locate(channel, start) or leader), start)

    def _local_target(self, start: Frame) -> Target | None:
        """The stream's target, if its node has a session with this member."""
        gateway = self._gateway.current
        if gateway is None:
            return None
        try:
            target = target_of(gateway.feeds, start)
        except ApiError:
            return None  # the leader's caches decide, and give the reason
        return target if gateway.sessions.get(target.node) is not None else None

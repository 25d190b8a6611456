"""The session service of one member: the gRPC endpoints for node agents and for clients' streams.

Every member serves these gRPC services, but only the leader does their work. `SessionService.lead` is that work: it makes
the caches, waits until they are complete, and serves sessions until it is cancelled, which ends every session so that
the agents look for the new leader. A member that does not lead sends agents to the one that does and carries clients'
streams there.

How a member's main program uses it:

    service = SessionService(…)
    service.add_to(grpc_server); service.add_bootstrap_to(bootstrap_server)
    async with leading: await service.lead()        # while this member leads
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any, Final, Protocol, cast

import grpc.aio

from control import podranges
from control.ca.certificates import CertificateAuthority
from control.ca.node_keys import NodeKeys
from control.ca.tokens import JoinTokens
from control.ca.users import UserRecords
from control.duplex import Duplex
from control.identity import Caller
from control.rpc import CallerResolver, stream, unary
from control.sessions.bootstrap import Bootstrap
from control.sessions.documents import PodDocument
from control.sessions.feed import Feeds
from control.sessions.heartbeats import Heartbeats
from control.sessions.lease import ADAPT_PERIOD_S, NodeLease
from control.sessions.reports import StatusWriter
from control.sessions.sessions import Sessions, TakeSamples, hello_of
from control.sessions.settings import SessionSettings
from control.sessions.streams import POLL_INTERVAL_S, Bridges, Frame, RemoteDuplex, RemoteLogs, serve_frames, serve_logs
from control.store.interface import Store
from steersman._shared import mesh
from steersman.client import AsyncClient
from steersman.clock import Clock, Entropy
from steersman.errors import ApiError, bad_request, unavailable
from steersman.v1 import node_pb2, node_pb2_grpc, streams_pb2, streams_pb2_grpc

log = logging.getLogger(__name__)

NOT_LEADING = "this member is not the leader: connect to the leader to open a session"
ELECTION_S: Final = 5.0  # how long a client's stream waits for a leader: an election takes about a second


class Cluster(Protocol):
    """What the session service needs to know about the other members."""

    def leader_address(self) -> str:
        """The gRPC address of the member that leads; "" when none is known, or it is this one."""
        ...

    def member_addresses(self) -> Sequence[str]:
        """The gRPC addresses of all members."""
        ...

    def leader_channel(self) -> grpc.aio.Channel | None:
        """A channel to the leader with this member's certificate; None when none is known, or it is this one."""
        ...


# Raises ApiError when the caller may not act: (caller, verb, resource, namespace, name, subresource).
Authorize = Callable[[Caller, str, str, str, str, str], None]


# A token for a pod: (namespace, account, pod, its uid, audience, seconds); returns it and how long it is valid. Raises
# ApiError.
IssueToken = Callable[[str, str, str, str, str, int], Awaitable[tuple[str, int]]]


# Asks webhooks and policies about a stream: (caller, resource, namespace, name, subresource, its first frame). Raises
# ApiError.
Admit = Callable[[Caller, str, str, str, str, Any], Awaitable[None]]


# Decides about a request to a node's kubelet API: (node, request). Raises ApiError.
ReviewAccess = Callable[[str, node_pb2.KubeletAccessRequest], Awaitable[node_pb2.KubeletAccessResponse]]


# Sends documents of its own to the nodes, as the Ingress controller does. It runs until it is cancelled.
Publisher = Callable[[Feeds], Coroutine[Any, Any, None]]


class _Term:
    """What exists while this member leads."""

    def __init__(
        self,
        client: AsyncClient,
        store: Store,
        clock: Clock,
        heartbeats: Heartbeats,
        lease: NodeLease,
        settings: SessionSettings,
        entropy: Entropy,
        members: Callable[[], Sequence[str]],
        take_samples: TakeSamples | None,
    ) -> None:
        self.feeds = Feeds(client, store)
        self.writer = StatusWriter(client, self.feeds, clock)
        self.sessions = Sessions(client, self.feeds, self.writer, heartbeats, lease, settings, members, take_samples)
        self.bridges = Bridges(self.feeds, self.sessions, entropy)


class SessionService:
    """Serves the sessions of node agents while this member is the leader, and forwards streams otherwise.

    Args:
        client: over the local transport of this member.
        store: of this member.
        heartbeats: shared with the node lifecycle controller.
        cluster: addresses of members and the leader.
        authorize: who may read logs and run commands.
        issue_token: makes service-account tokens for the pods of nodes.
        take_samples: is called with agents' measurements.
    """

    def __init__(
        self,
        client: AsyncClient,
        store: Store,
        heartbeats: Heartbeats,
        authority: CertificateAuthority,
        tokens: JoinTokens,
        cluster: Cluster,
        authorize: Authorize,
        clock: Clock,
        entropy: Entropy,
        settings: SessionSettings | None = None,
        callers: CallerResolver | None = None,
        issue_token: IssueToken | None = None,
        take_samples: TakeSamples | None = None,
    ) -> None:
        self.settings = settings or SessionSettings()
        self.heartbeats = heartbeats
        self.lease = NodeLease(store, self.settings.lease_s)
        self.clock = clock
        self._client = client
        self._store = store
        self._cluster = cluster
        self._authorize = authorize
        self._entropy = entropy
        self._callers = callers or CallerResolver()
        self.issue_token = issue_token
        self.take_samples = take_samples
        self.admit: Admit | None = None  # None: nobody is asked
        self.review_access: ReviewAccess | None = None
        self._term: _Term | None = None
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
        )

    @property
    def nodes(self) -> list[str]:
        """The nodes that have a session with this member."""
        return self._term.sessions.nodes if self._term is not None else []

    def nodes_with_one_pod_range(self) -> list[str]:
        """The connected nodes whose agents are too old for added pod ranges. Raises ApiError on a follower."""
        return self.term().sessions.nodes_with_one_pod_range()

    def add_to(self, server: grpc.aio.Server) -> None:
        """Serve NodeGateway and Streams on a server that demands client certificates."""
        node_pb2_grpc.add_NodeGatewayServicer_to_server(_NodeGateway(self), server)
        self.add_streams_to(server)

    def add_streams_to(self, server: grpc.aio.Server) -> None:
        """Serve only Streams, which users call."""
        streams_pb2_grpc.add_StreamsServicer_to_server(_Streams(self), server)

    def add_bootstrap_to(self, server: grpc.aio.Server) -> None:
        """Serve NodeBootstrap on a server that does not."""
        node_pb2_grpc.add_NodeBootstrapServicer_to_server(self.bootstrap, server)

    async def lead(self, *publishers: Publisher) -> None:
        """Serve the nodes' sessions until cancelled. The publishers start once the feeds are complete."""
        members = self._cluster.member_addresses
        term = _Term(
            self._client,
            self._store,
            self.clock,
            self.heartbeats,
            self.lease,
            self.settings,
            self._entropy,
            members,
            self.take_samples,
        )
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self.heartbeats.watch())
                group.create_task(term.feeds.run())
                await term.feeds.synced()
                await self._update_settings(term.sessions)
                group.create_task(term.writer.run())
                group.create_task(term.writer.drivers.run())
                group.create_task(term.writer.local_volumes.run())
                for publish in publishers:
                    group.create_task(publish(term.feeds))
                self._term = term
                log.info("serving node sessions: %d pods, %d nodes", len(term.feeds.pods), len(term.feeds.nodes))
                while True:
                    await asyncio.sleep(ADAPT_PERIOD_S)
                    await self._update_settings(term.sessions)
        finally:
            self._term = None
            term.sessions.end_all(unavailable(NOT_LEADING))
            term.bridges.close_all()

    async def _update_settings(self, sessions: Sessions) -> None:
        """Follow the settings that change while the cluster runs."""
        sessions.announce_pod_ranges((await podranges.added(self._store)).networks)
        await sessions.adapt_lease()

    # --- what the servicers share ---

    def term(self) -> _Term:
        """The leader's part. Raises ApiError on a member that does not lead (or does not serve sessions yet)."""
        if self._term is None:
            raise unavailable(NOT_LEADING)
        return self._term

    @property
    def leading(self) -> bool:
        return self._term is not None

    @property
    def leader(self) -> str:
        return self._cluster.leader_address()

    def caller(self, context: Any) -> Caller:
        """The caller. Raises ApiError for a call that claims to be forwarded and is not."""
        return self._callers.caller(context)

    async def admitted(self, context: Any) -> Caller:
        """The caller, identified by the token that the call shows or else by the certificate. Raises ApiError."""
        return await self._callers.admitted(context)

    def node(self, context: Any) -> str:
        """The node that calls. Raises ApiError for any other caller."""
        caller = self.caller(context)
        if not caller.node:
            raise ApiError("Forbidden", f'user "{caller.user}" is not a node: only node agents may call NodeGateway')
        return caller.node

    def _pod_of(self, node: str, namespace: str, name: str, uid: str) -> PodDocument:
        """A pod that a node may speak for: its own. Raises ApiError."""
        pod = self.term().feeds.get("Pod", f"{namespace}/{name}")
        if not isinstance(pod, PodDocument) or pod.node_name != node or pod.uid != uid:
            raise ApiError(
                "Forbidden",
                f'node "{node}" may only act for pods that are bound to it, and pod {namespace}/{name} is not',
            )
        return pod

    def mesh_certificate(self, node: str, request: node_pb2.MeshCertificateRequest) -> node_pb2.JoinResponse:
        """A certificate of a pod's service account, or of the node itself. Raises ApiError."""
        domain = self.settings.cluster_domain
        if not request.pod:
            return self.bootstrap.mesh(f"spiffe://{domain}/node/{node}", request.csr_pem)
        pod = self._pod_of(node, request.namespace, request.pod, request.pod_uid)
        return self.bootstrap.mesh(mesh.identity(domain, pod.namespace, pod.account), request.csr_pem)

    async def account_token(self, node: str, request: node_pb2.AccountTokenRequest) -> node_pb2.AccountTokenResponse:
        """A token for a pod of a node, never for another node's pod. Raises ApiError."""
        pod = self._pod_of(node, request.namespace, request.pod, request.pod_uid)
        if self.issue_token is None:
            raise ApiError("MethodNotAllowed", "this member does not issue service account tokens")
        token, life = await self.issue_token(
            request.namespace, pod.account, pod.name, pod.uid, request.audience, request.expiration_seconds
        )
        return node_pb2.AccountTokenResponse(token=token, life_seconds=life)

    def authorize(self, caller: Caller, verb: str, namespace: str, pod: str, subresource: str) -> None:
        self._authorize(caller, verb, "pods", namespace or "default", pod, subresource)

    def authorize_page(self, caller: Caller, node: str) -> None:
        self._authorize(caller, "get", "nodes", "", node, "proxy")

    def authorize_volumes(self, caller: Caller, start: streams_pb2.VolumesStart) -> None:
        """Volume data has verbs of its own, so that a role that may `get` everything does not include it."""
        verb = "export" if start.mode in (start.EXPORT, start.EXPORT_UNUSED) else "import"
        self._authorize(caller, verb, "nodes", "", start.node, "volumes")

    async def led(self) -> None:
        """Wait while nobody is known to lead, or this member was elected and does not serve yet; gives up after
        `ELECTION_S`.
        """
        for _ in range(round(ELECTION_S / POLL_INTERVAL_S)):
            if self.leading or self._cluster.leader_channel() is not None:
                return
            await asyncio.sleep(POLL_INTERVAL_S)

    async def connect(self, start: Frame) -> Duplex:
        """A stream to a pod for a caller that was authorised here: over this member when it leads, else over the
        leader.

        The leader trusts the member's authorization: what was asked for (a Service's proxy, a webhook) may differ from
        what the stream is.

        Raises:
            ApiError: there is no such pod or container, it runs nowhere yet, its node or the leader does not answer.
        """
        await self.led()
        if self.leading:
            return await self.term().bridges.connect(start)
        channel = self._cluster.leader_channel()
        if channel is None:
            raise unavailable("the control plane has no leader at the moment: try again")
        stub = streams_pb2_grpc.StreamsStub(channel)
        if start.WhichOneof("frame") == "logs":
            return await RemoteLogs.open(stub, start)
        return await RemoteDuplex.open(stub, start)


class _NodeGateway(node_pb2_grpc.NodeGatewayServicer):
    """The agents' service."""

    def __init__(self, service: SessionService) -> None:
        self._service = service

    async def Session(self, _requests: Any, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        service = self._service
        async with stream("Session", context, lambda: service.leader):
            node = service.node(context)
            hello = await hello_of(context)
            # also by a member that cannot serve it yet: a node that tries to connect is not lost
            service.heartbeats.beat(node)
            sessions = service.term().sessions
            await service.bootstrap.connected(node, context)
            await sessions.serve(node, hello, context)

    async def Stream(self, _requests: Any, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        service = self._service
        async with stream("Stream", context):
            node = service.node(context)
            await service.term().bridges.serve_agent(node, context)

    async def Renew(self, request: node_pb2.RenewRequest, context: Any) -> node_pb2.JoinResponse:  # noqa: N802
        service = self._service

        async def renew() -> node_pb2.JoinResponse:
            return await service.bootstrap.renew(service.node(context), request, context)

        return cast(node_pb2.JoinResponse, await unary("Renew", context, service.clock, renew))

    async def AccountToken(  # noqa: N802
        self, request: node_pb2.AccountTokenRequest, context: Any
    ) -> node_pb2.AccountTokenResponse:
        service = self._service

        async def answer() -> node_pb2.AccountTokenResponse:
            return await service.account_token(service.node(context), request)

        return cast(node_pb2.AccountTokenResponse, await unary("AccountToken", context, service.clock, answer))

    async def MeshCertificate(  # noqa: N802
        self, request: node_pb2.MeshCertificateRequest, context: Any
    ) -> node_pb2.JoinResponse:
        service = self._service

        async def answer() -> node_pb2.JoinResponse:
            return service.mesh_certificate(service.node(context), request)

        return cast(node_pb2.JoinResponse, await unary("MeshCertificate", context, service.clock, answer))

    async def ServingCertificate(self, request: node_pb2.RenewRequest, context: Any) -> node_pb2.JoinResponse:  # noqa: N802
        service = self._service

        async def answer() -> node_pb2.JoinResponse:
            return await service.bootstrap.serving(service.node(context), request.csr_pem, context)

        return cast(node_pb2.JoinResponse, await unary("ServingCertificate", context, service.clock, answer))

    async def KubeletAccess(  # noqa: N802
        self, request: node_pb2.KubeletAccessRequest, context: Any
    ) -> node_pb2.KubeletAccessResponse:
        service = self._service

        async def answer() -> node_pb2.KubeletAccessResponse:
            node = service.node(context)
            if service.review_access is None:
                raise ApiError("MethodNotAllowed", "this member does not review requests to the kubelet API")
            return await service.review_access(node, request)

        return cast(node_pb2.KubeletAccessResponse, await unary("KubeletAccess", context, service.clock, answer))


class _Streams(streams_pb2_grpc.StreamsServicer):
    """The clients' service: served here when this member leads, else carried to the leader."""

    def __init__(self, service: SessionService) -> None:
        self._service = service

    async def Logs(self, request: streams_pb2.LogsRequest, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        async with stream("Logs", context):
            await self._serve(Frame(logs=request), context, serve_logs)

    async def Exec(self, _requests: Any, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        async with stream("Exec", context):
            await self._serve(await _first(context, "exec"), context, serve_frames)

    async def Attach(self, _requests: Any, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        async with stream("Attach", context):
            await self._serve(await _first(context, "attach"), context, serve_frames)

    async def NodePage(self, _requests: Any, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        async with stream("NodePage", context):
            await self._serve(await _first(context, "page"), context, serve_frames)

    async def Volumes(self, _requests: Any, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        async with stream("Volumes", context):
            await self._serve(await _first(context, "volumes"), context, serve_frames)

    async def Inspect(self, _requests: Any, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        async with stream("Inspect", context):
            start = await _first(context, "inspect")
            if not (await self._service.admitted(context)).is_member:
                raise ApiError("Forbidden", "only members may call Inspect: use `steer why`")
            duplex = await self._service.term().bridges.connect(start)
            try:
                await serve_frames(duplex, context)
            finally:
                await duplex.close()

    async def PortForward(self, _requests: Any, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        async with stream("PortForward", context):
            await self._serve(await _first(context, "dial"), context, serve_frames)

    async def _serve(self, start: Frame, context: Any, serve: Callable[[Duplex, Any], Awaitable[None]]) -> None:
        service = self._service
        caller = await service.admitted(context)
        if caller.is_member:
            await service.led()
            if not service.leading:
                raise unavailable(NOT_LEADING)  # forwarded here by mistake: it must not be forwarded in a loop
        kind = start.WhichOneof("frame") or ""
        target: Any = getattr(start, kind)
        verb, subresource = ACCESS[kind]
        if kind == "dial" and target.pod_address:
            subresource = "proxy"
        if kind == "page":
            service.authorize_page(caller, target.node)
        elif kind == "volumes":
            service.authorize_volumes(caller, target)
        else:
            service.authorize(caller, verb, target.namespace, target.pod, subresource)
        if service.admit is not None and kind not in ("logs", "volumes"):
            about = (
                ("nodes", "", target.node) if kind == "page" else ("pods", target.namespace or "default", target.pod)
            )
            await service.admit(caller, *about, subresource, target)
        duplex = await service.connect(start)
        try:
            await serve(duplex, context)
        finally:
            await duplex.close()


ACCESS: Final = {  # what the first frame of a stream asks for: verb and subresource of pods
    "exec": ("create", "exec"),
    "attach": ("create", "attach"),
    "dial": ("create", "portforward"),
    "logs": ("get", "log"),
    "page": ("get", "proxy"),  # of nodes
    "volumes": ("export", "volumes"),  # of nodes; "import" for writing
}


async def _first(context: Any, kind: str) -> Frame:
    first = await context.read()
    if first is grpc.aio.EOF or first.WhichOneof("frame") != kind:
        raise bad_request(f"the first frame of this call must contain `{kind}`")
    return first

"""The gRPC methods of the session service: for agents, for clients' streams, and for followers' relays."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final, cast

import grpc.aio

from control.ca.identity import MEMBER_PREFIX
from control.sessions import relay_pb2, relay_pb2_grpc
from control.sessions.bootstrap import peer_certificate
from control.sessions.coordinator import ReferralError
from control.sessions.service import SessionService
from control.sessions.sessions import hello_of
from control.sessions.streams import Frame, serve_frames, serve_logs
from control.transport.duplex import Duplex
from control.transport.rpc import stream, unary
from steersman.errors import ApiError, bad_request
from steersman.v1 import node_pb2, node_pb2_grpc, streams_pb2, streams_pb2_grpc


def add_all(service: SessionService, server: grpc.aio.Server) -> None:
    """Serve agents, followers and clients, on a server that demands client certificates."""
    node_pb2_grpc.add_NodeGatewayServicer_to_server(NodeGateway(service), server)
    relay_pb2_grpc.add_SessionRelayServicer_to_server(SessionRelay(service), server)
    add_streams(service, server)


def add_streams(service: SessionService, server: grpc.aio.Server) -> None:
    """Serve only Streams, which users call."""
    streams_pb2_grpc.add_StreamsServicer_to_server(Streams(service), server)


class NodeGateway(node_pb2_grpc.NodeGatewayServicer):
    """The agents' service."""

    def __init__(self, service: SessionService) -> None:
        self._service = service

    async def Session(self, _requests: Any, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        service = self._service
        referral = ""
        async with stream("Session", context, lambda: referral or service.member_to_ask):
            certificate = peer_certificate(context)
            try:
                node = service.node(context)
            except ApiError as error:
                # Check the cluster first, because this error would make another cluster's node stop its pods.
                if error.reason == "Unauthorized":
                    service.identity.check(await hello_of(context), certificate)
                raise
            hello = await hello_of(context)
            service.identity.check(hello, certificate)
            try:
                await service.serve_session(node, hello, context, certificate)
            except ReferralError as error:
                referral = error.address
                raise

    async def Stream(self, _requests: Any, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        service = self._service
        async with stream("Stream", context):
            node = service.node(context)
            await service.gateway().bridges.serve_agent(node, context)

    async def Renew(self, request: node_pb2.RenewRequest, context: Any) -> node_pb2.JoinResponse:  # noqa: N802
        service = self._service

        async def renew() -> node_pb2.JoinResponse:
            node, certificate = service.node(context), peer_certificate(context)
            return await service.renew(relay_pb2.Renewal(node=node, certificate_pem=certificate, request=request))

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


class SessionRelay(relay_pb2_grpc.SessionRelayServicer):
    """The followers' service."""

    def __init__(self, service: SessionService) -> None:
        self._service = service

    def _follower(self, context: Any) -> str:
        """The name of the member that calls. Raises ApiError for any other caller."""
        caller = self._service.caller(context)
        if not caller.is_member or caller.via:
            raise ApiError("Forbidden", f'user "{caller.user}" cannot relay sessions: only control plane members can')
        return caller.user.removeprefix(MEMBER_PREFIX)

    async def Relay(self, _requests: Any, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        async with stream("Relay", context):
            follower = self._follower(context)
            await context.read()  # a refusal before the first message would be lost
            await self._service.serve_relay(follower, context)

    async def Locate(self, request: Frame, context: Any) -> relay_pb2.Location:  # noqa: N802
        async def answer() -> relay_pb2.Location:
            self._follower(context)
            return relay_pb2.Location(address=(await self._service.locate(request))[1])

        return cast(relay_pb2.Location, await unary("Locate", context, self._service.clock, answer))

    async def Renew(self, request: relay_pb2.Renewal, context: Any) -> node_pb2.JoinResponse:  # noqa: N802
        async def answer() -> node_pb2.JoinResponse:
            self._follower(context)
            self._service.term()  # raises ApiError unless this member leads
            return await self._service.renew(request)

        return cast(node_pb2.JoinResponse, await unary("Renew", context, self._service.clock, answer))


class Streams(streams_pb2_grpc.StreamsServicer):
    """The clients' service. A stream is served here if this member has the node's session, and forwarded otherwise."""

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
            duplex = await self._service.connect(start, forwarded=True)
            try:
                await serve_frames(duplex, context)
            finally:
                await duplex.close()

    async def PortForward(self, _requests: Any, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        async with stream("PortForward", context):
            await self._serve(await _first(context, "dial"), context, serve_frames)

    async def _serve(self, start: Frame, context: Any, serve: Callable[[Duplex, Any], Awaitable[None]]) -> None:
        """Authorize a stream, run admission, connect to the node, and pass the connection to `serve`."""
        service = self._service
        caller = await service.admitted(context)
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
            subject = (
                ("nodes", "", target.node) if kind == "page" else ("pods", target.namespace or "default", target.pod)
            )
            await service.admit(caller, *subject, subresource, target)
        duplex = await service.connect(start, forwarded=caller.is_member)
        try:
            await serve(duplex, context)
        finally:
            await duplex.close()


ACCESS: Final = {  # the verb and subresource to authorize, by the type of a stream's first frame
    "exec": ("create", "exec"),
    "attach": ("create", "attach"),
    "dial": ("create", "portforward"),
    "logs": ("get", "log"),
    "page": ("get", "proxy"),  # a subresource of nodes
    "volumes": ("export", "volumes"),  # a subresource of nodes; writing needs the verb "import"
}


async def _first(context: Any, kind: str) -> Frame:
    first = await context.read()
    if first is grpc.aio.EOF or first.WhichOneof("frame") != kind:
        raise bad_request(f"the first frame of this call must contain `{kind}`")
    return first

"""The gRPC methods of the session service: for agents, for clients' streams, and for followers' relays."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import grpc.aio

from steersman.errors import ApiError
from steersman.v1 import node_pb2, streams_pb2
from steersman_common.network import nat
from steersman_control.ca.identity import MEMBER_PREFIX, Caller
from steersman_control.sessions import relay_pb2
from steersman_control.sessions.bootstrap import peer_address, peer_certificate
from steersman_control.sessions.service import SessionService
from steersman_control.sessions.sessions import hello_of
from steersman_control.sessions.streams import Frame, serve_frames, serve_logs
from steersman_control.transport.duplex import Duplex
from steersman_control.transport.rpc import ReferralError, Service

# Asks webhooks and policies about a stream, given its first frame. Raises ApiError.
Admit = Callable[[Caller, Frame], Awaitable[None]]

# Decides about a request to a node's kubelet API: (node, request). Raises ApiError.
ReviewAccess = Callable[[str, node_pb2.KubeletAccessRequest], Awaitable[node_pb2.KubeletAccessResponse]]


class NodeGateway:
    """The agents' service."""

    def __init__(self, sessions: SessionService, *, review_access: ReviewAccess) -> None:
        self._sessions = sessions
        self._review_access = review_access
        # A node of another cluster must learn that first, because Unauthorized would make it stop its pods.
        self.service = Service(node_pb2.DESCRIPTOR.services_by_name["NodeGateway"], self, {"Session": self._hello})

    async def Session(self, _requests: Any, context: Any, caller: Caller) -> None:  # noqa: N802
        node = _node_of(caller)
        hello = await self._hello(context)
        try:
            await self._sessions.serve_session(node, hello, context, peer_certificate(context))
        except ApiError as error:
            if error.reason != "ServiceUnavailable" or isinstance(error, ReferralError):
                raise
            raise ReferralError(self._sessions.member_to_ask, error.message, error.retry_after) from None

    async def _hello(self, context: Any) -> node_pb2.Hello:
        """Read the agent's Hello. Raises ApiError if the agent is too old, or belongs to another cluster."""
        hello = await hello_of(context)
        is_direct = hello.dialled in self._sessions.member_addresses()
        hello.observed_address = nat.observed_address(peer_address(context), hello.host_addresses, is_direct=is_direct)
        self._sessions.identity.check(hello, peer_certificate(context))
        return hello

    async def Stream(self, _requests: Any, context: Any, caller: Caller) -> None:  # noqa: N802
        node = _node_of(caller)
        await self._sessions.bridges.serve_agent(node, context)

    async def Renew(self, request: node_pb2.RenewRequest, context: Any, caller: Caller) -> node_pb2.JoinResponse:  # noqa: N802
        renewal = relay_pb2.Renewal(node=_node_of(caller), certificate_pem=peer_certificate(context), request=request)
        return await self._sessions.renew(renewal)

    async def AccountToken(  # noqa: N802
        self, request: node_pb2.AccountTokenRequest, _context: Any, caller: Caller
    ) -> node_pb2.AccountTokenResponse:
        return await self._sessions.account_token(_node_of(caller), request)

    async def MeshCertificate(  # noqa: N802
        self, request: node_pb2.MeshCertificateRequest, _context: Any, caller: Caller
    ) -> node_pb2.JoinResponse:
        return self._sessions.mesh_certificate(_node_of(caller), request)

    async def ServingCertificate(  # noqa: N802
        self, request: node_pb2.RenewRequest, context: Any, caller: Caller
    ) -> node_pb2.JoinResponse:
        return await self._sessions.bootstrap.serving(_node_of(caller), request.csr_pem, context)

    async def KubeletAccess(  # noqa: N802
        self, request: node_pb2.KubeletAccessRequest, _context: Any, caller: Caller
    ) -> node_pb2.KubeletAccessResponse:
        return await self._review_access(_node_of(caller), request)


class SessionRelay:
    """The followers' service."""

    def __init__(self, sessions: SessionService) -> None:
        self._sessions = sessions
        self.service = Service(relay_pb2.DESCRIPTOR.services_by_name["SessionRelay"], self)

    async def Relay(self, _requests: Any, context: Any, caller: Caller) -> None:  # noqa: N802
        follower = _follower_of(caller)
        first = await context.read()  # a refusal before the first message would be lost
        if first is not grpc.aio.EOF:
            await self._sessions.serve_relay(follower, context, detours_only=first.detours_only)

    async def Locate(self, request: Frame, _context: Any, caller: Caller) -> relay_pb2.Location:  # noqa: N802
        _follower_of(caller)
        return relay_pb2.Location(address=(await self._sessions.locate(request))[1])

    async def Renew(self, request: relay_pb2.Renewal, _context: Any, caller: Caller) -> node_pb2.JoinResponse:  # noqa: N802
        _follower_of(caller)
        self._sessions.term()  # raises ApiError unless this member leads
        return await self._sessions.renew(request)


class Streams:
    """The clients' service. A stream is served here if this member has the node's session, and forwarded otherwise.

    The request of each method is the stream's first frame, which the chain of guards has read and authorized.
    """

    def __init__(self, sessions: SessionService, *, admit: Admit) -> None:
        self._sessions = sessions
        self._admit = admit
        self.service = Service(streams_pb2.DESCRIPTOR.services_by_name["Streams"], self)

    async def Logs(self, start: Frame, context: Any, caller: Caller) -> None:  # noqa: N802
        await self._serve(start, context, caller, serve_logs)

    async def _frames(self, start: Frame, context: Any, caller: Caller) -> None:
        await_input_end = start.exec.await_input_end or start.attach.await_input_end
        await self._serve(start, context, caller, partial(serve_frames, await_input_end=await_input_end))

    Exec = Attach = PortForward = NodePage = Volumes = Inspect = _frames

    async def _serve(
        self, start: Frame, context: Any, caller: Caller, serve: Callable[[Duplex, Any], Awaitable[None]]
    ) -> None:
        """Run admission, connect to the node, and pass the connection to `serve`."""
        await self._admit(caller, start)
        duplex = await self._sessions.connect(start, forwarded=caller.is_member)
        try:
            await serve(duplex, context)
        finally:
            await duplex.close()


def _node_of(caller: Caller) -> str:
    """Return the name of the calling node. Raises ApiError for any other caller."""
    if not caller.node:
        raise ApiError("Forbidden", f'user "{caller.user}" is not a node: only node agents may call NodeGateway')
    return caller.node


def _follower_of(caller: Caller) -> str:
    """Return the name of the calling member. Raises ApiError for any other caller."""
    if not caller.is_member or caller.via:
        raise ApiError("Forbidden", f'user "{caller.user}" cannot relay sessions: only control plane members can')
    return caller.user.removeprefix(MEMBER_PREFIX)

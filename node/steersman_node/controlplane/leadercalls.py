"""Requests to the leader that have a response: service account tokens, certificates and access reviews.

They use the channel of the current session, so they fail at once while there is no session.
"""

from __future__ import annotations

import asyncio
from typing import Any

import grpc.aio

from steersman.errors import ApiError
from steersman.v1 import node_pb2, node_pb2_grpc
from steersman_common.process.cancellation import is_cancelled
from steersman_node.controlplane.session import ControlPlane
from steersman_node.state.tokens import TokenError

TIMEOUT_S = 10.0  # a healthy leader responds within milliseconds


class LeaderCalls:
    """Unary gRPC calls to the leader. Every failure raises TokenError."""

    def __init__(self, control: ControlPlane) -> None:
        self._control = control

    async def account_token(self, request: node_pb2.AccountTokenRequest) -> node_pb2.AccountTokenResponse:
        response: node_pb2.AccountTokenResponse = await self._call("AccountToken", request)
        return response

    async def mesh_certificate(self, request: node_pb2.MeshCertificateRequest) -> node_pb2.JoinResponse:
        response: node_pb2.JoinResponse = await self._call("MeshCertificate", request)
        return response

    async def serving_certificate(self, request: node_pb2.RenewRequest) -> node_pb2.JoinResponse:
        response: node_pb2.JoinResponse = await self._call("ServingCertificate", request)
        return response

    async def kubelet_access(self, request: node_pb2.KubeletAccessRequest) -> node_pb2.KubeletAccessResponse:
        response: node_pb2.KubeletAccessResponse = await self._call("KubeletAccess", request)
        return response

    async def _call(self, method: str, request: Any) -> Any:
        channel = self._control.channel
        if channel is None or not self._control.connected:
            raise TokenError("there is no session with the control plane")
        try:
            return await getattr(node_pb2_grpc.NodeGatewayStub(channel), method)(request, timeout=TIMEOUT_S)
        except grpc.aio.AioRpcError as error:
            raise TokenError(ApiError.from_rpc(error).message) from None
        except asyncio.CancelledError:
            if is_cancelled():
                raise
            raise TokenError("the session ended") from None  # gRPC cancels a call when its channel is closed

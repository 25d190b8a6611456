"""A server that answers gRPC calls with a plain HTTP status, as Kubernetes and some proxies do.

kube-apiserver answers an administrator with 404, other users with 403, and unknown credentials with 401.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

import grpc
import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import RequestReceived

from steersman._client.watches import Backoff
from steersman._otherservers import explained
from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.errors import ApiError
from steersman.transport import GrpcTransport
from steersman.v1 import objects_pb2 as pb

Headers = dict[str, str]


class FixedAnswer(asyncio.Protocol):
    def __init__(self, headers: Headers, body: bytes) -> None:
        self.headers = headers
        self.body = body
        self.http2 = H2Connection(H2Configuration(client_side=False))

    def connection_made(self, transport: Any) -> None:
        self.transport = transport
        self.http2.initiate_connection()

    def data_received(self, data: bytes) -> None:
        for event in self.http2.receive_data(data):
            if isinstance(event, RequestReceived):
                self.http2.send_headers(event.stream_id, list(self.headers.items()), end_stream=not self.body)
                if self.body:
                    self.http2.send_data(event.stream_id, self.body, end_stream=True)
        self.transport.write(self.http2.data_to_send())


@asynccontextmanager
async def client_of(headers: Headers, body: bytes = b"") -> AsyncIterator[AsyncClient]:
    protocol = FixedAnswer(headers, body)
    async with await asyncio.get_running_loop().create_server(lambda: protocol, "127.0.0.1", 0) as server:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        try:
            async with AsyncClient(GrpcTransport([address], grpc.local_channel_credentials())) as client:
                yield client
        finally:
            protocol.transport.close()


async def unary(client: AsyncClient) -> object:
    return await client.list("pods")


async def watch(client: AsyncClient) -> object:
    return await anext(client.watch("pods"))


async def duplex(client: AsyncClient) -> object:
    return await client.transport.duplex("Streams", "Exec").receive()


@pytest.mark.parametrize("call", [unary, watch, duplex])
@pytest.mark.parametrize(("status", "reason"), [(401, "Unauthorized"), (403, "Forbidden"), (404, "MethodNotAllowed")])
async def test_http_refusal_says_that_server_is_not_steersman_or_is_behind_a_proxy(
    call: Callable[[AsyncClient], Awaitable[object]], status: int, reason: str
) -> None:
    async with client_of({":status": str(status), "content-type": "application/json"}) as client:
        with pytest.raises(ApiError, match=rf"127\.0\.0\.1:\d+ is not Steersman, or a proxy .*HTTP {status}") as caught:
            await call(client)
    assert caught.value.reason == reason


@pytest.mark.parametrize("call", [unary, watch, duplex])
async def test_refusal_with_a_body_is_explained_too(call: Callable[[AsyncClient], Awaitable[object]]) -> None:
    """If the body arrives together with the headers, gRPC may report only that the trailers are missing."""
    async with client_of({":status": "404"}, b"404 page not found") as client:
        with pytest.raises(ApiError, match="is not Steersman, or a proxy"):
            await call(client)


@pytest.mark.parametrize("call", [unary, watch, duplex])
async def test_grpc_refusal_keeps_its_message(call: Callable[[AsyncClient], Awaitable[object]]) -> None:
    refusal = {":status": "200", "content-type": "application/grpc", "grpc-status": "7", "grpc-message": "denied"}
    async with client_of(refusal) as client:
        with pytest.raises(ApiError, match=r"^denied$"):
            await call(client)


@pytest.mark.parametrize("was_open", [False, True])
def test_watch_is_retried_after_plain_http_only_if_it_has_worked(was_open: bool) -> None:
    without_status = ApiError("InternalError", "Stream removed (Data frame with END_STREAM flag received)")
    error = explained(without_status, "127.0.0.1:6443")
    assert Backoff(SystemEntropy()).can_resume(error, was_open=was_open) is was_open


async def test_proxy_without_a_backend_is_an_outage() -> None:
    async with client_of({":status": "503"}) as client:
        with pytest.raises(ApiError, match="no connection to") as caught:
            await client.transport.unary("Objects", "Kinds", pb.KindsRequest(), idempotent=False)
    assert caught.value.reason == "ServiceUnavailable"

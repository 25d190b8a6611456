"""A client of this version, and a gRPC server that lacks the newer methods and ignores the newer fields."""

from __future__ import annotations

from collections.abc import AsyncIterator

import grpc
import pytest

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.transport import GrpcTransport
from steersman.v1 import cluster_pb2


@pytest.fixture
async def client() -> AsyncIterator[AsyncClient]:
    server = grpc.aio.server()
    port = server.add_secure_port("127.0.0.1:0", grpc.local_server_credentials())
    await server.start()
    async with AsyncClient(GrpcTransport([f"127.0.0.1:{port}"], grpc.local_channel_credentials())) as connected:
        yield connected
    await server.stop(None)


async def test_an_unknown_method_asks_for_an_upgrade(client: AsyncClient) -> None:
    with pytest.raises(ApiError, match=r"older version.*upgrade all members") as caught:
        await client.transport.unary("Cluster", "ExportKeys", cluster_pb2.ExportKeysRequest())
    assert caught.value.reason == "MethodNotAllowed"

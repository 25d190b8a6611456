"""A client of this version, and a gRPC server that lacks the newer methods and ignores the newer fields."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.transport import GrpcTransport
from steersman.types.core import ObjectReference
from steersman.undoing import CONFIRM_ALL, Step, Undoing
from steersman.v1 import cluster_pb2
from steersman.v1 import objects_pb2 as pb


async def undo(request: bytes, _context: Any) -> bytes:
    step = Step(ObjectReference(kind="PersistentVolumeClaim", name="data"), "delete")
    result = Undoing(5, "alice", "", (step,), done=not pb.UndoRequest.FromString(request).dry_run)
    return pb.UndoResponse(json=result.encode()).SerializeToString()


async def empty(_request: bytes, _context: Any) -> bytes:
    return b""


@pytest.fixture
async def client() -> AsyncIterator[AsyncClient]:
    server = grpc.aio.server()
    for service, methods in {"Objects": {"Moment": empty, "Undo": undo}, "Cluster": {"CreateJoinToken": empty}}.items():
        handlers = {name: grpc.unary_unary_rpc_method_handler(method) for name, method in methods.items()}
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(f"steersman.v1.{service}", handlers)])
    port = server.add_secure_port("127.0.0.1:0", grpc.local_server_credentials())
    await server.start()
    async with AsyncClient(GrpcTransport([f"127.0.0.1:{port}"], grpc.local_channel_credentials())) as connected:
        yield connected
    await server.stop(None)


async def test_an_unknown_method_asks_for_an_upgrade(client: AsyncClient) -> None:
    with pytest.raises(ApiError, match=r"older version.*upgrade all members") as caught:
        await client.transport.unary("Cluster", "ExportKeys", cluster_pb2.ExportKeysRequest())
    assert caught.value.reason == "MethodNotAllowed"


async def test_options_that_the_member_would_ignore_are_refused(client: AsyncClient) -> None:
    with pytest.raises(ApiError, match="does not support tokens for control hosts"):
        await client.create_join_token(control=True)
    with pytest.raises(ApiError, match="does not support a partial undo"):
        await client.undo(5, partial=True)


async def test_an_undo_deletes_nothing_without_confirmation(client: AsyncClient) -> None:
    result = await client.undo(5)
    assert (result.done, result.confirmation) == (False, CONFIRM_ALL)
    assert (await client.undo(5, confirm=result.confirmation)).done

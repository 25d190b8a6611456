"""What gRPC's server may write to a process's log."""

from __future__ import annotations

import asyncio
import logging

import grpc.aio
import pytest

from steersman_common.process import logs

# A client with these options accepts little more than it has read.
SMALL_WINDOW = (("grpc.http2.lookahead_bytes", 1024), ("grpc.http2.bdp_probe", 0))


@pytest.fixture(autouse=True)
def own_loggers(monkeypatch):
    """Undo `logs.setup` after the test."""
    root = logging.getLogger()
    monkeypatch.setattr(logging.getLogger(logs.GRPC_LOGGER), "filters", [])
    monkeypatch.setattr(root, "handlers", [])
    level = root.level
    yield
    root.setLevel(level)


async def leave_during_the_response(respond):
    """Call a method, and cancel the call when the response has begun. Return when the server has ended the call."""
    handlers = asyncio.Queue()

    async def serve(_request, _context):
        handlers.put_nowait(asyncio.current_task())
        return respond()

    methods = {"Get": grpc.unary_unary_rpc_method_handler(serve)}
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("Files", methods)])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        async with grpc.aio.insecure_channel(f"127.0.0.1:{port}", SMALL_WINDOW) as channel:
            call = channel.unary_stream("/Files/Get")(b"")
            await call.initial_metadata()
            call.cancel()
            await asyncio.wait([await handlers.get()])
    finally:
        await server.stop(0)


async def test_a_client_that_leaves_during_a_response_is_no_error(capsys):
    logs.setup()
    await leave_during_the_response(lambda: bytes(3 << 20))
    assert "ERROR" not in capsys.readouterr().err


async def test_a_method_that_fails_is_logged(capsys):
    logs.setup()
    await leave_during_the_response(lambda: 1 / 0)
    assert "ZeroDivisionError" in capsys.readouterr().err

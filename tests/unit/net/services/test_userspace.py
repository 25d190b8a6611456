from __future__ import annotations

import asyncio
import itertools

from steersman_net.services.userspace import Relay
from tests.support.patience import PATIENCE_S


def test_endpoints_take_turns_and_clients_that_are_to_stay_do():
    endpoints = [("10.244.1.5", 80), ("10.244.2.9", 80)]
    relay = Relay(1, list(endpoints))
    assert [relay.choices("c")[0] for _ in range(4)] == endpoints * 2
    assert {tuple(sorted(relay.choices("c"))) for _ in range(3)} == {tuple(endpoints)}, "others are tried if it is gone"
    sticky = Relay(1, list(endpoints), sticky={})
    first = sticky.choose("c")
    assert [sticky.choose("c") for _ in range(3)] == [first] * 3
    sticky.endpoints.remove(first)
    assert sticky.choose("c") == sticky.endpoints[0]
    assert Relay(1).choose("c") is None


async def test_a_connection_reaches_the_first_endpoint_that_is_there(monkeypatch):
    monkeypatch.setattr("steersman_net.services.userspace.CONNECT_TIMEOUT_S", PATIENCE_S)

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"says " + await reader.read())
        writer.close()

    server = await asyncio.start_server(echo, "127.0.0.1", 0)
    there = server.sockets[0].getsockname()
    gone = await asyncio.start_server(echo, "127.0.0.1", 0)
    nowhere = gone.sockets[0].getsockname()
    gone.close()
    await gone.wait_closed()
    relay = Relay(0, [nowhere, there], count=itertools.count())
    async with server, await asyncio.start_server(relay.serve, "127.0.0.1", 0) as door:
        reader, writer = await asyncio.open_connection(*door.sockets[0].getsockname())
        writer.write(b"hello")
        writer.write_eof()
        assert await reader.read() == b"says hello"
        writer.close()


def test_a_full_affinity_table_drops_the_least_recent_client(monkeypatch):
    monkeypatch.setattr("steersman_net.services.userspace.MAX_STICKY_CLIENTS", 2)
    relay = Relay(1, [("10.244.1.5", 80)], sticky={})
    for client in "abac":
        relay.choose(client)
    assert set(relay.sticky) == {"a", "c"}

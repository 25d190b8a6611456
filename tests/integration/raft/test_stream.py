"""The connections that carry messages between members, and how they share a port with gRPC."""

from __future__ import annotations

import asyncio
import os
import random
from dataclasses import replace
from unittest.mock import Mock

import pytest

from steersman_common.process.eventloop import EventLoop
from steersman_control.raft import stream
from steersman_control.raft import transport_pb2 as pb
from steersman_control.raft.messages import Append, Entry
from tests.integration.raft.conftest import Authority, Lab, start_all
from tests.support.patience import until

VOTE = pb.Message(term=99, vote_request=pb.VoteRequest(last_index=9999, last_term=99, transfer=True))


async def first_message(connection: stream.Stream) -> bytes:
    def stop(message: bytes) -> None:
        raise EOFError(message)

    with pytest.raises(EOFError) as stopped:
        await connection.receive(stop)
    return stopped.value.args[0]


async def refusal(lab: Lab, tls, batch: pb.Batch) -> str:
    connection = await stream.connect(lab.addresses["control-1"], "control-1", tls)
    try:
        connection.send(batch.SerializeToString())
        return (await first_message(connection)).decode()
    finally:
        connection.close()


async def test_only_members_of_this_cluster_are_heard(raft_lab: Lab) -> None:
    await start_all(raft_lab)
    forged, issue = pb.Batch(sender="control-2", messages=[VOTE]), raft_lab.authority.issue
    assert "only members may connect" in await refusal(raft_lab, issue("system:node:node-1", "node-1"), forged)
    another = issue("system:member:control-3", "control-3-again")
    assert "must have the common name system:member:control-2" in await refusal(raft_lab, another, forged)
    elsewhere = pb.Batch(sender="control-2", cluster_id="another", messages=[VOTE])
    member = issue("system:member:control-2", "control-2-again")
    assert "belongs to cluster another" in await refusal(raft_lab, member, elsewhere)
    stranger = Authority(raft_lab.folder, "foreign").issue("system:member:control-2", "stranger")
    with pytest.raises(OSError):  # noqa: PT011 - TLS 1.3 tells a client by an alert or by hanging up
        await refusal(raft_lab, replace(stranger, ca=raft_lab.authority.path), forged)
    assert raft_lab.nodes["control-1"].term < 99


async def test_a_server_must_be_the_member_that_was_meant(raft_lab: Lab) -> None:
    node = await raft_lab.start("control-1")
    with pytest.raises(OSError, match="not valid for 'control-2'"):
        await stream.connect(raft_lab.addresses["control-1"], "control-2", node.config.tls)


async def test_other_connections_are_passed_on_by_the_event_loop_of_a_member(raft_lab: Lab) -> None:
    address, sent = raft_lab.addresses["control-1"], b"\x16" + os.urandom(1 << 20)
    listener = stream.Listener(raft_lab.authority.issue("system:member:a", "a"), None, f"\0inner-{address}")

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(await reader.readexactly(len(sent)))
        writer.close()

    async def there_and_back() -> bytes:
        await listener.start(address)
        reader, writer = await asyncio.open_connection(*address.split(":"))
        try:
            writer.write(sent)
            return await reader.read()
        finally:
            writer.close()
            await listener.stop()

    def run() -> bytes:
        with asyncio.Runner(loop_factory=EventLoop) as runner:
            return runner.run(there_and_back())

    async with await asyncio.start_unix_server(echo, f"\0inner-{address}"):
        assert await asyncio.to_thread(run) == sent


@pytest.mark.release
async def test_a_connection_lasts_while_the_other_end_lives_and_no_longer(raft_lab: Lab, monkeypatch) -> None:
    monkeypatch.setattr(stream, "IDLE_TIMEOUT_S", 3)
    tls, accepted = raft_lab.authority.issue("system:member:control-1", "control-1"), asyncio.Queue()

    async def echo(connection: stream.Stream) -> None:
        accepted.put_nowait(connection)
        await connection.receive(connection.send)

    listener = stream.Listener(tls, echo, "")
    await listener.start(raft_lab.addresses["control-1"])
    frozen, living = [await stream.connect(raft_lab.addresses["control-1"], "control-1", tls) for _ in range(2)]
    try:
        (await accepted.get())._timer.cancel()  # as in a process that is stopped: its kernel keeps the connection
        answer = asyncio.ensure_future(first_message(living))
        with pytest.raises(ConnectionError, match="no data received"):
            await first_message(frozen)
        large = os.urandom(5 << 20)
        living.send(large)
        assert await answer == large
    finally:
        frozen.close()
        living.close()
        await listener.stop()


@pytest.mark.parametrize(
    "garbage", [b"GET / HTTP/1.1\r\n\r\n", b"steersman-raft/9\n", stream.GREETING + b"no TLS here"]
)
async def test_garbage_is_hung_up_on(raft_lab: Lab, garbage: bytes) -> None:
    await raft_lab.start("control-1")
    reader, writer = await asyncio.open_connection(*raft_lab.addresses["control-1"].split(":"))
    if garbage.startswith(stream.GREETING):
        writer.write(stream.GREETING)
        await reader.readexactly(len(stream.GREETING))
    writer.write(garbage.removeprefix(stream.GREETING))
    assert len(await reader.read()) < 100  # an alert, at most
    writer.close()


@pytest.mark.parametrize("seed", range(5))
async def test_messages_may_arrive_in_any_parts_and_take_longer_than_the_idle_timeout(seed: int) -> None:
    rng, received, connection = random.Random(seed), [], stream.Stream(Mock())
    connection._transport = Mock()
    messages = [rng.randbytes(rng.choice((0, 1, 5, 300))) for _ in range(30)]
    data = b"".join(len(message).to_bytes(stream.LENGTH_BYTES) + message for message in (*messages, b"cut off"))[:-1]
    receiving = asyncio.create_task(connection.receive(received.append))  # it starts after the first part
    while data:
        length = rng.randint(1, 20)
        connection.data_received(data[:length])
        data = data[length:]
        connection._tick()
        connection._timer.cancel()
        await asyncio.sleep(0)
    connection.connection_lost(None)
    with pytest.raises(ConnectionError, match="closed"):
        await receiving
    assert received == [message for message in messages if message]


async def test_a_peer_that_stops_reading_takes_bounded_memory_and_then_gets_its_messages_in_order(
    raft_lab: Lab,
) -> None:
    received = []

    def note(data: bytes) -> None:
        received.extend(
            entry.index for message in pb.Batch.FromString(data).messages for entry in message.append.entries
        )

    async def serve(connection: stream.Stream) -> None:
        await connection.receive(note)

    listener = stream.Listener(raft_lab.authority.issue("system:member:control-2", "control-2"), serve, "")
    await listener.start(raft_lab.addresses["control-2"])
    try:
        transport = (await raft_lab.start("control-1"))._transport
        await until(lambda: transport.reachable("control-2"))
        peer, data = transport._peers["control-2"], bytes(1 << 20)
        for index in range(100):  # the peer shares this event loop, so it reads nothing meanwhile
            transport.send([Append("control-1", "control-2", 1, 0, 0, (Entry(index, 1, data),), 0)])
        last = peer._queue[-1].entries[0].index
        assert last < 50
        await until(lambda: last in received)
        assert received == list(range(last + 1))
    finally:
        await listener.stop()

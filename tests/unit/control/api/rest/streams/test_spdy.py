"""SPDY frames: what clients send, and what hostile ones do."""

from __future__ import annotations

import asyncio
import zlib

import pytest

from steersman_control.api.rest.streams import spdy
from steersman_control.api.rest.streams.session import BUFFERED, SpdySession
from steersman_control.api.rest.streams.spdy import (
    FIN,
    MAX_CONTROL,
    MAX_HEADERS,
    MAX_STREAMS,
    Data,
    Event,
    GoAway,
    Opened,
    Reset,
    Spdy,
    SpdyError,
    Window,
    header_block,
)
from steersman_control.api.rest.streams.spdy_dictionary import DICTIONARY


class Client:
    """The client's half of the framing, as Kubernetes' clients write it."""

    def __init__(self) -> None:
        self._deflate = zlib.compressobj(zdict=DICTIONARY)
        self._inflate = zlib.decompressobj(zdict=DICTIONARY)

    def packed(self, block: bytes) -> bytes:
        return self._deflate.compress(block) + self._deflate.flush(zlib.Z_SYNC_FLUSH)

    def open(self, number: int, flags: int = 0, **headers: str) -> bytes:
        block = self.packed(header_block(headers.items()))
        return control(spdy.SYN_STREAM, number.to_bytes(4, "big") + bytes(6) + block, flags)


def control(kind: int, body: bytes, flags: int = 0, version: int = 3) -> bytes:
    return (
        (0x8000 | version).to_bytes(2, "big")
        + kind.to_bytes(2, "big")
        + bytes((flags,))
        + len(body).to_bytes(3, "big")
        + body
    )


def data(number: int, payload: bytes, flags: int = 0) -> bytes:
    return number.to_bytes(4, "big") + bytes((flags,)) + len(payload).to_bytes(3, "big") + payload


def frames(sent: bytes) -> list[tuple[int, bytes]]:
    """Kind (0: data) and the rest of each frame that was sent."""
    found = []
    while sent:
        length = int.from_bytes(sent[5:8], "big")
        kind = int.from_bytes(sent[2:4], "big") if sent[0] & 0x80 else 0
        found.append((kind, sent[:4] + sent[8 : 8 + length] if not kind else sent[8 : 8 + length]))
        sent = sent[8 + length :]
    return found


def test_the_dictionary_is_the_protocols() -> None:
    assert zlib.adler32(DICTIONARY) == 0xE3C6A7C2  # what zlib streams of SPDY/3 name as their dictionary


def test_a_stream_is_opened_answered_carried_and_closed_however_the_bytes_are_cut() -> None:
    sent = Client().open(1, streamType="stdin", Port="80") + data(1, b"hello") + data(1, b"", FIN)
    for step in (1, 7, len(sent)):
        server, events = Spdy(), list[Event]()
        for at in range(0, len(sent), step):
            events += server.receive(sent[at : at + step])
        assert events[0] == Opened(1, {"streamtype": "stdin", "port": "80"}, fin=False)
        data_frames = [event for event in events if isinstance(event, Data)]
        assert b"".join(event.data for event in data_frames) == b"hello"
        assert [event.fin for event in data_frames][-1]
        assert frames(server.take())[0][0] == spdy.SYN_REPLY
        server.send(1, b"bye", fin=True)
        assert frames(server.take()) == [(0, (1).to_bytes(4, "big") + b"bye")]
        assert not server.is_open(1)


def test_headers_share_one_compression_over_frames_that_lead_to_nothing() -> None:
    client, server = Client(), Spdy()
    server.receive(client.open(1, a="b"))
    server.receive(control(spdy.HEADERS, (99).to_bytes(4, "big") + client.packed(header_block([("x", "y")]))))
    (event,) = server.receive(client.open(3, a="b"))
    assert event == Opened(3, {"a": "b"}, fin=False)


def test_pings_are_answered_and_ours_are_not() -> None:
    server = Spdy()
    server.receive(control(spdy.PING, (7).to_bytes(4, "big")))
    server.receive(control(spdy.PING, (8).to_bytes(4, "big")))
    assert frames(server.take()) == [(spdy.PING, (7).to_bytes(4, "big"))]


def test_windows_bind_only_once_the_peer_keeps_them() -> None:
    client, server = Client(), Spdy()
    server.receive(client.open(1))
    for _ in range(4):
        server.send(1, bytes(server.writable(1)))
    assert server.writable(1) == spdy.DATA_CHUNK  # 1 MiB without a word from the peer: it keeps no windows
    assert server.receive(control(spdy.WINDOW_UPDATE, (1).to_bytes(4, "big") + (10).to_bytes(4, "big"))) == [Window(1)]
    assert server.writable(1) == 0
    for number in (0, 1):
        server.receive(
            control(spdy.WINDOW_UPDATE, number.to_bytes(4, "big") + (4 * spdy.DATA_CHUNK).to_bytes(4, "big"))
        )
    assert 0 < server.writable(1) <= spdy.DATA_CHUNK


def test_data_for_an_unknown_stream_is_refused_and_for_a_closed_one_ignored() -> None:
    client, server = Client(), Spdy()
    server.receive(client.open(1))
    server.cancel(1)
    server.take()
    assert server.receive(data(1, b"late")) == []
    assert server.take() == b""
    assert server.receive(data(5, b"what") + data(2, b"what")) == []
    refused = [(kind, body[4:]) for kind, body in frames(server.take())]
    assert refused == [(spdy.RST_STREAM, spdy.INVALID_STREAM.to_bytes(4, "big"))] * 2


def test_resets_and_going_away_are_reported() -> None:
    client, server = Client(), Spdy()
    server.receive(client.open(1))
    assert server.receive(control(spdy.RST_STREAM, (1).to_bytes(4, "big") + bytes(4))) == [Reset(1)]
    assert server.receive(control(spdy.GOAWAY, bytes(8))) == [GoAway()]


def test_no_more_streams_than_the_limit_are_open() -> None:
    client, server = Client(), Spdy()
    opened = [event for number in range(1, 2 * MAX_STREAMS + 2, 2) for event in server.receive(client.open(number))]
    assert len(opened) == MAX_STREAMS
    assert frames(server.take())[-1] == (
        spdy.RST_STREAM,
        (2 * MAX_STREAMS + 1).to_bytes(4, "big") + spdy.REFUSED_STREAM.to_bytes(4, "big"),
    )


@pytest.mark.parametrize(
    ("sent", "words"),
    [
        (control(spdy.PING, bytes(4), version=2), "version 2"),
        (control(spdy.PING, b""), "expected 4"),
        (control(spdy.RST_STREAM, bytes(3)), "expected 8"),
        (control(spdy.WINDOW_UPDATE, bytes(4)), "expected 8"),
        (control(spdy.SYN_STREAM, bytes(9)), "expected 10"),
        (control(spdy.SETTINGS, (1 << 31).to_bytes(4, "big")), "settings"),
        (control(spdy.SYN_STREAM, (1).to_bytes(4, "big") + bytes(6) + b"not zlib at all"), "cannot decompress"),
        (control(1, b"")[:5] + (MAX_CONTROL + 1).to_bytes(3, "big"), "exceeds the limit"),
        (Client().open(2), "cannot be opened"),
        (Client().open(0), "cannot be opened"),
    ],
)
def test_malformed_frames_end_the_connection_in_words(sent: bytes, words: str) -> None:
    server = Spdy()
    with pytest.raises(SpdyError, match=words):
        server.receive(sent)
    assert frames(server.take())[-1][0] == spdy.GOAWAY


@pytest.mark.parametrize(
    "block",
    [
        bytes(MAX_HEADERS * 8),  # a bomb
        (1 << 31).to_bytes(4, "big") + bytes(64),  # a count without its headers
        (1).to_bytes(4, "big") + (1 << 30).to_bytes(4, "big") + b"name",  # a length beyond the block
        b"",
    ],
)
def test_hostile_header_blocks_are_refused_before_they_take_memory(block: bytes) -> None:
    client, server = Client(), Spdy()
    body = (1).to_bytes(4, "big") + bytes(6) + client.packed(block)
    assert len(body) < MAX_CONTROL
    with pytest.raises(SpdyError):
        server.receive(control(spdy.SYN_STREAM, body))


def test_a_stream_is_opened_once_only() -> None:
    client, server = Client(), Spdy()
    server.receive(client.open(3))
    with pytest.raises(SpdyError):
        server.receive(client.open(3))


# --- the session over it -----------------------------------------------------------------------------------------------


class Wire:
    """A transport in memory."""

    def __init__(self) -> None:
        self.incoming: asyncio.Queue[bytes] = asyncio.Queue()
        self.sent = b""
        self.broken = False
        self.closed = False

    async def read(self) -> bytes:
        return await self.incoming.get()

    async def write(self, data: bytes) -> None:
        if self.broken:
            raise ConnectionResetError
        self.sent += data

    async def close(self) -> None:
        self.closed = True


async def settled() -> None:
    for _ in range(20):
        await asyncio.sleep(0)


async def test_nothing_more_is_read_while_streams_hold_too_much() -> None:
    client, wire = Client(), Wire()
    session = SpdySession(wire)
    reader = asyncio.create_task(session.run())
    wire.incoming.put_nowait(client.open(1))
    stream = await session.accept()
    assert stream is not None
    for _ in range(40):
        wire.incoming.put_nowait(data(1, bytes(16 << 10)))
    await settled()
    waiting = wire.incoming.qsize()
    assert waiting >= 40 - BUFFERED // (16 << 10) - 2
    assert stream.unread <= BUFFERED + (16 << 10)
    got = 0
    while got < 40 * (16 << 10):
        got += len(await stream.read())
    assert wire.incoming.empty()
    assert spdy.WINDOW_UPDATE not in {kind for kind, _ in frames(wire.sent)}  # this client ignores windows
    wire.incoming.put_nowait(b"")
    await reader


async def test_resets_are_read_while_downloads_wait_for_the_client() -> None:
    client, wire, reading = Client(), Wire(), asyncio.Event()
    session = SpdySession(wire)
    reader = asyncio.create_task(session.run())
    numbers = range(1, 20, 2)
    wire.incoming.put_nowait(b"".join(map(client.open, numbers)))
    streams = [await session.accept() for _ in numbers]
    written = []

    async def write(chunk: bytes) -> None:
        await reading.wait()
        written.append(chunk)

    wire.write = write
    downloads = [asyncio.create_task(stream.write(bytes(1 << 20))) for stream in streams]
    await settled()
    for number in numbers:
        wire.incoming.put_nowait(control(spdy.RST_STREAM, number.to_bytes(4) + spdy.CANCEL.to_bytes(4)))
    wire.incoming.put_nowait(client.open(21))
    await settled()

    assert all(stream.abandoned.is_set() for stream in streams)
    reading.set()
    await asyncio.gather(*downloads)
    assert [kind for kind, _ in frames(b"".join(written))][1:] == [spdy.SYN_REPLY], "after the frame that was under way"
    wire.incoming.put_nowait(b"")
    await reader


async def test_a_client_that_goes_wakes_everybody_who_waits() -> None:
    client, wire = Client(), Wire()
    session = SpdySession(wire)
    reader = asyncio.create_task(session.run())
    wire.incoming.put_nowait(client.open(1))
    stream = await session.accept()
    assert stream is not None
    reading, accepting = asyncio.create_task(stream.read()), asyncio.create_task(session.accept())
    await settled()
    wire.incoming.put_nowait(b"")
    assert await reading == b""
    assert await accepting is None
    await stream.write(b"into the void")
    await session.close(reader)
    assert wire.closed


async def test_a_peer_that_breaks_the_protocol_gets_a_goaway_and_no_more() -> None:
    wire = Wire()
    session = SpdySession(wire)
    wire.incoming.put_nowait(control(spdy.PING, b""))
    await session.run()
    assert session.gone
    assert frames(wire.sent)[-1][0] == spdy.GOAWAY

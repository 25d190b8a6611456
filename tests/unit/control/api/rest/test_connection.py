"""Ordinary requests on a connection, and when aiohttp takes it over."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from multidict import CIMultiDict

from steersman_control.api.rest.connection import REQUEST_BUFFER_BYTES, Connection
from steersman_control.api.rest.outbox import MAX_HELD, Outbox
from steersman_control.api.rest.request import Request
from steersman_control.api.rest.responses import Response
from tests.support.patience import until

GET = b"GET /a?b=c HTTP/1.1\r\nHost: x\r\nAccept: application/json\r\n\r\n"
POST = b"POST /a HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nbody"


class Wire(asyncio.Transport):
    """The client's side of a connection."""

    def __init__(self) -> None:
        super().__init__()
        self.sent = b""
        self.closed = False
        self.paused = False
        self.protocol: Any = None

    def write(self, data: bytes | bytearray | memoryview) -> None:
        assert not self.closed
        assert self.protocol is None
        self.sent += data

    def close(self) -> None:
        self.closed = True

    def abort(self) -> None:
        self.closed = True

    def pause_reading(self) -> None:
        self.paused = True

    def resume_reading(self) -> None:
        self.paused = False

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self.protocol = protocol


class Successor(asyncio.Protocol):
    """Stands for aiohttp."""

    def __init__(self) -> None:
        self.got = b""

    def data_received(self, data: bytes) -> None:
        self.got += data


class Served:
    """A connection that echoes its requests; `held` ones are answered only when released."""

    def __init__(self, outbox: Outbox | None = None, idle_s: float = 60.0) -> None:
        loop = asyncio.get_running_loop()
        self.wire, self.successor = Wire(), Successor()
        self.requests: list[Request] = []
        self.held: asyncio.Event | None = None
        self.kept: set[Connection] = set()
        self.headers: dict[str, str] = {}
        self.status = 200
        self.error: BaseException | None = None
        self.connection = Connection(
            loop, self.handle, lambda: self.successor, Successor, self.kept, outbox or Outbox(loop), idle_s=idle_s
        )
        self.connection.connection_made(self.wire)

    async def handle(self, request: Request) -> Response:
        self.requests.append(request)
        if "watch" in request.target:
            request.stream()
        if self.held is not None:
            await self.held.wait()
        if self.error is not None:
            raise self.error
        return Response(request.body or b"-", CIMultiDict(self.headers), self.status)

    async def get(self, *pieces: bytes) -> list[bytes]:
        """Bodies of what is answered to pieces of data that come one after the other."""
        for piece in pieces:
            self.wire.protocol or self.connection.data_received(piece)
        while self.connection.under_way and not self.wire.protocol and not self.wire.closed:
            await asyncio.sleep(0)
        await asyncio.sleep(0)  # the response to a pipelined request is held until the next turn
        return [answer.partition(b"\r\n\r\n")[2] for answer in self.wire.sent.split(b"HTTP/1.1 ")[1:]]


@pytest.mark.parametrize("pieces", [(POST,), (POST[:9], POST[9:]), (POST[:-4], POST[-4:-2], POST[-2:])])
async def test_a_request_is_answered_however_it_is_cut(pieces: tuple[bytes, ...]) -> None:
    served = Served()
    assert await served.get(*pieces) == [b"body"]
    assert await served.get(GET) == [b"body", b"-"]
    first, second = served.requests
    assert (first.method, first.target, first.body, second.target) == ("POST", "/a", b"body", "/a?b=c")
    assert second.headers["accept"] == "application/json"
    assert served.kept == {served.connection}


async def test_a_response_has_its_length_and_the_date() -> None:
    served = Served()
    await served.get(POST)
    head = served.wire.sent.partition(b"\r\n\r\n")[0]
    assert head.startswith(b"HTTP/1.1 200 OK\r\n")
    assert b"Content-Length: 4" in head
    assert b"Date: " in head


async def test_who_does_not_wait_for_answers_gets_them_in_order() -> None:
    served = Served()
    served.held = asyncio.Event()
    served.connection.data_received(POST)
    served.connection.data_received(GET)
    await asyncio.sleep(0)
    assert len(served.requests) == 1
    served.held.set()
    assert await served.get() == [b"body", b"-"]


async def test_what_waits_is_bounded() -> None:
    served = Served()
    served.held = asyncio.Event()
    served.connection.data_received(GET)
    served.connection.data_received(GET + b"x" * REQUEST_BUFFER_BYTES)
    assert served.wire.paused
    served.held.set()
    await served.get()
    assert not served.wire.paused


@pytest.mark.parametrize(
    "data",
    [
        b"nonsense\r\n\r\n",
        GET + GET,
        GET + GET[:9],
        GET + POST[:-2],
        GET.replace(b"HTTP/1.1", b"HTTP/1.0"),
        GET.replace(b"Host: x", b"Connection: close"),
        GET.replace(b"Host: x", b"Connection: Upgrade\r\nUpgrade: websocket"),
        GET.replace(b"GET", b"HEAD"),
        POST.replace(b"Host: x", b"Expect: 100-continue"),
        POST.replace(b"Content-Length: 4", b"Transfer-Encoding: chunked").replace(b"body", b"4\r\nbody\r\n0\r\n\r\n"),
        POST.replace(b"Length: 4", b"Length: %d" % (REQUEST_BUFFER_BYTES + 1)),
        GET.replace(b"Host: x", b"X: " + b"x" * REQUEST_BUFFER_BYTES),
        GET.replace(b"Host: x", b"\r\n".join(b"X%d: 1" % number for number in range(300))),
        GET.replace(b"?b=c", b"?watch=1"),
    ],
)
async def test_whatever_is_not_ordinary_is_handed_over_as_it_came(data: bytes) -> None:
    served = Served()
    await served.get(POST)
    sent = served.wire.sent
    await served.get(data)
    assert served.successor.got == data
    assert served.wire.protocol is served.successor
    assert served.wire.sent == sent
    assert not served.kept


async def test_a_request_whose_client_went_away_is_cancelled() -> None:
    served = Served()
    served.held = asyncio.Event()
    served.connection.data_received(POST)
    task = served.connection.serving
    assert task is not None
    await asyncio.sleep(0)
    served.connection.connection_lost(None)
    await asyncio.wait((task,))
    assert task.cancelled()
    assert served.wire.sent == b""
    assert not served.kept


async def test_a_code_that_http_has_no_phrase_for_is_answered() -> None:
    served = Served()
    served.status = 599  # a webhook's
    assert await served.get(POST) == [b"body"]
    assert served.wire.sent.startswith(b"HTTP/1.1 599 ")


async def test_who_waits_for_something_that_was_cancelled_is_not_left_waiting() -> None:
    served = Served()
    served.error = asyncio.CancelledError()
    assert await served.get(POST) == []
    assert served.wire.closed


async def test_aiohttp_may_pause_what_it_takes_over() -> None:
    served = Served()
    served.successor.data_received = lambda _: served.wire.pause_reading()  # type: ignore[method-assign]
    await served.get(GET + GET)
    assert served.wire.paused


async def test_a_line_break_in_a_header_is_not_sent() -> None:
    served = Served()
    served.headers["Warning"] = "a\r\nSet-Cookie: b"
    assert await served.get(POST) == []
    assert served.wire.closed


async def test_a_connection_that_ends_answers_what_was_asked() -> None:
    served = Served()
    served.held = asyncio.Event()
    served.connection.data_received(POST)
    served.connection.data_received(GET)
    served.connection.finish()
    assert not served.wire.closed
    served.held.set()
    assert await served.get() == [b"body"]
    assert served.wire.closed


async def _sharing_an_outbox(count: int) -> list[Served]:
    outbox = Outbox(asyncio.get_running_loop())
    clients = [Served(outbox) for _ in range(count)]
    await asyncio.sleep(0)  # the connections' tasks now wait for requests
    return clients


async def test_requests_that_arrive_together_are_answered_in_groups_within_one_turn() -> None:
    waiting, *clients = await _sharing_an_outbox(MAX_HELD + 3)
    waiting.held = asyncio.Event()
    answered: list[int] = []
    for served in (waiting, *clients):
        asyncio.get_running_loop().call_soon(lambda: answered.append(sum(bool(each.wire.sent) for each in clients)))
        served.connection.data_received(GET)
    await asyncio.sleep(0)
    assert set(answered) == {0, MAX_HELD}
    assert all(served.wire.sent for served in clients)
    assert not waiting.wire.sent


@pytest.mark.parametrize(
    "action",
    [
        Connection.finish,
        lambda connection: connection.data_received(GET),
        lambda connection: connection.data_received(GET.replace(b"GET", b"HEAD")),
    ],
    ids=["close", "next request", "handover"],
)
async def test_a_held_response_is_sent_before_its_connection_moves_on(action: Callable[[Connection], None]) -> None:
    first, second = await _sharing_an_outbox(2)
    sent: list[bytes] = []
    loop = asyncio.get_running_loop()
    first.connection.data_received(POST)
    loop.call_soon(lambda: sent.append(first.wire.sent))
    loop.call_soon(action, first.connection)
    loop.call_soon(lambda: sent.append(first.wire.sent))
    second.connection.data_received(GET)
    await asyncio.sleep(0)
    assert sent[0] == b""
    assert sent[1].endswith(b"body")


async def test_a_client_that_disconnects_does_not_affect_the_other_held_responses() -> None:
    first, second = await _sharing_an_outbox(2)
    first.connection.data_received(GET)
    asyncio.get_running_loop().call_soon(first.connection.connection_lost, None)
    assert await second.get(POST) == [b"body"]
    assert first.wire.sent == b""


async def test_a_client_that_does_not_read_its_response_is_disconnected() -> None:
    served = Served(idle_s=0.05)
    served.connection.pause_writing()
    served.connection.data_received(GET)
    await until(lambda: served.wire.closed)


async def test_a_slow_client_has_a_whole_idle_period_for_the_end_of_its_response(monkeypatch) -> None:
    served = Served(idle_s=60.0)
    served.connection.pause_writing()
    loop = asyncio.get_running_loop()
    start = loop.time()
    with monkeypatch.context() as patch:
        patch.setattr(loop, "time", lambda: start + 59)
        served.connection.resume_writing()
        patch.setattr(loop, "time", lambda: start + 61)
        await asyncio.sleep(0)
        await asyncio.sleep(0)  # the timer has run
    assert not served.wire.closed

"""An HTTP/2 connection with handlers of the test's own, on a loopback socket without TLS."""

from __future__ import annotations

import asyncio
import gc
import random
import socket
import weakref
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from aiohttp import web
from h2.errors import ErrorCodes
from h2.settings import SettingCodes
from hyperframe.frame import DataFrame
from multidict import CIMultiDict

from steersman.clock import SystemEntropy
from steersman.v1.streams_pb2 import StreamFrame
from steersman_control.api.rest.http2 import connection, limits, starter, stream
from steersman_control.api.rest.http2.connection import Http2Connection
from steersman_control.api.rest.responses import Response
from steersman_control.api.rest.streams.pod_proxy_subresource import ProxySubresource
from tests.support.http2 import WIDE_WINDOW, Http2Client, connected
from tests.support.patience import until

AUTHENTICATED = [("authorization", "yes")]
PROXIED_BYTES = 300_000


class Server:
    """Answers by the request's path. `/wait` and `/stream` continue until `release` is set."""

    def __init__(self) -> None:
        self.connections: set[Http2Connection] = set()
        self.release = asyncio.Event()
        self.running = 0
        self.started = 0
        self.written = 0
        self.requests = []

    async def handle(self, request):
        request.is_authenticated = "Authorization" in request.headers
        self.requests.append(request)
        self.started += 1
        self.running += 1
        try:
            return await getattr(self, request.target.strip("/"))(request)
        finally:
            self.running -= 1

    async def plain(self, _request):
        return Response(b"plain", CIMultiDict())

    async def accented(self, _request):
        return Response(b"plain", CIMultiDict({"X-First": "größer", "X-Empty": "", "X-Last": "plain"}))

    async def large(self, _request):
        return Response(bytes(8 << 20), CIMultiDict())

    async def wait(self, _request):
        await self.release.wait()
        return Response(b"done", CIMultiDict())

    async def slow_login(self, request):
        await self.release.wait()
        request.is_authenticated = True
        return Response(b"done", CIMultiDict())

    async def stream(self, request):
        response = web.StreamResponse(headers={"Connection": "close", "Keep-Alive": "timeout=5"})
        response.enable_chunked_encoding()
        await response.prepare(request.stream())
        await response.write(b"first")
        await self.release.wait()
        return response

    async def broken(self, request):
        response = web.StreamResponse()
        await response.prepare(request.stream())
        await response.write(b"first")
        request.disconnect()
        return response

    async def endless(self, request):
        response = web.StreamResponse()
        await response.prepare(request.stream())
        while True:
            await response.write(bytes(10_000))
            self.written += 10_000

    async def upload(self, request):
        http = request.stream()
        await self.release.wait()
        return web.Response(text=str(len(await http.content.read())))

    async def proxy(self, request):
        async def get_pod(*_):
            return SimpleNamespace(spec=SimpleNamespace(containers=()))

        async def dial(*_):
            return EchoPod()

        client = SimpleNamespace(get=get_pod)
        return await ProxySubresource(client, dial, SystemEntropy()).to_pod(
            request.stream(), "default", "web:80", "echo"
        )


class EchoPod:
    """A stream to a pod that answers a request of `PROXIED_BYTES` with that request, in chunks."""

    def __init__(self) -> None:
        self._received = b""
        self._frames: asyncio.Queue[StreamFrame] = asyncio.Queue()

    async def send(self, frame: StreamFrame) -> None:
        self._received += frame.stdin
        if len(self._received.partition(b"\r\n\r\n")[2]) == PROXIED_BYTES:
            head = b"HTTP/1.1 201 Made\r\nTransfer-Encoding: chunked\r\nProxy-Connection: close\r\nX-Pod: web\r\n\r\n"
            body = b"%x\r\n%b\r\n0\r\n\r\n" % (len(self._received), self._received)
            self._frames.put_nowait(StreamFrame(stdout=head + body))

    async def receive(self) -> StreamFrame:
        return await self._frames.get()

    async def close(self) -> None:
        pass


@asynccontextmanager
async def served(idle_s: float = 600) -> AsyncIterator[tuple[Server, Http2Client]]:
    server = Server()
    loop = asyncio.get_running_loop()

    def accept() -> Http2Connection:
        return Http2Connection(loop, server.handle, lambda _: asyncio.Protocol(), server.connections, idle_s)

    async with await loop.create_server(accept, "127.0.0.1", 0) as listener:
        async with connected(f"127.0.0.1:{listener.sockets[0].getsockname()[1]}", None) as client:
            yield server, client
        await until(lambda: not server.connections and not server.running)


async def test_a_streamed_response_has_no_headers_of_http1():
    async with served() as (server, client):
        server.release.set()
        reply = await client.ask("GET", "/stream")
    assert (reply.body, reply.ended) == (b"first", True)
    assert not {"connection", "keep-alive", "transfer-encoding"} & set(reply.headers)


async def test_a_response_header_may_have_characters_of_several_bytes():
    async with served() as (_, client):
        reply = await client.ask("GET", "/accented")
    assert [reply.headers[name] for name in ("x-first", "x-empty", "x-last")] == ["größer", "", "plain"]


async def test_a_request_has_the_headers_that_http1_would_give_it():
    async with served() as (server, client):
        reply = client.start("GET", "/plain", [("cookie", "a=1"), ("x-own-name", " padded "), ("cookie", "b=2")])
        await client.until(lambda: reply.is_over)
    assert dict(server.requests[0].headers) == {"Host": "member", "Cookie": "a=1; b=2", "X-Own-Name": "padded"}


async def test_a_request_is_proxied_to_a_pod_that_speaks_http1():
    async with served() as (_, client):
        reply = await client.ask("POST", "/proxy", b"b" * PROXIED_BYTES)
    head, _, body = bytes(reply.body).partition(b"\r\n\r\n")
    assert (reply.status, reply.headers["x-pod"], body) == (201, "web", b"b" * PROXIED_BYTES)
    assert "proxy-connection" not in reply.headers
    assert {b"POST /echo HTTP/1.1", b"Host: member"} <= set(head.split(b"\r\n"))


async def test_a_disconnect_delivers_what_was_written_and_resets_only_its_stream():
    async with served() as (_, client):
        other = await client.watch("/stream")
        reply = await client.ask("GET", "/broken")
        await client.ping()
    assert (reply.body, reply.ended, reply.reset) == (b"first", False, ErrorCodes.INTERNAL_ERROR)
    assert not other.is_over


async def test_a_reset_cancels_the_handler():
    async with served() as (server, client):
        reply = await client.watch("/stream")
        client.h2.reset_stream(reply.stream_id)
        await client.ping()
        await until(lambda: not server.running)


async def test_a_request_that_is_reset_as_it_starts_never_runs_without_its_body():
    async with served() as (server, client):
        await client.ping()
        (accepted,) = server.connections
        options = b'{"dryRun":["All"]}'
        reply = client.start("DELETE", "/plain", [("content-length", str(len(options)))], end=False)
        client.h2.send_data(reply.stream_id, options, end_stream=True)
        accepted.data_received(client.h2.data_to_send())  # two reads in one turn of the event loop
        client.h2.reset_stream(reply.stream_id, ErrorCodes.CANCEL)
        accepted.data_received(client.h2.data_to_send())
        await client.ask("GET", "/plain")
    assert [request.body for request in server.requests if request.method == "DELETE"] in ([], [options])


async def test_a_client_may_stop_any_number_of_watches_that_have_started(monkeypatch):
    monkeypatch.setattr(limits, "RESET_BURST", 3)
    monkeypatch.setattr(limits, "RESETS_PER_S", 0)
    async with served() as (_, client):
        for _ in range(10):
            client.h2.reset_stream((await client.watch("/stream", AUTHENTICATED)).stream_id, ErrorCodes.CANCEL)
        assert (await client.ask("GET", "/plain")).status == 200


async def test_bodies_that_arrive_after_their_answers_do_not_end_the_connection():
    """Newer versions of libnghttp2, such as 1.68, have a rate limit for such frames."""
    async with served() as (_, client):
        await client.watch("/stream", AUTHENTICATED)
        reply = client.start("POST", "/plain", AUTHENTICATED, end=False)
        await client.until(lambda: reply.ended)
        await client.ping()
        late_byte = DataFrame(reply.stream_id, b"x").serialize()
        client.writer.write(late_byte * 12_000)
        assert (await client.ask("GET", "/plain")).status == 200


async def test_a_known_client_may_send_many_writes_that_wait_for_authentication():
    body = bytes(60_000)
    async with served() as (server, client):
        await client.watch("/stream", AUTHENTICATED)
        replies = []
        for _ in range(2 * limits.UNAUTHENTICATED_BYTES // len(body)):
            replies.append(client.start("POST", "/slow_login", [("content-length", str(len(body)))], end=False))
            await client.upload(replies[-1], body)
        await client.ping()
        server.release.set()
        await client.until(lambda: all(reply.ended for reply in replies))


async def test_a_goaway_that_waits_for_a_slow_client_names_every_request_that_has_run():
    async with served() as (server, client):
        await client.ask("GET", "/plain")
        (accepted,) = server.connections
        accepted.pause_writing()
        accepted.finish()
        reply = client.start("POST", "/plain")
        client.read_on_after_goaway()
        accepted.data_received(client.h2.data_to_send())
        await asyncio.sleep(0)
        accepted.resume_writing()
        await client.until_closed()
    has_run = server.requests[-1].method == "POST"
    assert has_run == reply.ended == (client.goaway.last_stream_id >= reply.stream_id)  # or the client repeats it


async def test_a_handler_that_streams_in_answer_to_head_is_cancelled(monkeypatch):
    monkeypatch.setattr(stream, "CLEANUP_S", 0.01)
    async with served() as (server, client):
        assert (await client.ask("HEAD", "/stream")).body == b""
        await until(lambda: not server.running)


async def test_a_handler_waits_for_a_stream_that_is_not_read():
    async with served() as (server, client):
        stalled = client.start("GET", "/endless")
        stalled.reading = False
        for _ in range(10):
            assert (await client.ask("GET", "/plain")).body == b"plain"
        assert len(stalled.body) < server.written <= len(stalled.body) + stream.SEND_BUFFER_BYTES + 10_000


async def test_a_body_that_is_not_read_stops_only_its_own_upload():
    async with served() as (server, client):
        reply = client.start("PUT", "/upload", AUTHENTICATED, end=False)
        sent = 0
        while size := min(client.h2.local_flow_control_window(reply.stream_id), 16_000):
            client.h2.send_data(reply.stream_id, bytes(size))
            sent += size
            await client.ping()
        assert sent < 4 * stream.READ_BUFFER_BYTES
        assert (await client.ask("PUT", "/plain", bytes(60_000))).status == 200
        server.release.set()
        await client.upload(reply, bytes(3 << 20))
        await client.until(lambda: reply.is_over)
    assert int(reply.body) == sent + (3 << 20)


async def test_a_body_keeps_its_order_when_every_time_slice_runs_out(monkeypatch):
    monkeypatch.setattr(connection, "SLICE_S", -1)
    body = random.Random(1).randbytes(PROXIED_BYTES)
    async with served() as (_, client):
        assert (await client.ask("POST", "/proxy", body)).body.endswith(body)


async def test_a_request_whose_body_is_late_starts_without_it(monkeypatch):
    monkeypatch.setattr(starter, "SLOW_REQUEST_S", 0.01)
    async with served() as (server, client):
        server.release.set()
        reply = client.start("PUT", "/upload", [("content-length", "4")], end=False)
        client.flush()
        await until(lambda: server.running)
        await client.upload(reply, b"late")
        await client.until(lambda: reply.is_over)
    assert reply.body == b"4"


async def test_a_late_body_is_noticed_after_an_earlier_one_has_arrived_in_time(monkeypatch):
    monkeypatch.setattr(starter, "SLOW_REQUEST_S", 0.2)
    async with served() as (server, client):
        assert (await client.ask("PUT", "/plain", b"body", content_length="4")).status == 200
        client.start("PUT", "/upload", [("content-length", "4")], end=False)
        client.flush()
        await until(lambda: server.running)


async def test_a_declared_length_may_have_any_number_of_leading_zeros():
    async with served() as (server, client):
        assert (await client.ask("PUT", "/plain", b"body", content_length="0" * 5000 + "4")).status == 200
    assert server.requests[0].body == b"body"


async def test_a_ping_overtakes_the_requests_that_wait():
    async with served() as (server, client):
        replies = [client.start("GET", "/plain") for _ in range(limits.MAX_STREAMS)]
        client.flush()
        while not server.started:
            await asyncio.sleep(0)
        await client.ping()
        assert server.started < len(replies) / 2
        await client.until(lambda: all(reply.ended for reply in replies))


@pytest.mark.parametrize(("headers", "running"), [([], limits.UNAUTHENTICATED_HANDLERS), (AUTHENTICATED, 100)])
async def test_few_requests_without_credentials_run_at_once(headers, running):
    async with served() as (server, client):
        replies = [client.start("GET", "/wait", headers) for _ in range(100)]
        for _ in range(20):
            await client.ping()
        assert server.running == running
        server.release.set()
        await client.until(lambda: all(reply.ended for reply in replies))


async def test_a_stream_without_credentials_does_not_keep_an_idle_connection_open():
    async with served(idle_s=0.5) as (_, client):
        client.start("GET", "/wait")
        await client.until_closed()
    assert client.goaway.additional_data == b"the connection is idle"


async def test_a_quiet_watch_keeps_its_connection_open():
    async with served(idle_s=0.5) as (server, client):
        await client.watch("/stream", AUTHENTICATED)
        async with served(idle_s=1.5) as (_, later):
            await later.until_closed()
        await client.ping()
        assert server.running == 1


async def test_a_complete_response_that_is_not_read_is_reset_and_a_watch_continues():
    async with served(idle_s=0.3) as (_, client):
        watch = await client.watch("/stream", AUTHENTICATED)
        unread = client.start("GET", "/large", AUTHENTICATED)
        unread.reading = False
        await client.until(lambda: unread.is_over)
        assert (unread.ended, unread.reset) == (False, ErrorCodes.INTERNAL_ERROR)
        assert not watch.is_over


async def test_a_complete_response_that_is_read_slowly_is_not_reset():
    async with served() as (server, client):
        slow = client.start("GET", "/large", AUTHENTICATED)
        slow.reading = False
        await client.until(lambda: slow.body)
        (accepted,) = server.connections
        for now in (0, 599, 1198):
            accepted.reset_unread_responses(now)
            received = len(slow.body)
            client.h2.increment_flow_control_window(1000, slow.stream_id)
            client.flush()
            await client.until(lambda received=received: len(slow.body) > received)
        await client.ping()
        assert not slow.is_over


async def test_a_complete_response_that_waits_for_a_slow_download_is_not_reset():
    async with served() as (server, client):
        await client.ask("GET", "/plain")
        (accepted,) = server.connections
        client.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: WIDE_WINDOW})
        accepted.pause_writing()
        download = client.start("GET", "/large", AUTHENTICATED)
        waiting = client.start("GET", "/large", AUTHENTICATED)
        client.flush()
        await until(lambda: server.started == 3 and not server.running)
        for now in (0, 400, 800, 1200):
            accepted.reset_unread_responses(now)
            received = len(download.body) + len(waiting.body)
            accepted.resume_writing()
            asyncio.get_running_loop().call_soon(accepted.pause_writing)  # after one write
            await client.until(lambda received=received: len(download.body) + len(waiting.body) > received)
        accepted.resume_writing()
        await client.until(lambda: download.is_over and waiting.is_over)
        assert (download.reset, waiting.reset) == (None, None)


@pytest.mark.parametrize("priority", [[], [("priority", "u=0")]])
async def test_a_download_does_not_delay_a_watch(priority):
    """By default, libnghttp2 1.65 and later send one response after the other."""
    async with served() as (server, client):
        await client.ask("GET", "/plain")
        (accepted,) = server.connections
        client.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: WIDE_WINDOW})
        accepted.pause_writing()
        download = client.start("GET", "/large", AUTHENTICATED + priority)
        watch = client.start("GET", "/stream", AUTHENTICATED)
        client.flush()
        await until(lambda: server.started == 4)  # a streamed request is handled twice
        accepted.resume_writing()
        await client.until(lambda: watch.body)
        assert len(download.body) < 4 << 20


async def test_an_unread_response_does_not_keep_a_blocked_connection_open():
    async with served(idle_s=0.3) as (server, client):
        await client.ask("GET", "/plain")
        (accepted,) = server.connections
        accepted.pause_writing()
        client.start("GET", "/large", AUTHENTICATED)
        await until(lambda: not server.connections)


async def test_the_kernel_probes_a_quiet_client():
    async with served() as (server, client):
        await client.ask("GET", "/plain")
        (accepted,) = server.connections
        assert accepted.transport.get_extra_info("socket").getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)


async def test_a_reset_watch_is_freed_without_the_cycle_collector():
    async with served() as (server, client):
        reply = await client.watch("/stream")
        reference = weakref.ref(server.requests.pop().stream())
        gc.disable()
        try:
            client.h2.reset_stream(reply.stream_id)
            await client.ping()
            await until(lambda: reference() is None)
        finally:
            gc.enable()


async def test_a_closed_connection_is_freed():
    async with served() as (server, client):
        await client.watch("/stream")
        reference = weakref.ref(*server.connections)
    server.requests.clear()
    await until(lambda: gc.collect() >= 0 and reference() is None)

"""Sends requests of every kind, each with an id and on a new connection. No client ever repeats a request."""

from __future__ import annotations

import http.client
import itertools
import queue
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from typing import Final

import grpc
import websocket

from steersman_lab.topology import Host
from tests.e2e.holding import server
from tests.e2e.holding.applications import GRPC_PATH
from tests.e2e.holding.record import APPLICATIONS, CUT, HOLD_S, LEAVING, UPLOADS, Kind, Request
from tests.e2e.monitored.applications import host_of

PAUSE_S: Final = 0.3  # between two requests to each application
TIMEOUT_S: Final = HOLD_S + 30
LEAVE_S: Final = 0.5
SMALL_BYTES: Final = 1000
LARGE_BYTES: Final = 3_000_000
CHUNK_BYTES: Final = 100_000
ERRORS: Final = (OSError, http.client.HTTPException, websocket.WebSocketException)

Exchange = Callable[[bytes], bytes]  # sends a message on an open connection, and returns the answer


class Clients:
    """`requests` has those that have ended. The applications in `unvisited` get no generated requests."""

    def __init__(self, entries: list[Host], seed: int) -> None:
        self.requests: list[Request] = []
        self.unvisited: set[str] = set()
        self._entries = entries
        self._seed = seed
        self._numbers = itertools.count()
        self._content = random.Random(seed).randbytes(LARGE_BYTES)

    @contextmanager
    def running(self) -> Iterator[None]:
        """Send requests at a fixed rate, however long their answers take. On exit, wait for all answers."""
        stop = threading.Event()
        choices = random.Random(self._seed)
        sent = []

        def send_until_stopped() -> None:
            while not stop.wait(PAUSE_S):
                for app in sorted(set(APPLICATIONS) - self.unvisited):
                    sent.append(pool.submit(self.send, app, choices.choice(list(Kind)), choices.choice(self._entries)))

        with ThreadPoolExecutor(int(len(APPLICATIONS) * TIMEOUT_S / PAUSE_S)) as pool:
            sending = pool.submit(send_until_stopped)
            try:
                yield
            finally:
                stop.set()
                sending.result()
        for request in sent:
            request.result()

    def send(self, app: str, kind: Kind, entry: Host, *, is_flood: bool = False) -> Request:
        number = next(self._numbers)
        request_id = f"{self._seed}-{number}"
        body = self._body(kind, number)
        began = time.time()
        try:
            answer = _ask(kind, entry.address, app, request_id, body)
            is_right = answer.decode(errors="replace") == f"{request_id}: {server.summary(body)}"
            error = "" if is_right else "wrong answer"
        except ERRORS as failure:
            error = str(failure) or type(failure).__name__
        request = Request(request_id, app, kind, entry.name, server.summary(body), began, time.time(), error, is_flood)
        self.requests.append(request)
        return request

    def _body(self, kind: Kind, number: int) -> bytes:
        if kind is Kind.GET:
            return b""
        if kind in UPLOADS or (kind in CUT and number % 2):
            return self._content
        return self._content[number : number + SMALL_BYTES]


def opened(kind: Kind, address: str, app: str, request_id: str) -> AbstractContextManager[Exchange]:
    """Open a WebSocket or a gRPC stream."""
    return (_websocket if kind is Kind.WEBSOCKET else _stream)(address, app, request_id)


def _ask(kind: Kind, address: str, app: str, request_id: str, body: bytes) -> bytes:
    if kind in (Kind.WEBSOCKET, Kind.STREAM):
        with opened(kind, address, app, request_id) as exchange:
            return exchange(body)
    if kind is Kind.UNARY:
        with _channel(address, app) as channel:
            call = channel.unary_unary(f"{GRPC_PATH}/Unary")
            return call(body, timeout=TIMEOUT_S, metadata=[(server.ID_HEADER, request_id)])
    timeout_s = LEAVE_S if kind in LEAVING else TIMEOUT_S
    with closing(http.client.HTTPConnection(address, timeout=timeout_s)) as connection:
        _send_http(connection, kind, {"Host": host_of(app), server.ID_HEADER: request_id}, body)
        response = connection.getresponse()
        if response.status != 200:
            has_retry_after = " with Retry-After" if response.getheader("Retry-After") else ""
            raise ConnectionError(f"status {response.status}{has_retry_after}")
        return response.read()


def _send_http(connection: http.client.HTTPConnection, kind: Kind, headers: dict[str, str], body: bytes) -> None:
    is_chunked = kind in (Kind.CHUNKED_UPLOAD, Kind.CUT_CHUNKED)
    framing = {"Transfer-Encoding": "chunked"} if is_chunked else {"Content-Length": str(len(body))}
    connection.request("GET" if kind is Kind.GET else "POST", "/", headers=headers | framing)
    sent = memoryview(body)[: len(body) * 2 // 3 if kind in CUT else len(body)]
    with suppress(BrokenPipeError, ConnectionResetError):  # the answer may have come before the end of the body
        for offset in range(0, len(sent), CHUNK_BYTES):
            chunk = sent[offset : offset + CHUNK_BYTES]
            connection.send(b"%x\r\n%b\r\n" % (len(chunk), chunk) if is_chunked else chunk)
        if kind is Kind.CHUNKED_UPLOAD:
            connection.send(b"0\r\n\r\n")


@contextmanager
def _websocket(address: str, app: str, request_id: str) -> Iterator[Exchange]:
    def exchange(message: bytes) -> bytes:
        socket.send_binary(message)
        return socket.recv_data()[1]

    options = {"host": host_of(app), "header": {server.ID_HEADER: request_id}, "http_no_proxy": ["*"]}
    try:
        socket = websocket.create_connection(f"ws://{address}/", TIMEOUT_S, **options)
    except websocket.WebSocketBadStatusException as error:
        raise ConnectionError(f"status {error.status_code}") from error
    with closing(socket):
        yield exchange


@contextmanager
def _stream(address: str, app: str, request_id: str) -> Iterator[Exchange]:
    def exchange(message: bytes) -> bytes:
        messages.put(message)
        return next(answers, b"")

    messages: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
    with _channel(address, app) as channel:
        call = channel.stream_stream(f"{GRPC_PATH}/Stream")
        answers = call(iter(messages.get, None), timeout=10 * TIMEOUT_S, metadata=[(server.ID_HEADER, request_id)])
        try:
            yield exchange
        finally:
            messages.put(None)


@contextmanager
def _channel(address: str, app: str) -> Iterator[grpc.Channel]:
    options = [
        ("grpc.default_authority", host_of(app)),
        ("grpc.enable_http_proxy", 0),
        ("grpc.enable_retries", 0),
        ("grpc.use_local_subchannel_pool", 1),
    ]
    with grpc.insecure_channel(f"ipv4:{address}:80", options) as channel:
        try:
            yield channel
        except grpc.RpcError as error:
            raise ConnectionError(error.code().name) from error

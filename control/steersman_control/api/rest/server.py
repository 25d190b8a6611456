"""The member's HTTPS port.

Over HTTP/1.1, `connection` serves ordinary requests, and hands all others to aiohttp's low-level server. `http2` serves
HTTP/2. All three use the same router.

TLS asks for a client certificate and takes only those of the cluster's CA; a client without one may send a token, or is
anonymous. A request that is not HTTP, or has too long a line or too many headers, gets a 400 Status and its connection
is closed; an idle connection is closed after a while.
"""

from __future__ import annotations

import asyncio
import logging
import platform
import socket
import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from aiohttp import web
from aiohttp.web_protocol import RequestHandler

from steersman.errors import ApiError
from steersman_common.network.ipfamilies import IPV4, IPV6, host_of
from steersman_common.transport import http2library
from steersman_control.api.authentication import peer_certificate
from steersman_control.api.grpc.server import ListenError
from steersman_control.api.rest import responses
from steersman_control.api.rest.bodies import BODY_LIMIT
from steersman_control.api.rest.connection import HEADERS_LIMIT, Connection
from steersman_control.api.rest.grpc_bridge import GrpcBridge
from steersman_control.api.rest.http2 import library
from steersman_control.api.rest.http2.connection import Http2Connection
from steersman_control.api.rest.outbox import Outbox
from steersman_control.api.rest.request import Request, StreamedRequest
from steersman_control.api.rest.responses import Response
from steersman_control.api.rest.router import Router
from steersman_control.ca.files import PkiFolder
from steersman_control.config.apiserver import ApiServerConfig, KeyPair

log = logging.getLogger("control.api")

SHUTDOWN_S: Final = 2.0  # how long a stopping member waits for requests in flight
LINE_LIMIT: Final = 64 << 10  # bytes of the request line: selectors of a few hundred terms fit
HEADER_LIMIT: Final = 64 << 10  # bytes of one header: tokens with many groups fit
KEEPALIVE_S: Final = 180.0  # an idle connection is closed after this; clients open another
BACKLOG: Final = 512
EADDRINUSE: Final = 98


class RestServer:
    """One HTTPS port."""

    def __init__(
        self, address: str, pki: PkiFolder, router: Router, bridge: GrpcBridge, config: ApiServerConfig
    ) -> None:
        self._bridge = bridge
        self._address = address
        self._serving = config.serving or KeyPair(pki.certificate, pki.key)
        self._router = router
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._tls.sslobject_class = _AlertingSSLObject
        self._tls.minimum_version = ssl.TLSVersion.TLSv1_2
        self._tls.set_ciphers("ECDHE+AESGCM:ECDHE+CHACHA20")  # for TLS 1.2: forward secrecy, and no CBC mode
        # Session tickets cost a quarter of a handshake's CPU time, and Kubernetes' clients never use them.
        self._tls.num_tickets = 0
        self._tls.verify_mode = ssl.CERT_OPTIONAL
        self._tls.load_verify_locations(str(pki.ca_certificate))
        if config.client_ca is not None:
            self._tls.load_verify_locations(config.client_ca)
        self._has_http2 = library.load() is not None
        # Without the library, only gRPC clients get HTTP/2, because they offer nothing else.
        self._tls.set_alpn_protocols(["h2", "http/1.1"] if self._has_http2 else ["http/1.1", "h2"])
        self.reload()
        self._server: web.Server | None = None
        self._listener: asyncio.Server | None = None
        self._ipv6_listener: asyncio.Server | None = None
        self._listen: Callable[..., Awaitable[asyncio.Server]] | None = None
        self._ordinary: set[Connection] = set()
        self._multiplexed: set[Http2Connection] = set()
        self.port = 0

    def reload(self) -> None:
        """Read the member's certificate again; the next handshake presents it. Raises OSError, ssl.SSLError."""
        self._tls.load_cert_chain(self._serving.certificate, self._serving.key)

    async def start(self, bound: socket.socket | None = None) -> None:
        """Listen. `bound` is a socket that already has the address. Raises ListenError."""
        host, _, port = self._address.rpartition(":")
        if host == "[::]":  # both families, as with gRPC: asyncio would listen only on IPv6
            host = ""
        server = _Server(
            self._handle,
            request_factory=_create_request,
            handler_cancellation=True,  # a watch must not outlive its client
            access_log=None,
            keepalive_timeout=KEEPALIVE_S,
            max_line_size=LINE_LIMIT,
            max_field_size=HEADER_LIMIT,
            max_headers=HEADERS_LIMIT,
            auto_decompress=False,
            lingering_time=1.0,
        )
        loop = asyncio.get_running_loop()
        outbox = Outbox(loop)

        if not self._has_http2:
            log.warning("%s: %s", http2library.MISSING, http2library.REMEDY)

        def http2() -> asyncio.Protocol:
            if not self._has_http2:
                return self._bridge.protocol()
            return Http2Connection(loop, self._router.handle, self._bridge.protocol, self._multiplexed, KEEPALIVE_S)

        def connection() -> Connection:
            return Connection(loop, self._router.handle, server, http2, self._ordinary, outbox, KEEPALIVE_S)

        address: dict[str, Any] = {"sock": bound} if bound else {"host": host.strip("[]") or None, "port": int(port)}
        self._listen = partial(loop.create_server, connection, ssl=self._tls, backlog=BACKLOG, reuse_address=True)
        try:
            self._listener = await self._listen(**address)
        except OSError as error:
            reason = "the port is in use" if error.errno == EADDRINUSE else error.strerror
            raise ListenError(f"cannot listen on {self._address}: {reason}") from None
        self._server = server
        self.port = self._listener.sockets[0].getsockname()[1]

    async def open_ipv6(self) -> None:
        """If the server listens on every IPv4 address, listen on every IPv6 address too. Raises OSError.

        The socket accepts only IPv6, so IPv4 clients never appear with mapped addresses.
        """
        assert self._listen is not None
        if self._ipv6_listener is None and host_of(self._address) == IPV4.unspecified:
            bound = socket.create_server((IPV6.unspecified, self.port), family=socket.AF_INET6)
            self._ipv6_listener = await self._listen(sock=bound)

    def close_ipv6(self) -> None:
        """Undo `open_ipv6`. Open connections continue."""
        if self._ipv6_listener is not None:
            self._ipv6_listener.close()
            self._ipv6_listener = None

    async def _handle(self, http: web.BaseRequest) -> web.StreamResponse:
        assert isinstance(http, StreamedRequest)
        http.router_request = Request(http.method, http.raw_path, http.headers, http.protocol, None, http)
        response = await self._router.handle(http.router_request)
        if not isinstance(response, Response):
            return response
        if response.needs_compression:
            await response.compress()
        return response.response()

    def drain(self) -> None:
        """Refuse new connections, and tell HTTP/2 clients to send their next requests elsewhere.

        HTTP/1.1 connections stay open, because closing one could cut off a write that is just arriving.
        """
        if self._listener is not None:
            self._listener.close()
        self.close_ipv6()
        for connection in list(self._multiplexed):
            connection.finish()

    async def stop(self) -> None:
        """Let the requests in flight finish, then close all connections."""
        self.drain()
        await self._bridge.close()
        under_way = [
            connection.serving
            for connection in self._ordinary
            if connection.under_way and connection.serving is not None
        ]
        under_way += [connection.supervising for connection in self._multiplexed]
        for connection in self._connections():
            connection.finish()
        if under_way:
            await asyncio.wait(under_way, timeout=SHUTDOWN_S)
        await asyncio.sleep(0)  # so that clients see the connection close
        for connection in self._connections():
            with suppress(AttributeError):  # raised by asyncio when a TLS transport is closed twice
                connection.transport.abort()
        if self._server is not None:
            self._server.pre_shutdown()
            await self._server.shutdown(SHUTDOWN_S)

    def _connections(self) -> list[Connection | Http2Connection]:
        return [*self._ordinary, *self._multiplexed]


class _AlertingSSLObject(ssl.SSLObject):
    """Tells a client why its certificate is refused, for example with the TLS alert "expired certificate".

    An event loop drops the alert of a failed handshake, and kubectl then says only "EOF". So the handshake first asks
    for more input, which makes the loop send the alert, and fails when it is called again.
    """

    _refusal: tuple[object, ...] = ()

    def do_handshake(self) -> None:
        if self._refusal:
            raise ssl.SSLCertVerificationError(*self._refusal)
        try:
            super().do_handshake()
        except ssl.SSLCertVerificationError as error:
            self._refusal = error.args
            raise ssl.SSLWantReadError from None


def _create_request(message: Any, payload: Any, protocol: Any, writer: Any, task: Any) -> web.Request:
    loop = asyncio.get_running_loop()
    return StreamedRequest(message, payload, protocol, writer, task, loop, client_max_size=BODY_LIMIT)


class _Handler(RequestHandler):
    """An aiohttp connection that keeps the client certificate, and answers malformed requests with a Status."""

    __slots__ = ("certificate",)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Remember the client certificate, which applies to all requests of the connection."""
        self.certificate = peer_certificate(transport)
        super().connection_made(transport)

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        """Respond with a Status instead of plain text."""
        if request.writer.output_size > 0:
            raise ConnectionError("the response has already started")
        if status == 400:
            reason = " ".join((message or "cannot parse the request").split())
            error = ApiError("BadRequest", f"malformed HTTP request: {reason}")
        else:
            log.error("%s %s failed", request.method, request.raw_path, exc_info=exc)
            error = ApiError("InternalError", "internal error: see this member's log for details")
        response = responses.of_error(error).response()
        response.force_close()
        return response


class _Server(web.Server):
    """An aiohttp server whose connections use `_Handler`."""

    def __call__(self) -> RequestHandler:
        return _Handler(self, loop=self._loop, **self._kwargs)


def version_document(version: str, kubernetes_version: str) -> dict[str, Any]:
    """The document served at /version."""
    major, minor, *_ = kubernetes_version.removeprefix("v").split(".")
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    return {
        "major": major,
        "minor": minor,
        "emulationMajor": major,
        "emulationMinor": minor,
        "minCompatibilityMajor": major,
        "minCompatibilityMinor": str(int(minor) - 1),
        "gitVersion": f"{kubernetes_version}+steersman.{version}",
        "gitCommit": "",
        "gitTreeState": "",
        "buildDate": "",
        "goVersion": f"{platform.python_implementation()} {platform.python_version()}",
        "compiler": platform.python_implementation().lower(),
        "platform": f"{platform.system().lower()}/{machine}",
    }

"""HTTP for the registry client: one request and its response, over connections that are kept alive.

It is blocking, needs only the standard library, and may be used from several threads. URLs are sent exactly as given,
because a CDN's signature covers their spelling.
"""

from __future__ import annotations

import http.client
import os
import selectors
import socket
import ssl
import threading
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias
from urllib.parse import SplitResult, quote, urlsplit

from steersman.version import VERSION
from steersman_common.images import dialing
from steersman_common.images.errors import Cause, RegistryError
from steersman_common.images.proxies import proxy_for
from steersman_common.transport.tls import client_context

CHUNK_BYTES: Final = 1 << 20
HEADERS: Final = {"User-Agent": f"steersman/{VERSION}", "Accept-Encoding": "identity"}
_PRINTABLE: Final = "".join(map(chr, range(0x21, 0x7F)))

Body: TypeAlias = bytes | Iterable[bytes] | None
Headers: TypeAlias = Mapping[str, str | list[str]]  # a list is sent as one header line for each value


class Origin(NamedTuple):
    """The server that a URL names."""

    scheme: str
    host: str
    port: int

    @classmethod
    def of(cls, url: str) -> Origin:
        """The server of a URL. Raises RegistryError if it is not an HTTP URL."""
        with suppress(ValueError):
            parts = urlsplit(url)
            if parts.scheme in ("http", "https") and parts.hostname:
                return cls(parts.scheme, parts.hostname, parts.port or (443 if parts.scheme == "https" else 80))
        raise RegistryError(f"{url.partition('?')[0]!r} is not an http:// or https:// address")

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return host if self.port == (443 if self.scheme == "https" else 80) else f"{host}:{self.port}"


@dataclass(frozen=True, slots=True)
class Endpoint:
    """One address at which a registry answers, and how to connect to it.

    Attributes:
        url: the root of its API, such as `https://registry-1.docker.io/v2`.
        namespace: for a mirror, the registry that it stands for. It is sent as `ns`, as containerd does.
        tls: makes the TLS settings, when they are first needed.
        server_name: the name in its certificate, if that is not the URL's host.
        direct: never use a proxy.
        client_keys: the private keys of the client certificates in `tls`.
    """

    url: str
    namespace: str = ""
    tls: Callable[[], ssl.SSLContext] = client_context
    server_name: str = ""
    direct: bool = False
    headers: Headers = field(default_factory=dict)
    client_keys: tuple[Path, ...] = ()


class Timeouts(NamedTuple):
    """Seconds to wait for a connection, and for the next byte. A slow download may take as long as it needs."""

    connect_s: float = 15.0
    read_s: float = 30.0


class Response:
    """A response whose body has not been read. Closing it frees its connection."""

    def __init__(self, url: str, raw: http.client.HTTPResponse, release: Callable[[bool], None]) -> None:
        self.url = url
        self.status = raw.status
        self.reason = raw.reason
        self.headers = raw.headers
        self._raw = raw
        self._release: Callable[[bool], None] | None = release
        self._complete = raw.length == 0

    def chunks(self, arrived: Callable[[int], None] = lambda _: None) -> Iterator[bytes]:
        """The body. If the connection is lost, everything that arrived comes first. Raises RegistryError.

        `arrived` is called with the size of each read from the connection, which is usually much less than a chunk.
        """
        # Some servers compress although the request did not ask for it.
        gzipped = self.headers.get("Content-Encoding", "").lower() == "gzip"
        inflater = zlib.decompressobj(zlib.MAX_WBITS | 16) if gzipped else None
        buffer = bytearray()
        try:
            while data := self._raw.read1(CHUNK_BYTES if inflater is None else 4096):
                arrived(len(data))
                buffer += data if inflater is None else inflater.decompress(data)
                if len(buffer) >= CHUNK_BYTES:
                    yield bytes(buffer)
                    buffer.clear()
            if self._raw.length:
                raise ConnectionError(f"the connection was closed {self._raw.length} bytes before the end")
        except (OSError, http.client.HTTPException, zlib.error) as error:
            yield bytes(buffer)
            message = f"the download from {Origin.of(self.url)} was interrupted: {dialing.describe(error)}"
            raise RegistryError(message, retryable=True) from error
        self._complete = True
        yield bytes(buffer)

    def read(self, limit: int) -> bytes:
        """The whole body. Raises RegistryError, also if it has more than `limit` bytes."""
        body = bytearray()
        for chunk in self.chunks():
            body += chunk
            if len(body) > limit:
                raise RegistryError(f"the response of {Origin.of(self.url)} is larger than {limit} bytes")
        return bytes(body)

    def close(self) -> None:
        release, self._release = self._release, None
        if release is not None:
            self._raw.close()
            release(self._complete and not self._raw.will_close)

    def __enter__(self) -> Response:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()


class Transport:
    """The connections to one endpoint, and to the token services and CDNs that it refers to."""

    def __init__(self, endpoint: Endpoint, timeouts: Timeouts) -> None:
        self.timeouts = timeouts
        self.closed = threading.Event()
        self._endpoint = endpoint
        self._tls: ssl.SSLContext | None = None
        self._lock = threading.Lock()
        self._idle: dict[Origin, list[socket.socket]] = {}
        self._busy: set[socket.socket] = set()

    def close(self) -> None:
        """Close all connections. Requests in other threads fail at once."""
        with self._lock:
            self.closed.set()
            for connection in self._busy:
                with suppress(OSError):
                    # Bypass the TLS layer, which another thread is using.
                    socket.socket.shutdown(connection, socket.SHUT_RDWR)
            for connections in self._idle.values():
                while connections:
                    connections.pop().close()

    def send(self, method: str, url: str, headers: Headers, body: Body = None) -> Response:
        """Send one request and read the response's headers. Raises RegistryError."""
        origin, parts = Origin.of(url), urlsplit(url)
        proxy = self._proxy(url)
        target = quote(
            f"{parts.path or '/'}{'?' if parts.query else ''}{parts.query}", safe=_PRINTABLE, encoding="latin-1"
        )
        headers = {"Host": str(origin), **HEADERS, **headers}
        if proxy is not None and origin.scheme == "http":
            target, headers = f"http://{origin}{target}", headers | dialing.proxy_headers(proxy)
        connection = self._reuse(origin)
        if connection is not None:
            try:
                return self._exchange(connection, url, method, target, headers, body)
            except RegistryError as error:  # the server may have closed the idle connection just now
                if not isinstance(error.__cause__, ConnectionError) or not isinstance(body, bytes | None):
                    raise
        return self._exchange(self._open(origin, proxy), url, method, target, headers, body)

    def _exchange(
        self, connection: socket.socket, url: str, method: str, target: str, headers: Headers, body: Body
    ) -> Response:
        origin = Origin.of(url)
        lines = http.client.HTTPMessage()
        for name, values in headers.items():
            for value in values if isinstance(values, list) else [values]:
                lines[name] = value  # appends
        with self._lock:
            self._busy.add(connection)
        try:
            if self.closed.is_set():
                raise ConnectionAbortedError("the request was cancelled")
            connection.settimeout(self.timeouts.read_s)
            client = http.client.HTTPConnection(origin.host, origin.port)
            client.sock = connection
            # The response may explain the disconnect.
            with suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
                client.request(method, target, body, lines)  # type: ignore[arg-type]
            raw = http.client.HTTPResponse(connection, method=method)
            try:
                raw.begin()
            except BaseException:
                raw.close()
                raise
        except BaseException as error:
            self._release(origin, connection, reusable=False)
            # The server wants a client certificate.
            if isinstance(error, ssl.SSLError) and "ALERT" in (error.reason or ""):
                raise RegistryError(f"{origin}: {Cause.TLS.value}: {error.reason}", Cause.TLS) from error
            if isinstance(error, OSError | http.client.HTTPException):
                raise dialing.unreachable(str(origin), error) from error
            raise
        return Response(url, raw, lambda reusable: self._release(origin, connection, reusable=reusable))

    def _proxy(self, url: str) -> SplitResult | None:
        proxy = None if self._endpoint.direct else proxy_for(url, os.environ)
        return dialing.parse_proxy(proxy) if proxy else None

    def _open(self, origin: Origin, proxy: SplitResult | None) -> socket.socket:
        timeout_s = self.timeouts.connect_s
        if self.closed.is_set():
            raise RegistryError("the request was cancelled")
        if origin.scheme == "https" and self._tls is None:
            self._tls = self._endpoint.tls()
        if proxy is None:
            connection = dialing.dial(origin.host, origin.port, timeout_s)
        elif origin.scheme == "http":
            connection = dialing.dial_proxy(proxy, timeout_s)
        else:
            connection = dialing.tunnel(proxy, origin.host, origin.port, timeout_s)
        if origin.scheme == "http":
            return connection
        assert self._tls is not None
        is_same_origin = origin == Origin.of(self._endpoint.url)
        return dialing.handshake(connection, self._tls, (is_same_origin and self._endpoint.server_name) or origin.host)

    def _reuse(self, origin: Origin) -> socket.socket | None:
        with self._lock:
            while self._idle.get(origin):
                connection = self._idle[origin].pop()
                with selectors.DefaultSelector() as selector:
                    selector.register(connection, selectors.EVENT_READ)
                    if not selector.select(0):  # an idle connection is readable only when the server has closed it
                        return connection
                connection.close()
        return None

    def _release(self, origin: Origin, connection: socket.socket, *, reusable: bool) -> None:
        with self._lock:
            self._busy.discard(connection)
            if reusable and not self.closed.is_set():
                self._idle.setdefault(origin, []).append(connection)
            else:
                connection.close()

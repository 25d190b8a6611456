"""A REST request as this package sees it: what the client sent, and its connection."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any

from aiohttp import web

from steersman_control.api.chain import RestartError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping


class LongRunningError(RestartError):
    """A request turned out to be long-running: its connection is handed over to aiohttp (see `connection`)."""


class Request:
    """One HTTP request.

    Attributes:
        method, target, headers: as the client sent them. The target includes the query.
        connection: has the client's `certificate` (DER) and `transport`.
        body: the body, or None if it must be read from `stream()`.
        audit_id: the ID in the audit log, which is also sent to the client.
        is_authenticated: whether the credentials have been accepted. HTTP/2 has lower limits for other requests.
        on_begin: is told when the headers of a long-running response are about to be sent.
    """

    __slots__ = (
        "_stream",
        "audit_id",
        "body",
        "connection",
        "headers",
        "is_authenticated",
        "method",
        "on_begin",
        "target",
    )

    def __init__(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        connection: Any,
        body: bytes | None,
        stream: web.Request | None = None,
    ) -> None:
        self.method = method
        self.target = target
        self.headers = headers
        self.connection = connection
        self.body = body
        self._stream = stream
        self.is_authenticated = False
        self.audit_id = ""
        self.on_begin: Callable[[web.StreamResponse], None] | None = None

    @property
    def client_address(self) -> str:
        """The client's IP address, or "" if it has disconnected."""
        transport = self.connection.transport
        peer = transport.get_extra_info("peername") if transport is not None else None
        return str(peer[0]) if peer else ""

    def stream(self) -> web.Request:
        """Return the aiohttp request, which can stream the body and the response.

        Raises LongRunningError if aiohttp does not own the connection yet. The request is then handled again from the
        start, so call this before any side effect.
        """
        if self._stream is None:
            raise LongRunningError
        return self._stream

    @property
    def is_long_running(self) -> bool:
        """Whether aiohttp serves the request, as it does all watches, streams and uploads."""
        return self._stream is not None

    def disconnect(self) -> None:
        """Drop the client's connection, which cancels the request."""
        if self.connection.transport is not None:
            with suppress(AttributeError):  # raised by asyncio when a TLS transport is closed twice
                self.connection.transport.abort()

    @property
    def is_answered(self) -> bool:
        """Whether part of the response has been sent already."""
        return self._stream is not None and self._stream.writer.output_size > 0

    def begins(self, response: web.StreamResponse) -> None:
        """Call just before the headers of a long-running response are sent."""
        on_begin, self.on_begin = self.on_begin, None
        if on_begin is not None:
            on_begin(response)


class StreamedRequest(web.Request):
    """An aiohttp request that carries the router's state for the same request."""

    ATTRS = web.Request.ATTRS | {"router_request"}
    router_request: Request | None = None

    async def _prepare_hook(self, response: web.StreamResponse) -> None:
        if self.router_request is not None:
            self.router_request.begins(response)

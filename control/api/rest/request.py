"""A REST request as this package sees it: what the client sent, and what has been learned while handling it."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from aiohttp import web

if TYPE_CHECKING:
    from collections.abc import Mapping

    from control.api.audit.trail import Entry
    from control.api.flowcontrol import Flow, Seat
    from control.identity import Caller

AUDIT_ID: Final = "Audit-Id"


class Series(NamedTuple):
    """What a request is counted under."""

    verb: str
    dry_run: str = ""
    group: str = ""
    version: str = ""
    resource: str = ""
    subresource: str = ""
    scope: str = ""

    @property
    def long(self) -> bool:
        """Whether the request is long-running."""
        return self.verb in ("WATCH", "CONNECT")


class LongRunningError(Exception):
    """A request turned out to be long-running: its connection is handed over to aiohttp (see `connection`)."""


class Request:
    """One HTTP request and the state of its handling.

    Attributes:
    method, target, headers: as they were sent; the target with its query.
    connection: whose `certificate` (DER) and `transport` are the client's.
    body: where it came with the headers; None: read it from `stream()`.

    audit_id: its ID in the audit log, which is also sent to the client.
    entry: its entry there; None: the policy wants none, or was not asked yet (`audited`).
    caller: who really calls, before impersonation; None: not known yet.
    series: what it is counted under; None: not known yet.
    flow: whose share of the API it uses; None: it is not limited, or not known yet.
    seat, seated: what it holds of that share, and since when; None: nothing.
    """

    __slots__ = (
        "_stream",
        "audit_id",
        "audited",
        "body",
        "caller",
        "connection",
        "entry",
        "flow",
        "headers",
        "method",
        "seat",
        "seated",
        "series",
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
        self.audit_id = ""
        self.audited = False
        self.entry: Entry | None = None
        self.caller: Caller | None = None
        self.series: Series | None = None
        self.flow: Flow | None = None
        self.seat: Seat | None = None
        self.seated = 0.0

    def enter(self, flow: Flow) -> bool:
        """Take a seat of the flow's, if one is free at once."""
        self.flow = flow
        if not flow.enter():
            return False
        self.seat, self.seated = flow, flow.now()
        return True

    def leave(self) -> None:
        """Free the seat, if it has one."""
        seat, self.seat = self.seat, None
        if seat is not None:
            seat.leave(self.seated)

    def stream(self) -> web.Request:
        """The request as aiohttp has it, for bodies and responses that are sent piece by piece.

        Raises LongRunningError where aiohttp does not have it yet: call it before anything is done for the
        request.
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
        self.leave()  # a watch that has begun costs next to nothing
        response.headers[AUDIT_ID] = self.audit_id
        if self.flow is not None:
            response.headers.update(self.flow.headers)
        if self.entry is not None and not isinstance(response, web.Response):
            self.entry.started(response.status)

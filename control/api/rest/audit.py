"""REST's side of the audit log: an HTTP request's attributes, its audit ID and its stages.

Every response carries the request's ID in `Audit-Id`: the one that the client sent, or a new one. Without an auditor
that is all.
"""

from __future__ import annotations

from typing import Final

from aiohttp import web

from control.api.audit import Attributes, Auditor
from control.api.requestinfo import RequestInfo
from control.api.rest.request import AUDIT_ID, Request
from control.api.rest.responses import Response
from control.identity import ANONYMOUS, UNAUTHENTICATED, Caller
from steersman.clock import Entropy

ID_LIMIT: Final = 64  # characters in an ID chosen by the client; longer ones are replaced


class RequestAudit:
    """The audit log as the router sees it."""

    def __init__(self, auditor: Auditor | None, entropy: Entropy) -> None:
        self._auditor = auditor
        self._begin = entropy.uid()[:-12]  # shared by all IDs that this member generates; the rest is a counter
        self._given = 0

    def received(self, request: Request) -> None:
        """Give an incoming request its audit ID."""
        brought = request.headers.get(AUDIT_ID, "")
        request.audit_id = brought if 0 < len(brought) <= ID_LIMIT and brought.isascii() else self._fresh()

    def _fresh(self) -> str:
        """A unique ID, formatted as a UUID."""
        self._given += 1
        return f"{self._begin}{self._given:012x}"

    def called(self, request: Request, caller: Caller) -> None:
        """Record the authenticated caller, before impersonation."""
        request.caller = caller

    def begin(self, request: Request, caller: Caller, verb: str, found: RequestInfo | None = None) -> None:
        """Start the entry once the caller and the verb are known. `found`: the parsed path, unless it is a non-resource
        path.
        """
        if self._auditor is None:
            return
        request.audited = True
        transport = request.connection.transport
        peer = transport.get_extra_info("peername") if transport is not None else None
        attributes = Attributes(
            caller,
            verb,
            request.target,
            found.group if found is not None else "",
            found.version if found is not None else "",
            found.plural if found is not None else "",
            found.subresource if found is not None else "",
            found.namespace if found is not None else "",
            found.name if found is not None else "",
            request.headers.get("User-Agent", ""),
            (str(peer[0]),) if peer else (),
        )
        entry = self._auditor.begin(attributes, request.audit_id)
        if entry is not None:
            request.entry = entry

    def refused(self, request: Request, verb: str) -> None:
        """Log a request that was refused before its verb was known: authentication or impersonation failed."""
        if not request.audited:
            self.begin(request, request.caller or Caller(ANONYMOUS, frozenset((UNAUTHENTICATED,))), verb)

    def finish(
        self, request: Request, response: web.StreamResponse | Response, reason: str = "", message: str = ""
    ) -> None:
        """Complete the entry: the response is ready, or has been sent in full."""
        if isinstance(response, Response):
            response.headers[AUDIT_ID] = request.audit_id
        entry = request.entry
        if entry is None:
            return
        if reason == "InternalError":
            entry.panic()
        shown = response.body if isinstance(response, Response) else b""
        entry.complete(response.status, shown, reason=reason, message=message)

    def gone(self, request: Request) -> None:
        """Complete the entry of a request whose client disconnected before the response was complete."""
        entry = request.entry
        if entry is not None:
            entry.complete(200)

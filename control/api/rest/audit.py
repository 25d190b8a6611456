"""REST's side of the audit log: an HTTP request's attributes, its audit ID and its stages.

Every response carries the request's ID in `Audit-Id`: the one that the client sent, or a new one. The header is set
even if auditing is off.
"""

from __future__ import annotations

from typing import Final

from aiohttp import web

from control.api.audit import Attributes, Auditor
from control.api.requestinfo import RequestInfo
from control.api.rest.request import AUDIT_ID, Request
from control.api.rest.responses import Response
from control.ca.identity import ANONYMOUS, UNAUTHENTICATED, Caller
from steersman.clock import Entropy

ID_LIMIT: Final = 64  # characters in an ID chosen by the client; longer ones are replaced


class RequestAudit:
    """Writes the router's requests to the audit log."""

    def __init__(self, auditor: Auditor | None, entropy: Entropy) -> None:
        self._auditor = auditor
        self._id_prefix = entropy.uid()[:-12]  # shared by all IDs that this member generates; the rest is a counter
        self._id_count = 0

    def received(self, request: Request) -> None:
        """Give an incoming request its audit ID."""
        client_id = request.headers.get(AUDIT_ID, "")
        request.audit_id = client_id if 0 < len(client_id) <= ID_LIMIT and client_id.isascii() else self._new_id()

    def _new_id(self) -> str:
        """Return a unique ID, formatted as a UUID."""
        self._id_count += 1
        return f"{self._id_prefix}{self._id_count:012x}"

    def begin(self, request: Request, caller: Caller, verb: str, info: RequestInfo | None = None) -> None:
        """Start the entry once the caller and the verb are known. `info` is None for a non-resource path."""
        if self._auditor is None:
            return
        request.audited = True
        transport = request.connection.transport
        peer = transport.get_extra_info("peername") if transport is not None else None
        attributes = Attributes(
            caller,
            verb,
            request.target,
            info.group if info is not None else "",
            info.version if info is not None else "",
            info.plural if info is not None else "",
            info.subresource if info is not None else "",
            info.namespace if info is not None else "",
            info.name if info is not None else "",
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
        body = response.body if isinstance(response, Response) else b""
        entry.complete(response.status, body, reason=reason, message=message)

    def gone(self, request: Request) -> None:
        """Complete the entry of a request whose client disconnected before the response was complete."""
        entry = request.entry
        if entry is not None:
            entry.complete(200)

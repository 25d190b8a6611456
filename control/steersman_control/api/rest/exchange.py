"""Describes a REST request to the chain of guards (`steersman_control.api.chain`).

Every response carries the request's ID in `Audit-Id`: the one that the client sent, or a new one. The header is set
even if auditing is off.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from aiohttp import web
from multidict import CIMultiDict, istr

from steersman.errors import ApiError
from steersman_control.api.audit import Attributes
from steersman_control.api.authentication import Authenticator, impersonation, is_cross_site
from steersman_control.api.authorization import Access
from steersman_control.api.chain import CLIENT_CLOSED_REQUEST, Exchange, Operation
from steersman_control.api.flowcontrol import Flow, FlowControl
from steersman_control.api.requestinfo import RequestInfo, request_info
from steersman_control.api.rest import imagepaths, images, query
from steersman_control.api.rest.certificate_expiry import CertificateExpiry
from steersman_control.api.rest.metrics import RequestMetrics
from steersman_control.api.rest.request import Request
from steersman_control.api.rest.responses import Response
from steersman_control.api.rest.route import Answer, Route, generic_verb
from steersman_control.ca.identity import Caller

log = logging.getLogger("control.api")

AUDIT_ID: Final = istr("Audit-Id")
ID_LIMIT: Final = 64  # characters in an ID chosen by the client; longer ones are replaced


class Rest(NamedTuple):
    """What all REST requests of a member share."""

    authenticator: Authenticator
    metrics: RequestMetrics
    certificate_expiry: CertificateExpiry
    is_public: Callable[[str], bool]
    find_route: Callable[[Request, str, Caller], Route]


class RestExchange(Exchange[Answer]):
    """One REST request.

    Attributes:
        path: the request's target without its query.
    """

    _route: Route  # set by `route`
    _is_routed = False

    def __init__(self, rest: Rest, request: Request) -> None:
        self._rest = rest
        self._request = request
        self.path = request.target.partition("?")[0]
        client_id = request.headers.get(AUDIT_ID)
        if client_id and len(client_id) <= ID_LIMIT and client_id.isascii():
            self.audit_id = client_id
        if request.is_long_running:
            request.on_begin = self._begins

    def authenticate(self) -> Awaitable[Caller]:
        request = self._request
        certificate = request.connection.certificate
        if certificate and is_cross_site(request.method, request.headers):
            raise ApiError(
                "Forbidden",
                "cross-site request refused: a browser's client certificate is accepted only from this server's "
                "own pages",
            )
        if imagepaths.is_image_path(self.path):
            request.headers = images.with_token(request.headers)
        return self._rest.authenticator.identify(certificate, request.headers)

    def is_public(self) -> bool:
        return self._rest.is_public(self.path)

    def end(self, _error: ApiError) -> None:
        if self._request.is_long_running:  # any other request is about to be answered
            self._request.disconnect()

    def impersonation(self) -> Iterable[tuple[str, str]] | None:
        headers = self._request.headers
        return headers.items() if impersonation.is_requested(headers) else None

    def requested_access(self) -> Access:
        info = request_info(self.path)
        watch = query.flag(query.parse(self._request.target.partition("?")[2]), "watch")
        verb = generic_verb(self._request.method, info, watch=bool(watch))
        if info is None:
            return Access(verb, path=self.path)
        namespace = info.name if (info.group, info.plural) == ("", "namespaces") else info.namespace
        return Access(verb, info.group, info.plural, namespace, info.name, info.subresource)

    async def route(self, caller: Caller) -> None:
        self._request.is_authenticated = not (caller.behind or caller).is_anonymous
        self._request.audit_id = self.audit_id
        self._route = self._rest.find_route(self._request, self.path, caller)
        self._is_routed = True

    def operations(self, caller: Caller) -> Iterable[Operation]:
        request = self._request
        info: RequestInfo | None = None
        if self._is_routed:
            verb, info = self._route.verb, self._route.info
        else:
            with suppress(ApiError):
                info = request_info(self.path)
            verb = generic_verb(request.method, info, watch=False)
        info = info or RequestInfo("", "", "")
        address = request.client_address
        attributes = Attributes(
            caller,
            verb,
            request.target,
            info.group,
            info.version,
            info.plural,
            info.subresource,
            info.namespace,
            info.name,
            request.headers.get("User-Agent", ""),
            (address,) if address else (),
        )
        return ((attributes, b""),)

    def count_start(self) -> None:
        self._rest.metrics.begin(self._route.series)

    def classify(self, flows: FlowControl, caller: Caller) -> Flow | None:
        route = self._route
        if not route.takes_seat:
            return None
        if route.info is None:
            return flows.of_path(caller, route.verb, self.path)
        return flows.of_resource(caller, route.verb, route.info)

    def access(self) -> Access | None:
        return self._route.access

    def handle(self, _caller: Caller) -> Awaitable[Answer]:
        return self._route.handler()

    def audit_response(self, response: Answer) -> None:
        entry = self.entries[0]
        entry.complete(response.status, entry.response or (response.body if isinstance(response, Response) else b""))

    def error_of(self, failure: BaseException) -> ApiError | None:
        if isinstance(failure, ApiError):
            return failure
        if isinstance(failure, asyncio.CancelledError | ConnectionError) or not isinstance(failure, Exception):
            return None
        log.error("%s %s failed", self._request.method, self._request.target, exc_info=failure)
        return ApiError("InternalError", "internal error: see this member's log for details")

    def count_end(self, outcome: Answer | ApiError | None, seconds: float) -> None:
        if outcome is None:
            code = CLIENT_CLOSED_REQUEST
        else:
            code = outcome.code if isinstance(outcome, ApiError) else outcome.status
        rest = self._rest
        rest.certificate_expiry.observe(self._request.connection.certificate)
        if self._is_routed:
            rest.metrics.end(self._route.series, code, seconds)
        else:
            rest.metrics.refused(self._request.method, code, seconds)

    def add_headers(self, headers: CIMultiDict[str]) -> None:
        """Add the audit ID, the FlowSchema and the priority level to a response."""
        headers[AUDIT_ID] = self.audit_id
        if self.flow is not None:
            for name, value in self.flow.headers:
                headers[name] = value

    def _begins(self, response: web.StreamResponse) -> None:
        self.add_headers(response.headers)
        if not isinstance(response, web.Response):
            self.response_started(response.status)

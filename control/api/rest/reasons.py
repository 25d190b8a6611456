"""Why, changes, trace and undo over REST; the documents are the SDK's structs (`steersman.answers`, `traces`, `undoing`).

    GET  /why                 everything that is wrong
    GET  /why/PATH            why an object is as it is; PATH is its own, as api/v1/namespaces/default/pods/web
    GET  /why?url=URL         what happens to a request through an Ingress or Gateway
    GET  /changes             what people changed lately
    GET  /trace/PATH|REVISION what a change led to
    POST /undo/PATH|REVISION  take it back

Any authenticated user may ask; each object is read, and written, with the caller's own rights.
"""

from __future__ import annotations

from typing import Final

import msgspec
from multidict import CIMultiDict

from control.api.grpc.forwarding import LeaderClient
from control.api.handlers import Handlers
from control.api.requestinfo import RequestInfo, request_info, unknown_path
from control.api.rest.negotiation import JSON_TYPE
from control.api.rest.query import Query, number, timeout
from control.api.rest.responses import Response
from control.identity import Caller
from steersman.v1 import objects_pb2 as pb

METHODS: Final = {"why": "GET", "changes": "GET", "trace": "GET", "undo": "POST"}


def is_reason_path(path: str) -> bool:
    """Whether a path is one of these."""
    return path.split("/", 2)[1] in METHODS


class ReasonRoutes:
    """Serves these paths."""

    def __init__(self, handlers: Handlers, link: LeaderClient) -> None:
        self._handlers = handlers
        self._link = link

    async def answer(self, path: str, parameters: Query, caller: Caller) -> Response:
        """Answer one request, whose method fits. Raises ApiError."""
        what, _, rest = path.removeprefix("/").partition("/")
        handlers = self._handlers
        if what == "changes":
            changes = pb.ChangesRequest(
                namespace=parameters.get("namespace", ""), limit=number(parameters, "limit") or 0
            )
            return _document((await handlers.changes(changes, caller)).json)
        if what == "why" and not rest:
            question = pb.WhyRequest(
                url=parameters.get("url", ""), namespace=parameters.get("namespace", ""), at=parameters.get("at", "")
            )
            return _document((await handlers.why(question, caller)).json)
        if what == "why":
            found = _place(rest)
            question = pb.WhyRequest(
                type=_type(found),
                namespace=found.namespace,
                name=found.name,
                **{name: parameters.get(name, "") for name in ("at", "since", "client", "verb", "refusal")},
            )
            return _document((await handlers.why(question, caller)).json)
        if rest.isdecimal():
            change = pb.ChangeName(revision=int(rest))
        else:
            found = _place(rest)
            change = pb.ChangeName(type=_type(found), namespace=found.namespace, name=found.name)
        if what == "trace":
            return _document((await handlers.trace(pb.TraceRequest(change=change), caller)).json)

        async def write(batch: pb.BatchRequest) -> pb.BatchResponse:
            answer: pb.BatchResponse = await self._link.call(
                "Objects", "Batch", batch, caller, handlers.batch, timeout(parameters)
            )
            return answer

        request = pb.UndoRequest(
            change=change,
            dry_run=parameters.get("dryRun") == "All",
            confirm=parameters.get("confirm", ""),
            partial=parameters.get("partial") == "true",
        )
        return _document((await handlers.undo(request, caller, write, timeout(parameters))).json)


def _place(rest: str) -> RequestInfo:
    """The object that a path names. Raises ApiError."""
    found = request_info(f"/{rest}")
    if found is None or found.subresource or found.watch:
        raise unknown_path()
    return found


def _type(found: RequestInfo) -> pb.Type:
    api_version = f"{found.group}/{found.version}" if found.group else found.version
    return pb.Type(api_version=api_version, resource=found.plural)


def _document(body: bytes) -> Response:
    return Response(msgspec.json.format(body), CIMultiDict({"Content-Type": JSON_TYPE}))

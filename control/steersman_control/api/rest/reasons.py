"""Why, problems, changes, trace and undo over REST. The documents are the SDK's structs.

    GET  /why                 everything that is wrong
    GET  /why/PATH            explains the object at PATH, such as api/v1/namespaces/default/pods/web
    GET  /why?url=URL         what happens to a request through an Ingress or Gateway
    GET  /problems            the records of problems
    GET  /changes             recent changes by users
    GET  /trace/PATH|REVISION the effects of a change
    POST /undo/PATH|REVISION  undoes a change

Any authenticated user may ask; each object is read, and written, with the caller's own rights.

The parameters:

- `/why/PATH`: `at`, `since`, `client`, `verb`, `refusal`.
- `/why`: `namespace`, and `at` or `url`. The answer's `problems` and `notes` have an answer for each row, and a problem
  has its effects in its own `problems`.
- Both take `passive=true`, with which no request is sent through an Ingress or Gateway.
- `/problems`: `namespace`, `since`.
- `/changes`: `namespace`, `limit`. The findings come newest first.
- `/undo`: `dryRun=All`, `partial=true`, `confirm`. `confirm=all` accepts any losses. An undo by revision is always safe
  to repeat.
"""

from __future__ import annotations

from typing import Final

import msgspec
from multidict import CIMultiDict

from steersman.v1 import objects_pb2 as pb
from steersman_control.api.grpc.forwarding import LeaderClient
from steersman_control.api.handlers import Handlers
from steersman_control.api.requestinfo import RequestInfo, request_info, unknown_path
from steersman_control.api.rest.negotiation import JSON_TYPE
from steersman_control.api.rest.query import Query, number, timeout, write_options
from steersman_control.api.rest.responses import Response
from steersman_control.api.rest.route import NotAllowedError
from steersman_control.ca.identity import Caller

METHODS: Final = {"why": "GET", "problems": "GET", "changes": "GET", "trace": "GET", "undo": "POST"}


def is_reason_path(path: str) -> bool:
    """Return whether a path is under /why, /problems, /changes, /trace or /undo."""
    return path.split("/", 2)[1] in METHODS


class ReasonRoutes:
    """Serves /why, /problems, /changes, /trace and /undo."""

    def __init__(self, handlers: Handlers, link: LeaderClient) -> None:
        self._handlers = handlers
        self._link = link

    async def answer(self, method: str, path: str, parameters: Query, caller: Caller) -> Response:
        """Answer one request. Raises ApiError."""
        endpoint, _, subpath = path.removeprefix("/").partition("/")
        if METHODS[endpoint] != ("GET" if method == "HEAD" else method):
            raise NotAllowedError([METHODS[endpoint]])
        handlers = self._handlers
        if endpoint == "problems":
            if subpath:
                raise unknown_path()
            problems = pb.ProblemsRequest(namespace=parameters.get("namespace", ""), since=parameters.get("since", ""))
            return _document((await handlers.problems(problems, caller)).json)
        if endpoint == "changes":
            changes = pb.ChangesRequest(
                namespace=parameters.get("namespace", ""), limit=number(parameters, "limit") or 0
            )
            return _document((await handlers.changes(changes, caller)).json)
        passive = parameters.get("passive") == "true"
        if endpoint == "why" and not subpath:
            question = pb.WhyRequest(
                url=parameters.get("url", ""),
                namespace=parameters.get("namespace", ""),
                at=parameters.get("at", ""),
                passive=passive,
            )
            return _document((await handlers.why(question, caller)).json)
        if endpoint == "why":
            info = _parse_object_path(subpath)
            question = pb.WhyRequest(
                type=_type(info),
                namespace=info.namespace,
                name=info.name,
                passive=passive,
                **{name: parameters.get(name, "") for name in ("at", "since", "client", "verb", "refusal")},
            )
            return _document((await handlers.why(question, caller)).json)
        if subpath.isdecimal():
            change = pb.ChangeName(revision=int(subpath))
        else:
            info = _parse_object_path(subpath)
            change = pb.ChangeName(type=_type(info), namespace=info.namespace, name=info.name)
        if endpoint == "trace":
            return _document((await handlers.trace(pb.TraceRequest(change=change), caller)).json)

        async def write(batch: pb.BatchRequest) -> pb.BatchResponse:
            response: pb.BatchResponse = await self._link.call(
                "Objects", "Batch", batch, caller, handlers.batch, timeout(parameters)
            )
            return response

        request = pb.UndoRequest(
            change=change,
            dry_run=write_options(parameters, "", "UndoOptions").dry_run,
            confirm=parameters.get("confirm", ""),
            partial=parameters.get("partial") == "true",
        )
        return _document((await handlers.undo(request, caller, write, timeout(parameters))).json)


def _parse_object_path(subpath: str) -> RequestInfo:
    """Return the object that a path names. Raises ApiError."""
    info = request_info(f"/{subpath}")
    if info is None or info.subresource or info.watch:
        raise unknown_path()
    return info


def _type(info: RequestInfo) -> pb.Type:
    api_version = f"{info.group}/{info.version}" if info.group else info.version
    return pb.Type(api_version=api_version, resource=info.plural)


def _document(body: bytes) -> Response:
    return Response(msgspec.json.format(body), CIMultiDict({"Content-Type": JSON_TYPE}))

"""The dashboard at /ui: its static files, and the few calls that it needs beyond the Kubernetes API.

    /ui/             the files of `control/steersman_control/ui`, for anyone: they contain no cluster data
    /ui/api/me       who the caller is, and their namespaces
    /ui/api/may      whether the caller has some permissions: `questions`
    /ui/api/moment   which revision was the newest at a point in time: `at`
    /ui/api/health   the health of all objects: `namespace`, `at`
    /ui/api/changes  the users' latest changes: `namespace`, `limit`, `at`
    /ui/api/members  the control plane's members, as `steer cluster members` gets them
    /ui/api/traffic  an Ingress' requests per second, for who may get it: `namespace`, `name`, `end` in seconds since 1970
    /ui/api/history  an object's change history: `apiVersion`, `kind`, `namespace`, `name`, `limit`
    /ui/api/versions the time, spec and status of each of those changes, with the same parameters
    /ui/api/deleted-pods  the deleted pods of a pod's name or of a workload whose logs are kept: `kind`, `namespace`, `name`
    /ui/api/deleted-log   one of those logs: `namespace`, `pod`, `uid`, `node`, `container`, `previous`

The dashboard reads everything else from the API with its user's certificate or token, so the user's permissions apply.
These paths are private to the dashboard, and change with it.
"""

from __future__ import annotations

import asyncio
import hashlib
import re
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec
from google.protobuf.json_format import MessageToDict
from multidict import CIMultiDict

from steersman.clock import parse_time
from steersman.errors import ApiError, not_found, unavailable
from steersman.v1 import cluster_pb2
from steersman.v1 import objects_pb2 as pb
from steersman_common.pods.keptlogs import Owner, search_for
from steersman_control.api import audit
from steersman_control.api.authorization import Access, require
from steersman_control.api.cluster.membership import MembershipHandlers
from steersman_control.api.grpc.forwarding import LeaderClient
from steersman_control.api.handlers import Handlers
from steersman_control.api.methods import GROUP
from steersman_control.api.metrics import traffic
from steersman_control.api.requestinfo import unknown_path
from steersman_control.api.rest import query, responses, uipermissions
from steersman_control.api.rest.query import Query
from steersman_control.api.rest.request import Request
from steersman_control.api.rest.responses import Response
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.autoscale.steps import StepError
from steersman_control.ca.identity import Caller

ROOT: Final = "/ui"
CALLS: Final = f"{ROOT}/api/"
FOLDER: Final = Path(__file__).parents[2] / "ui"
START: Final = "index.html"
MEMBERS_TIMEOUT_S: Final = 5.0  # longer than an election
TYPES: Final = {
    "html": "text/html; charset=utf-8",
    "css": "text/css; charset=utf-8",
    "js": "text/javascript; charset=utf-8",
    "svg": "image/svg+xml",
}
# Only scripts from these files, no other host, no framing; and text is never interpreted as markup.
# Inline styles are for xterm.js, which generates its own. A style cannot load anything from another host.
POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'"
)
HEADERS: Final = {
    "Content-Security-Policy": POLICY,
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}

_FILE: Final = re.compile(r"(?:[a-z-]+/)?[a-z-]+\.(html|css|js|svg)")


def is_file_path(path: str) -> bool:
    """Whether a path asks for one of the dashboard's static files."""
    return path == ROOT or (path.startswith(f"{ROOT}/") and not path.startswith(CALLS))


class PageRoutes:
    """Serves the paths under /ui."""

    def __init__(
        self, handlers: Handlers, link: LeaderClient, membership: MembershipHandlers, prometheus: Prometheus
    ) -> None:
        self._handlers = handlers
        self._link = link
        self._membership = membership
        self._prometheus = prometheus
        self._calls: Mapping[str, Callable[[Query, Caller], Awaitable[Any]]] = {
            "me": self._me,
            "may": self._may,
            "moment": self._point_in_time,
            "health": self._health,
            "changes": self._changes,
            "members": self._members,
            "traffic": self._traffic,
            "history": self._history,
            "versions": self._versions,
            "deleted-pods": self._deleted_pods,
            "deleted-log": self._deleted_log,
        }

    async def answer(self, request: Request, path: str, parameters: Query, caller: Caller) -> Response:
        """Answer one request. Raises ApiError."""
        if path == ROOT:
            return Response(b"", CIMultiDict({"Location": f"{ROOT}/"}), 301)
        if is_file_path(path):
            return await _file(request, path.removeprefix(f"{ROOT}/") or START)
        call = self._calls.get(path.removeprefix(CALLS))
        if call is None:
            raise unknown_path()
        return responses.document(await call(parameters, caller))

    async def _me(self, _parameters: Query, caller: Caller) -> Any:
        return uipermissions.describe(self._handlers.context.authorizer, caller)

    async def _may(self, parameters: Query, caller: Caller) -> Any:
        return uipermissions.decide(self._handlers.context.authorizer, caller, parameters.get("questions", ""))

    async def _point_in_time(self, parameters: Query, caller: Caller) -> Any:
        return MessageToDict(await self._handlers.moment(pb.MomentRequest(at=parameters.get("at", "")), caller))

    async def _health(self, parameters: Query, caller: Caller) -> Any:
        return await self._handlers.health(parameters.get("namespace", ""), parameters.get("at", ""), caller)

    async def _changes(self, parameters: Query, caller: Caller) -> Any:
        limit = query.number(parameters, "limit") or 0
        request = pb.ChangesRequest(namespace=parameters.get("namespace", ""), limit=limit)
        return msgspec.json.decode((await self._handlers.changes(request, caller, parameters.get("at", ""))).json)

    async def _members(self, _parameters: Query, caller: Caller) -> Any:
        require(self._handlers.context.authorizer, caller, Access("list", GROUP, "members"))
        request = cluster_pb2.MembersRequest()
        members = await self._link.call(
            "Cluster", "Members", request, caller, self._membership.members, MEMBERS_TIMEOUT_S
        )
        return MessageToDict(members)

    async def _traffic(self, parameters: Query, caller: Caller) -> Any:
        context = self._handlers.context
        namespace = parameters.get("namespace", "")
        name = parameters.get("name", "")
        require(context.authorizer, caller, Access("get", "networking.k8s.io", "ingresses", namespace, name))
        ingress = context.find("Ingress", namespace, name)
        if ingress is None:
            raise not_found("ingresses.networking.k8s.io", name)
        if not self._prometheus.is_connected():
            raise ApiError("NotFound", "no Prometheus is connected. Install one with `steer monitoring install`")
        created = int(parse_time(ingress["metadata"]["creationTimestamp"]).timestamp())
        end = query.number(parameters, "end") or int(context.clock.now().timestamp())
        try:
            return await traffic.request_rates(self._prometheus, namespace, name, created, end)
        except StepError as error:
            raise unavailable(str(error), retry_after=0) from None

    async def _history(self, parameters: Query, caller: Caller) -> Any:
        history = await self._read_history(parameters, caller)
        for entry in history.entries:
            entry.ClearField("object")  # the dashboard can fetch the object by its revision
        return MessageToDict(history)

    async def _versions(self, parameters: Query, caller: Caller) -> Any:
        versions = []
        for entry in (await self._read_history(parameters, caller)).entries:
            if entry.object.json:
                document = msgspec.json.decode(entry.object.json)
                parts = {part: document.get(part, {}) for part in ("spec", "status")}
                versions.append({"time": entry.time, "uid": entry.object.uid, **parts})
        return versions

    async def _deleted_pods(self, parameters: Query, caller: Caller) -> Any:
        subject = Owner(parameters.get("kind", ""), parameters.get("name", ""))
        response = await self._handlers.kept_logs(search_for(parameters.get("namespace", ""), subject), caller)
        return msgspec.json.decode(response.json)

    async def _deleted_log(self, parameters: Query, caller: Caller) -> Any:
        request = pb.ReadKeptLogRequest(
            namespace=parameters.get("namespace", ""),
            pod=parameters.get("pod", ""),
            pod_uid=parameters.get("uid", ""),
            node=parameters.get("node", ""),
            container=parameters.get("container", ""),
            previous=bool(query.flag(parameters, "previous")),
            timestamps=True,
        )
        return {"text": (await self._handlers.read_kept_log(request, caller)).data.decode("utf-8", "replace")}

    async def _read_history(self, parameters: Query, caller: Caller) -> pb.HistoryResponse:
        request = pb.HistoryRequest(
            type=_type(parameters),
            namespace=parameters.get("namespace", ""),
            name=parameters.get("name", ""),
            limit=query.number(parameters, "limit") or 0,
        )
        resource = self._handlers.context.resource(request.type)
        try:
            history = await self._handlers.history(request, caller)
        except ApiError as error:
            audit.note_read(caller, "get", resource, request.namespace, request.name, error)
            raise
        audit.note_read(caller, "get", resource, request.namespace, request.name)
        return history


def _type(parameters: Query) -> pb.Type:
    return pb.Type(api_version=parameters.get("apiVersion", ""), kind=parameters.get("kind", ""))


async def _file(request: Request, name: str) -> Response:
    """Serve a static file of the dashboard. Raises ApiError NotFound."""
    match = _FILE.fullmatch(name)
    if match is None:
        raise unknown_path()
    try:
        body = await asyncio.to_thread((FOLDER / name).read_bytes)
    except OSError:
        raise unknown_path() from None
    response = responses.cached(request, body, TYPES[match[1]], hashlib.sha256(body).hexdigest())
    response.headers.update(HEADERS)
    return response

"""Finds the route of each REST request, and hands the request to the chain of guards (`steersman_control.api.chain`).

    path → RequestInfo → kind (registry) → verb → Route

Finding a route has no effect, and only the chain calls a route's handler. A request without a route passes the same
guards, so as in Kubernetes, a caller without the permission gets 403 instead of 404 or 405.

Whatever is raised becomes a Status: an ApiError as it is, anything else as an internal error whose traceback goes to
the log.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

import msgspec
from aiohttp import hdrs, web
from prometheus_client import CollectorRegistry

from steersman.errors import ApiError, bad_request
from steersman_control.api.authentication import Authenticator
from steersman_control.api.authorization import Access
from steersman_control.api.chain import Chain
from steersman_control.api.errors import from_store
from steersman_control.api.grpc.forwarding import LeaderClient
from steersman_control.api.handlers import Handlers
from steersman_control.api.reads.guard import guarded
from steersman_control.api.reads.objects import unknown_subresource
from steersman_control.api.requestinfo import METHODS, RequestInfo, Target, is_plain, request_info, unknown_path
from steersman_control.api.rest import imagepaths, images, protobuf, query, responses
from steersman_control.api.rest import metrics as counting
from steersman_control.api.rest.certificate_expiry import CertificateExpiry
from steersman_control.api.rest.discovery import SUBRESOURCE_VERBS
from steersman_control.api.rest.exchange import Rest, RestExchange
from steersman_control.api.rest.metrics import RequestMetrics
from steersman_control.api.rest.negotiation import representation_of
from steersman_control.api.rest.pages import Pages
from steersman_control.api.rest.query import Query
from steersman_control.api.rest.reads import ReadHandlers
from steersman_control.api.rest.reasons import ReasonRoutes, is_reason_path
from steersman_control.api.rest.request import Request
from steersman_control.api.rest.responses import Response
from steersman_control.api.rest.route import Answer, NotAllowedError, Route, generic_verb
from steersman_control.api.rest.watches import WatchHandlers
from steersman_control.api.rest.writes import WriteHandlers
from steersman_control.api.selection import selected_name
from steersman_control.api.writes import builtin_definitions
from steersman_control.ca.identity import Caller
from steersman_control.registry import Resource
from steersman_control.store.interface import StoreError

if TYPE_CHECKING:
    from steersman_control.api.metrics.custom import CustomMetrics
    from steersman_control.api.rest.aggregation import Aggregation

Stream = Callable[[web.Request, Target], Awaitable[web.StreamResponse]]
Verbs = dict[str, tuple[str, Any]]  # HTTP method -> (verb, handler)


class Router:
    """Answers every REST request of one member."""

    def __init__(
        self,
        chain: Chain,
        authenticator: Authenticator,
        handlers: Handlers,
        link: LeaderClient,
        registry: CollectorRegistry,
        *,
        pages: Pages,
        streams: Mapping[str, Stream],
        aggregation: Aggregation,
        custom_metrics: CustomMetrics,
        image_routes: images.ImageRoutes,
        notices: tuple[str, ...] = (),
    ) -> None:
        context = handlers.context
        self._chain = chain
        self._rest = Rest(
            authenticator,
            RequestMetrics(registry, context.registry),
            CertificateExpiry(registry, context.clock),
            pages.is_public,
            self._route,
        )
        self._context = context
        self._on_warning = handlers.on_warning
        self._notices = notices
        self._pages = pages
        self._streams = streams
        self._aggregation = aggregation
        self._custom_metrics = custom_metrics
        self._image_routes = image_routes
        self._reads = ReadHandlers(handlers)
        self._reasons = ReasonRoutes(handlers, link)
        self._writes = WriteHandlers(handlers, link, self._reads)
        self._watches = WatchHandlers(handlers, self._reads, context.entropy)
        # Verbs by HTTP method, for each type of path.
        self._collection_verbs: Verbs = {
            "GET": ("list", self._reads.list),
            "POST": ("create", self._writes.create),
            "DELETE": ("deletecollection", self._writes.delete_collection),
        }
        self._object_verbs: Verbs = {
            "GET": ("get", self._reads.get),
            "PUT": ("update", self._writes.update),
            "PATCH": ("patch", self._writes.patch),
            "DELETE": ("delete", self._writes.delete),
        }
        self._subresource_verbs: Verbs = {**self._object_verbs, "POST": ("create", self._writes.create)}
        self._watch_verbs: Verbs = {"GET": ("watch", self._watches.watch)}
        self._collection_watch_verbs: Verbs = {**self._collection_verbs, **self._watch_verbs}
        self._resources: dict[tuple[str, str, str], Resource] = {}
        self._generation = -1

    async def handle(self, request: Request) -> Answer:
        """Answer one request. Raises only on cancellation, or LongRunningError before anything was done."""
        exchange = RestExchange(self._rest, request)
        try:
            response = await self._chain.serve(exchange)
        except ApiError as error:
            if request.is_answered:
                # A second response would be read as part of the first; closing the connection signals the error.
                raise ConnectionError(error.message) from None
            response = _error_response(request, exchange.path, error)
        if isinstance(response, Response):
            exchange.add_headers(response.headers)
            if self._notices and request_info(exchange.path) is not None:
                responses.add_warnings(response.headers, self._notices)
                self._notices = ()
        if self._on_warning is not None:
            for warning in responses.warnings_of(response.headers):
                self._on_warning(f"{request.method} {exchange.path}", warning)
        return response

    def _route(self, request: Request, path: str, caller: Caller) -> Route:
        """Return the route of a request. Raises ApiError for a malformed target, and LongRunningError."""
        if not path.startswith("/"):
            raise bad_request("the request target must be a path")
        info = request_info(path)
        parameters = query.parse(request.target.partition("?")[2])
        if (spec := self._aggregation.remote(path)) is not None:
            return self._remote_route(request, path, info, parameters, caller, spec)
        if info is None:
            if imagepaths.is_image_path(path):
                return self._image_route(request, path, caller)
            return self._path_route(request, path, parameters, caller)
        if self._custom_metrics.serves(info):
            return self._custom_metric_route(request, info, parameters)
        try:
            return self._resource_route(request, info, parameters, caller)
        except ApiError as error:
            verb, access = _generic_access(request.method, info, parameters)
            may_be_custom = "." in info.group and self._find(info) is None
            refuse = partial(self._refuse_unknown_kind, info, error) if may_be_custom else partial(_refuse, error)
            return Route(refuse, verb, info, counting.of_method(request.method), access)

    # --- objects ---

    async def _refuse_unknown_kind(self, info: RequestInfo, error: ApiError) -> Answer:
        """Raise the 404 only if this member is up to date. Argo CD, for one, stops watching a kind after a 404."""
        try:
            await self._context.barrier.wait()
        except StoreError as store_error:
            raise from_store(store_error) from None
        if self._find(info) is None:
            raise error
        message = f"this member has only just received the definition of {info.plural}.{info.group}: try again"
        raise ApiError("TooManyRequests", message, retry_after=1)  # as Kubernetes while it initializes a kind

    def _resource_route(self, request: Request, info: RequestInfo, parameters: Query, caller: Caller) -> Route:
        """Route a request for objects or a stream. Raises ApiError 404, 405."""
        resource = self._find(info) or builtin_definitions.for_cached_version(
            self._context.registry, info, request.headers.get("User-Agent", "")
        )
        if resource is None or (not resource.namespaced and (info.namespace or info.has_empty_namespace)):
            raise unknown_path()
        target = Target(resource, info.namespace, info.name, info.subresource, caller, info.path)
        stream = self._streams.get(info.subresource) if info.subresource else None
        if stream is not None and info.subresource in resource.subresources:
            verb = METHODS.get(request.method, "other")
            serve = partial(stream, request.stream(), target)
            return Route(serve, verb, info, counting.of_resource(verb, info), None, takes_seat=False)
        verb, handler = self._verb(request, info, target, parameters)
        if verb == "watch":
            request.stream()  # hands the connection over to aiohttp if necessary
        series = counting.of_resource(verb, info, dry_run="dryRun" in parameters)
        return Route(partial(_serve_resource, handler, verb, request, target, parameters), verb, info, series, None)

    def _find(self, info: RequestInfo) -> Resource | None:
        registry = self._context.registry
        if self._generation != registry.generation:
            self._resources = {(r.group, r.version, r.plural): r for r in registry.resources}
            self._generation = registry.generation
        return self._resources.get((info.group, info.version, info.plural))

    def _verb(self, request: Request, info: RequestInfo, target: Target, parameters: Query) -> tuple[str, Any]:
        """Return the request's verb and its handler. Raises ApiError 404, 405."""
        method, resource = request.method, target.resource
        if info.subresource and info.subresource not in resource.subresources:
            raise unknown_subresource(resource, info.name, info.subresource)
        if not info.name:
            verbs = (
                self._collection_watch_verbs
                if info.watch or query.flag(parameters, "watch")
                else self._collection_verbs
            )
        elif info.watch:
            verbs = self._watch_verbs
        else:
            verbs = self._subresource_verbs if info.subresource else self._object_verbs
        supported: Any = resource.verbs
        if info.subresource and not info.watch:
            supported = SUBRESOURCE_VERBS.get(info.subresource, ("get",))
        verb, handler = verbs.get(method, ("", None))
        if info.name and not info.subresource and tuple(resource.verbs) == ("create",):
            raise unknown_path()  # such objects are not stored, so they have no path
        if handler is None or verb not in supported:
            raise NotAllowedError([name for name, (candidate, _) in verbs.items() if candidate in supported])
        if resource.namespaced and not info.namespace and (info.name or verb in ("create", "deletecollection")):
            raise unknown_path() if info.name else NotAllowedError(["GET"])
        return verb, handler

    # --- other routes ---

    def _remote_route(
        self,
        request: Request,
        path: str,
        info: RequestInfo | None,
        parameters: Query,
        caller: Caller,
        spec: Mapping[str, Any],
    ) -> Route:
        """Route a request to the server that its APIService names."""
        request.stream()  # hands the connection over to aiohttp if necessary
        if not is_plain(path) or (info is None and path.removeprefix("/openapi/v3").rstrip("/").count("/") > 3):
            raise unknown_path()  # the other server might resolve it to a different path from the one that is authorized
        forward = partial(self._aggregation.forward_request, request, spec, caller)
        if info is None:
            verb = request.method.lower()
            return Route(forward, verb, None, counting.of_path(request.method, path), Access(verb, path=path))
        verb, access = _generic_access(request.method, info, parameters)
        if verb in ("list", "watch") and not info.name:
            access = access._replace(name=selected_name(parameters.get("fieldSelector", "")))
        # Clients can ask for any name, so only the resources in the server's discovery are counted by name.
        counted = info if self._aggregation.has_resource(info) else _without_resource(info)
        takes_seat = info.subresource not in counting.STREAMS
        return Route(forward, verb, info, counting.of_resource(verb, counted), access, takes_seat)

    def _custom_metric_route(self, request: Request, info: RequestInfo, parameters: Query) -> Route:
        """Route a request for custom or external metrics."""
        verb, access = _generic_access(request.method, info, parameters)

        async def answer() -> Response:
            if verb not in ("get", "list"):
                raise NotAllowedError(["GET"])
            body = msgspec.json.encode(await self._custom_metrics.answer(info, parameters))
            representation = representation_of(request.headers.get("Accept", ""), protobuf=True)
            return responses.of_bytes(request, parameters, body, representation)

        # Clients can ask for any name, so only the metrics that have a rule are counted by name.
        counted = info if self._custom_metrics.has_rule(info) else _without_resource(info)
        return Route(answer, verb, info, counting.of_resource(verb, counted), access)

    def _image_route(self, request: Request, path: str, caller: Caller) -> Route:
        """Route a request to the image registry. An upload takes no seat, because it lasts as long as its client sends."""
        answer = partial(self._image_routes.answer, request.stream(), path, caller)
        verb = "get" if request.method == "HEAD" else request.method.lower()
        series = counting.of_path(request.method, path)
        return Route(answer, verb, None, series, None, takes_seat=not imagepaths.is_upload(path))

    def _path_route(self, request: Request, path: str, parameters: Query, caller: Caller) -> Route:
        """Route a request for a non-resource path. For why, changes, trace and undo, each object needs its permission."""
        verb = request.method.lower()
        series = counting.of_path(request.method, path)
        if is_reason_path(path):
            answer = partial(self._reasons.answer, request.method, path, parameters, caller)
            return Route(answer, verb, None, series, None)
        access = Access("get" if verb == "head" else verb, path=path) if self._pages.needs_role(path) else None
        return Route(partial(self._pages.answer, request, path, parameters, caller), verb, None, series, access)


async def _serve_resource(handler: Any, verb: str, request: Request, target: Target, parameters: Query) -> Answer:
    resource = target.resource
    if verb != "watch":
        query.timeout(parameters)  # an invalid timeout is refused even if the request is answered at once
    representation = representation_of(
        request.headers.get(hdrs.ACCEPT, ""),
        stream=verb == "watch",
        protobuf=target.subresource == "scale" or protobuf.knows(resource.api_version, resource.kind),
    )
    work = handler(request, target, parameters, representation)
    response: Answer = await (guarded(work) if verb in ("get", "list") else work)
    if resource.deprecation and isinstance(response, Response):  # a watch has already sent the warning
        responses.add_warnings(response.headers, [resource.deprecation])
    return response


async def _refuse(error: ApiError) -> Answer:
    raise error


def _without_resource(info: RequestInfo) -> RequestInfo:
    return msgspec.structs.replace(info, plural="", subresource="")


def _generic_access(method: str, info: RequestInfo, parameters: Query) -> tuple[str, Access]:
    """Return the verb of a request whose kind is not known here, and the permission that it needs."""
    verb = generic_verb(method, info, watch=bool(query.flag(parameters, "watch")))
    namespace = info.name if (info.group, info.plural) == ("", "namespaces") else info.namespace
    return verb, Access(verb, info.group, info.plural, namespace, info.name, info.subresource)


def _error_response(request: Request, path: str, error: ApiError) -> Response:
    """Format an error as the request's client expects it."""
    if imagepaths.is_image_path(path):
        return images.refused(error)
    parameters: Query = {}
    with suppress(ApiError):
        parameters = query.parse(request.target.partition("?")[2])
    response = responses.of_error(error, request, parameters)
    if isinstance(error, NotAllowedError):
        response.headers["Allow"] = ", ".join(error.allowed)
    return response

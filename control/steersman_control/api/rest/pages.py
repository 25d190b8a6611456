"""The non-resource paths: health, version, the dashboard, metrics, discovery and OpenAPI."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

import msgspec
from multidict import CIMultiDict
from prometheus_client import CollectorRegistry

from steersman_control.api.handlers import Handlers
from steersman_control.api.requestinfo import unknown_path
from steersman_control.api.rest import health, openapi, openapi_lean, query, responses, ui
from steersman_control.api.rest.discovery import Discovery, aggregated_version
from steersman_control.api.rest.health import Checks
from steersman_control.api.rest.negotiation import JSON_TYPE, PLAIN, representation_of
from steersman_control.api.rest.openapi import OpenApi
from steersman_control.api.rest.query import Query
from steersman_control.api.rest.request import Request
from steersman_control.api.rest.responses import Response
from steersman_control.api.rest.route import NotAllowedError
from steersman_control.api.rest.slis import HealthMetrics
from steersman_control.ca.identity import Caller
from steersman_control.transport import metrics

if TYPE_CHECKING:
    from steersman_control.api.metrics.custom import CustomMetrics
    from steersman_control.api.rest.aggregation import Aggregation

TypedBody = tuple[str, bytes]  # content type and body
Page = Callable[[], TypedBody | Awaitable[TypedBody]]  # serves a non-resource path
PUBLIC_PATHS: Final = frozenset(("/healthz", "/livez", "/readyz", "/version"))


class Pages:
    """Serves the non-resource paths. `documents` has further pages, by path."""

    def __init__(
        self,
        handlers: Handlers,
        checks: Checks,
        registry: CollectorRegistry,
        *,
        version: Mapping[str, Any],
        address: str,
        documents: Mapping[str, Page],
        aggregation: Aggregation,
        custom_metrics: CustomMetrics,
        dashboard: ui.PageRoutes,
    ) -> None:
        kinds = handlers.context.registry
        self._checks = checks
        self._health_metrics = HealthMetrics(checks)
        self._registry = registry
        self._version = version
        self._address = address
        self._documents = documents
        self._aggregation = aggregation
        self._custom_metrics = custom_metrics
        self._dashboard = dashboard
        self._discovery = Discovery(kinds, aggregation, custom_metrics.catalog.kinds)
        self._openapi = OpenApi(kinds, str(version["gitVersion"]))

    def is_public(self, path: str) -> bool:
        """Whether a path is served without credentials. As in Kubernetes, single health checks are not."""
        return path.removesuffix("/") in PUBLIC_PATHS or ui.is_file_path(path)

    def needs_role(self, path: str) -> bool:
        """Whether a role must allow a path. The dashboard's calls check the permissions for the objects that they show."""
        return not self.is_public(path) and not path.startswith(ui.CALLS)

    async def answer(self, request: Request, path: str, parameters: Query, caller: Caller) -> Response:
        """Answer one request. Raises ApiError."""
        if request.method not in ("GET", "HEAD"):
            raise NotAllowedError(["GET"])
        query.timeout(parameters)
        name = path.split("/", 2)[1]
        if name in health.PATHS:
            return await health.answer(path, request.target.partition("?")[2], self._checks)
        if path in ("/version", "/version/"):
            return responses.document(self._version, indent=True)
        if name == "ui":
            return await self._dashboard.answer(request, path, parameters, caller)
        if path in self._documents:
            page = self._documents[path]()
            content_type, body = await page if isinstance(page, Awaitable) else page
            return Response(body, CIMultiDict({"Content-Type": content_type}))
        if path == "/":
            return responses.document({"paths": self._discovery.paths(*self._documents, ui.ROOT)})
        if path == "/metrics":
            body = await asyncio.to_thread(metrics.exposition, self._registry)
            return Response(body, CIMultiDict({"Content-Type": metrics.CONTENT_TYPE}))
        if path == "/metrics/slis":
            return Response(await self._health_metrics.page(), CIMultiDict({"Content-Type": metrics.CONTENT_TYPE}))
        if name == "openapi":
            return await self._openapi_document(request, path, parameters)
        if listing := await self._custom_metrics.catalog.listing(path, caller):
            representation = representation_of(request.headers.get("Accept", ""), protobuf=True)
            response = responses.of_bytes(request, parameters, msgspec.json.encode(listing.document), representation)
            responses.add_warnings(response.headers, listing.warnings)
            return response
        if name in ("api", "apis"):
            accept = request.headers.get("Accept", "")
            aggregated = aggregated_version(accept) if path.count("/") == 1 else None
            body_or_none = self._discovery.document(path, aggregated, self._address)
            if body_or_none is not None:
                representation = PLAIN if aggregated else representation_of(accept, protobuf=True)
                response = responses.of_bytes(request, parameters, body_or_none, representation)
                if aggregated:
                    response.headers["Content-Type"] = (
                        f"{JSON_TYPE};g=apidiscovery.k8s.io;v={aggregated};as=APIGroupDiscoveryList"
                    )
                return response
        raise unknown_path()

    def _openapi_index(self, request: Request, built: openapi.OpenApiDocuments) -> Response:
        index = built.lean_index if openapi_lean.is_enough_for(request.headers) else built.index
        response = responses.cached(request, openapi.with_remote(index, self._aggregation.documents), JSON_TYPE)
        response.headers["Vary"] += f", User-Agent, {openapi_lean.COMMAND_HEADER}"
        response.headers["Cache-Control"] = "no-store"  # for proxies that ignore Vary
        return response

    async def _openapi_document(self, request: Request, path: str, parameters: Query) -> Response:
        accept = request.headers.get("Accept", "")
        built = await self._openapi.built(v2=path == "/openapi/v2")
        if path == "/openapi/v2":
            media = openapi.media_v2(accept)
            body, digest = built.v2 if media == JSON_TYPE else built.v2_protobuf
            return responses.cached(request, body, media, digest)
        if path in ("/openapi/v3", "/openapi/v3/"):
            return self._openapi_index(request, built)
        group = path.removeprefix("/openapi/v3/").rstrip("/")
        if group not in built.v3:
            raise unknown_path()
        requested_digest = parameters.get("hash")
        body, digest = built.lean[group]
        if requested_digest != digest:
            body, digest = built.v3[group]
        if requested_digest and requested_digest != digest:
            return Response(b"", CIMultiDict({"Location": f"{path}?hash={digest}"}), 301)
        openapi.media_v3(accept)
        return responses.cached(request, body, JSON_TYPE, digest, forever=bool(requested_digest))

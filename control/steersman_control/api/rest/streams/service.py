"""Authorizes and serves the streaming subresources of pods, Services and nodes.

Any member can serve them, because `connect` reaches the agent through the member that has the node's session.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import web

from steersman.client import AsyncClient
from steersman.errors import ApiError, bad_request
from steersman.v1.streams_pb2 import AttachStart, DialStart, ExecStart, StreamFrame
from steersman_control import registry
from steersman_control.api.context import ApiContext
from steersman_control.api.requestinfo import METHODS, Target, unknown_path
from steersman_control.api.rest.query import flag
from steersman_control.api.rest.streams.command import serve_command
from steersman_control.api.rest.streams.log import log_request, serve_log
from steersman_control.api.rest.streams.node_proxy_subresource import page_start, require_page, serve_page
from steersman_control.api.rest.streams.pod_proxy_subresource import ProxySubresource
from steersman_control.api.rest.streams.portforward import serve_port_forward
from steersman_control.api.rest.streams.tcp import keepalive
from steersman_control.api.webhooks.connect import admit, options_of
from steersman_control.transport.duplex import Duplex

Connect = Callable[[StreamFrame], Awaitable[Duplex]]
Stream = Callable[[web.Request, Target], Awaitable[web.StreamResponse]]


class Streams:
    """The streams of one member.

    Args:
        connect: opens a stream to a pod's agent for an authorized caller (`SessionService.connect`).
        client: reads pods, Services and endpoints for proxies, as the member itself.
    """

    def __init__(self, context: ApiContext, connect: Connect, client: AsyncClient) -> None:
        self._context = context
        self._connect = connect
        self._client = client

    def by_subresource(self) -> Mapping[str, Stream]:
        """Return the router's handler for each subresource."""
        return {
            "exec": self._exec,
            "attach": self._attach,
            "portforward": self._port_forward,
            "log": self._log,
            "proxy": self._proxy,
        }

    async def _log(self, request: web.Request, target: Target) -> web.StreamResponse:
        self._require_method(request, ("GET",))
        self._require(target, "get")
        logs_request = log_request(target.namespace, target.name, request.query)
        if await self._is_unscheduled(target):
            return web.Response(status=204)  # no log yet, which is not an error
        async with self._opened(request, StreamFrame(logs=logs_request)) as duplex:
            return await serve_log(request, duplex)

    async def _exec(self, request: web.Request, target: Target) -> web.StreamResponse:
        query = request.query
        start = ExecStart(
            namespace=target.namespace,
            pod=target.name,
            container=query.get("container", ""),
            command=query.getall("command", []),
            outlives_client=not flag(query, "killOnDisconnect"),  # our own parameter, for the dashboard's shell
            **_stream_flags(query),
        )
        if not start.command:
            raise bad_request("you must specify at least one command for the container")
        return await self._command(request, target, start, StreamFrame(exec=start))

    async def _attach(self, request: web.Request, target: Target) -> web.StreamResponse:
        query = request.query
        start = AttachStart(
            namespace=target.namespace, pod=target.name, container=query.get("container", ""), **_stream_flags(query)
        )
        return await self._command(request, target, start, StreamFrame(attach=start))

    async def _command(
        self, request: web.Request, target: Target, start: ExecStart | AttachStart, frame: StreamFrame
    ) -> web.StreamResponse:
        self._authorize_upgrade(request, target)
        if not (start.stdin or start.stdout or start.stderr):
            raise bad_request("you must specify at least 1 of stdin, stdout, stderr")
        await self._admit(target, options_of(start))
        if start.tty and start.stderr:
            start.stderr = False  # a terminal has one output; Kubernetes' own clients do not ask for both
        async with self._opened(request, frame) as duplex:
            return await serve_command(request, start, duplex)

    async def _port_forward(self, request: web.Request, target: Target) -> web.StreamResponse:
        self._authorize_upgrade(request, target)
        pods = self._context.registry.find(kind="Pod")
        if await self._context.store.get(pods.key(target.namespace, target.name)) is None:
            raise ApiError("NotFound", f'pods "{target.name}" not found', kind="pods", name=target.name)
        ports = request.query.getall("ports", [])
        await self._admit(target, {"ports": [int(port) for port in ",".join(ports).split(",") if port.isdecimal()]})

        async def dial(port: int) -> Duplex:
            start = DialStart(namespace=target.namespace, pod=target.name, port=port)
            return await self._connect(StreamFrame(dial=start))

        async with keepalive(request):
            return await serve_port_forward(request, dial)

    async def _proxy(self, request: web.Request, target: Target) -> web.StreamResponse:
        self._require_method(request, tuple(METHODS))
        if target.resource.plural == "nodes":
            return await self._page(request, target)
        self._require(target, METHODS[request.method])
        path = proxied_path(request.raw_path)
        await self._admit(target, {"path": path})

        async def dial(namespace: str, pod: str, port: int) -> Duplex:
            start = DialStart(namespace=namespace, pod=pod, port=port, pod_address=True)
            return await self._connect(StreamFrame(dial=start))

        proxy = ProxySubresource(self._client, dial, self._context.entropy)
        match target.resource.plural:
            case "pods":
                return await proxy.to_pod(request, target.namespace, target.name, path)
            case "services":
                return await proxy.to_service(request, target.namespace, target.name, path)
        raise unknown_path()

    async def _page(self, request: web.Request, target: Target) -> web.StreamResponse:
        """Serve nodes/proxy: fetch an HTTP page from the node's agent."""
        path, _, query = request.raw_path.partition("?")
        start = page_start(target, node_path(path), query)
        require_page(self._context, target, start)
        self._require_method(request, ("GET", "HEAD"))
        await self._admit(target, {"path": node_path(path)})
        async with self._opened(request, StreamFrame(page=start)) as duplex:
            return await serve_page(request, duplex)

    @asynccontextmanager
    async def _opened(self, request: web.Request, start: StreamFrame) -> AsyncIterator[Duplex]:
        duplex = await self._connect(start)
        try:
            async with keepalive(request):
                yield duplex
        finally:
            await duplex.close()

    async def _is_unscheduled(self, target: Target) -> bool:
        """Return whether the pod exists and is not bound to a node."""
        stored = await self._context.store.get(target.resource.key(target.namespace, target.name))
        return stored is not None and not registry.decode_stored(stored.value)["spec"].get("nodeName")

    def _authorize_upgrade(self, request: web.Request, target: Target) -> None:
        """Check the method and the permission. The verb is `create` even for GET, which WebSocket clients must use."""
        self._require_method(request, ("GET", "POST"))
        self._require(target, "create")

    def _require_method(self, request: web.Request, methods: tuple[str, ...]) -> None:
        if request.method not in methods:
            raise ApiError("MethodNotAllowed", "the server does not allow this method on the requested resource")

    async def _admit(self, target: Target, options: Mapping[str, Any]) -> None:
        await admit(
            self._context,
            target.caller,
            target.resource.plural,
            target.namespace,
            target.name,
            target.subresource,
            options,
        )

    def _require(self, target: Target, verb: str) -> None:
        # For a proxy the name is SCHEME:NAME:PORT as requested: a role may allow one port of a Service and no
        # other.
        self._context.require(target.caller, verb, target.resource, target.namespace, target.name, target.subresource)


def _stream_flags(query: Mapping[str, str]) -> dict[str, Any]:
    return {name: bool(flag(query, name)) for name in ("stdin", "stdout", "stderr", "tty")}


def _with_slashes(path: str) -> str:
    """Generated clients escape the slashes of a proxy's path, and Kubernetes decodes them."""
    return path.replace("%2F", "/").replace("%2f", "/")


def node_path(path: str) -> str:
    """Return the part after /proxy/ in the path of a node.

    >>> node_path("/api/v1/nodes/n/proxy/stats%2Fsummary")
    'stats/summary'
    >>> node_path("/api/v1/nodes/proxy/proxy/metrics/cadvisor")
    'metrics/cadvisor'
    """
    parts = _with_slashes(path).split("/", 6)  # "", "api", "v1", "nodes", name, "proxy", what follows
    return parts[6] if len(parts) > 6 else ""


def proxied_path(raw: str) -> str:
    """Return the part after /proxy/ in a request's path. Only its slashes are decoded.

    >>> proxied_path("/api/v1/namespaces/a/pods/b/proxy/c%2Fd?e=%2F")
    'c/d'
    >>> proxied_path("/api/v1/namespaces/proxy/pods/proxy:80/proxy/a%20b/proxy")
    'a%20b/proxy'
    >>> proxied_path("/api/v1/namespaces/a/services/b/proxy")
    ''
    """
    path = _with_slashes(raw.partition("?")[0])
    parts = path.split("/", 8)  # "", "api", "v1", "namespaces", …, kind, name, "proxy", what follows
    return parts[8] if len(parts) > 8 else ""

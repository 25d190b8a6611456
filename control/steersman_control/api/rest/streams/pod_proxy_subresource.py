"""pods/proxy and services/proxy: a request forwarded to a pod's port, over the stream that port-forward uses.

    …/pods/[SCHEME:]NAME[:PORT]/proxy/PATH          …/services/[SCHEME:]NAME[:PORT]/proxy/PATH

Each request has a connection of its own, made by the pod's agent to the pod's address. Credentials of the cluster are
not forwarded. Redirects and links to the pod's own paths are rewritten to the proxy's, as Kubernetes does (`links`).
Connections that the pod upgrades are relayed (`upgrade`).
"""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Final
from urllib.parse import unquote, urljoin, urlsplit

import aiohttp
from aiohttp import web
from yarl import URL

from steersman.client import AsyncClient
from steersman.clock import Entropy
from steersman.errors import bad_request, unavailable
from steersman.types import EndpointSlice, Pod, Service
from steersman_common.transport import networkerrors
from steersman_common.wellknown import SERVICE_NAME_LABEL
from steersman_control.api.authentication.authenticator import SUBPROTOCOL_PREFIX
from steersman_control.api.rest.streams.links import PAGE_MAX, with_prefix_encoded
from steersman_control.api.rest.streams.upgrade import SWITCHING, join, upgrade_headers
from steersman_control.api.tunnel import Connector, Pump
from steersman_control.transport.duplex import Duplex

HOP_BY_HOP: Final = frozenset(
    (
        "connection",
        "keep-alive",
        "proxy-authenticate",
        "proxy-authorization",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
    )
)
STRIPPED_HEADERS: Final = ("authorization", "content-length", "host")
SCRAPE_HEADER: Final = "X-Prometheus-Scrape-Timeout-Seconds"  # Prometheus sends it with every scrape

Dial = Callable[[str, str, int], Awaitable[Duplex]]  # namespace, pod, port; raises ApiError


def split_name(text: str) -> tuple[str, str, str]:
    """Return the scheme, name and port in `[SCHEME:]NAME[:PORT]`.

    >>> split_name("https:web:443")
    ('https', 'web', '443')
    >>> split_name("web")
    ('http', 'web', '')

    Raises:
        ApiError: 400.
    """
    parts = text.split(":")
    match parts:
        case [name]:
            scheme, port = "", ""
        case [name, port]:
            scheme = ""
        case [scheme, name, port]:
            pass
        case _:
            name = ""
            scheme = port = ""
    if not name or scheme not in ("", "http", "https"):
        raise bad_request(f"invalid service or pod request {text!r}: write [SCHEME:]NAME[:PORT]")
    return scheme or "http", name, port


def pod_port(pod: Pod, port: str) -> int:
    """Resolve a port name or number on a pod. The default is its first port, or 80. Raises ApiError 400."""
    declared = [p for container in pod.spec.containers for p in container.ports]
    if not port:
        return declared[0].container_port if declared else 80
    named_port = next((p.container_port for p in declared if p.name == port), 0)
    if named_port or (port.isascii() and port.isdecimal() and 0 < int(port) < 65536):
        return named_port or int(port)
    raise bad_request(f"pod {pod.name} has no port {port!r}")


def service_port(service: Service, port: str) -> str:
    """Return the name of the Service port with this name or number. Raises ApiError 503."""
    ports = service.spec.ports
    if not port and len(ports) == 1:
        return ports[0].name
    for candidate in ports:
        if port in (candidate.name, str(candidate.port)) and port:
            return candidate.name
    raise unavailable(f'no service port "{port}" found for service "{service.name}"', retry_after=0)


class ProxySubresource:
    """Forwards requests. `client` reads pods, services and their endpoints."""

    def __init__(self, client: AsyncClient, dial: Dial, entropy: Entropy) -> None:
        self._client = client
        self._dial = dial
        self._entropy = entropy

    async def to_pod(self, request: web.Request, namespace: str, name: str, path: str) -> web.StreamResponse:
        """Forward a request to a pod. Raises ApiError."""
        scheme, pod_name, port = split_name(name)
        pod = await self._client.get(Pod, pod_name, namespace)
        return await self._forward_request(request, scheme, namespace, pod_name, pod_port(pod, port), path)

    async def to_service(self, request: web.Request, namespace: str, name: str, path: str) -> web.StreamResponse:
        """Forward a request to one of a service's ready pods. Raises ApiError."""
        scheme, service_name, port = split_name(name)
        service = await self._client.get(Service, service_name, namespace)
        port_name = service_port(service, port)
        slices = await self._client.list(EndpointSlice, namespace, labels=f"{SERVICE_NAME_LABEL}={service_name}")
        backends = [
            (endpoint.target_ref.name, slice_port.port)
            for endpoint_slice in slices.items
            for slice_port in endpoint_slice.ports
            if (slice_port.name or "") == port_name and slice_port.port
            for endpoint in endpoint_slice.endpoints
            if endpoint.conditions.ready is not False
            and endpoint.target_ref is not None
            and endpoint.target_ref.kind == "Pod"
        ]
        if not backends:
            raise unavailable(f'no endpoints available for service "{service_name}"', retry_after=0)
        pod_name, number = backends[int(self._entropy.jitter() * len(backends))]
        return await self._forward_request(request, scheme, namespace, pod_name, number, path)

    async def _forward_request(
        self, request: web.Request, scheme: str, namespace: str, pod: str, port: int, path: str
    ) -> web.StreamResponse:
        if (location := _with_slash(request, path)) is not None:
            return web.Response(status=301, headers={"Location": location})
        duplex = await self._dial(namespace, pod, port)
        pump = Pump(duplex, head_only=request.method == "HEAD" and scheme == "http")
        tls = _unchecked_tls() if scheme == "https" else None
        url = URL.build(
            scheme="http",
            host=pod,
            port=port,
            path="/" + path,
            query_string=request.rel_url.raw_query_string,
            encoded=True,
        )
        try:
            async with (
                pump.connected() as sock,
                aiohttp.ClientSession(
                    connector=Connector(sock, tls),
                    auto_decompress=False,
                    timeout=aiohttp.ClientTimeout(),
                    skip_auto_headers=("User-Agent", "Content-Type", "Accept", "Accept-Encoding"),
                ) as session,
            ):
                body = request.content if request.body_exists else None
                async with session.request(
                    request.method, url, headers=_headers(request), data=body, allow_redirects=False
                ) as upstream:
                    return await _relay_response(request, upstream, path)
        except aiohttp.ClientError as error:
            reason = pump.problem or networkerrors.describe(error)
            raise unavailable(f"error trying to reach service: {reason}", retry_after=0) from None


def _with_slash(request: web.Request, path: str) -> str | None:
    """Return the redirect from `…/proxy` to `…/proxy/`, which relative links need, or None if none is needed."""
    raw_path, mark, query = request.raw_path.partition("?")
    if path or raw_path.endswith("/") or request.method not in ("GET", "HEAD"):
        return None
    return f"{raw_path}/{mark}{query}"


def _unchecked_tls() -> ssl.SSLContext:
    """A TLS context that does not verify pods' certificates: no CA is configured for them, as in Kubernetes."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def forwarded_headers(headers: Mapping[str, str], *excluded_prefixes: str) -> list[tuple[str, str]]:
    """Return the headers to forward. Hop-by-hop headers, credentials and `excluded_prefixes` (lower case) are removed.

    >>> token = "base64url.bearer.authorization.k8s.io.eA"
    >>> forwarded_headers({"Accept": "a", "Authorization": "Bearer x", "Sec-WebSocket-Protocol": f"v4, {token}"})
    [('Accept', 'a'), ('Sec-WebSocket-Protocol', 'v4')]
    """
    forwarded = []
    for name, value in headers.items():
        lower = name.lower()
        if lower in HOP_BY_HOP or lower in STRIPPED_HEADERS or lower.startswith(("impersonate-", *excluded_prefixes)):
            continue
        if lower == "sec-websocket-protocol":  # browsers' way to send a token
            protocols = (protocol.strip() for protocol in value.split(",") if SUBPROTOCOL_PREFIX not in protocol)
            value = ", ".join(protocols)
        if value or lower != "sec-websocket-protocol":
            forwarded.append((name, value))
    return forwarded


def _headers(request: web.Request) -> list[tuple[str, str]]:
    headers = forwarded_headers(request.headers)
    if request.content_length is not None:
        headers.append(("Content-Length", str(request.content_length)))
    host = request.headers.get("Host", "")
    headers += upgrade_headers(request.headers)
    return [*headers, ("Host", host), ("X-Forwarded-Proto", "https"), ("X-Forwarded-Host", host)]


class ForwardedResponse(web.StreamResponse):
    """Another server's response. Unlike aiohttp's default, it adds no Content-Type if there was none."""

    async def _prepare_headers(self) -> None:
        has_type = "Content-Type" in self.headers
        await super()._prepare_headers()
        if not has_type:
            self.headers.popall("Content-Type", None)


async def _relay_response(request: web.Request, upstream: aiohttp.ClientResponse, path: str) -> web.StreamResponse:
    if upstream.status == SWITCHING:
        return await join(request, upstream)
    response = ForwardedResponse(status=upstream.status, reason=upstream.reason)
    for name, value in upstream.headers.items():
        if name.lower() not in HOP_BY_HOP:
            response.headers.add(name, _relocated(request, value, path) if name.lower() == "location" else value)
    page = b""
    if upstream.content_type == "text/html" and request.method != "HEAD":
        while len(page) <= PAGE_MAX and (piece := await upstream.content.read(PAGE_MAX)):
            page += piece
        if len(page) <= PAGE_MAX:
            page = with_prefix_encoded(page, upstream.headers.get("Content-Encoding", ""), _proxy_path(request))
            response.headers.popall("Content-Length", None)
    await response.prepare(request)
    if page:
        await response.write(page)
    async for chunk in upstream.content.iter_chunked(32 << 10):
        await response.write(chunk)
    await response.write_eof()
    return response


def _relocated(request: web.Request, location: str, path: str) -> str:
    """Add the proxy's path to a redirect whose location is an absolute path. Raises ApiError 503."""
    if SCRAPE_HEADER in request.headers:
        return _proxy_path(request) + _within_pod(request, location, path)
    parts = urlsplit(location)
    if parts.scheme or parts.netloc or not location.startswith("/"):
        return location
    return _proxy_path(request) + location


def _within_pod(request: web.Request, location: str, path: str) -> str:
    """Return the pod's own path and query that a scrape is redirected to. Raises ApiError 503 for any other place.

    Prometheus follows a redirect with its credentials, and stores what it finds under the pod's namespace. The users of
    that namespace could then read other namespaces' metrics through the metrics APIs.
    """
    with suppress(ValueError):
        target = urlsplit(urljoin(f"https://{request.host}/{path}", location))
        if target.netloc == request.host and ".." not in unquote(target.path).split("/"):
            return f"{target.path or '/'}?{target.query}".removesuffix("?")
    raise unavailable("the pod redirects the scrape to another server: serve the metrics from the pod", retry_after=0)


def _proxy_path(request: web.Request) -> str:
    """Return the request's path up to `/proxy`."""
    return "/".join(request.rel_url.raw_path.split("/")[:8])  # "", "api", "v1", "namespaces", …, kind, name, "proxy"

"""Calling webhooks: one POST of JSON over TLS, to a URL or to a Service.

A URL is dialled from this host, or through the HTTP proxy that HTTPS_PROXY and NO_PROXY select.
A Service is reached through one of its ready endpoints: a pod through its node's
agent, by the stream that port-forward uses (a control host need not be on the pod network), any other address directly.
The certificate must be for `NAME.NAMESPACE.svc`, signed by `caBundle`, or, without one, by an authority that this host
trusts.

Response sizes are limited. A webhook's path is cleaned as client-go does, and a redirect within its server is followed.

Unlike in Kubernetes, a redirect to another server fails, so objects go only to the server that the configuration names.
"""

from __future__ import annotations

import asyncio
import base64
import math
import os
import posixpath
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import lru_cache
from pathlib import Path
from typing import Any, Final, NamedTuple

import aiohttp
from yarl import URL

from steersman.errors import ApiError
from steersman_common.images.proxies import proxy_for
from steersman_common.transport import networkerrors
from steersman_common.transport.tls import client_context
from steersman_common.wellknown import SERVICE_NAME_LABEL
from steersman_control.api.context import ApiContext
from steersman_control.api.tunnel import Connector, Pump
from steersman_control.transport.duplex import Duplex
from steersman_control.transport.http import body_of

ANSWER_LIMIT: Final = 8 << 20  # bytes: an object of 1.5 MiB comes back as a patch or twice in a review
MAX_REDIRECTS: Final = 10
REDIRECTS: Final = (307, 308)  # the statuses that keep the method and the body

Dial = Callable[[str, str, int], Awaitable[Duplex]]  # namespace, pod, port; raises ApiError


class WebhookError(Exception):
    """A webhook could not be called, or its response is invalid."""


class Endpoint(NamedTuple):
    """An endpoint of a Service. `pod` is empty if the address is not a pod's."""

    pod: str
    address: str
    port: int


class WebhookClient:
    """Calls webhooks, aggregated API servers and Prometheus.

    Args:
        dial: opens a connection to a pod's port; None: pods can't be reached.
        identity: the files of the certificate and the key that `opened` presents.
        address_problem: returns why a host must not be called, or "".
        local_port: returns the port on 127.0.0.1 that replaces the endpoints of a Service's port, or None.
    """

    def __init__(
        self,
        context: ApiContext,
        dial: Dial | None,
        identity: tuple[Path, Path] | None = None,
        address_problem: Callable[[str], str] | None = None,
        local_port: Callable[[str, str, int], int | None] | None = None,
    ) -> None:
        self._context = context
        self._identity = identity
        self._dial = dial
        self._address_problem = address_problem
        self._local_port = local_port
        self._session: aiohttp.ClientSession | None = None

    async def post(self, config: Mapping[str, Any], body: bytes, timeout_s: float) -> bytes:
        """Call a webhook, and return the response body. Raises WebhookError.

        `config` is a WebhookClientConfig. The webhook receives the timeout, rounded up, as a query parameter.
        """
        query = f"?timeout={math.ceil(timeout_s)}s"
        operation = f'Post "{display_url(config)}{query}"'
        try:
            async with asyncio.timeout(timeout_s):
                return await self._post(config, query, body)
        except TimeoutError:
            raise WebhookError(f"{operation}: context deadline exceeded") from None
        except aiohttp.ClientHttpProxyError as error:  # its text has the proxy's password
            advice = "to connect directly, add the host to the member's NO_PROXY"
            raise WebhookError(f"{operation}: the HTTP proxy returned status {error.status}: {advice}") from None
        except (aiohttp.ClientError, OSError, ssl.SSLError, ValueError, ApiError) as error:
            raise WebhookError(f"{operation}: {networkerrors.describe(error)}") from None

    async def close(self) -> None:
        """Close the pooled connections."""
        if self._session is not None:
            await self._session.close()

    async def _post(self, config: Mapping[str, Any], query: str, body: bytes) -> bytes:
        configured = URL(display_url(config))
        url = configured.with_path(cleaned_path(configured.path)).with_query(query[1:])
        for _ in range(MAX_REDIRECTS):
            async with self._posted(config, url, body) as response:
                content = await body_of(response, ANSWER_LIMIT)
            if response.status == 200:
                return content
            if response.status not in REDIRECTS or "Location" not in response.headers:
                text = content[:200].decode(errors="replace")
                raise WebhookError(f"the server returned status {response.status}: {text}")
            url = url.join(URL(response.headers["Location"]))
            if (url.scheme, url.host, url.port) != (configured.scheme, configured.host, configured.port):
                raise WebhookError(f"the server redirects to another server: put {url} into the webhook's clientConfig")
        raise WebhookError(f"stopped after {MAX_REDIRECTS} redirects")

    @asynccontextmanager
    async def _posted(self, config: Mapping[str, Any], url: URL, body: bytes) -> AsyncIterator[aiohttp.ClientResponse]:
        tls = _tls(config.get("caBundle") or "")
        headers = {"Content-Type": "application/json", "Accept": "application/json"}
        options: dict[str, Any] = {"data": body, "headers": headers, "allow_redirects": False}
        if config.get("url"):
            self._check_address(url.host or "")
            if self._session is None:
                self._session = aiohttp.ClientSession()
            async with self._session.post(url, ssl=tls, proxy=proxy_for(str(url), os.environ), **options) as response:
                yield response
            return
        async with (
            self._tunnel(config["service"], tls) as (session, base),
            session.post(URL(base + url.raw_path_qs, encoded=True), **options) as response,
        ):
            yield response

    @asynccontextmanager
    async def opened(
        self,
        config: Mapping[str, Any],
        method: str,
        path: str,
        headers: Sequence[tuple[str, str]],
        body: bytes,
        timeout_s: float,
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Send a request to a Service with this member's certificate, and yield the response.

        Raises WebhookError, OSError.
        """
        tls = _trusting(config.get("caBundle") or "")
        if config.get("unchecked"):
            tls.check_hostname = False
            tls.verify_mode = ssl.CERT_NONE
        if self._identity is not None:
            tls.load_cert_chain(*self._identity)
        timeout = aiohttp.ClientTimeout(total=timeout_s)
        async with (
            self._tunnel(config["service"], tls) as (session, base),
            session.request(
                method,
                URL(base + path, encoded=True),
                headers=list(headers),
                data=body or None,
                skip_auto_headers=("Content-Type",),  # without one, API servers read JSON
                timeout=timeout,
                allow_redirects=False,
            ) as response,
        ):
            yield response

    def to_service(
        self, service: Mapping[str, Any], *, use_tls: bool
    ) -> AbstractAsyncContextManager[tuple[aiohttp.ClientSession, str]]:
        """Connect to a Service without this member's certificate. Yield a session for one request, and the base URL.

        Raises WebhookError, OSError, ApiError.
        """
        return self._tunnel(service, _tls("") if use_tls else None)

    def to_host(self, host: str) -> aiohttp.ClientSession:
        """Return a new session for a host that is dialled directly. Raises WebhookError."""
        self._check_address(host)
        return aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=_tls("")))

    @asynccontextmanager
    async def _tunnel(
        self, service: Mapping[str, Any], tls: ssl.SSLContext | None
    ) -> AsyncIterator[tuple[aiohttp.ClientSession, str]]:
        """Connect to one of a Service's endpoints. Yield an HTTP session and the base URL. Raises WebhookError."""
        endpoint = self._endpoint(service)
        host = f"{service['name']}.{service['namespace']}.svc"
        base = f"http://{host}:{service.get('port', 443)}"  # the connector speaks TLS itself
        if not endpoint.pod:
            self._check_address(endpoint.address)
            sock = await _open_socket(endpoint)
            try:
                async with aiohttp.ClientSession(connector=Connector(sock, tls, host)) as session:
                    yield session, base
            finally:
                sock.close()
            return
        if self._dial is None:
            raise WebhookError("pods are not reachable from this member: set the webhook's url instead of its service")
        duplex = await self._dial(service["namespace"], endpoint.pod, endpoint.port)
        pump = Pump(duplex)
        try:
            async with pump.connected() as sock, aiohttp.ClientSession(connector=Connector(sock, tls, host)) as session:
                yield session, base
        except aiohttp.ClientError as error:
            raise WebhookError(pump.problem or networkerrors.describe(error)) from None

    def _check_address(self, host: str) -> None:
        """Raises WebhookError if this member must not connect to a host."""
        if self._address_problem is not None and (problem := self._address_problem(host)):
            raise WebhookError(problem)

    def _endpoint(self, service_ref: Mapping[str, Any]) -> Endpoint:
        """Pick a random ready endpoint of a Service. Raises WebhookError."""
        namespace, name, port = service_ref["namespace"], service_ref["name"], service_ref.get("port", 443)
        service = self._context.find("Service", namespace, name)
        if service is None:
            raise WebhookError(f'service "{name}" not found')
        spec = service["spec"]
        matching = [service_port for service_port in spec.get("ports", ()) if service_port.get("port") == port]
        is_external = spec.get("type") == "ExternalName"
        local_port = self._local_port(namespace, name, port) if self._local_port is not None else None
        if local_port is not None and (matching or is_external):
            return Endpoint("", "127.0.0.1", local_port)
        if is_external:
            return Endpoint("", spec["externalName"], port)
        if not matching:
            raise WebhookError(f'no service port {port} found for service "{name}"')
        endpoints = [
            Endpoint(target.get("name", "") if target.get("kind") == "Pod" else "", address, slice_port["port"])
            for endpoint_slice in self._context.objects("EndpointSlice", namespace)
            if (endpoint_slice["metadata"].get("labels") or {}).get(SERVICE_NAME_LABEL) == name
            for slice_port in endpoint_slice.get("ports") or ()
            if (slice_port.get("name") or "") == (matching[0].get("name") or "") and slice_port.get("port")
            for endpoint in endpoint_slice.get("endpoints") or ()
            if (endpoint.get("conditions") or {}).get("ready") is not False
            for target in (endpoint.get("targetRef") or {},)
            for address in endpoint.get("addresses", ())[:1]
        ]
        if not endpoints:
            raise WebhookError(f'no endpoints available for service "{name}"')
        return endpoints[int(self._context.entropy.jitter() * len(endpoints))]


def display_url(config: Mapping[str, Any]) -> str:
    """Return a webhook's URL for use in messages."""
    if config.get("url"):
        return str(config["url"])
    service = config.get("service") or {}
    host = f"{service.get('name')}.{service.get('namespace')}.svc"
    return f"https://{host}:{service.get('port', 443)}{service.get('path') or ''}"


def cleaned_path(path: str) -> str:
    """Return the path that a webhook is called at: without repeated slashes, dot segments or a final slash."""
    return posixpath.normpath(f"/{path.lstrip('/')}")


async def _open_socket(endpoint: Endpoint) -> socket.socket:
    loop = asyncio.get_running_loop()
    family, kind, protocol, _, address = (
        await loop.getaddrinfo(endpoint.address, endpoint.port, type=socket.SOCK_STREAM)
    )[0]
    sock = socket.socket(family, kind, protocol)
    sock.setblocking(False)
    try:
        await loop.sock_connect(sock, address)
    except BaseException:
        sock.close()
        raise
    return sock


@lru_cache(256)
def _tls(bundle: str) -> ssl.SSLContext:
    return _trusting(bundle)


def _trusting(bundle: str) -> ssl.SSLContext:
    """Return a TLS context that trusts each certificate in a caBundle, including one that another authority signed.

    Raises WebhookError.
    """
    try:
        return client_context(base64.b64decode(bundle or "").decode("ascii", "ignore"))
    except (ValueError, ssl.SSLError) as error:
        raise WebhookError(f"unable to load root certificates: {error}") from None

"""How a member finds and reaches Prometheus.

The Secret is read from the member's own store for each query, so a change needs no restart. A Service is reached as a
webhook's is, through the agent of a ready pod. A NetworkPolicy always admits a pod's own node, so Prometheus can stay
closed to everyone else.
"""

from __future__ import annotations

import asyncio
import base64
import datetime as dt
from collections.abc import Mapping, Sequence
from typing import Any, Final
from urllib.parse import urlencode

import aiohttp

from steersman.document import Document
from steersman.errors import ApiError
from steersman_common import prometheusconnection
from steersman_common.prometheusconnection import Connection, InvalidConnectionError, ServiceName
from steersman_common.transport import networkerrors
from steersman_common.wellknown import SERVICE_NAME_LABEL
from steersman_control.api.context import ApiContext
from steersman_control.api.webhooks.client import WebhookClient, WebhookError
from steersman_control.store.encryption import DecryptionError
from steersman_control.transport.http import body_of

QUERY_TIMEOUT_S: Final = 8.0  # shorter than the autoscaler's own timeout for a metric
CONNECT_TIMEOUT_S: Final = 2.0  # short, because an unreachable host delays all autoscalers of a round by this long
MAX_RESPONSE_BYTES: Final = 8 << 20  # a larger response usually means that the query lacks an aggregation
MAX_URL_PARAMETERS: Final = 4000  # bytes; proxies refuse long URLs, so a query for many pods is sent with POST


class PrometheusAccess:
    """A member's implementation of `steersman_control.autoscale.prometheus.source.Cluster`."""

    def __init__(self, context: ApiContext, client: WebhookClient) -> None:
        self._context = context
        self._client = client

    def now(self) -> dt.datetime:
        return self._context.clock.now()

    def find(self, kind: str, namespace: str, name: str) -> Document | None:
        """Return an object of a built-in kind, if it exists."""
        return self._context.find(kind, namespace, name)

    def secret(self) -> Document | None:
        """Return the Secret that names a Prometheus, if it exists. Raises InvalidConnectionError."""
        try:
            return self._context.find("Secret", prometheusconnection.NAMESPACE, prometheusconnection.NAME)
        except DecryptionError:
            raise InvalidConnectionError("this member cannot decrypt it") from None

    def pods_behind(self, namespace: str, service: str) -> Sequence[str]:
        """Return the names of a Service's pods, whether they are ready or not."""
        pods = []
        for endpoint_slice in self._context.objects("EndpointSlice", namespace):
            if (endpoint_slice["metadata"].get("labels") or {}).get(SERVICE_NAME_LABEL) != service:
                continue
            targets = (endpoint.get("targetRef") or {} for endpoint in endpoint_slice.get("endpoints") or ())
            pods += [target.get("name", "") for target in targets if target.get("kind") == "Pod"]
        return pods

    async def fetch(self, connection: Connection, route: str, parameters: Mapping[str, str]) -> tuple[int, bytes]:
        """Send a request to Prometheus. Return the status and the body. Raises OSError, TimeoutError."""
        service = self._service(connection)
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                if service is not None:
                    return await self._through_service(connection, service, route, parameters)
                return await self._directly(connection, route, parameters)
        except aiohttp.ClientConnectorDNSError as error:
            raise OSError(f"{networkerrors.describe(error)} (write a Service as NAME.NAMESPACE.svc)") from None
        except (aiohttp.ClientError, WebhookError, ApiError) as error:
            raise OSError(networkerrors.describe(error)) from None

    def _service(self, connection: Connection) -> ServiceName | None:
        """Return the Service that a URL names. A host such as metrics.shop.svc.example.org need not be one."""
        service = connection.service
        if service is None or connection.host.rstrip(".").endswith((".svc", ".svc.cluster.local")):
            return service
        return service if self._context.find("Service", *service) is not None else None

    async def _through_service(
        self, connection: Connection, service: ServiceName, route: str, parameters: Mapping[str, str]
    ) -> tuple[int, bytes]:
        reference = {**service._asdict(), "port": connection.port}
        async with self._client.to_service(reference, use_tls=connection.scheme == "https") as (session, base):
            # The tunnel is a single connection, which cannot follow a redirect.
            url = base + connection.path + route
            return await _request(session, url, connection, parameters, allow_redirects=False)

    async def _directly(self, connection: Connection, route: str, parameters: Mapping[str, str]) -> tuple[int, bytes]:
        timeout = aiohttp.ClientTimeout(sock_connect=CONNECT_TIMEOUT_S)
        async with self._client.to_host(connection.host) as session:
            return await _request(session, connection.url + route, connection, parameters, timeout=timeout)


async def _request(
    session: aiohttp.ClientSession, url: str, connection: Connection, parameters: Mapping[str, str], **options: Any
) -> tuple[int, bytes]:
    if connection.login is not None:
        options["headers"] = {
            "Authorization": "Basic " + base64.b64encode(":".join(connection.login).encode()).decode()
        }
    if len(urlencode(parameters)) > MAX_URL_PARAMETERS:
        request = session.post(url, data=parameters, **options)
    else:
        request = session.get(url, params=parameters, **options)
    async with request as response:
        return response.status, await body_of(response, MAX_RESPONSE_BYTES)

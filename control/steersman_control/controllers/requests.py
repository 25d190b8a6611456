"""Counts the API calls of the controllers and the scheduler. They stay inside the member, so no server metric sees them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, Final

from google.protobuf.message import Message
from prometheus_client import Counter, Histogram

from steersman.client import AsyncClient
from steersman.clock import Clock
from steersman.errors import ApiError
from steersman.transport import DEFAULT_TIMEOUT_S, Duplex, Transport

REQUESTS = Counter(
    "steersman_client_requests_total",
    "API calls of the controllers and the scheduler. A batch of writes is one call.",
    ["client", "code"],
)
DURATION = Histogram(
    "steersman_client_request_duration_seconds",
    "Duration of the API calls of the controllers and the scheduler, by the equivalent HTTP method.",
    ["client", "verb"],
    buckets=(0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0),
)
VERBS: Final = {
    "Create": "POST",
    "Batch": "POST",
    "Update": "PUT",
    "Apply": "PATCH",
    "Patch": "PATCH",
    "Delete": "DELETE",
    "DeleteCollection": "DELETE",
}
USUAL_CODES: Final = (200, 404, 503)  # exported from the start, because a rate misses a series' first increase


def counted(client: AsyncClient, name: str, clock: Clock) -> AsyncClient:
    """Return a client whose calls are counted under `name`."""
    return client.over(_CountedTransport(client.transport, name, clock))


class _CountedTransport:
    def __init__(self, transport: Transport, name: str, clock: Clock) -> None:
        self._transport = transport
        self._name = name
        self._clock = clock
        for code in USUAL_CODES:
            REQUESTS.labels(name, code)

    async def unary(
        self,
        service: str,
        method: str,
        request: Message,
        *,
        timeout: float = DEFAULT_TIMEOUT_S,
        idempotent: bool = True,
    ) -> Any:
        began = self._clock.monotonic()
        try:
            response = await self._transport.unary(service, method, request, timeout=timeout, idempotent=idempotent)
        except ApiError as error:
            self._count(method, error.code, began)
            raise
        self._count(method, 200, began)
        return response

    def _count(self, method: str, code: int, began: float) -> None:
        REQUESTS.labels(self._name, code).inc()
        DURATION.labels(self._name, VERBS.get(method, "GET")).observe(self._clock.monotonic() - began)

    def stream(self, service: str, method: str, request: Message) -> AsyncIterator[Any]:
        return self._transport.stream(service, method, request)

    def duplex(self, service: str, method: str) -> Duplex:
        return self._transport.duplex(service, method)

    async def close(self) -> None:
        await self._transport.close()

"""A client for Prometheus' HTTP API. Its errors name the server without its credentials."""

from __future__ import annotations

import datetime as dt
import math
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, TypeVar

import msgspec

from control.autoscale.prometheus import promql
from control.autoscale.steps import Step, StepError
from steersman_common.prometheusconnection import Connection

QUERY_ROUTE: Final = "/api/v1/query"
METADATA_ROUTE: Final = "/api/v1/targets/metadata"

T = TypeVar("T")
# Server, route and parameters -> HTTP status and body. Raises OSError, TimeoutError.
Fetch = Callable[[Connection, str, Mapping[str, str]], Awaitable[tuple[int, bytes]]]


@dataclass(frozen=True, slots=True)
class Series:
    """One series of a query result."""

    labels: Mapping[str, str]
    value: float
    at: dt.datetime

    @property
    def millis(self) -> int:
        """The value in thousandths."""
        return round(self.value * 1000)


@dataclass(frozen=True, slots=True)
class Server:
    """One Prometheus. Its methods raise StepError."""

    connection: Connection
    fetch: Fetch

    async def query(self, query: str) -> list[Series]:
        """Return the series of an instant query, without those that are NaN or infinite."""
        return await self._ask(QUERY_ROUTE, {"query": query}, _series)

    async def declared_types(self, namespace: str, name: str) -> set[str]:
        """Return the types, such as "gauge", that the targets in a namespace declare for a metric."""
        parameters = {"match_target": promql.series_in(namespace), "metric": name}
        return await self._ask(METADATA_ROUTE, parameters, lambda entries: {entry["type"] for entry in entries})

    async def _ask(self, route: str, parameters: Mapping[str, str], parse: Callable[[Any], T]) -> T:
        server = f"Prometheus at {self.connection.url}"
        try:
            status, body = await self.fetch(self.connection, route, parameters)
        except (OSError, TimeoutError) as error:
            message = f"cannot query {server}: {str(error) or 'timed out'}"
            raise StepError(Step.UNREACHABLE, message) from None
        if status in (401, 403):
            raise StepError(Step.UNREACHABLE, f"{server} refuses the login (status {status})")
        try:
            response = msgspec.json.decode(body)
            if response["status"] != "success":
                raise StepError(Step.QUERY_FAILED, f"{server} rejected the query: {response.get('error')}")
            return parse(response["data"])
        except StepError:
            raise
        except (msgspec.DecodeError, KeyError, TypeError, ValueError):
            # The body is not quoted: it may come from another server, and the autoscaler's users read this message.
            raise StepError(Step.UNREACHABLE, f"invalid response from {server} (status {status})") from None


def _series(data: Mapping[str, Any]) -> list[Series]:
    kind = data["resultType"]
    if kind not in ("scalar", "vector"):
        raise StepError(Step.QUERY_FAILED, f"the query returns a {kind}: it must return a scalar or an instant vector")
    rows = [{"metric": {}, "value": data["result"]}] if kind == "scalar" else data["result"]
    series = []
    for row in rows:
        at, text = row["value"]
        value = float(text)
        if math.isfinite(value * 1000):
            series.append(Series(row["metric"], value, dt.datetime.fromtimestamp(at, dt.UTC)))
    return series

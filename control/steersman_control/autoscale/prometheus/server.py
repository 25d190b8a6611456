"""A client for Prometheus' HTTP API. Its errors name the server without its credentials.

The URL may have a path and `USER:PASSWORD@`. A Service that is written as `NAME.NAMESPACE.svc` needs no change to its
NetworkPolicy.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, TypeVar

import msgspec

from steersman_common.prometheusconnection import Connection
from steersman_control.autoscale.prometheus import promql
from steersman_control.autoscale.steps import Gap, Step, StepError
from steersman_control.promql import history

QUERY_ROUTE: Final = "/api/v1/query"
RANGE_ROUTE: Final = "/api/v1/query_range"
METADATA_ROUTE: Final = "/api/v1/targets/metadata"
MAX_VALUE: Final = 2**63 / 1000  # a quantity has at most this many thousandths

T = TypeVar("T")
# Server, route and parameters -> HTTP status and body. Raises OSError, TimeoutError.
Fetch = Callable[[Connection, str, Mapping[str, str]], Awaitable[tuple[int, bytes]]]


@dataclass(frozen=True, slots=True)
class Series:
    """One series of a query result. `gap` is that of the total which it is a part of."""

    labels: Mapping[str, str]
    value: float
    at: dt.datetime
    gap: Gap | None = None

    @property
    def millis(self) -> int:
        """The value in thousandths."""
        return round(self.value * 1000)

    @property
    def is_usable(self) -> bool:
        """Whether the value is a number that a quantity can hold, unlike NaN and infinity."""
        return abs(self.value) < MAX_VALUE


class Declaration(NamedTuple):
    """The type, such as "gauge", that the target with these labels declares for a metric."""

    target: Mapping[str, str]
    type: str


class Server:
    """One Prometheus, for the queries of one measurement. Its methods raise StepError.

    With an `age`, instant queries read only those samples of `namespace` that are at most that old now.
    """

    def __init__(
        self, connection: Connection, fetch: Fetch, namespace: str = "", age: dt.timedelta | None = None
    ) -> None:
        self._connection = connection
        self._fetch = fetch
        self._namespace = namespace
        self._age = age
        self._start: history.Start | None = None

    async def query(self, query: str) -> list[Series]:
        """Return the series of an instant query, without those that are NaN or infinite."""
        parameters = {"query": await self._cut(query)}
        return [series for series in await self._ask(QUERY_ROUTE, parameters, _series) if series.is_usable]

    async def unfiltered(self, query: str, timeout_s: int) -> list[Series]:
        """Return all series of an instant query, which Prometheus abandons after `timeout_s`."""
        return await self._ask(QUERY_ROUTE, {"query": await self._cut(query), "timeout": f"{timeout_s}s"}, _series)

    async def values_over_time(self, query: str, start: int, end: int, step_s: int) -> dict[int, float]:
        """Return the finite values of a query for one series, by their time in seconds since 1970."""
        parameters = {"query": query, "start": str(start), "end": str(end), "step": str(step_s)}
        return await self._ask(RANGE_ROUTE, parameters, _values_by_time)

    async def declarations(self, namespace: str, name: str) -> list[Declaration]:
        """Return what the targets in a namespace declare for a metric. Servers such as Thanos do not tell."""
        parameters = {"match_target": promql.series_in(namespace), "metric": name}
        try:
            return await self._ask(METADATA_ROUTE, parameters, _declarations)
        except StepError:
            return []

    async def _cut(self, query: str) -> str:
        if self._age is None or history.reach(query, self._namespace) <= self._age:
            return query
        if self._start is None:  # samples have the time of Prometheus' clock, which may differ from this member's
            clock = await self._ask(QUERY_ROUTE, {"query": "time()"}, lambda data: _series(data)[0])
            self._start = history.Start(clock.at - self._age, self._age)
        return history.cut(query, self._namespace, self._start)

    async def _ask(self, route: str, parameters: Mapping[str, str], parse: Callable[[Any], T]) -> T:
        server = f"Prometheus at {self._connection.url}"
        try:
            status, body = await self._fetch(self._connection, route, parameters)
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
        except (msgspec.DecodeError, LookupError, TypeError, ValueError):
            # The body is not quoted: it may come from another server, and the autoscaler's users read this message.
            raise StepError(Step.UNREACHABLE, f"invalid response from {server} (status {status})") from None


def _declarations(entries: list[Mapping[str, Any]]) -> list[Declaration]:
    return [Declaration(entry["target"], entry["type"]) for entry in entries]


def _values_by_time(data: Mapping[str, Any]) -> dict[int, float]:
    values = {}
    for row in data["result"]:
        for at, text in row["values"]:
            if abs(float(text)) < MAX_VALUE:
                values[round(at)] = float(text)
    return values


def _series(data: Mapping[str, Any]) -> list[Series]:
    kind = data["resultType"]
    if kind not in ("scalar", "vector"):
        raise StepError(Step.QUERY_FAILED, f"the query returns a {kind}: it must return a scalar or an instant vector")
    rows = [{"metric": {}, "value": data["result"]}] if kind == "scalar" else data["result"]
    series = []
    for row in rows:
        if "histogram" in row:
            raise StepError(Step.QUERY_FAILED, "the query returns a histogram: use histogram_quantile()")
        at, text = row["value"]
        series.append(Series(row["metric"], float(text), dt.datetime.fromtimestamp(at, dt.UTC)))
    return series

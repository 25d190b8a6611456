"""Runs the query that an autoscaler carries.

PromQL cannot tell an idle application from a mistyped name or a failed scrape: `… or vector(0)` gives 0 for all three.
So a result without load is believed only if each metric that the query reads is exported or declared, and none of its
targets is down. An empty result counts as 0 if the query reads nothing but unused counters.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from control.autoscale.prometheus import idleness, promql, proxies
from control.autoscale.prometheus.lookup import Scope, series_names, why_absent
from control.autoscale.prometheus.server import Series, Server
from control.autoscale.steps import Step, StepError
from control.promql.confinement import confine
from control.promql.literals import QueryError
from steersman_common.network.proxymetrics import REQUESTS_METRIC

MAX_SERIES: Final = 5000  # of a result for pods, which may include the other pods of the namespace
TIMEOUT_S: Final = 3  # after which Prometheus abandons the query; a round of all autoscalers waits this long


class OwnQuery:
    """An autoscaler's query, restricted to its namespace. Creating and running it raise StepError."""

    def __init__(self, server: Server, namespace: str, query: str) -> None:
        self._server = server
        self._namespace = namespace
        try:
            self._query = confine(query, namespace)
        except QueryError as error:  # an older member has stored it unchecked
            raise StepError(Step.QUERY_FAILED, f"the query {error}") from None

    async def total(self) -> Series:
        """Return the query's only series. A sum of several would be wrong for a quantile, a ratio or a maximum."""
        result = await self._run(limit=1, remedy="aggregate them, as with sum() or max()")
        if not any(series.is_usable and series.millis > 0 for series in result):
            unused = await self._check_sources(Scope.of_namespace(self._namespace))
            if unused and not result:
                return Series({}, 0, unused[0].at)
        return _usable(result)[0]

    async def by_pod(self, pods: Sequence[str]) -> dict[str, Series]:
        """Return the series of each pod that has one."""
        scope = Scope(self._namespace, "the selected pods", "pod", pods, is_total=False)
        remedy = "aggregate them, as with sum by (pod) (…)"
        result = await self._run(limit=MAX_SERIES, remedy=remedy)
        if result and not any("pod" in series.labels for series in result):
            raise StepError(
                Step.QUERY_FAILED, "the query of a Pods metric must keep the label pod: use sum by (pod) (…)"
            )
        result = scope.narrow(result)
        by_pod = {series.labels["pod"]: series for series in result}
        if len(by_pod) < len(result):
            raise StepError(Step.QUERY_FAILED, f"the query returns several series for one pod: {remedy}")
        if len(by_pod) < len(pods) or not all(series.is_usable and series.millis > 0 for series in result):
            up = scope.narrow(await self._server.query(scope.select(promql.named("up"))))
            for pod in await self._unused_by_pod(up) - by_pod.keys():
                by_pod[pod] = Series({"pod": pod}, 0, up[0].at)
            for target in up:
                if not target.value:
                    by_pod.pop(target.labels["pod"], None)
            if not any(series.is_usable and series.millis > 0 for series in by_pod.values()):
                await self._check_sources(scope)
        return {series.labels["pod"]: series for series in _usable(by_pod.values())}

    async def _run(self, *, limit: int, remedy: str) -> list[Series]:
        result = await self._server.unfiltered(f"topk({limit + 1}, {self._query.text})", TIMEOUT_S)
        if len(result) > limit:
            raise StepError(Step.QUERY_FAILED, f"the query returns more than {limit} series: {remedy}")
        return result

    async def _check_sources(self, scope: Scope) -> list[Series]:
        """Require that all metrics of the query are known. If all are unused counters, return their targets."""
        server, namespace = self._server, self._namespace
        up = await server.query(promql.series_in(namespace, promql.named("up")))
        unused: list[Series] = []
        has_series = False
        for name, selector in self._query.selectors:
            if scope.is_total:
                await idleness.require_no_failed_source(server, namespace, selector)
            if name == REQUESTS_METRIC:  # it starts at 0, so an Ingress without series does not exist
                if not (jobs := await server.query(f"0 * count by (job) ({selector})")):
                    raise proxies.absent("the query's selector")
                await proxies.check_zero(server, jobs)
                has_series = True
            elif await series_names(server, selector):
                has_series = True
            elif declaring := [t for t in await idleness.declaring(server, namespace, name, up) if t.value]:
                unused += declaring
            elif await series_names(server, promql.series_in(namespace, promql.named(name))):
                has_series = True  # only the labels match nothing, as for a queue that exists only while it has jobs
            else:
                raise await why_absent(server, scope, name, scope.narrow(up), as_series=True)
        return [] if has_series else unused

    async def _unused_by_pod(self, up: Sequence[Series]) -> set[str]:
        """Return the pods for which the query reads nothing but unused counters."""
        pods = {target.labels["pod"] for target in up} if self._query.selectors else set()
        for name, selector in self._query.selectors:
            declaring = await idleness.declaring(self._server, self._namespace, name, up) if pods else []
            pods &= {target.labels["pod"] for target in declaring}
            if pods:
                pods -= {
                    series.labels.get("pod") for series in await self._server.query(f"count by (pod) ({selector})")
                }
        return pods


def _usable(result: Collection[Series]) -> list[Series]:
    if not result:
        raise StepError(Step.EMPTY_QUERY, "the query returns no series")
    if usable := [series for series in result if series.is_usable]:
        return usable
    raise StepError(Step.EMPTY_QUERY, "the query returns NaN or an infinite value")

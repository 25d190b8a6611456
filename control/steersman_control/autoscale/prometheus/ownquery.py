"""Runs the query that an autoscaler carries.

PromQL cannot tell an idle application from a mistyped name or a failed scrape: `… or vector(0)` gives 0 for all three.
So a result without load is believed only if each metric that the query reads is exported or declared, none of its
targets is down, and each rate has two samples. An empty result counts as 0 if the query reads nothing but unused counters.
A result with load has the gaps of the metrics that it reads.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final

from steersman_common.network.proxymetrics import REQUESTS_METRIC
from steersman_control.autoscale import gaps
from steersman_control.autoscale.prometheus import idleness, promql
from steersman_control.autoscale.prometheus.lookup import Scope, series_names, why_absent
from steersman_control.autoscale.prometheus.scrapes import Scrapes, no_request_count
from steersman_control.autoscale.prometheus.server import Series, Server
from steersman_control.autoscale.steps import Gap, PartialValueError, Step, StepError
from steersman_control.promql.confinement import Source, confine
from steersman_control.promql.literals import QueryError

MAX_SERIES: Final = 5000  # of a result for pods, which may include the other pods of the namespace
TIMEOUT_S: Final = 3  # after which Prometheus abandons the query; a round of all autoscalers waits this long


class OwnQuery:
    """An autoscaler's query, restricted to its namespace. Creating and running it raise StepError."""

    def __init__(self, server: Server, scrapes: Scrapes, namespace: str, query: str) -> None:
        self._server = server
        self._scrapes = scrapes
        self._namespace = namespace
        try:
            self._query = confine(query, namespace)
        except QueryError as error:  # an older member has stored it unchecked
            raise StepError(Step.QUERY_FAILED, f"the query {error}") from None

    async def total(self) -> Series:
        """Return the query's only series. A sum of several would be wrong for a quantile, a ratio or a maximum."""
        result = await self._run(limit=1, remedy="aggregate them, as with sum() or max()")
        gap = await self._gap(self._query.sources)
        if not any(series.is_usable and series.millis > 0 for series in result):
            unused = await self._check_sources(Scope.of_namespace(self._namespace))
            if unused and not result:
                return Series({}, 0, unused[0].at, gap)
        if gap and not any(series.is_usable for series in result):
            raise StepError(*gap)
        return replace(_usable(result)[0], gap=gap)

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
        # A pod without a value counts as missing. The proxies' requests belong to no pod.
        gap = await self._gap([source for source in self._query.sources if source.name == REQUESTS_METRIC])
        return {series.labels["pod"]: replace(series, gap=gap) for series in _usable(by_pod.values())}

    async def _gap(self, sources: Sequence[Source]) -> Gap | None:
        found = [
            await self._scrapes.gap(selector, rate_range=rate_range, of_proxies=name == REQUESTS_METRIC)
            for name, selector, _, rate_range in sources
        ]
        return gaps.most_serious(found)

    async def _run(self, *, limit: int, remedy: str) -> list[Series]:
        result = await self._server.unfiltered(f"topk({limit + 1}, {self._query.text})", TIMEOUT_S)
        if len(result) > limit:
            raise StepError(Step.QUERY_FAILED, f"the query returns more than {limit} series: {remedy}")
        return result

    async def _check_sources(self, scope: Scope) -> list[Series]:
        """Require that all metrics of the query are known. If all are unused counters, return their targets."""
        unused = [await self._check_source(source, scope) for source in self._query.sources]
        return unused[0] if unused and all(unused) else []

    async def _check_source(self, source: Source, scope: Scope) -> list[Series]:
        """Require that a metric is known. If it is an unused counter, return the targets that declare it."""
        server, namespace = self._server, self._namespace
        if source.rate_range:
            has_rate = f"count_over_time({source.selector}[{source.rate_range}]) > 1"
            if await series_names(server, f"{source.selector} unless {has_rate}"):
                raise StepError(
                    Step.NO_VALUE, f"the rate of {source.name} needs two scrapes within {source.rate_range}"
                )
        if source.name == REQUESTS_METRIC:  # it starts at 0, so an Ingress without series does not exist
            if not await series_names(server, source.selector):
                raise no_request_count("the query's selector")
            return []
        if await series_names(server, source.selector):
            return []
        up = await server.query(self._select("up", source.targets))
        if source.targets:
            scope = replace(scope, subject=f"the targets with {source.targets.removeprefix(',')}")
            if scope.is_total and (gap := self._scrapes.gap_among(up)):
                is_idle = await idleness.declaring(server, namespace, source.name, [t for t in up if t.value])
                raise PartialValueError(gap, 0) if is_idle else StepError(*gap)
        if declaring := await idleness.declaring(server, namespace, source.name, [t for t in up if t.value]):
            return declaring
        # Only the labels may match nothing, as for a queue that exists only while it has jobs. If the metric comes from
        # outside the namespace, like kube_pod_info, its label `pod` names no target.
        from_outside = f"{self._select(source.name)} unless on (job, instance) {self._select('up')}"
        if await series_names(server, f"{self._select(source.name, source.targets)} or {from_outside}"):
            return []
        raise await why_absent(server, self._scrapes, scope, source.name, scope.narrow(up), as_series=True)

    def _select(self, name: str, matchers: str = "") -> str:
        return promql.series_in(self._namespace, promql.named(name), matchers)

    async def _unused_by_pod(self, up: Sequence[Series]) -> set[str]:
        """Return the pods for which the query reads nothing but unused counters."""
        pods = {target.labels["pod"] for target in up} if self._query.sources else set()
        for name, selector, *_ in self._query.sources:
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

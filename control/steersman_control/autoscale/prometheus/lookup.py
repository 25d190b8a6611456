"""Finds a metric in Prometheus by its name alone, among the series of one namespace.

A lookup asks for the namespace's scrape targets, for the series that can provide the metric (`names`), and then for
their values, which `duplicates` reduces to one copy. `idleness` adds the unused counters. If there is no value, it
finds out which step failed.

Every query selects by `promql.series_in`, so neither values nor names come from another namespace. The label
`namespace` is Prometheus' own: it renames a label of that name in a pod's output to `exported_namespace`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import Final

from steersman.selectors import Selector
from steersman_common.network.proxymetrics import REQUESTS_METRIC
from steersman_common.text.prefixes import common_prefix
from steersman_control.autoscale.prometheus import duplicates, idleness, names, promql
from steersman_control.autoscale.prometheus.duplicates import Targets
from steersman_control.autoscale.prometheus.names import Reading
from steersman_control.autoscale.prometheus.scrapes import Scrapes, no_request_count
from steersman_control.autoscale.prometheus.server import Series, Server
from steersman_control.autoscale.steps import PartialValueError, Step, StepError

# A rate is taken from the last two samples, so that pods follow a load at once, and a new pod's rate is not diluted.
# This range only has to hold two samples at any usual scrape interval.
RATE_RANGE: Final = "5m"
MAX_PATTERN_LENGTH: Final = 4000  # characters; some servers refuse a query of more than 16 KiB


@dataclass(frozen=True, slots=True)
class Scope:
    """The series in which to look for a metric.

    Attributes:
        subject: names the scope in messages, such as "these pods".
        label, values: the series have one of these values in this label. Without a label, all series count.
        is_total: whether the targets' values are added up, so that the result does not show a missing one.
    """

    namespace: str
    subject: str
    label: str = ""
    values: Sequence[str] = ()
    is_total: bool = True

    @classmethod
    def of_namespace(cls, namespace: str) -> Scope:
        return cls(namespace, f"namespace {namespace}")

    @property
    def is_scraped_itself(self) -> bool:
        """Whether the scope has targets of its own. The series of other objects than pods come from any exporter."""
        return self.label in ("", "pod")

    def select(self, *terms: str) -> str:
        """Return the PromQL selector of the scope's series that also match `terms`.

        Many values are selected by their common prefix, so pass the result to `narrow`.
        """
        if not self.label:
            return promql.series_in(self.namespace, *terms)
        pattern = promql.any_of(self.values)
        if len(pattern) > MAX_PATTERN_LENGTH:
            prefix = common_prefix(self.values)
            pattern = promql.any_of([prefix]) + ".*"
        within = promql.matcher(self.label, "=~", pattern)
        # The second matcher keeps an empty list of values from matching the series that lack the label.
        return promql.series_in(self.namespace, within, promql.matcher(self.label, "!=", ""), *terms)

    def narrow(self, series: list[Series]) -> list[Series]:
        """Return the series that are in the scope."""
        values = set(self.values)
        return [entry for entry in series if not self.label or entry.labels.get(self.label) in values]


class Lookup:
    """Looks for one metric in one scope. Its methods raise StepError."""

    def __init__(self, server: Server, scrapes: Scrapes, scope: Scope, metric: str, labels: Selector | None) -> None:
        self._server = server
        self._scrapes = scrapes
        self._scope = scope
        self._metric = metric
        self._labels = labels

    async def series(self, *, itemized: bool = False) -> tuple[list[Series], Targets]:
        """Return the metric's series, of which there is at least one, and the targets that reveal their duplicates.

        Unless they are `itemized`, Prometheus adds up the series of each target, which keeps its response small.
        """
        selector = promql.matchers(self._labels)
        targets = await self._targets()
        reading = await self._reading() or await self._declared_reading(targets)
        if reading is None:
            raise await why_absent(self._server, self._scrapes, self._scope, self._metric, targets.up)
        selected = self._scope.select(promql.named(reading.series), selector)
        # A removed target has samples in the range for minutes, but no current value.
        query = f"(irate({selected}[{RATE_RANGE}]) and {selected})" if reading.is_rate else selected
        query += " > -Inf < +Inf"  # one NaN would make a whole sum NaN
        is_cadvisor = reading.series.startswith("container_")
        if not itemized:
            grouping = targets.labels() | {self._scope.label or "namespace"}
            if is_cadvisor:
                grouping.add("container")
            query = f"sum by ({','.join(sorted(grouping))}) ({query})"
        series = self._scope.narrow(await self._server.query(query))
        if reading.is_rate and not (series and self._scope.is_total):
            series += await self._unused(reading, selected, targets, series)
        if not series:
            raise await self._why_empty(reading, selected)
        if self._scope.is_total:
            series = await self._with_gap(series, reading, selected)
        return duplicates.without_pod_totals(series) if is_cadvisor else series, targets

    async def _with_gap(self, series: list[Series], reading: Reading, selected: str) -> list[Series]:
        """Mark the series of a total that lacks a source. Without any load, nothing of that total is known."""
        rate_range = RATE_RANGE if reading.is_rate else ""
        gap = await self._scrapes.gap(selected, rate_range=rate_range, of_proxies=reading.series == REQUESTS_METRIC)
        if gap is None:
            return series
        if not any(entry.millis for entry in series):
            raise PartialValueError(gap, 0)
        return [replace(entry, gap=gap) for entry in series]

    async def _targets(self) -> Targets:
        scope = self._scope
        if scope.label == "pod":
            return Targets(scope.narrow(await self._server.query(scope.select(promql.named("up")))))
        return Targets(await self._server.query(promql.series_in(scope.namespace, promql.named("up"))))

    async def _reading(self) -> Reading | None:
        existing = await series_names(self._server, self._scope.select(_any_name(self._metric)))
        if self._metric in existing and self._metric.endswith(names.TOTAL) and await self._is_declared_gauge():
            return Reading(self._metric, is_rate=False)
        return names.choose(self._metric, existing)

    async def _is_declared_gauge(self) -> bool:
        declarations = await self._server.declarations(self._scope.namespace, self._metric)
        return {declared.type for declared in declarations} == {"gauge"}

    async def _declared_reading(self, targets: Targets) -> Reading | None:
        """Return the rate that a metric stands for, if its counter is declared and has no series yet."""
        for reading in names.readings(self._metric):
            if reading.is_rate and await self._declaring(reading, targets):
                return None if await self._is_declared_gauge() else reading
        return None

    async def _declaring(self, reading: Reading, targets: Targets) -> list[Series]:
        up = [target for target in targets.up if target.value]
        if not up or not self._scope.is_scraped_itself:
            return []
        return await idleness.declaring(self._server, self._scope.namespace, reading.series, up)

    async def _unused(self, reading: Reading, selected: str, targets: Targets, rates: list[Series]) -> list[Series]:
        """Return a rate of 0 for each target that declares the counter, and has none of the selected series."""
        if {targets.pod_of(rate) for rate in rates} >= {targets.pod_of(target) for target in targets.up}:
            return []
        declaring = await self._declaring(reading, targets)
        if not declaring or await self._has_unknown_label(reading):
            return []
        # A series that has just appeared has no rate yet, but it is in use.
        used = self._scope.narrow(await self._server.query(f"count by (pod) ({selected})"))
        if used and self._scope.is_total:
            return []
        busy = {targets.pod_of(entry) for entry in used}
        return [
            Series({name: value for name, value in target.labels.items() if name != "__name__"}, 0, target.at)
            for target in declaring
            if targets.pod_of(target) not in busy
        ]

    async def _has_unknown_label(self, reading: Reading) -> bool:
        """Return whether the selector requires a label that the counter's other series lack, so it is a mistake."""
        requirements = self._labels.requirements if self._labels else ()
        keys = [requirement.key for requirement in requirements if requirement.operator in ("=", "in", "exists")]
        name = promql.named(reading.series)
        if not keys or not await series_names(self._server, self._scope.select(name)):
            return False
        labelled = self._scope.select(name, *(promql.matcher(key, "!=", "") for key in keys))
        return not await series_names(self._server, labelled)

    async def _why_empty(self, reading: Reading, selected: str) -> StepError:
        """Explain why series that exist give no value."""
        if self._labels and not await series_names(self._server, selected):
            message = f"no series of {reading.series} for {self._scope.subject} matches the selector {self._labels}"
            return StepError(Step.NO_MATCH, message)
        if reading.is_rate:
            return StepError(Step.NO_VALUE, f"the rate of {reading.series} needs two scrapes that give a number")
        return StepError(Step.NO_VALUE, f"the value of {reading.series} is NaN or infinite")


def _any_name(metric: str) -> str:
    """Return the matcher for the series that may provide a metric."""
    return promql.matcher("__name__", "=~", promql.any_of(names.relevant(metric)))


async def series_names(server: Server, query: str) -> Collection[str]:
    """Return the names of the current series in a query's result. Raises StepError."""
    return {series.labels["__name__"] for series in await server.query(f"count by (__name__) ({query})")}


async def why_absent(
    server: Server, scrapes: Scrapes, scope: Scope, metric: str, up: Sequence[Series], *, as_series: bool = False
) -> StepError:
    """Explain why a scope with the targets `up` lacks a metric or, with `as_series`, the series of that name."""
    existing = await series_names(server, scope.select())
    all_targets = promql.series_in(scope.namespace, promql.named("up"))
    scraped = await series_names(server, f"{scope.select()} and on (job, instance) {all_targets}")
    nearest = await asyncio.to_thread(names.nearest, metric, existing, scraped, as_series=as_series)
    hint = f"; the nearest names are {', '.join(nearest)}" if nearest else ""
    if metric in existing and not as_series:
        return StepError(Step.NO_SUCH_NAME, f"{metric} only ever grows, so use its rate{hint}")
    if REQUESTS_METRIC in names.relevant(metric):
        return no_request_count(scope.subject)
    up = scrapes.expected(up)
    gap = scrapes.gap_among(up)
    if scope.is_scraped_itself and not up:
        needs = 'pods need prometheus.io/scrape: "true" or a ServiceMonitor, and the series labels namespace and pod'
        return StepError(Step.NOT_SCRAPED, f"Prometheus does not scrape {scope.subject} ({needs}){hint}")
    if gap and scope.is_scraped_itself and not any(target.value for target in up):
        return StepError(*gap)
    if scope.is_total and (lost := await scrapes.gap(scope.select(_any_name(metric)))):
        return StepError(*lost)
    if gap:
        hint += f"; {gap.message}"
    return StepError(Step.NO_SUCH_NAME, f"Prometheus has no metric {metric} for {scope.subject}{hint}")

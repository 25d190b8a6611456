"""Maps the metric names that autoscalers use to the names of Prometheus' series, and back. No I/O.

    series                                  metric
    NAME (a gauge)                          NAME
    NAME_total                              NAME_per_second and NAME, as a rate
    NAME_seconds_total                      also NAME, as in prometheus-adapter's default rules
    NAME_count, NAME_sum (of a histogram)   NAME_count_per_second, NAME_sum_per_second

A series that has exactly the requested name comes first. A cumulative series is not available under its own name: it
only grows, so an autoscaler would never scale down again.
"""

from __future__ import annotations

from collections.abc import Collection
from difflib import get_close_matches
from typing import Final, NamedTuple

PER_SECOND: Final = "_per_second"
TOTAL: Final = "_total"
# For each part of a histogram or summary, another part that shows it to be one. A gauge may end in _count too.
SIBLINGS: Final = {"_count": "_sum", "_sum": "_count", "_bucket": "_count"}
SIMILAR: Final = 0.6  # difflib's default cutoff
MAX_SUGGESTIONS: Final = 3
MAX_COMPARED_LENGTH: Final = 100  # characters; comparing two names takes quadratic time


class Reading(NamedTuple):
    """The name of a series, and whether a metric is its rate or its value."""

    series: str
    is_rate: bool


def readings(metric: str) -> list[Reading]:
    """Return the ways to read a metric, best first.

    >>> [reading.series for reading in readings("jobs_per_second")]
    ['jobs_per_second', 'jobs_total']
    """
    exact = Reading(metric, is_rate=False)
    stem = metric.removesuffix(PER_SECOND)
    if stem == metric:
        return [exact, Reading(stem + TOTAL, is_rate=True), Reading(f"{stem}_seconds{TOTAL}", is_rate=True)]
    if stem.endswith(("_count", "_sum")):
        return [exact, Reading(stem + TOTAL, is_rate=True), Reading(stem, is_rate=True)]
    return [exact, Reading(stem + TOTAL, is_rate=True)]


def relevant(metric: str) -> list[str]:
    """Return the series whose existence decides how a metric is read."""
    names = [reading.series for reading in readings(metric)]
    if sibling := _sibling(metric):
        names.append(sibling)
    return names


def choose(metric: str, existing: Collection[str]) -> Reading | None:
    """Return the best way to read a metric from the series that exist, if there is one."""
    for reading in readings(metric):
        if reading.series in existing and (reading.is_rate or not is_cumulative(reading.series, existing)):
            return reading
    return None


def is_cumulative(series: str, existing: Collection[str]) -> bool:
    """Return whether its name shows that a series only grows."""
    return series.endswith(TOTAL) or _sibling(series) in existing


def families(series: str) -> list[tuple[str, tuple[str, ...]]]:
    """Return the names and types under which a target may declare a cumulative series. OpenMetrics omits `_total`.

    >>> families("jobs_total")
    [('jobs_total', ('counter',)), ('jobs', ('counter',))]
    """
    declared: list[tuple[str, tuple[str, ...]]] = [(series, ("counter",))]
    if series.endswith(TOTAL) and not series.endswith(2 * TOTAL):
        declared.append((series.removesuffix(TOTAL), ("counter",)))
    elif series.endswith("_bucket"):
        declared.append((series.removesuffix("_bucket"), ("histogram",)))
    elif series.endswith(tuple(SIBLINGS)):
        declared.append((series.rpartition("_")[0], ("histogram", "summary")))
    return declared


def offered(existing: Collection[str], *, aliases: bool) -> set[str]:
    """Return the metrics that these series provide. With `aliases`, include the short names of rates."""
    metrics = set()
    for series in existing:
        if not is_cumulative(series, existing):
            metrics.add(series)
        elif not series.endswith("_bucket"):
            metrics.add(series.removesuffix(TOTAL) + PER_SECOND)
        if aliases and series.endswith(TOTAL):
            metrics.add(series.removesuffix(TOTAL))
    return metrics


def nearest(metric: str, existing: Collection[str], scraped: Collection[str], *, as_series: bool = False) -> list[str]:
    """Return the available metrics that resemble a name or, if none does, the applications' least different ones.

    `scraped` are the existing series that applications export. Hundreds of others describe every pod.
    With `as_series`, return the names of series, as a query needs them.
    """
    exported = {name for name in scraped if name != "up" and not name.startswith("scrape_")}
    for series, cutoff in ((exported, SIMILAR), (existing, SIMILAR), (exported, 0.0)):
        # Compare without the suffixes, which would make all rates resemble each other.
        by_stem = {_stem(name): name for name in sorted(series if as_series else offered(series, aliases=False))}
        if similar := get_close_matches(_stem(metric), by_stem, MAX_SUGGESTIONS, cutoff):
            return [by_stem[stem] for stem in similar]
    return []


def _stem(name: str) -> str:
    return name.removesuffix(PER_SECOND).removesuffix(TOTAL)[:MAX_COMPARED_LENGTH].lower()


def _sibling(series: str) -> str | None:
    for suffix, other in SIBLINGS.items():
        if series.endswith(suffix):
            return series.removesuffix(suffix) + other
    return None

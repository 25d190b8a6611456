"""Tells a metric that is 0 from one that is missing.

A counter with labels has no series until its first use, but most client libraries declare it at once, with a line
`# TYPE`. Prometheus keeps these declarations for each target. A target that is up and declares a counter without series
has counted nothing. A target that is down may have counted anything (`scrapes`).
"""

from __future__ import annotations

from collections.abc import Sequence

from steersman_control.autoscale.prometheus import names, promql
from steersman_control.autoscale.prometheus.server import Series, Server


def address(series: Series) -> tuple[str, str]:
    """Identify the target that a series comes from."""
    return series.labels.get("job", ""), series.labels.get("instance", "")


async def declaring(server: Server, namespace: str, series: str, up: Sequence[Series]) -> list[Series]:
    """Return those of the targets `up` that declare a series as a counter, or as part of a histogram or summary."""
    addresses: set[tuple[str, str]] = set()
    for family, types in names.families(series):
        declarations = [declared for declared in await server.declarations(namespace, family) if declared.type in types]
        if declarations:
            declared_by = {(entry.target.get("job", ""), entry.target.get("instance", "")) for entry in declarations}
            addresses |= declared_by - await _hiding(server, namespace, family, series)
    return [target for target in up if address(target) in addresses]


async def _hiding(server: Server, namespace: str, family: str, series: str) -> set[tuple[str, str]]:
    """Return the targets that may count without having the series: it has another name, or relabeling drops it."""

    def select(name: str) -> str:
        return promql.series_in(namespace, promql.named(name))

    parts = promql.any_of(family + suffix for suffix in ("", names.TOTAL, *names.SIBLINGS))
    relatives = promql.series_in(namespace, promql.matcher("__name__", "=~", parts))
    dropping = f"{select('scrape_samples_scraped')} > {select('scrape_samples_post_metric_relabeling')}"
    query = f"count by (job, instance) (({relatives} or {dropping}) unless on (job, instance) {select(series)})"
    return {address(target) for target in await server.query(query)}

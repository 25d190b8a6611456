"""/metrics/slis: whether each health check passes, and how often it did, as Kubernetes' components report it (KEP 3466).

The checks run on each request for the page.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from prometheus_client import generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from steersman_control.api.rest.health import Checks


class HealthMetrics:
    """Serves /metrics/slis for one member."""

    def __init__(self, checks: Checks) -> None:
        self._checks = {"healthz": checks.live, "livez": checks.live, "readyz": checks.ready}
        self._outcomes: Counter[tuple[str, str, str]] = Counter()

    async def page(self) -> bytes:
        """Run all checks and report the results."""
        passing = GaugeMetricFamily(
            "kubernetes_healthcheck", "Whether a health check passes (1) or not (0)", labels=("name", "type")
        )
        for kind, checks in self._checks.items():
            for name, check in checks.items():
                passes = await check() is None
                passing.add_metric((name, kind), passes)
                self._outcomes[name, kind, "success" if passes else "error"] += 1
        total = CounterMetricFamily(
            "kubernetes_healthchecks", "Health checks by outcome", labels=("name", "type", "status")
        )
        for labels, count in self._outcomes.items():
            total.add_metric(labels, count)
        return generate_latest(_Page((passing, total)))


class _Page(Collector):
    def __init__(self, families: Iterable[Metric]) -> None:
        self._families = families

    def collect(self) -> Iterable[Metric]:
        return self._families

"""The request rate of an Ingress during one hour, from Prometheus, for the dashboard's graph.

The nodes' proxies count the requests, so reading the rate sends none to the application. Every proxy has only its own
share. While Prometheus fails to scrape one of them, the rate is therefore unknown, also if its node is silent.
"""

from __future__ import annotations

import datetime as dt
from typing import Final, NamedTuple

from steersman_common.network.proxymetrics import REQUESTS_METRIC
from steersman_control.autoscale.prometheus import promql
from steersman_control.autoscale.prometheus.scrapes import REMEMBERED
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.promql import history

PERIOD_S: Final = 3600
STEP_S: Final = 30
RATE_RANGE: Final = "2m"  # holds two samples at Prometheus' default scrape interval; a longer one would flatten peaks


class Sample(NamedTuple):
    """The requests per second at a time, in seconds since 1970. The rate is None if it is unknown."""

    time: int
    rate: float | None


def rate_query(namespace: str, ingress: str) -> str:
    """Return the PromQL query for the requests per second of an Ingress."""
    counters = promql.series_in(namespace, promql.named(REQUESTS_METRIC), promql.matcher("ingress", "=", ingress))
    # A series that has ended still has samples in the range. Several jobs may scrape one proxy.
    by_proxy = f"max by (instance) (rate({counters}[{RATE_RANGE}]) and {counters})"
    failed_scrapes = f"up == 0 and on (job, instance) last_over_time({counters}[{REMEMBERED}])"
    return f"sum({by_proxy}) unless on () ({failed_scrapes})"


async def request_rates(prometheus: Prometheus, namespace: str, ingress: str, created: int, end: int) -> list[Sample]:
    """Return the samples of the hour before `end`, oldest first. Raises StepError.

    No count from before `created` is read, because an earlier Ingress of this name may have been someone else's.
    """
    times = sorted(range(end, max(created, end - PERIOD_S) - 1, -STEP_S))
    if not times:
        return []
    first_second = created + 1  # `created` is rounded down
    start = history.Start(
        dt.datetime.fromtimestamp(first_second, dt.UTC), dt.timedelta(seconds=times[0] - first_second)
    )
    query = history.cut(rate_query(namespace, ingress), namespace, start)
    rates = await prometheus.values_over_time(query, times[0], end, STEP_S)
    return [Sample(time, rates.get(time)) for time in times]

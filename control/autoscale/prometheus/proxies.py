"""Explains a missing request rate of an Ingress or route, and keeps a failed scrape from passing for an idle one.

Every node's proxy reports its own requests, and clients may all use one node. The proxies' targets are in no namespace,
so this module reads outside the autoscaler's. It reveals only that a scrape fails.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from control.autoscale.prometheus import promql
from control.autoscale.prometheus.server import Series, Server
from control.autoscale.steps import Step, StepError

# A node that has failed is left out: it may stay off for weeks.
FAILED_NODES: Final = 'kube_node_status_condition{condition="Ready",status="true"} == 0'


def absent(subject: str) -> StepError:
    """Return the error for a scope without a series."""
    return StepError(
        Step.PROXY_NOT_SCRAPED,
        f"Prometheus has no request count for {subject}: no proxy serves it, or none is scraped",
    )


async def check_zero(server: Server, series: Sequence[Series]) -> None:
    """Raise StepError if there seem to be no requests, but a proxy that may get them is not scraped."""
    if any(entry.value for entry in series):
        return
    jobs = promql.matcher("job", "=~", promql.any_of({entry.labels.get("job", "") for entry in series}))
    if await server.query(f'count({{__name__="up"{jobs}}} == 0 unless on (node) {FAILED_NODES})'):
        message = "Prometheus fails to scrape the proxy of a node, and the other proxies get no requests"
        raise StepError(Step.PROXY_NOT_SCRAPED, message)

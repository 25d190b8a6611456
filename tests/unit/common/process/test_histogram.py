"""The quick histogram shows what prometheus-client's does."""

from __future__ import annotations

import prometheus_client
from prometheus_client import CollectorRegistry, generate_latest

from steersman_common.process.histogram import Histogram


def test_it_is_shown_as_prometheus_clients_own() -> None:
    quick, usual = CollectorRegistry(), CollectorRegistry()
    ours = Histogram("took_seconds", "How long", buckets=(0.001, 1, 2.5), registry=quick)
    theirs = prometheus_client.Histogram("took_seconds", "How long", buckets=(0.001, 1, 2.5), registry=usual)
    for value in (0.001, 0.5, 1, 2, 3):
        ours.observe(value)
        theirs.observe(value)
    lines = [line for line in generate_latest(usual).decode().splitlines() if "_created" not in line]
    assert generate_latest(quick).decode().splitlines() == lines

"""The Prometheus metrics of a control plane member.

Process-wide metrics (gRPC calls, scheduler, controllers) use prometheus-client's default registry. Each member has its
own registry for Raft, the store and REST requests (`api/rest/metrics`), so that several members can run in one test
process. An observation costs about a microsecond.
"""

from __future__ import annotations

from prometheus_client import (
    PROCESS_COLLECTOR,
    REGISTRY,
    CollectorRegistry,
    Counter,
    Gauge,
    Histogram,
    ProcessCollector,
    generate_latest,
)

from steersman.clock import SystemClock

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
# Seconds: from a read out of memory (0.2 ms) to a write that waits for an election.
LATENCY_BUCKETS = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)

REQUESTS = Counter("steersman_api_requests", "Requests by interface, verb and outcome", ["interface", "verb", "code"])
LATENCY = Histogram(
    "steersman_api_request_duration_seconds",
    "Request latency in seconds",
    ["interface", "verb"],
    buckets=LATENCY_BUCKETS,
)
STREAMS = Gauge("steersman_api_streams", "Open streams", ["verb"])
FORWARDED = Counter("steersman_api_forwarded", "Requests forwarded to the leader, by outcome", ["verb", "code"])


class _ProcessCollector(ProcessCollector):
    """The `process_*` metrics.

    The library's collector reports none under systemd's `ProcSubset=pid`, which hides /proc/stat.
    """

    def _boot_time(self) -> float:
        clock = SystemClock()
        return clock.now().timestamp() - clock.uptime()


if not PROCESS_COLLECTOR.collect():
    _ProcessCollector()  # registers itself

_observers: dict[tuple[str, str, str], tuple[Counter, Histogram]] = {}  # looking labels up takes longer than counting


def observe(interface: str, verb: str, code: str, seconds: float) -> None:
    """Count one answered request."""
    observers = _observers.get((interface, verb, code))
    if observers is None:
        observers = REQUESTS.labels(interface, verb, code), LATENCY.labels(interface, verb)
        _observers[interface, verb, code] = observers
    observers[0].inc()
    observers[1].observe(seconds)


def exposition(member: CollectorRegistry) -> bytes:
    """Return all metrics in the Prometheus text format. This takes milliseconds, so call it off the event loop."""
    return generate_latest(REGISTRY) + generate_latest(member)

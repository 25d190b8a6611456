"""The apiserver_flowcontrol_* metrics, with the same names as in the Kubernetes API server."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector

from steersman_control.api.flowcontrol.levels import PriorityLevels, Tally

NAME: Final = "apiserver_flowcontrol_"
LABELS: Final = ("priority_level", "flow_schema")


class FlowMetrics(Collector):
    """A Prometheus collector, which may be called from any thread."""

    def __init__(self, levels: PriorityLevels, tallies: Mapping[tuple[str, str], Tally]) -> None:
        self._levels = levels
        self._tallies = tallies

    def collect(self) -> Iterator[Metric]:
        """Yield the current value of every series."""
        yield from self._of_levels()
        yield from self._of_schemas()

    def _of_levels(self) -> Iterator[Metric]:
        nominal, lower, upper, current = (
            GaugeMetricFamily(f"{NAME}{name}_limit_seats", description, labels=LABELS[:1])
            for name, description in (
                ("nominal", "Nominal number of seats of the priority level"),
                ("lower", "Seats that the priority level keeps after lending all it can"),
                ("upper", "Nominal seats plus all seats that the priority level may borrow"),
                ("current", "Nominal seats plus the seats that the priority level has borrowed or can borrow now"),
            )
        )
        levels = list(self._levels.by_name.values())
        total = sum(level.seats for level in levels)
        for level in levels:
            label = (level.name,)
            nominal.add_metric(label, level.seats)
            lower.add_metric(label, level.seats - level.lendable)
            upper.add_metric(label, total if math.isinf(level.borrowable) else level.seats + level.borrowable)
            current.add_metric(label, max(level.seats, level.executing) + self._levels.free(level))
        yield from (nominal, lower, upper, current)

    def _of_schemas(self) -> Iterator[Metric]:
        rejected = CounterMetricFamily(
            f"{NAME}rejected_requests", "Rejected requests, by reason", labels=(*LABELS, "reason")
        )
        dispatched = CounterMetricFamily(
            f"{NAME}dispatched_requests", "Requests dispatched for execution", labels=LABELS
        )
        waiting = GaugeMetricFamily(f"{NAME}current_inqueue_requests", "Requests waiting in a queue", labels=LABELS)
        executing = GaugeMetricFamily(f"{NAME}current_executing_requests", "Requests being executed", labels=LABELS)
        seats = GaugeMetricFamily(f"{NAME}current_executing_seats", "Seats in use, one per request", labels=LABELS)
        waited = HistogramMetricFamily(
            f"{NAME}request_wait_duration_seconds", "Time that requests waited in a queue", labels=(*LABELS, "execute")
        )
        executed = HistogramMetricFamily(
            f"{NAME}request_execution_seconds",
            "Request execution time. For watches, the time until the watch started",
            labels=(*LABELS, "type"),
        )
        for key, tally in list(self._tallies.items()):
            for reason, count in list(tally.rejected.items()):
                rejected.add_metric((*key, reason), count)
            dispatched.add_metric(key, tally.dispatched)
            waiting.add_metric(key, tally.waiting)
            executing.add_metric(key, tally.executing)
            seats.add_metric(key, tally.executing)
            never_queued = max(0, tally.dispatched - tally.waited.number)
            waited.add_metric((*key, "true"), tally.waited.buckets(never_queued), tally.waited.total)
            waited.add_metric((*key, "false"), tally.withdrawn.buckets(), tally.withdrawn.total)
            executed.add_metric((*key, "regular"), tally.executed.buckets(), tally.executed.total)
            executed.add_metric((*key, "watch"), tally.watched.buckets(), tally.watched.total)
        yield from (rejected, dispatched, waiting, executing, seats, waited, executed)

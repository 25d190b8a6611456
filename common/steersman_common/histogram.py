"""A histogram for hot paths: prometheus-client's takes six times as long, most of it for locks.

It shows the same series when it is scraped. Only one thread at a time may observe.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate

from prometheus_client import CollectorRegistry
from prometheus_client.core import HistogramMetricFamily, Metric
from prometheus_client.registry import Collector


def cumulative(bounds: Sequence[float], counts: Iterable[float]) -> list[tuple[str, float]]:
    """A histogram's buckets as Prometheus wants them: each with all that are below it. `counts` has one more, of what
    is above all bounds.

    >>> cumulative((0.5, 1.0), (3, 2, 1))
    [('0.5', 3), ('1.0', 5), ('+Inf', 6)]
    """
    return list(zip((*map(str, bounds), "+Inf"), accumulate(counts), strict=True))


class Counts:
    """What a histogram counts, without a name: for collectors that expose many of them under one name."""

    __slots__ = ("_bounds", "_counts", "total")

    def __init__(self, buckets: Sequence[float]) -> None:
        self._bounds = buckets
        self._counts = [0] * (len(buckets) + 1)  # the last one counts values above all bounds
        self.total = 0.0

    def add(self, value: float) -> None:
        """Count a value."""
        self._counts[bisect_left(self._bounds, value)] += 1
        self.total += value

    def buckets(self, at_once: int = 0) -> list[tuple[str, float]]:
        """As `cumulative`, with this many additional values of zero."""
        return cumulative(self._bounds, (self._counts[0] + at_once, *self._counts[1:]))

    @property
    def number(self) -> int:
        """How many values were counted."""
        return sum(self._counts)


class Histogram(Collector):
    """How many values were at most as large as each of `buckets`, which ascend."""

    def __init__(self, name: str, words: str, *, buckets: Sequence[float], registry: CollectorRegistry) -> None:
        self._name, self._words = name, words
        self._bounds = tuple(map(float, buckets))
        self._counts = [0] * (len(self._bounds) + 1)  # the last one counts values above all bounds
        self._sum = 0.0
        registry.register(self)

    def observe(self, value: float) -> None:
        """Count a value."""
        self._counts[bisect_left(self._bounds, value)] += 1
        self._sum += value

    def collect(self) -> Iterator[Metric]:
        """For prometheus-client."""
        buckets = cumulative(self._bounds, self._counts)
        yield HistogramMetricFamily(self._name, self._words, buckets=buckets, sum_value=self._sum)

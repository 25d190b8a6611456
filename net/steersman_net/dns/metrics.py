"""The DNS server's metrics. It sends them to the agent in Prometheus' text format, and the agent exports them.

The text is written here, because prometheus-client would be a sixth of the DNS server's memory.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from itertools import accumulate
from typing import Final

QUERIES: Final = "steersman_dns_queries_total"
SECONDS: Final = "steersman_dns_seconds"
FAMILIES: Final = {
    QUERIES: ("counter", "Number of DNS queries answered, by response code."),
    SECONDS: ("histogram", "Duration of DNS queries in seconds."),
}
BUCKETS: Final = (0.00005, 0.0001, 0.00025, 0.0005, 0.001, 0.005, 0.025, 0.1, 0.5, 2.0)
RCODES: Final = {0: "NOERROR", 1: "FORMERR", 2: "SERVFAIL", 3: "NXDOMAIN", 4: "NOTIMP", 5: "REFUSED"}


class QueryMetrics:
    """Counts queries by response code and by duration."""

    def __init__(self) -> None:
        self._queries = Counter[str]()
        self._durations = [0] * (len(BUCKETS) + 1)  # the last one counts durations above all bounds
        self._total_s = 0.0

    def count(self, rcode: int) -> None:
        self._queries[RCODES.get(rcode, "OTHER")] += 1

    def observe(self, seconds: float) -> None:
        self._durations[bisect_left(BUCKETS, seconds)] += 1
        self._total_s += seconds

    def text(self) -> str:
        buckets = zip((*BUCKETS, "+Inf"), accumulate(self._durations), strict=True)
        lines = (
            _header(QUERIES),
            *(f'{QUERIES}{{rcode="{rcode}"}} {count}' for rcode, count in self._queries.items()),
            _header(SECONDS),
            *(f'{SECONDS}_bucket{{le="{bound}"}} {count}' for bound, count in buckets),
            f"{SECONDS}_count {sum(self._durations)}",
            f"{SECONDS}_sum {self._total_s}",
        )
        return "\n".join(lines) + "\n"


def _header(name: str) -> str:
    kind, description = FAMILIES[name]
    return f"# HELP {name} {description}\n# TYPE {name} {kind}"


METRICS: Final = QueryMetrics()

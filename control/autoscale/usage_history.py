"""The resource usage of pods and nodes over the last hour: one sample a minute, in the leader's memory.

For graphs, which would otherwise begin when somebody opens them. A sample takes 24 bytes: 5,000 pods need 7 MB. No
decision depends on it, and a new leader starts empty.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

EVERY_S: Final = 55.0  # less than a minute, so that no sample is missed that comes a little early
MAX_SAMPLES: Final = 60
OLDEST_S: Final = MAX_SAMPLES * 60.0

Key = tuple[str, str]  # namespace and name of a pod; of a node the namespace is empty


class UsageSample(NamedTuple):
    """Seconds since 1970, billionths of a core, bytes."""

    at: float
    cpu_nano: int
    memory_bytes: int


class UsageHistory:
    """The recent usage samples of every pod and node."""

    def __init__(self) -> None:
        self._taken: dict[str, float] = {}  # node -> when its last sample was kept
        self._past: dict[Key, array[float]] = {}

    def take(self, node: str, at: float, used: Iterable[tuple[Key, int, int]]) -> None:
        """Record the CPU and memory that a node reports for itself and its pods; one sample a minute is kept."""
        if 0 <= at - self._taken.get(node, 0.0) < EVERY_S:
            return
        self._taken[node] = at
        for key, cpu_nano, memory_bytes in used:
            past = self._past.setdefault(key, array("d"))
            past.extend((at, cpu_nano, memory_bytes))
            if len(past) > 3 * MAX_SAMPLES:
                del past[:3]
        for key in [key for key, past in self._past.items() if at - past[-3] > OLDEST_S]:
            del self._past[key]

    def of(self, namespace: str, name: str) -> Iterator[UsageSample]:
        """Of a pod or a node, the oldest first."""
        past = self._past.get((namespace, name), ())
        for index in range(0, len(past), 3):
            yield UsageSample(past[index], int(past[index + 1]), int(past[index + 2]))

    def clear(self) -> None:
        """Forget everything."""
        self._taken.clear()
        self._past.clear()

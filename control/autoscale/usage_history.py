"""The resource usage of pods and nodes over the last hour: one sample a minute, in the leader's memory.

It lets graphs show the time before they were opened. A sample takes 24 bytes, so 5,000 pods need 7 MB. No decision
depends on this history, and a new leader starts without it.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

EVERY_S: Final = 55.0  # under a minute, so that a slightly early sample is not skipped
MAX_SAMPLES: Final = 60
OLDEST_S: Final = MAX_SAMPLES * 60.0

Key = tuple[str, str]  # namespace and name; a node has an empty namespace


class UsageSample(NamedTuple):
    """Usage at a Unix time."""

    at: float
    cpu_nano: int
    memory_bytes: int


class UsageHistory:
    """The recent usage samples of every pod and node."""

    def __init__(self) -> None:
        self._last_sampled: dict[str, float] = {}  # node -> when its last sample was kept
        self._samples: dict[Key, array[float]] = {}

    def take(self, node: str, at: float, used: Iterable[tuple[Key, int, int]]) -> None:
        """Record the CPU and memory that a node reports for itself and its pods; one sample a minute is kept."""
        if 0 <= at - self._last_sampled.get(node, 0.0) < EVERY_S:
            return
        self._last_sampled[node] = at
        for key, cpu_nano, memory_bytes in used:
            values = self._samples.setdefault(key, array("d"))
            values.extend((at, cpu_nano, memory_bytes))
            if len(values) > 3 * MAX_SAMPLES:
                del values[:3]
        for key in [key for key, values in self._samples.items() if at - values[-3] > OLDEST_S]:
            del self._samples[key]
            if not key[0]:
                self._last_sampled.pop(key[1], None)

    def of(self, namespace: str, name: str) -> Iterator[UsageSample]:
        """Yield the samples of a pod or a node, oldest first."""
        values = self._samples.get((namespace, name), ())
        for index in range(0, len(values), 3):
            yield UsageSample(values[index], int(values[index + 1]), int(values[index + 2]))

    def clear(self) -> None:
        """Forget everything."""
        self._last_sampled.clear()
        self._samples.clear()

"""The resource usage of containers and nodes over the last hour, in the leader's memory, for graphs.

Each half minute keeps its highest sample, so a spike that an agent measured is never dropped. A deleted pod stays for
the hour, so a workload's graph continues across rollouts. No decision depends on this history, and a new leader starts
without it.
"""

from __future__ import annotations

from array import array
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final, NamedTuple

STEP_S: Final = 30
MAX_STEPS: Final = 120  # an hour, in 1 KB for each container
MAX_SERIES: Final = 20_000  # containers and nodes; beyond it, the least recently measured are dropped
_MISSING: Final = -1.0

Key = tuple[str, str]  # a pod's namespace and UID, or "" and a node's name
Owners = Callable[[str, str], tuple[str, ...]]  # by a pod's namespace and name: the UIDs of its controllers


class UsageSample(NamedTuple):
    """The highest usage in the step that begins at a Unix time."""

    at: int
    cpu_nano: int
    memory_bytes: int


class Series:
    """The CPU and memory of one container or node, in consecutive steps."""

    __slots__ = ("_last_step", "_values")

    def __init__(self) -> None:
        self._last_step = 0
        self._values = array("f")  # CPU and memory alternate: two values per step

    def add(self, step: int, cpu_nano: int, memory_bytes: int) -> None:
        values, advance = self._values, step - self._last_step
        if not values or not -1 <= advance < MAX_STEPS:  # the clock has jumped, or all values have expired
            values[:] = array("f", (cpu_nano, memory_bytes))
        elif advance <= 0:  # a resent report can fall into the previous step
            values[-2], values[-1] = max(values[-2], cpu_nano), max(values[-1], memory_bytes)
            return
        else:
            values.extend((*(_MISSING, _MISSING) * (advance - 1), cpu_nano, memory_bytes))
            del values[: -2 * MAX_STEPS]
        self._last_step = step

    def __iter__(self) -> Iterator[UsageSample]:
        values = self._values
        first_step = self._last_step - len(values) // 2 + 1
        for step, (cpu, memory) in enumerate(zip(values[::2], values[1::2], strict=True), first_step):
            if cpu != _MISSING:
                yield UsageSample(step * STEP_S, int(cpu), int(memory))


@dataclass(slots=True)
class Record:
    """The history of a pod's containers. A node has one series, named ""."""

    name: str
    owners: tuple[str, ...]
    last_step: int = 0
    series: dict[str, Series] = field(default_factory=dict)


class UsageHistory:
    """The recent usage of every pod and node."""

    def __init__(self, owners: Owners) -> None:
        self._owners = owners
        self._records: OrderedDict[Key, Record] = OrderedDict()  # the least recently measured first
        self._series_count = 0

    def add(self, key: Key, name: str, at: float, containers: Iterable[tuple[str, int, int]]) -> None:
        """Record the name, nanocores and bytes of each container of a pod."""
        record = self._records.get(key)
        if record is None:
            record = self._records[key] = Record(name, self._owners(key[0], name) if key[0] else ())
        self._records.move_to_end(key)
        record.last_step = step = int(at // STEP_S)
        for container, cpu_nano, memory_bytes in containers:
            if container not in record.series:
                record.series[container] = Series()
                self._series_count += 1
            record.series[container].add(step, cpu_nano, memory_bytes)
        # Evict the least recently measured records while they are expired or there are too many series.
        while self._records and (
            self._series_count > MAX_SERIES or abs(step - next(iter(self._records.values())).last_step) >= MAX_STEPS
        ):
            self._series_count -= len(self._records.popitem(last=False)[1].series)

    def totals(self, key: Key) -> list[UsageSample]:
        """Return the usage of a whole pod or node: one sample a minute, oldest first."""
        totals: dict[int, UsageSample] = {}
        if key in self._records:
            for series in self._records[key].series.values():
                for at, cpu_nano, memory_bytes in series:
                    total = totals.get(at, UsageSample(at, 0, 0))
                    totals[at] = UsageSample(at, total.cpu_nano + cpu_nano, total.memory_bytes + memory_bytes)
        return list({at // 60: totals[at] for at in sorted(totals)}.values())[-60:]

    def pods_of(self, namespace: str, uid: str) -> list[Record]:
        """Return the pod with this UID, or the pods of the workload with this UID.

        The most recently measured pod comes last.
        """
        return [
            record
            for key, record in self._records.items()
            if key[0] == namespace and (key[1] == uid or uid in record.owners)
        ]

    def clear(self) -> None:
        """Forget everything."""
        self._records.clear()
        self._series_count = 0

"""A controller's work queue, which decides which keys to reconcile and when.

The queue is FIFO, and holds each key at most once. If a key is added with several delays, the earliest time counts. The
back-off of a failed key doubles with each failure. The queue does no I/O: the runtime asks which keys are due, and how
long to wait.
"""

from __future__ import annotations

import heapq
from collections import OrderedDict
from collections.abc import Callable, Hashable
from typing import Generic, TypeVar

from steersman.clock import Clock

Key = TypeVar("Key", bound=Hashable)

BACKOFF_FIRST_S = 0.005  # conflicts clear up at once
BACKOFF_MAX_S = 60.0  # a refused object is retried about once a minute: quota may have been raised meanwhile


class WorkQueue(Generic[Key]):
    """Keys to reconcile. Each has a cause, which is the revision of the latest change that enqueued it.

    `on_add` is called when a key becomes ready, and `on_take` gets the seconds for which a key was ready.
    """

    def __init__(
        self,
        clock: Clock,
        on_add: Callable[[], None] = lambda: None,
        on_take: Callable[[float], None] = lambda _seconds: None,
    ) -> None:
        self._clock = clock
        self._on_add = on_add
        self._on_take = on_take
        self._ready_since: dict[Key, float] = {}
        self._ready = OrderedDict[Key, int]()
        self._later: dict[Key, float] = {}
        self._heap: list[tuple[float, int, Key]] = []
        self._causes: dict[Key, int] = {}
        self._failures: dict[Key, int] = {}
        self._sequence = 0

    def __len__(self) -> int:
        """Return the number of ready keys, without the delayed keys."""
        return len(self._ready)

    def add(self, key: Key, cause: int = 0) -> None:
        """Enqueue `key` because of the change at revision `cause`."""
        if key not in self._ready:
            self._ready_since[key] = self._clock.monotonic()
            self._on_add()
        self._ready[key] = max(self._ready.get(key, 0), cause)

    def add_after(self, key: Key, seconds: float, cause: int = 0) -> None:
        """Enqueue `key` after a delay, unless it is already scheduled for an earlier time."""
        due = self._clock.monotonic() + max(seconds, 0.0)
        if cause:
            self._causes[key] = max(self._causes.get(key, 0), cause)
        if key in self._later and self._later[key] <= due:
            return
        self._later[key] = due
        self._sequence += 1
        heapq.heappush(self._heap, (due, self._sequence, key))

    def end_delays(self) -> None:
        """Make every delayed key ready. After a clock jump, the delays that were computed from the time are wrong."""
        for key in self._later:
            self.add(key, self._causes.pop(key, 0))
        self._later.clear()
        self._heap.clear()

    def retry(self, key: Key, cause: int = 0) -> float:
        """Enqueue `key` after its back-off, and return the delay in seconds."""
        failures = self._failures.get(key, 0)
        self._failures[key] = failures + 1
        delay = min(BACKOFF_FIRST_S * 2.0 ** min(failures, 32), BACKOFF_MAX_S)
        self.add_after(key, delay, cause)
        return delay

    def forget(self, key: Key) -> None:
        """Reset the key's back-off after a success."""
        self._failures.pop(key, None)

    def take(self, limit: int) -> list[tuple[Key, int]]:
        """Remove and return up to `limit` due keys, each with its cause."""
        now = self._clock.monotonic()
        while self._heap and self._heap[0][0] <= now:
            due, _, key = heapq.heappop(self._heap)
            if self._later.get(key) == due:
                del self._later[key]
                self.add(key, self._causes.pop(key, 0))
        taken = [self._ready.popitem(last=False) for _ in range(min(limit, len(self._ready)))]
        for key, _ in taken:
            self._on_take(max(0.0, now - self._ready_since.pop(key)))
        return taken

    def next_delay(self) -> float | None:
        """Return the seconds until the next key is due, or None if the queue is empty."""
        if self._ready:
            return 0.0
        while self._heap and self._later.get(self._heap[0][2]) != self._heap[0][0]:
            heapq.heappop(self._heap)  # replaced by an earlier time
        return max(self._heap[0][0] - self._clock.monotonic(), 0.0) if self._heap else None

"""The scheduling queue: active pods, pods in back-off, and unschedulable pods.

An unschedulable pod waits for an event in the `requeue_on` of a filter that rejected it, or for at most five minutes.
Pods are ordered by priority, and then by arrival. Source of the design: Kubernetes' scheduling queue (KEP-4247).
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from steersman.clock import Clock
from steersman_control.scheduler.plugin import ClusterEvent, Filter
from steersman_control.scheduler.pod import PodInfo

BACKOFF_FIRST_S = 1.0  # Kubernetes' figures
BACKOFF_MAX_S = 10.0
UNSCHEDULABLE_MAX_S = 300.0  # a safety net in case an event is missed


@dataclass(slots=True)
class QueuedPod:
    """A pod in the queue. `since` is its arrival and `until` the end of its back-off, in monotonic seconds."""

    pod: PodInfo
    since: float
    attempts: int = 0
    until: float = 0.0
    plugins: frozenset[str] = frozenset()
    number: int = 0  # arrival order


class SchedulingQueue:
    """Pods without a node, by uid.

    Args:
        filters: the scheduler's filters. They determine which events requeue which pods.
    """

    def __init__(self, clock: Clock, filters: Iterable[Filter]) -> None:
        self._clock = clock
        self._requeue_on: Mapping[str, ClusterEvent] = {rule.name: rule.requeue_on for rule in filters}
        self._waiting: dict[str, QueuedPod] = {}
        self._active: set[str] = set()
        self._order: list[tuple[int, int, str]] = []  # a heap of the active pods, which may contain stale entries
        # Rejecting filters -> pod UID -> time of rejection, oldest first. An event requeues whole groups.
        self._unschedulable: dict[frozenset[str], dict[str, float]] = {}
        self._backoff: list[tuple[float, str]] = []
        self._arrivals = 0

    def __contains__(self, uid: str) -> bool:
        return uid in self._waiting

    def lengths(self) -> dict[str, int]:
        """How many pods are active, backing off, unschedulable."""
        parked = sum(map(len, self._unschedulable.values()))
        active = len(self._active)
        return {"active": active, "backoff": len(self._waiting) - active - parked, "unschedulable": parked}

    def add(self, pod: PodInfo) -> None:
        """Add or update a pod, and activate it without back-off."""
        queued = self._waiting.get(pod.uid)
        if queued is None:
            self._arrivals += 1
            self._waiting[pod.uid] = QueuedPod(pod, self._clock.monotonic(), number=self._arrivals)
        else:
            queued.pod = pod
        self.wake(pod.uid)

    def refresh(self, pod: PodInfo) -> None:
        """Update a pod without activating it, after a change that does not affect scheduling."""
        queued = self._waiting.get(pod.uid)
        if queued is not None:
            queued.pod = pod

    def wake(self, uid: str) -> None:
        """Activate a pod without back-off."""
        queued = self._waiting.get(uid)
        if queued is None:
            return
        self._leave_unschedulable(queued)
        if uid not in self._active:
            self._active.add(uid)
            heapq.heappush(self._order, (-queued.pod.priority, queued.number, uid))

    def remove(self, uid: str) -> None:
        """Remove a pod that was bound or deleted."""
        queued = self._waiting.pop(uid, None)
        if queued is not None:
            self._leave_unschedulable(queued)
            self._active.discard(uid)

    def pop(self, limit: int) -> list[QueuedPod]:
        """Take up to `limit` active pods, in order. The caller must pass each to `remove`, `refused` or `failed`."""
        now = self._clock.monotonic()
        while self._backoff and self._backoff[0][0] <= now:
            until, uid = heapq.heappop(self._backoff)
            queued = self._waiting.get(uid)
            if queued is not None and queued.until == until and uid not in self._unschedulable.get(queued.plugins, ()):
                self.wake(uid)
        batch: list[QueuedPod] = []
        while self._order and len(batch) < limit:
            _, _, uid = heapq.heappop(self._order)
            if uid in self._active:
                self._active.remove(uid)
                self._waiting[uid].attempts += 1
                batch.append(self._waiting[uid])
        return batch

    def refused(self, queued: QueuedPod, plugins: frozenset[str]) -> None:
        """Mark a pod as unschedulable until an event may change the result of one of `plugins`."""
        if self._waiting.get(queued.pod.uid) is not queued:
            return
        self._leave_unschedulable(queued)
        now = self._clock.monotonic()
        queued.plugins, queued.until = plugins, now + _backoff(queued.attempts)
        self._unschedulable.setdefault(plugins, {})[queued.pod.uid] = now

    def failed(self, queued: QueuedPod) -> None:
        """Retry a pod after a back-off, because its attempt or its binding failed."""
        if queued.pod.uid in self._waiting:
            queued.until = self._clock.monotonic() + _backoff(queued.attempts)
            self._after_backoff(queued)

    def requeue(self, event: ClusterEvent) -> int:
        """Requeue the unschedulable pods that an event may help, and return their number."""
        groups = (group for plugins, group in self._unschedulable.items() if self._concerns(plugins, event))
        return self._requeue([uid for group in groups for uid in group])

    def requeue_stale(self) -> int:
        """Requeue the pods that have been unschedulable for UNSCHEDULABLE_MAX_S."""
        now, groups = self._clock.monotonic(), self._unschedulable.values()
        return self._requeue(
            [uid for group in groups for uid, since in group.items() if since + UNSCHEDULABLE_MAX_S <= now]
        )

    def next_delay(self) -> float | None:
        """Return the seconds until the next pod is due, or None if no pod is waiting."""
        if self._active:
            return 0.0
        times = [next(iter(group.values())) + UNSCHEDULABLE_MAX_S for group in self._unschedulable.values()]
        if self._backoff:
            times.append(self._backoff[0][0])
        return max(min(times) - self._clock.monotonic(), 0.0) if times else None

    def _concerns(self, plugins: frozenset[str], event: ClusterEvent) -> bool:
        # any event may help if the filter is unknown, or if there were no nodes to filter
        everything = ~ClusterEvent(0)
        return any(event & self._requeue_on.get(name, everything) for name in plugins) or not plugins

    def _requeue(self, uids: list[str]) -> int:
        for uid in uids:
            self._after_backoff(self._waiting[uid])
        return len(uids)

    def _after_backoff(self, queued: QueuedPod) -> None:
        self._leave_unschedulable(queued)
        if queued.until <= self._clock.monotonic():
            self.wake(queued.pod.uid)
        else:
            heapq.heappush(self._backoff, (queued.until, queued.pod.uid))

    def _leave_unschedulable(self, queued: QueuedPod) -> None:
        group = self._unschedulable.get(queued.plugins)
        if group is not None:
            group.pop(queued.pod.uid, None)
            if not group:
                del self._unschedulable[queued.plugins]


def _backoff(attempts: int) -> float:
    return float(min(BACKOFF_FIRST_S * 2.0 ** min(max(attempts - 1, 0), 16), BACKOFF_MAX_S))

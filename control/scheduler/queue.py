"""The scheduling queue: active pods, pods in back-off, and unschedulable pods.

A refused pod waits until something happens that one of the filters that refused it names (`Filter.requeue_on`), or for
five minutes. Higher priority goes first, then the earlier arrival. Source of the scheme: Kubernetes' scheduling queue
(KEP-4247).
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from control.scheduler.plugin import ClusterEvent, Filter
from control.scheduler.pod import PodInfo
from steersman.clock import Clock

BACKOFF_FIRST_S = 1.0  # Kubernetes' figures
BACKOFF_MAX_S = 10.0
UNSCHEDULABLE_MAX_S = 300.0  # should a change be missed


@dataclass(slots=True)
class QueuedPod:
    """A pod in the queue. `since` is when it came, in monotonic seconds; `until` when its back-off ends."""

    pod: PodInfo
    since: float
    attempts: int = 0
    until: float = 0.0
    plugins: frozenset[str] = frozenset()
    number: int = 0  # in the order in which they came


class SchedulingQueue:
    """Pods without a node, by uid.

    Args:
        filters: of all profiles, to know which events concern which pods.
    """

    def __init__(self, clock: Clock, filters: Iterable[Filter]) -> None:
        self._clock = clock
        self._requeue_on: Mapping[str, ClusterEvent] = {rule.name: rule.requeue_on for rule in filters}
        self._waiting: dict[str, QueuedPod] = {}
        self._active: set[str] = set()
        self._order: list[tuple[int, int, str]] = []  # a heap of the active ones, and of some that were
        # Since when, by the filters that refused them: an event concerns all of a group or none. The oldest come first.
        self._unschedulable: dict[frozenset[str], dict[str, float]] = {}
        self._backoff: list[tuple[float, str]] = []
        self._came = 0

    def __contains__(self, uid: str) -> bool:
        return uid in self._waiting

    def lengths(self) -> dict[str, int]:
        """How many pods are active, backing off, unschedulable."""
        asleep = sum(map(len, self._unschedulable.values()))
        active = len(self._active)
        return {"active": active, "backoff": len(self._waiting) - active - asleep, "unschedulable": asleep}

    def add(self, pod: PodInfo) -> None:
        """A new pod, or new facts of one in the queue, which may now fit: it is looked at without back-off."""
        known = self._waiting.get(pod.uid)
        if known is None:
            self._came += 1
            self._waiting[pod.uid] = QueuedPod(pod, self._clock.monotonic(), number=self._came)
        else:
            known.pod = pod
        self.wake(pod.uid)

    def refresh(self, pod: PodInfo) -> None:
        """New facts that change nothing about where it fits."""
        known = self._waiting.get(pod.uid)
        if known is not None:
            known.pod = pod

    def wake(self, uid: str) -> None:
        """What a pod waited for is there: it is looked at without back-off."""
        one = self._waiting.get(uid)
        if one is None:
            return
        self._leave_unschedulable(one)
        if uid not in self._active:
            self._active.add(uid)
            heapq.heappush(self._order, (-one.pod.priority, one.number, uid))

    def remove(self, uid: str) -> None:
        """The pod is bound or gone."""
        one = self._waiting.pop(uid, None)
        if one is not None:
            self._leave_unschedulable(one)
            self._active.discard(uid)

    def pop(self, limit: int) -> list[QueuedPod]:
        """The pods to place now, the most important first. Each must be answered by `remove`, `refused` or `failed`."""
        now = self._clock.monotonic()
        while self._backoff and self._backoff[0][0] <= now:
            until, uid = heapq.heappop(self._backoff)
            one = self._waiting.get(uid)
            if one is not None and one.until == until and uid not in self._unschedulable.get(one.plugins, ()):
                self.wake(uid)
        taken: list[QueuedPod] = []
        while self._order and len(taken) < limit:
            _, _, uid = heapq.heappop(self._order)
            if uid in self._active:
                self._active.remove(uid)
                self._waiting[uid].attempts += 1
                taken.append(self._waiting[uid])
        return taken

    def refused(self, one: QueuedPod, plugins: frozenset[str]) -> None:
        """No node was found; sleep until one of these filters may change its mind."""
        if self._waiting.get(one.pod.uid) is not one:
            return
        self._leave_unschedulable(one)
        now = self._clock.monotonic()
        one.plugins, one.until = plugins, now + _backoff(one.attempts)
        self._unschedulable.setdefault(plugins, {})[one.pod.uid] = now

    def failed(self, one: QueuedPod) -> None:
        """The binding was refused or not answered: try again after a back-off."""
        if one.pod.uid in self._waiting:
            one.until = self._clock.monotonic() + _backoff(one.attempts)
            self._after_backoff(one)

    def requeue(self, event: ClusterEvent) -> int:
        """Something happened: look again at the pods that it may help; returns how many."""
        groups = (group for plugins, group in self._unschedulable.items() if self._concerns(plugins, event))
        return self._requeue([uid for group in groups for uid in group])

    def requeue_stale(self) -> int:
        """Look again at pods that nothing happened for within UNSCHEDULABLE_MAX_S."""
        now, groups = self._clock.monotonic(), self._unschedulable.values()
        return self._requeue(
            [uid for group in groups for uid, since in group.items() if since + UNSCHEDULABLE_MAX_S <= now]
        )

    def next_delay(self) -> float | None:
        """Seconds until a pod is due: 0.0 now, None never (unless something changes)."""
        if self._active:
            return 0.0
        times = [next(iter(group.values())) + UNSCHEDULABLE_MAX_S for group in self._unschedulable.values()]
        if self._backoff:
            times.append(self._backoff[0][0])
        return max(min(times) - self._clock.monotonic(), 0.0) if times else None

    def _concerns(self, plugins: frozenset[str], event: ClusterEvent) -> bool:
        everything = ~ClusterEvent(0)  # refused before any filter ran: there were no nodes
        return any(event & self._requeue_on.get(name, everything) for name in plugins) or not plugins

    def _requeue(self, uids: list[str]) -> int:
        for uid in uids:
            self._after_backoff(self._waiting[uid])
        return len(uids)

    def _after_backoff(self, one: QueuedPod) -> None:
        self._leave_unschedulable(one)
        if one.until <= self._clock.monotonic():
            self.wake(one.pod.uid)
        else:
            heapq.heappush(self._backoff, (one.until, one.pod.uid))

    def _leave_unschedulable(self, one: QueuedPod) -> None:
        group = self._unschedulable.get(one.plugins)
        if group is not None:
            group.pop(one.pod.uid, None)
            if not group:
                del self._unschedulable[one.plugins]


def _backoff(attempts: int) -> float:
    return float(min(BACKOFF_FIRST_S * 2.0 ** min(max(attempts - 1, 0), 16), BACKOFF_MAX_S))

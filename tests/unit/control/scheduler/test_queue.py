from __future__ import annotations

from typing import Any

import pytest

from steersman.clock import ManualClock
from steersman_control.scheduler import filters
from steersman_control.scheduler.plugin import ClusterEvent
from steersman_control.scheduler.queue import UNSCHEDULABLE_MAX_S, SchedulingQueue


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def queue(clock: ManualClock) -> SchedulingQueue:
    return SchedulingQueue(clock, filters.DEFAULT)


def names(taken: Any) -> list[str]:
    return [one.pod.name for one in taken]


def test_priority_first_then_who_came_first(queue: SchedulingQueue, clock: ManualClock, pod: Any) -> None:
    for name, priority in (("late-low", 0), ("important", 100), ("low", 0)):
        queue.add(pod(name, priority=priority))
        clock.advance(1)
    assert names(queue.pop(10)) == ["important", "late-low", "low"]
    assert queue.pop(10) == []


@pytest.mark.parametrize(
    ("plugin", "change", "woken"),
    [
        ("NodeResourcesFit", ClusterEvent.POD_REMOVED, True),
        ("NodeResourcesFit", ClusterEvent.NODE_LABELS, False),
        ("TaintToleration", ClusterEvent.NODE_TAINTS, True),
        ("TaintToleration", ClusterEvent.POD_REMOVED, False),
        ("NodeAffinity", ClusterEvent.NODE_ADDED, True),
        ("InterPodAffinity", ClusterEvent.POD_PLACED, True),
    ],
)
def test_only_a_change_that_may_help_wakes(
    queue: SchedulingQueue, clock: ManualClock, pod: Any, plugin: str, change: ClusterEvent, woken: bool
) -> None:
    queue.add(pod())
    (one,) = queue.pop(1)
    queue.refused(one, frozenset((plugin,)))
    clock.advance(20)
    assert queue.requeue(change) == int(woken)
    assert len(queue.pop(1)) == int(woken)


def test_a_pod_refused_without_nodes_wakes_for_the_first(queue: SchedulingQueue, clock: ManualClock, pod: Any) -> None:
    queue.add(pod())
    queue.refused(queue.pop(1)[0], frozenset())
    clock.advance(20)
    assert queue.requeue(ClusterEvent.NODE_ADDED) == 1


def test_a_woken_pod_waits_out_its_back_off(queue: SchedulingQueue, clock: ManualClock, pod: Any) -> None:
    queue.add(pod())
    waits = []
    for _ in range(6):
        (one,) = queue.pop(1)
        queue.refused(one, frozenset(("NodeResourcesFit",)))
        queue.requeue(ClusterEvent.POD_REMOVED)
        assert queue.pop(1) == []
        delay = queue.next_delay()
        assert delay is not None
        waits.append(delay)
        clock.advance(delay)
    assert waits == [1, 2, 4, 8, 10, 10]


def test_sleepers_are_looked_at_after_five_minutes(queue: SchedulingQueue, clock: ManualClock, pod: Any) -> None:
    queue.add(pod())
    queue.refused(queue.pop(1)[0], frozenset(("NodeResourcesFit",)))
    assert queue.next_delay() == UNSCHEDULABLE_MAX_S
    assert queue.lengths() == {"active": 0, "backoff": 0, "unschedulable": 1}
    clock.advance(UNSCHEDULABLE_MAX_S)
    assert queue.requeue_stale() == 1
    assert len(queue.pop(1)) == 1


def test_bound_pods_leave_and_failed_bindings_come_back(queue: SchedulingQueue, clock: ManualClock, pod: Any) -> None:
    queue.add(pod("a"))
    queue.add(pod("b"))
    one, other = queue.pop(2)
    queue.remove(one.pod.uid)
    queue.failed(one)
    queue.failed(other)
    clock.advance(1)
    assert names(queue.pop(2)) == ["b"]

"""How fast a number of pods may change (KEP-853)."""

from __future__ import annotations

import datetime as dt

import pytest
from hypothesis import given
from hypothesis import strategies as st

from steersman_control.autoscale.behaviour import (
    DEFAULT_DOWN,
    DEFAULT_UP,
    RateLimit,
    Recommendation,
    Rules,
    ScaleEvent,
    decide,
    still_counted,
    still_needed,
)

NOW = dt.datetime(2026, 3, 1, 12, tzinfo=dt.UTC)


def s(seconds: float) -> dt.timedelta:
    return dt.timedelta(seconds=seconds)


def recent(*pairs: tuple[int, int]) -> list[Recommendation]:
    return [Recommendation(NOW - s(ago), replicas) for ago, replicas in pairs]


def changed(*pairs: tuple[int, int]) -> list[ScaleEvent]:
    return [ScaleEvent(NOW - s(ago), pods) for ago, pods in pairs]


def rules(*policies: RateLimit, window: float = 0, select: str = "Max") -> Rules:
    return Rules(s(window), policies, select)  # type: ignore[arg-type]


def test_up_goes_at_once_and_at_most_doubles_or_adds_four() -> None:
    assert decide(1, 3, (1, 100), (), (), NOW).replicas == 3
    assert decide(1, 50, (1, 100), (), (), NOW).replicas == 5
    doubled = decide(10, 50, (1, 100), (), (), NOW)
    assert (doubled.replicas, doubled.limited[1]) == (20, "ScaleUpLimit")


def test_what_was_added_in_the_period_counts() -> None:
    assert decide(20, 50, (1, 100), (), changed((10, 10)), NOW).replicas == 20
    assert decide(20, 50, (1, 100), (), changed((16, 10)), NOW).replicas == 40


def test_down_waits_until_every_recommendation_of_five_minutes_is_lower() -> None:
    held = decide(10, 2, (1, 100), recent((290, 10), (100, 3)), (), NOW)
    assert (held.replicas, held.stable[0]) == (10, "ScaleDownStabilized")
    assert decide(10, 2, (1, 100), recent((310, 10), (100, 3)), (), NOW).replicas == 3


def test_up_can_be_steadied_too() -> None:
    slow = rules(*DEFAULT_UP.policies, window=60)
    held = decide(3, 6, (1, 100), recent((30, 4)), (), NOW, up=slow)
    assert (held.replicas, held.stable[0]) == (4, "ScaleUpStabilized")


@pytest.mark.parametrize(("select", "replicas"), [("Max", 60), ("Min", 76), ("Disabled", 80)])
def test_of_several_policies_one_is_selected(select: str, replicas: int) -> None:
    down = rules(RateLimit("Pods", 4, s(60)), RateLimit("Percent", 25, s(60)), select=select)
    assert decide(80, 10, (1, 100), (), (), NOW, down=down).replicas == replicas


def test_what_was_removed_in_the_period_counts() -> None:
    down = rules(RateLimit("Pods", 5, s(60)))
    assert decide(15, 1, (1, 100), (), changed((30, -5)), NOW, down=down).replicas == 15
    assert decide(15, 1, (1, 100), (), changed((30, -3)), NOW, down=down).replicas == 13
    assert decide(15, 1, (1, 100), (), changed((61, -5)), NOW, down=down).replicas == 10


@pytest.mark.parametrize(
    ("current", "wanted", "replicas", "reason"),
    [
        (4, 9, 6, "TooManyReplicas"),
        (4, 0, 2, "TooFewReplicas"),
        (4, 5, 5, "DesiredWithinRange"),
        (9, 9, 6, "TooManyReplicas"),
    ],
)
def test_bounds_come_last_and_say_so(current: int, wanted: int, replicas: int, reason: str) -> None:
    found = decide(current, wanted, (2, 6), (), (), NOW)
    assert (found.replicas, found.limited[1]) == (replicas, reason)


@given(
    st.integers(0, 200),
    st.integers(0, 200),
    st.integers(0, 20),
    st.integers(20, 100),
    st.lists(st.tuples(st.integers(0, 400), st.integers(0, 200)), max_size=5),
    st.lists(st.tuples(st.integers(0, 100), st.integers(-20, 20)), max_size=5),
)
def test_bounds_hold_and_the_past_that_is_dropped_was_of_no_use(
    current: int, wanted: int, low: int, high: int, history: list[tuple[int, int]], done: list[tuple[int, int]]
) -> None:
    recommendations, changes = recent(*history), changed(*done)
    found = decide(current, wanted, (low, high), recommendations, changes, NOW)
    assert low <= found.replicas <= high
    pruned = decide(
        current,
        wanted,
        (low, high),
        still_needed(recommendations, NOW, DEFAULT_UP, DEFAULT_DOWN),
        still_counted(changes, NOW),
        NOW,
    )
    assert pruned == found

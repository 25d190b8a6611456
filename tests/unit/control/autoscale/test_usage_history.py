"""The usage history keeps peaks and gaps, and is bounded."""

from __future__ import annotations

import pytest

from steersman_control.autoscale import usage_history
from steersman_control.autoscale.usage_history import MAX_STEPS, STEP_S, UsageHistory


def recorded(*samples: tuple[str, int, int]) -> UsageHistory:
    history = UsageHistory(lambda *_: ("web",))
    for pod, at, value in samples:
        history.add(("shop", pod), pod, at, [("app", value, value), ("proxy", 1, 1)])
    return history


def cpu_of(history: UsageHistory) -> dict[str, list[tuple[int, int]]]:
    return {pod.name: [sample[:2] for sample in pod.series["app"]] for pod in history.pods_of("shop", "web")}


def test_a_step_keeps_its_peak_and_unmeasured_steps_are_not_zero() -> None:
    history = recorded(("a", 0, 9), ("a", 15, 2), ("a", 120, 0), ("a", 119, 0))
    assert cpu_of(history) == {"a": [(0, 9), (120, 0)]}
    assert history.totals(("shop", "a")) == [(0, 10, 10), (120, 1, 1)]


def test_samples_and_deleted_pods_expire_after_an_hour() -> None:
    history = recorded(("deleted", 0, 1), *(("a", step * STEP_S, step) for step in range(MAX_STEPS + 5)))
    assert cpu_of(history) == {"a": [(step * STEP_S, step) for step in range(5, MAX_STEPS + 5)]}


@pytest.mark.parametrize("after", [0, 3 * 10**9])
def test_a_clock_jump_starts_a_new_history(after: int) -> None:
    assert cpu_of(recorded(("b", 9000, 1), ("a", 9000, 1), ("a", after, 2))) == {"a": [(after, 2)]}


def test_a_full_history_drops_the_least_recently_measured_pod(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(usage_history, "MAX_SERIES", 4)
    assert list(cpu_of(recorded(("a", 0, 1), ("b", 0, 1), ("a", 30, 1), ("c", 30, 1)))) == ["a", "c"]

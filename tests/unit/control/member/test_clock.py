"""A wall clock that jumps has no effect until it has been stable for a while."""

import datetime as dt

import pytest
from prometheus_client import CollectorRegistry

from steersman_control.member.clock import ACCEPT_JUMP_AFTER_S, CHECK_INTERVAL_S, STEP_S, SteadyClock

BEGIN = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)


class Machine:
    """A machine whose clock is set by hand."""

    def __init__(self) -> None:
        self.up = 1000.0
        self.error = 0.0

    def set(self, error: float) -> None:
        """Somebody sets the clock, and goes on."""
        self.error = error
        self.up += 2 * CHECK_INTERVAL_S

    def now(self) -> dt.datetime:
        return BEGIN + dt.timedelta(seconds=self.up + self.error)

    def uptime(self) -> float:
        return self.up

    def monotonic(self) -> float:
        return self.up


def seconds(clock: SteadyClock) -> float:
    return (clock.now() - BEGIN).total_seconds()


@pytest.mark.parametrize("jump", [7200.0, -7200.0, 86_400.0 * 365, -3.0])
def test_a_jump_that_is_taken_back_is_never_seen(jump: float) -> None:
    machine = Machine()
    registry = CollectorRegistry()
    clock = SteadyClock(machine)
    clock.register_metrics(registry)
    machine.error = jump
    for _ in range(20):
        machine.up += ACCEPT_JUMP_AFTER_S / 21
        assert seconds(clock) == pytest.approx(machine.up)
    assert registry.get_sample_value("steersman_clock_jump_seconds") == pytest.approx(jump)
    machine.error = 0.0
    for _ in range(20):
        machine.up += ACCEPT_JUMP_AFTER_S
        assert seconds(clock) == pytest.approx(machine.up)
    assert clock.ahead == 0.0


def test_what_stands_is_followed_and_a_second_jump_waits_again() -> None:
    machine = Machine()
    clock = SteadyClock(machine)
    machine.set(7200.0)
    seconds(clock)
    machine.up += ACCEPT_JUMP_AFTER_S - 1
    assert seconds(clock) == pytest.approx(machine.up)
    machine.set(9000.0)
    assert seconds(clock) == pytest.approx(machine.up)
    machine.up += ACCEPT_JUMP_AFTER_S - 1
    assert seconds(clock) == pytest.approx(machine.up)
    machine.up += 1
    assert seconds(clock) == pytest.approx(machine.up + 9000.0)
    machine.set(9000.5)
    assert seconds(clock) == pytest.approx(machine.up + 9000.5)


def test_slow_corrections_and_sleep_are_followed() -> None:
    machine = Machine()
    clock = SteadyClock(machine)
    for _ in range(1000):
        machine.up += 60.0
        machine.error += 0.05
        assert seconds(clock) == pytest.approx(machine.up + machine.error)
    machine.up += 8 * 3600.0  # a machine that slept: its uptime counts it
    machine.error += 20.0
    assert seconds(clock) == pytest.approx(machine.up + machine.error)
    machine.set(machine.error + STEP_S * 0.9)
    assert seconds(clock) == pytest.approx(machine.up + machine.error)


@pytest.mark.parametrize("is_taken_back", [True, False])
def test_only_a_jump_that_is_taken_back_is_logged_as_such(caplog, is_taken_back: bool) -> None:
    caplog.set_level("INFO")
    machine = Machine()
    clock = SteadyClock(machine)
    for error in (7200.0, 0.0 if is_taken_back else 7200.0):
        machine.set(error)
        clock.now()
        machine.up += ACCEPT_JUMP_AFTER_S
    assert ("back at the expected time" in caplog.text) == is_taken_back

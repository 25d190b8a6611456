"""Election time-outs fit the disk, and come back to what is configured."""

from __future__ import annotations

from steersman_control.raft.disk_latency import MAX_TIMEOUT_FACTOR, DiskLatency


def test_a_quick_disk_changes_nothing() -> None:
    pace = DiskLatency()
    pace.observe(0.003)
    assert pace.election_ticks(10, 0.05) == 10


def test_a_slow_disk_gets_time_for_the_three_writes_of_an_election() -> None:
    pace = DiskLatency()
    pace.observe(0.4)
    assert 24 <= pace.election_ticks(10, 0.05) <= 25


def test_a_disk_that_is_down_does_not_stop_elections() -> None:
    pace = DiskLatency()
    pace.observe(600.0)
    assert pace.election_ticks(10, 0.05) == 10 * MAX_TIMEOUT_FACTOR


def test_one_slow_sync_is_forgotten() -> None:
    pace = DiskLatency()
    pace.observe(0.5)
    for _ in range(20):
        pace.observe(0.002)
    assert pace.election_ticks(10, 0.05) == 10


def test_a_late_tick_stretches_the_time_out_for_some_seconds_without_any_sync() -> None:
    pace = DiskLatency()
    assert not pace.ticked(0.01, 0.05)
    assert pace.ticked(0.5, 0.05)
    assert pace.election_ticks(10, 0.05) == 30
    for _ in range(60):
        pace.ticked(0.0, 0.05)
    assert pace.election_ticks(10, 0.05) == 10


def test_a_stall_that_has_ended_does_not_delay_later_failovers() -> None:
    latency = DiskLatency()
    latency.observe(30.0)
    assert latency.election_ticks(10, 0.05) == 100
    latency.observe(0.001)
    assert latency.election_ticks(10, 0.05) == 10

"""The audit log's file: written in order, rotated, bounded."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from steersman.clock import ManualClock
from steersman_control.api.audit.sink import DROPPED_EVENTS, AuditLog, Rotation


def lines(path: Path) -> list[int]:
    return [json.loads(line)["n"] for line in path.read_text().splitlines()]


def test_everything_is_written_in_order_and_for_its_owner_only(tmp_path):
    path = tmp_path / "deep" / "audit.log"
    log = AuditLog(str(path), Rotation(), ManualClock())
    for number in range(1_000):
        log.put({"n": number})
    log.close()
    assert lines(path) == list(range(1_000))
    assert path.stat().st_mode & 0o077 == 0
    again = AuditLog(str(path), Rotation(), ManualClock())
    again.put({"n": 1_000})
    again.close()
    assert len(lines(path)) == 1_001


def test_a_full_file_is_renamed_and_old_ones_go(tmp_path):
    clock = ManualClock()
    path = tmp_path / "audit.log"
    old = tmp_path / "audit-2001-01-01T00-00-00.000.log"
    old.write_text("{}")
    log = AuditLog(str(path), Rotation(max_megabytes=1, max_backups=2, max_days=30), clock)
    filler = "x" * 100_000
    for number in range(45):
        log.put({"n": number, "filler": filler})
    log.close()
    backups = sorted(one for one in tmp_path.iterdir() if one != path)
    assert len(backups) == 2
    assert not old.exists()
    assert all(one.stat().st_size <= 1 << 20 for one in (*backups, path))
    assert lines(path)[-1] == 44
    kept = [number for one in (*backups, path) for number in lines(one)]
    assert sorted(kept) == list(range(min(kept), 45))


def test_what_a_stuck_disk_cannot_take_is_counted_and_nobody_waits(tmp_path):
    path = tmp_path / "fifo"
    os.mkfifo(path)
    reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK)  # it is there, and reads nothing yet
    try:
        lost = DROPPED_EVENTS.labels("buffer full")
        before = lost._value.get()
        log = AuditLog(str(path), Rotation(max_megabytes=0), ManualClock(), limit=10)
        for number in range(10_000):
            log.put({"n": number, "filler": "x" * 1_000})
        assert lost._value.get() > before
    finally:
        os.close(reader)  # the writer's next write fails, and it ends
    log.close()


def test_a_file_that_cannot_be_opened_is_reported_at_once(tmp_path):
    (tmp_path / "file").write_text("")
    with pytest.raises(OSError, match="file"):
        AuditLog(str(tmp_path / "file" / "audit.log"), Rotation(), ManualClock())


@pytest.mark.parametrize("can_reopen", [True, False])
def test_no_event_is_lost_when_the_log_was_moved_before_its_rotation(tmp_path, can_reopen):
    path = tmp_path / "logs" / "audit.log"
    log = AuditLog(str(path), Rotation(max_megabytes=1), ManualClock())
    moved = path.parent.rename(tmp_path / "moved") / path.name
    if not can_reopen:
        path.parent.write_text("not a directory")
    for number in range(15):
        log.put({"n": number, "filler": "x" * 100_000})
    log.close()
    assert lines(moved) + (lines(path) if can_reopen else []) == list(range(15))


def test_without_a_retention_limit_many_files_cause_a_warning_and_are_kept(tmp_path, caplog):
    for year in range(2001, 2011):
        (tmp_path / f"audit-{year}-01-01T00-00-00.000.log").touch()
    log = AuditLog(str(tmp_path / "audit.log"), Rotation(max_megabytes=1), ManualClock())
    for _ in range(2):
        log.put({"filler": "x" * 600_000})
    log.close()
    assert "has 11 rotated audit logs" in caplog.text
    assert len(list(tmp_path.glob("audit-*"))) == 11


@pytest.mark.parametrize(("running_s", "is_kept"), [(60, True), (3600, False)])
def test_age_counts_only_once_the_clock_can_be_trusted(tmp_path, running_s, is_kept):
    clock, old = ManualClock(), tmp_path / "audit-2001-01-01T00-00-00.000.log"
    old.write_text("{}")
    log = AuditLog(str(tmp_path / "audit.log"), Rotation(max_megabytes=1, max_days=30), clock)
    clock.advance(running_s)
    for _ in range(15):
        log.put({"filler": "x" * 100_000})
    log.close()
    assert old.exists() == is_kept

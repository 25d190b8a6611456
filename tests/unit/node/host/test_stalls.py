"""Measuring stalls, and the background writes that keep a stalled disk from causing one."""

from __future__ import annotations

import asyncio
import logging
import os
from functools import partial
from pathlib import Path
from unittest.mock import Mock

from steersman_common.process import logqueue
from steersman_common.process.cancellation import cancel_all
from steersman_node.host import diskwatch
from steersman_node.host.stalls import TICK_S, Stalls
from steersman_node.host.writer import BackgroundWriter
from tests.unit.node.conftest import ManualTime, at_once, settle


async def test_a_loop_stall_counts_before_and_after_the_timer_has_run() -> None:
    time, lags = ManualTime(), []
    stalls = Stalls(time.clock, lags.append, time.sleep)
    task = asyncio.create_task(stalls.run())
    await settle()
    time.clock.advance(20 + TICK_S)
    assert stalls.longest_loop_stall_s(since=0) == 20
    await time.advance(1)
    assert stalls.longest_loop_stall_s(since=0) == max(lags) == 20
    assert stalls.longest_loop_stall_s(since=21) == 0
    await cancel_all(task)


async def test_a_stalled_disk_is_a_problem_after_two_minutes_and_until_it_responds(tmp_path: Path) -> None:
    time, changed = ManualTime(), Mock()
    stalls = Stalls(time.clock, Mock())
    stalls.on_disk = at_once
    watch = diskwatch.DiskWatch(tmp_path, stalls, changed, time.clock, time.sleep)
    task = asyncio.create_task(watch.run())
    with stalls.waiting_for_disk():
        await time.advance(119)
        assert not watch.problem
        await time.advance(1)
        assert watch.problem.startswith(f"disk is stalled: {tmp_path}")
    await time.advance(diskwatch.PERIOD_S)
    assert not watch.problem
    assert changed.call_count == 2
    assert stalls.longest_disk_wait_s(since=0) == 120
    await cancel_all(task)


async def test_a_write_takes_the_place_of_the_queued_one_with_its_key() -> None:
    writer, written = BackgroundWriter(), []
    for key, content in (("a", "old a"), ("b", "b"), ("a", "new a")):
        writer.submit(key, partial(written.append, content))
    await writer.flush()
    assert written == ["new a", "b"]


async def test_a_failed_write_does_not_affect_the_next() -> None:
    writer, error = BackgroundWriter(), OSError("full")
    outcomes = writer.submit("a", Mock(side_effect=error)), writer.submit("b", Mock())
    assert await asyncio.gather(*outcomes) == [error, None]


def test_a_blocked_log_drops_records_and_says_so() -> None:
    reading, writing = os.pipe()
    handler = logqueue.QueuedHandler(writing)
    for _ in range(2 * logqueue.MAX_QUEUED):
        handler.handle(logging.makeLogRecord({"msg": "x" * 1000}))
    with os.fdopen(reading) as lines:
        for _ in range(logqueue.MAX_QUEUED):
            next(lines)
        handler.handle(logging.makeLogRecord({"msg": "last"}))
        notices = []
        while not (line := next(lines)).endswith("last\n"):
            notices.append(line)
        handler.close()
    os.close(writing)
    assert "dropped" in notices[-1]

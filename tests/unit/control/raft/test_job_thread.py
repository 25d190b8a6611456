"""Jobs in a thread of their own."""

from __future__ import annotations

import asyncio
import threading

import pytest

from steersman_control.raft.job_thread import JobThread


async def test_jobs_are_done_in_order_in_a_thread_of_that_name() -> None:
    thread = JobThread("jobs")
    done: list[int] = []
    futures = [thread.do(done.append, number) for number in range(20)]
    name = await thread.do(lambda: threading.current_thread().name)
    thread.end()
    assert (done, name) == (list(range(20)), "jobs")
    assert await asyncio.gather(*futures) == [None] * 20


async def test_what_a_job_raises_reaches_the_caller_and_the_next_is_done() -> None:
    thread = JobThread("jobs")
    failed = thread.do(int, "none")
    assert await thread.do(int, "7") == 7
    with pytest.raises(ValueError, match="none"):
        await failed
    thread.end()


async def test_a_job_that_nobody_waits_for_any_more_is_done_all_the_same() -> None:
    thread = JobThread("jobs")
    begin, done = threading.Event(), threading.Event()
    thread.do(begin.wait)
    thread.do(done.set).cancel()
    begin.set()
    thread.end()
    await asyncio.sleep(0)
    assert done.is_set()


async def test_nothing_can_be_asked_for_once_it_has_ended() -> None:
    thread = JobThread("jobs")
    thread.end()
    with pytest.raises(RuntimeError, match="jobs has stopped"):
        thread.do(int, "7")


def test_a_loop_that_closed_does_not_keep_the_other_jobs_from_being_done() -> None:
    thread = JobThread("jobs")
    go, done = threading.Event(), threading.Event()

    async def ask() -> None:
        thread.do(go.wait)
        thread.do(done.set)

    asyncio.run(ask())
    go.set()
    thread.end()
    assert done.is_set()

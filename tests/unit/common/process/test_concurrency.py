"""Running a function for many items at a time."""

from __future__ import annotations

import asyncio

import pytest

from steersman_common.process.concurrency import map_concurrently


async def test_results_keep_their_order_and_calls_their_limit():
    running, counts = set(), []

    async def square(number):
        running.add(number)
        counts.append(len(running))
        for _ in range(10 - number):
            await asyncio.sleep(0)
        running.remove(number)
        return number * number

    assert await map_concurrently(square, range(10), 3) == [number * number for number in range(10)]
    assert max(counts) == 3


async def test_the_first_error_in_order_is_raised_and_no_call_is_left():
    second_failed = asyncio.Event()

    async def call(name):
        if name == "second":
            second_failed.set()
        else:
            await (second_failed if name == "first" else asyncio.Event()).wait()
        raise ValueError(name)

    before = asyncio.all_tasks()
    with pytest.raises(ValueError, match="first"):
        await map_concurrently(call, ["first", "second", "endless", "queued"], 3)
    assert asyncio.all_tasks() == before

"""The leader's work begins with a term, and ends with it or with the member."""

import asyncio
from types import SimpleNamespace

from steersman_control.api.leadership import Leadership


async def test_a_member_ends_also_while_the_work_of_its_last_term_is_ending():
    leadership, working, ending = Leadership("a", alone=True), asyncio.Event(), asyncio.Event()

    async def work():
        working.set()
        try:
            await asyncio.Event().wait()
        finally:
            ending.set()
            await asyncio.Event().wait()

    leading = asyncio.create_task(leadership.while_leading(work))
    await working.wait()
    leadership.update(SimpleNamespace(leader="", term=1, is_self=False))
    await ending.wait()
    leading.cancel()
    for _ in range(10):
        await asyncio.sleep(0)
    assert leading.cancelled()

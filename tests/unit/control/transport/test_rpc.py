"""A stream ends only after the message that is being sent."""

from __future__ import annotations

import asyncio
import gc
import weakref

from steersman_control.transport import rpc
from tests.support.patience import until


class Context:
    def __init__(self) -> None:
        self.taken = asyncio.Event()
        self.written: list[str] = []

    async def write(self, message: str) -> None:
        await self.taken.wait()
        self.written.append(message)


async def test_a_call_ends_after_the_message_that_is_being_sent() -> None:
    """Else its status is lost, and the peer waits forever."""
    context = Context()
    pen = rpc.StreamWriter(context)
    writing = asyncio.ensure_future(pen.write("last"))
    await asyncio.sleep(0)
    writing.cancel()
    await asyncio.gather(writing, return_exceptions=True)
    draining = asyncio.ensure_future(pen.drained())
    await asyncio.sleep(0)
    assert not draining.done()
    context.taken.set()
    await draining
    assert context.written == ["last"]


async def test_a_write_that_fails_after_its_call_was_cancelled_logs_nothing():
    reports, writes, peer_gone = [], [], asyncio.Event()
    asyncio.get_running_loop().set_exception_handler(lambda _, report: reports.append(report["message"]))

    class Context:
        async def write(self, _message):
            writes.append(weakref.ref(asyncio.current_task()))
            await peer_gone.wait()
            raise ConnectionError

    call = asyncio.create_task(rpc.StreamWriter(Context()).write(b""))
    await until(lambda: writes)
    call.cancel()
    await asyncio.wait([call])
    del call
    peer_gone.set()

    def is_collected():
        gc.collect()
        return writes[0]() is None

    await until(is_collected)
    assert reports == []

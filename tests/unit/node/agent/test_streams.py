"""The end of a stream on a node."""

import asyncio

import grpc.aio

from steersman._streamframes import FRAME_BYTES, MAX_QUEUED_FRAMES
from steersman_node.agent.relay import Frame, Peer


class Call:
    """A client that still sends input, and takes the last output when the test says so."""

    def __init__(self) -> None:
        self.input = 3 * MAX_QUEUED_FRAMES
        self.all_sent, self.taken = asyncio.Event(), asyncio.Event()

    async def read(self):
        if self.input:
            self.input -= 1
            return Frame(stdin=bytes(FRAME_BYTES))
        self.all_sent.set()
        await self.taken.wait()
        return grpc.aio.EOF

    def done(self) -> bool:
        return False

    async def done_writing(self) -> None:
        pass


async def test_a_stream_ends_when_a_slow_client_has_taken_all(monkeypatch):
    call, loop = Call(), asyncio.get_running_loop()
    finishing = asyncio.create_task(Peer(call).finish())
    await call.all_sent.wait()
    now = loop.time
    monkeypatch.setattr(loop, "time", lambda: now() + 3600)
    for _ in range(10):
        await asyncio.sleep(0)
    assert not finishing.done()
    call.taken.set()
    await finishing

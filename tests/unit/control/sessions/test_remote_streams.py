"""A stream that a follower carries to the leader."""

import asyncio

from control.sessions.remotestreams import RemoteDuplex
from control.sessions.streams import Frame
from steersman._shared.frames import FRAME_BYTES
from tests.patience import until


class Call:
    """The call to the leader."""

    def __init__(self) -> None:
        self.written: list[Frame] = []
        self.ended = False

    async def write(self, frame: Frame) -> None:
        if self.ended:
            raise asyncio.InvalidStateError("RPC already finished.")
        self.written.append(frame)

    def cancel(self) -> None:
        self.ended = True


async def test_input_reaches_the_leader_merged_and_in_order():
    call = Call()
    duplex = RemoteDuplex(call)
    for frame in (Frame(stdin=b"a"), Frame(stdin=b"b"), Frame(close_stdin=True)):
        await duplex.send(frame)
    await until(lambda: call.written == [Frame(stdin=b"ab"), Frame(close_stdin=True)])
    await duplex.close()
    assert call.ended


async def test_input_for_a_call_that_has_ended_is_discarded_without_blocking():
    call = Call()
    duplex = RemoteDuplex(call)
    call.ended = True
    for _ in range(5):
        await duplex.send(Frame(stdin=bytes(FRAME_BYTES)))
    assert not call.written
    await duplex.close()

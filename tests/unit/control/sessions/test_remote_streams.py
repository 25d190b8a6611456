"""A stream that a follower carries to the leader."""

import asyncio

import grpc.aio
import pytest

from steersman._streamframes import FRAME_BYTES
from steersman.errors import ApiError
from steersman_control.sessions import remotestreams
from steersman_control.sessions.remotestreams import RemoteDuplex
from steersman_control.sessions.streams import Frame
from tests.support.patience import until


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


async def test_a_follower_that_is_down_is_named_as_the_cause(tmp_path, monkeypatch):
    monkeypatch.setattr(remotestreams, "CONNECT_S", 0.01)
    channel = grpc.aio.insecure_channel(f"unix://{tmp_path}/absent")

    with pytest.raises(ApiError, match="member that the node is connected to does not respond: try again"):
        await remotestreams.open_over(channel, Frame(exec={"pod": "web"}))

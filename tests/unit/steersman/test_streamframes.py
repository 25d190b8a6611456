"""Frames on their way between a client and a container."""

import asyncio

import pytest

from steersman._streamframes import FRAME_BYTES, MAX_QUEUED_FRAMES, MAX_QUEUED_OUTPUT, FrameQueue, send_input
from steersman.v1.streams_pb2 import StreamFrame, TerminalSize

RESIZE = StreamFrame(resize=TerminalSize(width=80, height=24))
CLOSE = StreamFrame(close_stdin=True)


async def is_blocked(task: asyncio.Task) -> bool:
    for _ in range(10):
        await asyncio.sleep(0)
    return not task.done()


async def test_consecutive_input_is_merged_and_nothing_is_reordered():
    queue = FrameQueue()
    for frame in (StreamFrame(stdin=b"a"), StreamFrame(stdin=b"b"), RESIZE, StreamFrame(stdin=b"c"), CLOSE):
        await queue.put(frame)
    queue.close()
    received = [await queue.get() for _ in range(5)]
    assert received == [StreamFrame(stdin=b"ab"), RESIZE, StreamFrame(stdin=b"c"), CLOSE, None]


@pytest.mark.parametrize(
    "backlog",
    [
        [StreamFrame(stdin=bytes(FRAME_BYTES))],
        [StreamFrame(stdout=b"x")] * MAX_QUEUED_OUTPUT,
        [RESIZE] * MAX_QUEUED_FRAMES,
    ],
)
@pytest.mark.parametrize("relief", ["get", "close"])
async def test_a_full_queue_blocks_the_sender_until_it_is_read_or_closed(backlog, relief):
    queue = FrameQueue()
    for frame in backlog:
        await queue.put(frame)
    putting = asyncio.create_task(queue.put(backlog[0]))
    assert await is_blocked(putting)
    if relief == "get":
        await queue.get()
    else:
        queue.close()
    assert not await is_blocked(putting)


async def test_input_arrives_whole_in_few_frames_and_is_closed():
    pieces = [bytes([number]) * (32 << 10) for number in range(64)]
    unread, sent = iter(pieces), []

    async def read() -> bytes:
        return next(unread, b"")

    async def send(frame: StreamFrame) -> None:
        sent.append(frame)

    await send_input(read, send)
    assert b"".join(frame.stdin for frame in sent) == b"".join(pieces)
    assert [len(frame.stdin) for frame in sent[:-1]] == [FRAME_BYTES] * 4
    assert sent[-1] == CLOSE


async def test_endless_input_stops_when_sending_fails():
    async def read() -> bytes:
        return bytes(64 << 10)

    async def send(_: StreamFrame) -> None:
        raise ConnectionResetError

    with pytest.raises(ConnectionResetError):
        await send_input(read, send)

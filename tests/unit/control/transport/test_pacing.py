"""Bulk transfers give way to API requests."""

import pytest

from steersman._streamframes import FRAME_BYTES
from steersman.v1.streams_pb2 import StreamFrame
from steersman_control.transport.pacing import PAUSE_S, PacedDuplex

FRAME_S = 0.01


class Member:
    """The clock, the count of requests and the agent's side of a stream. Each frame takes FRAME_S."""

    def __init__(self, requests_per_s, frame_bytes=FRAME_BYTES):
        self.requests_per_s, self.frame_bytes = requests_per_s, frame_bytes
        self.now = self.requests = self.pauses = 0
        self.stream = PacedDuplex(self, lambda: int(self.requests), self, self.sleep)

    def monotonic(self):
        return self.now

    def passes(self, seconds):
        self.now += seconds
        self.requests += seconds * self.requests_per_s

    async def sleep(self, seconds):
        assert seconds == PAUSE_S
        self.pauses += 1
        self.passes(seconds)

    async def send(self, _frame):
        self.passes(FRAME_S)

    async def receive(self):
        self.passes(FRAME_S)
        return StreamFrame(stdout=bytes(self.frame_bytes))

    async def pauses_in(self, frames, direction="output"):
        self.pauses = 0
        for _ in range(frames):
            if direction == "output":
                assert len((await self.stream.receive()).stdout) == self.frame_bytes
            else:
                await self.stream.send(StreamFrame(stdin=bytes(self.frame_bytes)))
        return self.pauses


@pytest.mark.parametrize("direction", ["input", "output"])
async def test_a_copy_pauses_only_while_the_api_is_busy(direction):
    member = Member(requests_per_s=100)
    assert await member.pauses_in(50, direction) == 0

    member.requests_per_s = 2000
    assert await member.pauses_in(50, direction) >= 45

    member.requests_per_s = 100
    assert await member.pauses_in(50, direction) <= 2


async def test_an_interactive_session_never_pauses():
    member = Member(requests_per_s=2000, frame_bytes=80)

    assert await member.pauses_in(1000) == 0

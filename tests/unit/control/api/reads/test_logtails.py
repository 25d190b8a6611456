"""`steer why` gets the end of a log, also if the last lines exceed the limit of bytes."""

import asyncio
from unittest import mock

import pytest

from steersman.answers import LogReference
from steersman.v1.streams_pb2 import StreamFrame
from steersman_control.api.reads.logtails import log_tail


@pytest.mark.parametrize("width", [10, 1000])
def test_the_last_line_is_read(width):
    lines = [*[b"x" * width + b"\n"] * 1000, b"the reason\n"]

    async def open_stream(first):
        data = b"".join(lines[-first.logs.tail_lines :])[: first.logs.limit_bytes]
        return mock.AsyncMock(**{"receive.side_effect": [StreamFrame(stdout=data), StreamFrame(exit={})]})

    assert asyncio.run(log_tail(open_stream, "default", LogReference(pod="web", container="c")))[-1] == "the reason"

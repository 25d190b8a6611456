"""The request parser of the agent, the Service health checks and `steer ui`."""

import asyncio

import pytest

from steersman_common.transport.httpserver import read_head


def stream(data: bytes) -> asyncio.StreamReader:
    reader = asyncio.StreamReader()
    reader.feed_data(data)
    reader.feed_eof()
    return reader


@pytest.mark.parametrize("newline", [b"\r\n", b"\n"])
async def test_the_body_stays_in_the_stream(newline):
    reader = stream(newline.join((b"POST /a?b HTTP/1.0", b"Empty:", b"Content-Length: 4 ", b"", b"body")))
    assert await read_head(reader) == ("POST", "/a?b", [("empty", ""), ("content-length", "4")])
    assert await reader.read() == b"body"


@pytest.mark.parametrize(
    "headers", [b"A: b\rC: d", b"A: \0", b"A: b\r\n c", b"no colon", b"A: b\n" * 1000, b"A: " + b"b" * 70000], ids=len
)
async def test_a_malformed_or_oversized_head_is_refused(headers):
    with pytest.raises(ValueError, match=r"request|limit"):
        await read_head(stream(b"GET / HTTP/1.1\r\n" + headers + b"\r\n\r\n"))

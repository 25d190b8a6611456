"""Logs keep their bytes and their lines, wherever their frames end."""

import asyncio

import pytest

from steersman.errors import ApiError
from steersman.v1.streams_pb2 import LogsResponse
from steersman_cli.commands.containers.logoutput import LogOutput

TEXT = b"one\r\n\n\x00\xff two\nend"


async def frames(data: bytes, size: int, *, fails: bool = False):
    for offset in range(0, len(data), size):
        yield LogsResponse(data=data[offset : offset + size])
        await asyncio.sleep(0)
    if fails:
        raise ApiError("ServiceUnavailable", "the connection was lost")


@pytest.mark.parametrize("size", [1, 2, 5, 100])
async def test_bytes_are_unchanged_without_a_prefix(capsysbinary, size):
    await LogOutput().copy(frames(TEXT, size))
    assert capsysbinary.readouterr().out == TEXT


@pytest.mark.parametrize("held_bytes", [2, 100])
@pytest.mark.parametrize("size", [1, 2, 5, 100])
async def test_each_line_has_one_prefix(capsysbinary, monkeypatch, size, held_bytes):
    monkeypatch.setattr("steersman_cli.commands.containers.logoutput.MAX_HELD_BYTES", held_bytes)
    await LogOutput().copy(frames(TEXT, size), "> ")
    assert capsysbinary.readouterr().out == b"> one\r\n> \n> \x00\xff two\n> end"


async def test_concurrent_logs_never_share_a_line(capsysbinary):
    output = LogOutput()
    await asyncio.gather(output.copy(frames(b"aaaa\naa", 3)), output.copy(frames(b"bbbb\nbbbb\n", 2)))
    assert sorted(capsysbinary.readouterr().out.splitlines()) == [b"aa", b"aaaa", b"bbbb", b"bbbb"]


async def test_an_unfinished_line_is_printed_before_the_error(capsysbinary):
    with pytest.raises(ApiError):
        await LogOutput().copy(frames(TEXT, 4, fails=True))
    assert capsysbinary.readouterr().out == TEXT

"""A reader gets all of a container's output, or an error."""

import asyncio
import os
from pathlib import Path

import pytest

from steersman.clock import SystemClock
from steersman_node.runtime.interface import LogOptions, OutputLost
from steersman_node.runtime.stdio.logreader import LogReader
from steersman_node.runtime.stdio.logs import MAX_FILES, TAP_BYTES, LogFile, LogWriter, frame

TIME = "2026-01-02T03:04:05.678901000Z"
COMPLETE = LogOptions(complete=True)


@pytest.fixture
def writer():
    writer = LogWriter(SystemClock(), max_bytes=1)  # each write begins a new file
    writer.start()
    yield writer
    writer.stop()


def open_output(writer: LogWriter, home: Path, *, keep_first: bool = False) -> Path:
    os.mkfifo(home / "stdout")
    writer.open("c1", str(home / "0.log"), {"stdout": home / "stdout"}, keep_first=keep_first)
    return home / "stdout"


def write_files(path: Path, count: int) -> None:
    file = LogFile(path, max_bytes=1)
    for number in range(count):
        file.write(frame(b"%d\n" % number, "stdout", TIME))
    file.close()


async def read(writer: LogWriter, path: Path, options: LogOptions) -> tuple[bytes, str]:
    """Return a log, and the error that ended it."""
    text = b""
    try:
        async for chunk in LogReader(writer).read(path, options):
            text += chunk
    except OutputLost as error:
        return text, error.message
    return text, ""


async def test_rotation_is_no_loss_while_all_files_are_kept(writer, tmp_path):
    write_files(tmp_path / "0.log", MAX_FILES)
    assert await read(writer, tmp_path / "0.log", COMPLETE) == (b"0\n1\n2\n3\n4\n", "")


async def test_a_log_without_its_beginning_is_printed_and_then_fails(writer, tmp_path):
    write_files(tmp_path / "0.log", MAX_FILES + 1)
    text, error = await read(writer, tmp_path / "0.log", COMPLETE)
    assert text == b"1\n2\n3\n4\n5\n"
    assert "rotated away" in error


@pytest.mark.parametrize("options", [LogOptions(), LogOptions(complete=True, tail_lines=2)])
async def test_rotation_is_no_error_unless_everything_is_requested(writer, tmp_path, options):
    write_files(tmp_path / "0.log", MAX_FILES + 1)
    assert (await read(writer, tmp_path / "0.log", options))[1] == ""


async def test_output_that_could_not_be_written_is_reported(writer, tmp_path):
    path = tmp_path / "0.log"
    path.mkdir()
    file = LogFile(path)
    with pytest.raises(IsADirectoryError):
        file.write(frame(b"lost\n", "stdout", TIME))
    path.rmdir()
    write_files(path, 1)
    text, error = await read(writer, path, COMPLETE)
    assert text == b"0\n"
    assert "could not write" in error


async def test_a_follower_that_rotation_overtakes_fails(writer, tmp_path):
    path = tmp_path / "0.log"
    write_files(path, 1)
    open_output(writer, tmp_path)
    chunks = LogReader(writer).read(path, LogOptions(follow=True, complete=True))
    assert await anext(chunks) == b"0\n"
    write_files(path, 2 * MAX_FILES)
    writer.close("c1")
    with pytest.raises(OutputLost, match="faster"):
        _ = [chunk async for chunk in chunks]


async def test_an_attached_client_fails_if_reading_stops_before_the_output_ends(writer, tmp_path):
    with open_output(writer, tmp_path).open("wb"):
        tap = writer.tap("c1")
        writer.close("c1")
        with pytest.raises(OutputLost):
            await anext(tap.output())


async def test_output_is_held_for_the_first_client(writer, tmp_path):
    data = os.urandom(4 * TAP_BYTES)
    writing = asyncio.ensure_future(asyncio.to_thread(open_output(writer, tmp_path, keep_first=True).write_bytes, data))
    while not writer._by_id["c1"].paused:
        assert not writing.done()
        await asyncio.sleep(0.01)
    assert b"".join([chunk async for _, chunk in writer.tap("c1").output()]) == data
    await writing


async def test_a_container_continues_if_its_first_client_does_not_come(writer, tmp_path):
    fifo = open_output(writer, tmp_path, keep_first=True)
    writing = asyncio.ensure_future(asyncio.to_thread(fifo.write_bytes, bytes(4 * TAP_BYTES)))
    while not writer._by_id["c1"].paused:
        await asyncio.sleep(0.01)
    writer.stop_holding("c1")
    await writing

"""Log files: their form, their rotation, and reading them while both go on."""

import asyncio
import datetime as dt
import os
import threading
from itertools import pairwise
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from steersman.clock import ManualClock
from steersman_node.runtime.interface import LogOptions, NotFound
from steersman_node.runtime.stdio.loglines import Lines
from steersman_node.runtime.stdio.logreader import LogReader
from steersman_node.runtime.stdio.logs import EARLY_OUTPUT_BYTES, MAX_PART_BYTES, LogFile, LogWriter, frame, timestamp
from tests.support.patience import PATIENCE_S, until

TIME = "2026-01-02T03:04:05.678901000Z"


def read_back(data):
    lines = Lines(LogOptions())
    return lines.feed(data) + lines.flush()


def test_lines_are_written_in_the_form_of_cri_logs():
    assert frame(b"one\n\ntwo", "stderr", TIME) == (
        f"{TIME} stderr F one\n{TIME} stderr F \n{TIME} stderr P two\n".encode()
    )


def test_carriage_returns_are_kept():
    assert read_back(frame(b"a\r\nb\rc\r\n\r", "stdout", TIME)) == b"a\r\nb\rc\r\n\r"


def test_times_have_nine_digits_and_compare_as_text():
    times = [dt.datetime(2026, 1, 2, 3, 4, 5, us, tzinfo=dt.UTC) for us in (0, 9, 678901, 999999)]
    assert timestamp(times[2]) == TIME
    assert all(a < b for a, b in pairwise(map(timestamp, times)))


def test_long_lines_are_split_and_joined():
    line = b"x" * (3 * MAX_PART_BYTES + 5)
    framed = frame(line + b"\n", "stdout", TIME)
    assert max(map(len, framed.splitlines())) <= MAX_PART_BYTES + len(f"{TIME} stdout P ")
    assert read_back(framed) == line + b"\n"


@given(st.lists(st.binary(max_size=40), max_size=10))
def test_output_cut_anywhere_is_read_back_as_it_was(chunks):
    assert read_back(b"".join(frame(chunk, "stdout", TIME) for chunk in chunks)) == b"".join(chunks)


def test_streams_are_joined_apart():
    data = frame(b"out-", "stdout", TIME) + frame(b"err\n", "stderr", TIME) + frame(b"put\n", "stdout", TIME)
    assert read_back(data) == b"err\nout-put\n"


def test_what_is_no_line_is_skipped():
    assert read_back(b"torn\nt stdout X text\n") == b""


def test_files_are_rotated_and_the_oldest_goes(tmp_path):
    file = LogFile(tmp_path / "pod" / "0.log", max_bytes=100, max_files=3)
    for number in range(10):
        file.write(b"%d" % number * 49 + b"\n")
    file.close()
    contents = {path.name: path.read_bytes()[:1] + path.read_bytes()[50:51] for path in (tmp_path / "pod").iterdir()}
    assert contents == {"0.log": b"89", "0.log.1": b"67", "0.log.2": b"45", "0.log.expired": b""}


def test_a_disk_that_runs_full_within_a_line_leaves_no_half_of_it(tmp_path):
    file = LogFile(tmp_path / "0.log")
    disk = file._file
    file._file = SimpleNamespace(write=lambda data: disk.write(data[:6]), truncate=disk.truncate)
    with pytest.raises(OSError, match="No space left"):
        file.write(b"one\ntwo\n")
    file._file = disk
    file.write(b"three\n")
    file.close()
    assert (tmp_path / "0.log").read_bytes() == b"one\nthree\n"


def test_an_existing_file_is_gone_on_with(tmp_path):
    for text in (b"one\n", b"two\n"):
        file = LogFile(tmp_path / "0.log")
        file.write(text)
        file.close()
    assert (tmp_path / "0.log").read_bytes() == b"one\ntwo\n"


@pytest.fixture
def writer():
    writer = LogWriter(ManualClock(), max_bytes=2000)
    writer.start()
    yield writer
    writer.stop()


@pytest.fixture
def pipe(tmp_path, writer):
    """A container's standard output: open it, write, close."""
    fifo = tmp_path / "stdout"
    os.mkfifo(fifo)
    writer.open("c1", str(tmp_path / "logs" / "0.log"), {"stdout": fifo})
    return fifo


async def texts(writer, path, **options):
    chunks = [chunk async for chunk in LogReader(writer).read(path, LogOptions(**options))]
    return b"".join(chunks).splitlines(keepends=True)


async def test_output_is_in_the_file_when_the_writer_has_gone(writer, pipe, tmp_path):
    with pipe.open("wb") as out:
        out.write(b"hello\nworld")
    assert await writer.drained("c1", PATIENCE_S)
    path = tmp_path / "logs" / "0.log"
    assert await texts(writer, path) == [b"hello\n", b"world"]
    assert await texts(writer, path, tail_lines=1) == [b"world"]
    assert await texts(writer, path, tail_lines=0) == []
    assert await texts(writer, path, tail_lines=9, since=dt.datetime(2027, 1, 1, tzinfo=dt.UTC)) == []


async def test_what_one_keeper_left_in_the_pipe_the_next_one_takes(tmp_path):
    fifo, path = tmp_path / "stdout", tmp_path / "0.log"
    os.mkfifo(fifo)
    first = LogWriter(ManualClock())
    first.start()
    first.open("c1", str(path), {"stdout": fifo})
    shim = os.open(fifo, os.O_RDWR)  # both ends, as the shim holds them
    os.write(shim, b"one\n")
    async for line in LogReader(first).read(path, LogOptions(follow=True)):
        assert line == b"one\n"
        break
    first.stop()
    os.write(shim, b"two\n" * 1000)
    second = LogWriter(ManualClock())
    second.start()
    second.open("c1", str(path), {"stdout": fifo})
    os.close(shim)
    assert await second.drained("c1", PATIENCE_S)
    assert await texts(second, path) == [b"one\n"] + [b"two\n"] * 1000
    second.stop()


async def test_a_follower_sees_every_line_across_rotations(writer, pipe, tmp_path):
    path = tmp_path / "logs" / "0.log"
    following = asyncio.create_task(texts(writer, path, follow=True))

    def write():
        with pipe.open("wb", buffering=0) as out:
            for number in range(300):  # 16 kB with their prefix: eight rotations of 2 kB; the follower keeps up or not
                out.write(b"line %d\n" % number)

    await asyncio.to_thread(write)
    async with asyncio.timeout(PATIENCE_S):
        seen = await following
    # Five files are kept; what a reader missed can only be what was thrown away before it came.
    numbers = [int(text.split()[1]) for text in seen]
    assert numbers == sorted(set(numbers))
    assert numbers[-1] == 299
    assert len(numbers) >= 150


async def test_a_log_that_never_was_is_not_found(writer, tmp_path):
    with pytest.raises(NotFound):
        await texts(writer, tmp_path / "none.log")


async def test_a_writer_that_had_gone_before_the_reader_came_is_not_waited_for(writer, pipe):
    assert pipe.exists()
    assert await writer.drained("c1", PATIENCE_S)


async def test_a_slow_drain_is_reported(writer, pipe):
    with pipe.open("wb") as out:
        out.write(b"x")
        out.flush()
        assert not await writer.drained("c1", 0.01)


async def follow(writer, path, *, until):
    """Read until a line is in the file."""
    async with asyncio.timeout(PATIENCE_S):
        async for chunk in LogReader(writer).read(path, LogOptions(follow=True)):
            if chunk.endswith(until):
                return


async def test_the_first_who_is_attached_gets_what_was_kept_for_him_and_later_ones_only_what_comes(writer, tmp_path):
    fifo, path = tmp_path / "stdout", tmp_path / "0.log"
    os.mkfifo(fifo)
    writer.open("c1", str(path), {"stdout": fifo}, keep_first=True)
    with fifo.open("wb", buffering=0) as out:
        out.write(b"before\n")
        await follow(writer, path, until=b"before\n")
        taps = [writer.tap("c1"), writer.tap("c1")]
        out.write(b"after\n")
    outputs = [b"".join([data async for _, data in tap.output()]) for tap in taps]
    assert outputs == [b"before\nafter\n", b"after\n"]
    assert [tap.backlog for tap in taps] == [0, 0]


async def test_of_a_container_that_has_written_much_nothing_is_kept(writer, tmp_path):
    fifo, path = tmp_path / "stdout", tmp_path / "0.log"
    os.mkfifo(fifo)
    writer.open("c1", str(path), {"stdout": fifo}, keep_first=True)
    writer.stop_holding("c1")
    with fifo.open("wb", buffering=0) as out:
        out.write(b"x" * EARLY_OUTPUT_BYTES + b"\nend\n")
        await follow(writer, path, until=b"end\n")
        tap = writer.tap("c1")
        out.write(b"after\n")
    assert [data async for _, data in tap.output()] == [b"after\n"]


async def test_an_output_can_be_closed_after_an_unexpected_error(writer, tmp_path, monkeypatch):
    monkeypatch.setattr(
        "steersman_node.runtime.stdio.logs.frame", lambda data, *rest: frame(data.decode().encode(), *rest)
    )
    for name, data in {"broken": b"\xff", "healthy": b"end\n"}.items():
        os.mkfifo(tmp_path / name)
        writer.open(name, str(tmp_path / f"{name}.log"), {"stdout": tmp_path / name})
        (tmp_path / name).write_bytes(data)
    assert await writer.drained("healthy", PATIENCE_S)
    writer.close("broken")
    await until(lambda: not writer.writing(str(tmp_path / "broken.log")))


async def test_a_stalled_disk_blocks_no_caller_and_loses_no_output(writer, pipe, tmp_path, monkeypatch):
    stalled, resumed = threading.Event(), threading.Event()
    write = LogFile.write

    def write_late(file, data):
        stalled.set()
        assert resumed.wait(PATIENCE_S), "the event loop is blocked"
        write(file, data)

    monkeypatch.setattr(LogFile, "write", write_late)
    with pipe.open("wb", buffering=0) as out:
        out.write(b"first\n")
        await until(stalled.is_set)
        out.write(b"last\n")
        writer.tap("c1").close()
        assert not await writer.drained("c1", 0.01)
        writer.close("c1")
        resumed.set()
        assert await texts(writer, tmp_path / "logs" / "0.log", follow=True) == [b"first\n", b"last\n"]

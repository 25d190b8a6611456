"""The log reader against a naive one, and what it reads where."""

import asyncio
import datetime as dt
import os
import random
import threading
from contextlib import aclosing, closing

import pytest

from steersman.clock import ManualClock
from steersman_node.runtime.interface import LogOptions
from steersman_node.runtime.stdio import logfiles, loglines, logseek
from steersman_node.runtime.stdio.logreader import LogReader
from steersman_node.runtime.stdio.logs import MAX_FILES, LogFile, LogWriter, frame, rotated, timestamp
from tests.support.patience import PATIENCE_S, until

BLOCK_BYTES = 400
MAX_PARTS = 4


def at(second):
    return dt.datetime(2026, 1, 1, tzinfo=dt.UTC) + dt.timedelta(seconds=second)


@pytest.fixture
def reader(monkeypatch):
    monkeypatch.setattr(logfiles, "BLOCK_BYTES", BLOCK_BYTES)
    monkeypatch.setattr(loglines, "MAX_JOINED_PARTS", MAX_PARTS)
    monkeypatch.setattr(logseek, "MAX_JOINED_PARTS", MAX_PARTS)
    writer = LogWriter(ManualClock())
    with closing(LogReader(writer)) as reader:
        yield reader
    writer.stop()


@pytest.fixture
def log(tmp_path):
    with closing(LogFile(tmp_path / "0.log", max_bytes=1500)) as log:
        yield log


@pytest.fixture
def reads(monkeypatch):
    """The thread and the length of each read."""
    reads = []
    pread = os.pread

    def record(fd, length, offset):
        reads.append((threading.current_thread(), length))
        return pread(fd, length, offset)

    monkeypatch.setattr(os, "pread", record)
    return reads


def write_seconds(log, seconds):
    for second in seconds:
        log.write(frame(b"%d\n" % second, "stdout", timestamp(at(second))))


async def read(reader, log, **options):
    return b"".join([chunk async for chunk in reader.read(log.path, LogOptions(**options))])


def read_naively(log, since, tail_lines, stream, timestamps):
    records = []
    for number in reversed(range(MAX_FILES)):
        if rotated(log.path, number).exists():
            records += [
                raw.split(" ", 3) for raw in rotated(log.path, number).read_text().splitlines() if raw != "torn"
            ]
    if tail_lines == 0:
        return b""
    ends = [index for index, record in enumerate(records) if record[2] == "F"]
    if tail_lines and len(ends) >= tail_lines + 2:
        records = records[ends[-tail_lines - 2] :]
    lines = []
    unfinished = {}
    for time, source, tag, text in records:
        parts = unfinished.setdefault(source, (time, source, []))[2]
        parts.append(text + "\n" if tag == "F" else text)
        if tag == "F" or len(parts) == MAX_PARTS:
            lines.append(unfinished.pop(source))
    lines += unfinished.values()
    if tail_lines:
        lines = lines[-max(tail_lines, len(unfinished)) :]
    output = ""
    for time, source, parts in lines:
        if (since is None or time >= timestamp(since)) and stream in (None, source):
            output += (f"{time} " if timestamps else "") + "".join(parts)
    return output.encode()


@pytest.mark.parametrize("seed", range(10, 18))
async def test_generated_logs_with_clock_jumps_parts_and_rotations_match_a_naive_reader(reader, log, seed):
    rng = random.Random(seed)
    line_ends = rng.choice([0.1, 0.6, 0.95])
    errors = rng.choice([0.03, 0.5])
    second = 0
    for _ in range(12):
        for number in range(rng.randrange(60)):
            second += rng.randint(-80, 80) if rng.random() < 0.03 else rng.randint(0, 2)
            text = rng.choice([b"", b"%d" % number, b"9999 stderr F x", b"a\n\nb\nc"]) + b"\n" * (
                rng.random() < line_ends
            )
            log.write(frame(text, "stderr" if rng.random() < errors else "stdout", timestamp(at(second))))
            if rng.random() < 0.02:
                log.write(b"torn\n")
        for tail_lines in (None, None, rng.choice([0, 1, 2, 7, 40, 10**9])):
            options = {
                "since": at(second - rng.randint(-5, 100)) if rng.random() < 0.8 else None,
                "tail_lines": tail_lines,
                "stream": rng.choice([None, None, "stdout", "stderr"]),
                "timestamps": rng.random() < 0.5,
            }
            assert await read(reader, log, **options) == read_naively(log, **options), options


@pytest.mark.parametrize("options", [{"since": at(149)}, {"tail_lines": 1}])
async def test_a_repeated_request_for_the_end_reads_only_the_end(reader, log, reads, options):
    write_seconds(log, range(150))
    await read(reader, log, **options)
    reads.clear()
    assert await read(reader, log, **options) == b"149\n"
    assert sum(length for _, length in reads) <= 2 * BLOCK_BYTES + MAX_FILES * logseek.IDENTITY_BYTES


async def test_all_clients_share_one_thread_that_reads_only_while_the_loop_runs(reader, log, reads):
    write_seconds(log, range(150))
    requests = [{}, {"since": at(140)}, {"tail_lines": 140}, {"timestamps": True}] * 4
    reading = asyncio.gather(*(read(reader, log, **options) for options in requests))
    while not reading.done():
        before = len(reads)
        await asyncio.sleep(0)
        reader._thread.submit(int).result()
        assert sum(length for _, length in reads[before:]) <= 2 * BLOCK_BYTES + MAX_FILES * logseek.IDENTITY_BYTES
    (thread,) = {thread for thread, _ in reads}
    assert thread is not threading.current_thread()


async def test_a_file_that_was_emptied_is_indexed_again(reader, log):
    write_seconds(log, range(30))
    assert await read(reader, log, since=at(100)) == b""
    os.truncate(log.path, 0)
    with closing(LogFile(log.path)) as emptied:
        write_seconds(emptied, range(100, 130))
    assert (await read(reader, log, since=at(100))).count(b"\n") == 30


@pytest.mark.parametrize("options", [{}, {"since": at(1)}, {"tail_lines": 2}])
async def test_zeros_from_a_power_loss_are_skipped(reader, log, options):
    write_seconds(log, [1])
    log.write(bytes(3 * BLOCK_BYTES) + b"\n")
    write_seconds(log, [2])
    log.write(b"2026-01")
    assert await read(reader, log, **options) == b"1\n2\n"


async def test_a_slow_client_gets_the_files_that_are_rotated_out_meanwhile(reader, log):
    write_seconds(log, range(150))
    chunks = reader.read(log.path, LogOptions())
    output = await anext(chunks)
    write_seconds(log, range(150, 400))
    output += b"".join([chunk async for chunk in chunks])
    assert list(map(int, output.split()))[:150] == list(range(150))


async def test_a_follower_continues_in_a_file_that_logrotate_has_emptied(tmp_path):
    fifo, path = tmp_path / "stdout", tmp_path / "0.log"
    os.mkfifo(fifo)
    writer = LogWriter(ManualClock())
    writer.start()
    writer.open("c1", str(path), {"stdout": fifo})
    with fifo.open("wb", buffering=0) as out, closing(LogReader(writer)) as reader:
        async with asyncio.timeout(PATIENCE_S), aclosing(reader.read(path, LogOptions(follow=True))) as chunks:
            out.write(b"before\n")
            assert await anext(chunks) == b"before\n"
            os.truncate(path, 0)
            out.write(b"after\n")
            assert await anext(chunks) == b"after\n"
    writer.stop()


async def test_a_client_that_leaves_keeps_no_file_open(reader, log, monkeypatch):
    write_seconds(log, range(150))
    files = logfiles._open_all(log.path)
    monkeypatch.setattr(logfiles, "_open_all", lambda _: list(files))
    async with aclosing(reader.read(log.path, LogOptions())) as chunks:
        await anext(chunks)
    await until(lambda: all(file.closed for file in files))

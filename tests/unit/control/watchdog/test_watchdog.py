"""Work that stalls or kills a process is interrupted and set aside, and other work never is."""

from __future__ import annotations

import asyncio
import hashlib
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

import pytest

from steersman_control.watchdog import Attempt, SetAsideError, StalledError, Watchdog, guard, strikes

STALL_S = 0.05
ATTEMPT = Attempt("test-controller", "uid", 1)
Start = Callable[..., Watchdog]


@pytest.fixture
def start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    """Starts a watchdog as a new process of the same member would."""
    monkeypatch.setattr(guard, "TICK_S", 0.01)
    monkeypatch.setattr(strikes, "SHARED_MEMORY", tmp_path)
    running: list[Watchdog] = []

    def started(stall_s: float = STALL_S, **limits: int) -> Watchdog:
        if running:
            running.pop().stop()
        running.append(Watchdog(stall_s, **limits))
        running[0].start(tmp_path)
        return running[0]

    yield started
    running.pop().stop()


def spin() -> NoReturn:
    while True:
        with suppress(Exception):  # code that catches everything is interrupted too
            sum(range(100))


def compute(seconds: float) -> None:
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        hashlib.sha256(bytes(50_000))


def crash(directory: Path, work: str = "os.kill(os.getpid(), 9)") -> int:
    """Run a process of the member that ends during ATTEMPT; return its exit code."""
    program = f"""
import itertools, os, pathlib
from steersman_control.watchdog import Attempt, Watchdog, guard, strikes
strikes.SHARED_MEMORY = directory = pathlib.Path({str(directory)!r})
guard.TICK_S, guard.FROZEN_S = 0.01, 0.2
watchdog = Watchdog()
watchdog.start(directory)
watchdog.call({ATTEMPT!r}, lambda: {work})
"""
    return subprocess.run([sys.executable, "-c", program], check=False).returncode


def test_two_stalls_set_an_object_aside_until_it_changes(start: Start) -> None:
    for _ in range(2):
        with pytest.raises(StalledError, match="CPU time"):
            start().call(ATTEMPT, spin)
    watchdog = start()
    with pytest.raises(SetAsideError, match="test-controller ignores this object"):
        watchdog.call(ATTEMPT, spin)
    assert watchdog.call(ATTEMPT._replace(version=2), int, "1") == 1
    assert watchdog.call(ATTEMPT._replace(component="another"), int, "1") == 1


def test_a_crash_and_a_freeze_in_native_code_set_an_object_aside(start: Start, tmp_path: Path) -> None:
    assert crash(tmp_path) == -signal.SIGKILL
    assert crash(tmp_path, "sum(n for n in range(3_000_000)) + sum(itertools.repeat(0))") == -signal.SIGVTALRM
    with pytest.raises(SetAsideError):
        start().call(ATTEMPT, int)


def test_an_object_in_progress_when_the_member_is_killed_is_cleared_by_its_next_attempt(
    start: Start, tmp_path: Path
) -> None:
    for _ in range(2):
        crash(tmp_path)
        watchdog = start()
        assert watchdog.call(ATTEMPT, int, "1") == 1
        watchdog.stop()
    assert not (tmp_path / strikes.STRIKES_FILE).exists()


def test_work_that_takes_too_much_memory_is_interrupted(start: Start) -> None:
    def grow() -> None:
        blocks = []
        for _ in range(400):
            blocks.append(b"x" * (1 << 20))
            compute(0.001)

    with pytest.raises(StalledError, match="memory"):
        start(stall_s=60, growth_limit=16 << 20).call(ATTEMPT, grow)


def test_a_member_that_is_out_of_memory_blames_no_object(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    watchdog = start()
    with pytest.raises(StalledError):
        watchdog.call(ATTEMPT, bytes, 1 << 60)
    monkeypatch.setattr(guard, "SPARE_MEMORY", 1 << 60)
    for _ in range(3):
        with pytest.raises(MemoryError):
            watchdog.call(ATTEMPT, bytes, 1 << 60)


def test_a_busy_member_interrupts_nothing(start: Start) -> None:
    watchdog = start(stall_s=0.1)
    for _ in range(60):
        watchdog.call(ATTEMPT, compute, 0.005)
    other = threading.Thread(target=compute, args=(0.3,))
    other.start()

    def wait_for_the_other_thread() -> None:
        while other.is_alive():
            other.join(0.01)

    watchdog.call(ATTEMPT, wait_for_the_other_thread)


async def test_a_coroutine_is_judged_by_each_stretch_between_suspensions(start: Start) -> None:
    async def polite() -> str:
        for _ in range(60):
            compute(0.005)
            await asyncio.sleep(0)
        return "done"

    async def stalling() -> None:
        await asyncio.sleep(0)
        spin()

    watchdog = start(stall_s=0.1)
    assert await watchdog.run(ATTEMPT, polite()) == "done"
    with pytest.raises(StalledError):
        await watchdog.run(None, stalling())
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0):
            await watchdog.run(ATTEMPT, asyncio.Event().wait())

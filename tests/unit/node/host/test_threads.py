"""Threads for blocking calls are reused, unless that could delay or misplace a call."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress

import pytest

from steersman_node.host import mounts, threads
from steersman_node.host.isolation import in_thread
from tests.support.patience import PATIENCE_S, until


@pytest.fixture(autouse=True)
def no_idle_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(threads, "IDLE_S", 10 * PATIENCE_S)
    monkeypatch.setattr(threads, "_idle", [])


async def test_an_idle_thread_takes_the_next_call() -> None:
    first = await in_thread(threading.current_thread)
    await until(lambda: threads._idle)
    assert await in_thread(threading.current_thread) is first
    await until(lambda: threads._idle)  # or it would become idle in the next test


async def test_calls_that_hang_delay_no_other_call() -> None:
    disk = threading.Event()
    hung = [asyncio.create_task(in_thread(disk.wait)) for _ in range(50)]
    try:
        assert await asyncio.wait_for(asyncio.create_task(in_thread(abs, -1)), PATIENCE_S) == 1
    finally:
        disk.set()
        await asyncio.gather(*hung)
    await until(lambda: len(threads._idle) > len(hung))


@pytest.mark.parametrize("change", [lambda: mounts.unshare(mounts.CLONE_FS), lambda: mounts.enter("/proc/self/ns/uts")])
async def test_a_thread_that_changes_its_namespaces_exits(change: Callable[[], None]) -> None:
    def work() -> threading.Thread:
        with suppress(PermissionError):  # without root
            change()
        return threading.current_thread()

    thread = await in_thread(work)
    await until(lambda: not thread.is_alive())
    assert not threads._idle


async def test_no_call_is_lost_while_idle_threads_exit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(threads, "IDLE_S", 0.00001)
    for number in range(200):
        assert await asyncio.wait_for(in_thread(abs, -number), PATIENCE_S) == number
    await until(lambda: not threads._idle)

"""Benchmarks memory usage, idle disk writes, image pulls, and starting, updating and deleting containers."""

from __future__ import annotations

import time
from statistics import median
from typing import Final

from bench.harness import CLOCK, timed
from bench.peers import images
from bench.peers.rows.row import Measure, Row, Size, deployed
from bench.peers.systems.system import System

DAY_S: Final = 86_400


def _start_and_delete_s(system: System, replicas: int, image: str = images.SMALL) -> tuple[float, float]:
    began = CLOCK.monotonic()
    with deployed(system, replicas, image):
        started = CLOCK.monotonic()
    return started - began, CLOCK.monotonic() - started


def _memory(system: System, size: Size) -> tuple[float, ...]:
    time.sleep(size.settle_s)
    empty = system.host.memory_mb()
    with deployed(system, size.many_pods):
        time.sleep(size.settle_s)
        return empty, system.host.memory_mb()


def _idle_writes(system: System, size: Size) -> tuple[float, ...]:
    time.sleep(size.idle_s / 2)  # the kubelet removes the remains of earlier pods within a minute
    before = system.host.written_mb()
    time.sleep(size.idle_s)
    return ((system.host.written_mb() - before) * DAY_S / size.idle_s,)


def _pods(system: System, size: Size) -> tuple[float, ...]:
    single = [_start_and_delete_s(system, 1)[0] for _ in range(3 * size.rounds)]
    starts, deletions = zip(*(_start_and_delete_s(system, size.many_pods) for _ in range(size.rounds)), strict=True)
    return median(single), median(starts), median(deletions)


def _update(system: System, size: Size) -> tuple[float, ...]:
    durations = []
    for _ in range(size.rounds):
        with deployed(system, size.updated_pods):
            durations.append(timed(lambda: system.update(size.updated_pods, images.SMALL)))
    return (median(durations),)


def _pull(system: System, _size: Size) -> tuple[float, ...]:
    """Time the start of a replica with a large image. This runs only once, because the node caches the image."""
    return (_start_and_delete_s(system, 1, images.LARGE)[0],)


MEMORY = Row("memory", _memory, (Measure("memory, empty", "MB", 4), Measure("memory with {many_pods} pods", "MB", 3)))
IDLE_WRITES = Row("idle-writes", _idle_writes, (Measure("bytes written by an idle cluster", "MB/day", 10),))
PODS = Row(
    "pods",
    _pods,
    (
        Measure("start 1 pod", "s", 4),
        Measure("start {many_pods} pods", "s", 4),
        Measure("delete {many_pods} pods", "s", 5),
    ),
)
UPDATE = Row("update", _update, (Measure("rolling update of {updated_pods} pods", "s", 5),))
PULL = Row("pull", _pull, (Measure("pull, unpack and start an image of {image_mb:,} MB", "s", 1.5),))

"""Notices that the disk of the data directory has stalled, even while the agent has nothing to write.

Most probes write nothing, to spare SD cards. Deleting a file that does not exist waits for a frozen file system, and a
read that bypasses the page cache waits for a stalled device. Only a device that still serves reads takes a real write to
notice: a pod's checkpoint, or else the rare probe that writes.

A probe that fails has not stalled. A full disk is the eviction manager's concern.

A stall is reported after two minutes, or after up to seven on an idle node whose disk still serves reads.
"""

from __future__ import annotations

import asyncio
import math
import mmap
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman.clock import Clock
from steersman_node.host.isolation import Sleep
from steersman_node.host.stalls import Stalls

PERIOD_S: Final = 2.0  # a stall is underestimated by at most this
WRITE_PERIOD_S: Final = 300.0  # each write is one block and a commit of the file system's journal
STALLED_S: Final = 120.0  # running pods may not need the disk, and a NotReady node's taint evicts them


class DiskWatch:
    """Probes the disk. `problem` says why the node is NotReady, or is empty, and `changed` is called when it changes."""

    def __init__(self, data_dir: Path, stalls: Stalls, changed: Callable[[], None], clock: Clock, sleep: Sleep) -> None:
        self.problem = ""
        self._data_dir = data_dir
        self._stalls = stalls
        self._changed = changed
        self._clock = clock
        self._sleep = sleep
        self._written_at = -math.inf

    async def run(self) -> None:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._keep_probing())
            while True:
                await self._sleep(PERIOD_S)
                self._update_problem()

    async def wait_for_disk(self) -> None:
        """Probe now, with a write, and return when the disk has responded."""
        self._written_at = -math.inf
        with suppress(OSError):
            await self._stalls.on_disk(self._probe)

    def _update_problem(self) -> None:
        problem = ""
        if self._stalls.disk_wait_s() >= STALLED_S:
            problem = f"disk is stalled: {self._data_dir} has not responded for more than {STALLED_S:.0f} seconds"
        if problem != self.problem:
            self.problem = problem
            self._changed()

    async def _keep_probing(self) -> None:
        while True:
            with suppress(OSError):
                await self._stalls.on_disk(self._probe)
            await self._sleep(PERIOD_S)

    def _probe(self) -> None:
        (self._data_dir / "disk-probe.absent").unlink(missing_ok=True)
        descriptor = os.open(self._data_dir / "disk-probe", os.O_RDWR | os.O_CREAT | os.O_DIRECT | os.O_NOATIME, 0o600)
        try:
            with mmap.mmap(-1, mmap.PAGESIZE) as block:  # O_DIRECT needs an aligned buffer
                if self._clock.monotonic() - self._written_at >= WRITE_PERIOD_S:
                    self._written_at = self._clock.monotonic()
                    os.write(descriptor, block)
                else:
                    os.readv(descriptor, [block])
        finally:
            os.close(descriptor)

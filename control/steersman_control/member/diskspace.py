"""The disk that has a member's data directory: its metrics, and what must stay free for a node on the same host.

Images and scheduled snapshots respect that floor. Raft's log and its own snapshots never wait for it.
"""

from __future__ import annotations

import asyncio
import math
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from prometheus_client import CollectorRegistry
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from steersman.clock import Clock
from steersman.types.meta import KubeObject
from steersman_common.volumes.room import Floor, floor_of
from steersman_control.registry import REGISTRY
from steersman_control.store.interface import Store, StoreError

REFRESH_S: Final = 10.0  # how long a floor is reused; finding it reads every Node


class NodeFloor:
    """What the Nodes report as the floor of a directory's disk."""

    def __init__(self, directory: Path, store: Store, clock: Clock) -> None:
        self._directory = directory
        self._store = store
        self._clock = clock
        self._floor: Floor | None = None
        self._read_at = -math.inf
        self._reading = asyncio.Lock()

    async def get(self) -> Floor | None:
        """Return the floor, or None if no node uses the disk. Raises OSError."""
        async with self._reading:
            if self._clock.monotonic() - self._read_at >= REFRESH_S:
                with suppress(StoreError):  # the last floor is better than none
                    records = self._store.present(REGISTRY.find(kind="Node").prefix).kvs
                    nodes = (KubeObject.decode(record.value) for record in records)
                    self._floor = await asyncio.to_thread(floor_of, self._directory, nodes)
                self._read_at = self._clock.monotonic()
        return self._floor


def export_disk_space(directory: Path, registry: CollectorRegistry) -> None:
    registry.register(_DiskSpace(directory))


class _DiskSpace(Collector):
    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def collect(self) -> Iterator[Metric]:
        try:
            disk = shutil.disk_usage(self._directory)
        except OSError:
            return  # a member on etcd needs no data directory
        yield GaugeMetricFamily(
            "steersman_member_disk_available_bytes", "Bytes that the member can still use on its disk.", value=disk.free
        )
        yield GaugeMetricFamily(
            "steersman_member_disk_capacity_bytes", "Size of the member's disk in bytes.", value=disk.total
        )

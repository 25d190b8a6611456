"""The metrics of the node's disks, and of the trashed volumes on them.

A trashed volume's files may have to be counted. A scrape therefore only starts the measurement, and a later scrape
gets the result. Nothing is measured without scrapes. Shared volumes are not on the node's disks, and are not measured.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from steersman.clock import Clock
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.trash import TrashedVolume
from steersman_node.host.isolation import InThread
from steersman_node.metrics.claims import IDLE_FACTOR
from steersman_node.metrics.exposition import Page, labels
from steersman_node.metrics.host import Filesystem, filesystem
from steersman_node.volumes.space import trashfiles

log = logging.getLogger(__name__)

MIN_IDLE_S: Final = 600.0  # between measurements of a trashed volume, whose size hardly changes
DISK_FAMILIES: Final = {
    "steersman_node_disk_available_bytes": ("gauge", "Bytes that pods can still use on a disk of the node."),
    "steersman_node_disk_capacity_bytes": ("gauge", "Size of a disk of the node in bytes."),
}
TRASH_DISK_FAMILIES: Final = {
    "steersman_trash_disk_used_ratio": (
        "gauge",
        "How full a disk with trashed volumes is: the share of its bytes or of its inodes in use, whichever is higher.",
    ),
}
TRASH_FAMILIES: Final = {
    "steersman_trashed_volume_bytes": ("gauge", "Disk space that erasing a trashed volume would free, in bytes."),
}


class _Measured(NamedTuple):
    size_bytes: int
    due: float  # the monotonic time of the next measurement


class StorageUsage:
    """Renders the series. A disk is named after the first of `directories` that is on it."""

    def __init__(
        self,
        directories: Sequence[Path],
        trash: Mapping[str, TrashedVolume],
        in_thread: InThread,
        clock: Clock,
        trash_disk_usage: Callable[[], Mapping[str, float]] = dict,
    ) -> None:
        self._directories = directories
        self._trash = trash
        self._in_thread = in_thread
        self._clock = clock
        self._trash_disk_usage = trash_disk_usage
        self._measurements: dict[str, _Measured] = {}  # by UID
        self._measuring: asyncio.Task[None] | None = None

    async def render(self) -> bytes:
        """Render the series for the agent's /metrics."""
        volumes = [trashed for trashed in self._trash.values() if not trashed.is_shared]
        if self._measuring is None or self._measuring.done():
            self._measuring = asyncio.create_task(self._measure(volumes))
        page = Page(DISK_FAMILIES | TRASH_DISK_FAMILIES | TRASH_FAMILIES)
        for directory, disk in await self._in_thread(self._disks):
            path = labels({"path": str(directory)})
            page.add("steersman_node_disk_available_bytes", path, disk.available)
            page.add("steersman_node_disk_capacity_bytes", path, disk.capacity)
        for trash_directory, used in self._trash_disk_usage().items():
            page.add("steersman_trash_disk_used_ratio", labels({"path": trash_directory}), used)
        for trashed in volumes:
            if (measured := self._measurements.get(trashed.uid)) is not None:
                namespace, _, claim = trashed.claim.partition("/")
                volume = labels({"namespace": namespace, "persistentvolumeclaim": claim, "volume": trashed.name})
                page.add("steersman_trashed_volume_bytes", volume, measured.size_bytes)
        return page.text().encode()

    def _disks(self) -> list[tuple[Path, Filesystem]]:
        by_device: dict[int, tuple[Path, Filesystem]] = {}
        for directory in self._directories:
            with suppress(OSError):  # the first volume creates its directory
                by_device.setdefault(directory.stat().st_dev, (directory, filesystem(directory)))
        return list(by_device.values())

    async def _measure(self, volumes: Sequence[TrashedVolume]) -> None:
        for uid in self._measurements.keys() - {trashed.uid for trashed in volumes}:
            del self._measurements[uid]
        for trashed in volumes:
            began, before = self._clock.monotonic(), self._measurements.get(trashed.uid)
            if before is not None and began < before.due:
                continue
            try:
                size_bytes, _ = await self._in_thread(trashfiles.usage, trashed)
            except (ConfigError, OSError) as error:
                log.debug("cannot measure the trashed volume %s: %s", trashed.name, error)
                continue
            now = self._clock.monotonic()
            self._measurements[trashed.uid] = _Measured(size_bytes, now + max(MIN_IDLE_S, IDLE_FACTOR * (now - began)))

"""The metrics of the disk that has a member's data directory."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

from prometheus_client import CollectorRegistry
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector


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

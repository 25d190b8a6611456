"""Measures the eviction signals, and limits the memory of the cgroup that holds all pods.

That limit keeps reserved memory from pods even when they allocate faster than the agent can evict: the kernel's OOM
killer then chooses among pods only.

Available memory is the least among the machine, the node's cgroup and the pods' cgroup. If a raised reservation leaves
less than the pods use, the limit is lowered as their usage falls.
"""

from __future__ import annotations

import logging
import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from steersman_node.metrics.cgroups import number
from steersman_node.metrics.host import Host, filesystem
from steersman_node.runtime.oci.cgroups import ROOT, memory_limit_file
from steersman_node.settings.pressure import INODES, MEMORY, SIGNALS, STORAGE, PressureSettings, Threshold

log = logging.getLogger(__name__)

HEADROOM = 64 << 20  # bytes that running pods can still allocate, without eviction, after their limit was lowered


@dataclass(frozen=True, slots=True)
class Reading:
    """One measurement of a signal. `device` identifies the file system of a disk signal."""

    signal: str
    available: int
    capacity: int
    device: int | None = None


def device_of(path: Path) -> int | None:
    """The file system that a path is on; None if the path cannot be read."""
    try:
        return path.stat().st_dev
    except OSError:
        return None


class Signals:
    """Reads one node. Its methods block, so call them in a thread."""

    def __init__(
        self,
        settings: PressureSettings,
        host: Host,
        cgroup_parent: str,
        data_dir: Path,
        root: Path = ROOT,
        proc: Path = Path("/proc"),
    ) -> None:
        self._settings = settings
        self._host = host
        self._root = root
        self._proc = proc
        self._warned = False
        self.pods_cgroup = f"/{cgroup_parent.strip('/')}"
        self.image_dir = settings.containerd_root or data_dir
        if device_of(self.image_dir) is None:
            log.warning("containerd's disk is not monitored: %s does not exist. Set --containerd-root", self.image_dir)
            self.image_dir = data_dir
        self._disk_signals = (("nodefs", data_dir), ("imagefs", self.image_dir), ("nodefs", data_dir / "volumes"))
        self.directories = [directory for _, directory in self._disk_signals]

    def read(self) -> list[Reading]:
        """Read all eviction signals. A signal that cannot be measured is omitted, so that it evicts nothing."""
        return [*self._memory(), *self._disks(), *self._pids()]

    def disk_thresholds(self, device: int) -> tuple[int, int]:
        """The free bytes and inodes below which a file system is under pressure; 0 if it is not monitored."""
        highest = {STORAGE: 0, INODES: 0}
        for reading in self._disks():
            for thresholds in (self._settings.hard, self._settings.soft):
                if reading.device == device and reading.signal in thresholds:
                    resource = SIGNALS[reading.signal]
                    highest[resource] = max(highest[resource], thresholds[reading.signal].of(reading.capacity))
        return highest[STORAGE], highest[INODES]

    def _disks(self) -> list[Reading]:
        return [reading for name, path in self._disk_signals for reading in _disk(name, path)]

    def _limit_file(self, cgroup: str) -> Path:
        return memory_limit_file(cgroup, self._host.version, self._root)

    def _limit(self, cgroup: str) -> int:
        """A cgroup's memory limit; 0 if it has none."""
        try:
            return number(self._limit_file(cgroup).read_text())
        except OSError:
            return 0

    def _memory(self) -> list[Reading]:
        """Read memory.available: the lowest value among the machine and the node's and pods' cgroups that have a limit.

        This also updates the pods' memory limit.
        """
        machine = self._host.memory()
        if "MemAvailable" not in machine:
            return []
        capacity = min(machine["MemTotal"], self._limit(self._host.node_cgroup) or machine["MemTotal"])
        self._reserve(capacity)
        available = machine["MemAvailable"]
        for cgroup in (self._host.node_cgroup, self.pods_cgroup):
            if (limit := self._limit(cgroup)) and (usage := self._host.cgroup(cgroup)):
                available = min(available, max(0, limit - usage.working_set))
        return [Reading("memory.available", available, capacity)]

    def _reserve(self, capacity: int) -> None:
        """Limit all pods to the capacity less the reservation.

        Pods that already use more keep their memory, and the limit follows their usage down. An upgrade or a larger
        reservation therefore evicts nothing by itself.
        """
        reserved = self._settings.reserved.get(MEMORY)
        if reserved is None or self.pods_cgroup == self._host.node_cgroup:  # a limit there would include the agent
            return
        usage = self._host.cgroup(self.pods_cgroup)
        if usage is None:  # the first pod creates the cgroup
            return
        if not self._limit_file(self.pods_cgroup).exists():  # the node's checks report the missing memory controller
            return
        current = self._limit(self.pods_cgroup) or capacity
        threshold = self._settings.hard.get("memory.available", Threshold()).of(capacity)
        limit = max(capacity - reserved, min(current, usage.working_set + threshold + HEADROOM))
        limit -= limit % os.sysconf("SC_PAGE_SIZE")
        try:
            if limit != current:
                self._limit_file(self.pods_cgroup).write_text(str(limit))
        except OSError as error:
            if not self._warned:
                log.warning("memory is not reserved for the system: cannot limit %s: %s", self.pods_cgroup, error)
            self._warned = True

    def _pids(self) -> list[Reading]:
        with suppress(OSError, ValueError, IndexError):
            capacity = min(int((self._proc / "sys/kernel" / name).read_text()) for name in ("pid_max", "threads-max"))
            threads = int((self._proc / "loadavg").read_text().split()[3].partition("/")[2])
            return [Reading("pid.available", max(0, capacity - threads), capacity)]
        return []


def _disk(name: str, path: Path) -> list[Reading]:
    try:
        disk, device = filesystem(path), path.stat().st_dev
    except OSError:
        return []
    readings = (
        Reading(f"{name}.available", disk.available, disk.capacity, device),
        Reading(f"{name}.inodesFree", disk.inodes_free, disk.inodes, device),
    )
    return [reading for reading in readings if reading.capacity]  # btrfs reports no inodes

"""Reads and parses the host's statistics files, from which the metrics are computed.

A node is the whole machine, unless it is given a cgroup (`--node-cgroup`): several nodes of a lab share
one machine, and each would otherwise report the load of all.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, NamedTuple

from steersman_common.nodes.inspections import Stall
from steersman_node.metrics import cgroups
from steersman_node.metrics.cgroups import TICK_NS, Cgroup
from steersman_node.runtime.oci import cgroups as trees

LOOPBACK: Final = "lo"


@dataclass(frozen=True, slots=True)
class Interface:
    """One network interface's counters."""

    name: str
    rx_bytes: int
    rx_packets: int
    rx_errors: int
    rx_dropped: int
    tx_bytes: int
    tx_packets: int
    tx_errors: int
    tx_dropped: int


@dataclass(frozen=True, slots=True)
class Filesystem:
    """The usage of a file system, or of a writable layer in one. A layer has `capacity` 0."""

    used: int
    inodes_used: int
    capacity: int = 0
    available: int = 0
    inodes: int = 0
    inodes_free: int = 0


def parse_net_dev(text: str) -> list[Interface]:
    """Parse /proc/PID/net/dev, skipping the loopback interface."""
    interfaces = []
    for line in text.splitlines():
        name, colon, counters = line.partition(":")
        fields = counters.split()
        if not colon or len(fields) < 16 or name.strip() == LOOPBACK:
            continue
        values = [int(field) for field in fields]
        interfaces.append(Interface(name.strip(), *values[0:4], *values[8:12]))
    return interfaces


def parse_cpu(text: str) -> Cgroup:
    """Parse the non-idle CPU time from the first line of /proc/stat."""
    fields = text.partition("\n")[0].split()
    if len(fields) < 8 or fields[0] != "cpu":
        return Cgroup()
    user, nice, system, _idle, _iowait, irq, softirq = (int(field) for field in fields[1:8])
    spent_user, spent_system = user + nice, system + irq + softirq
    return Cgroup(
        cpu_ns=(spent_user + spent_system) * TICK_NS,
        cpu_user_ns=spent_user * TICK_NS,
        cpu_system_ns=spent_system * TICK_NS,
    )


def parse_meminfo(text: str) -> dict[str, int]:
    """/proc/meminfo in bytes."""
    sizes = {}
    for line in text.splitlines():
        name, colon, value = line.partition(":")
        if colon and value.split():
            sizes[name] = int(value.split()[0]) << 10
    return sizes


def machine(stat: str, meminfo: str, vmstat: str) -> Cgroup:
    """Return the whole machine as if it were a cgroup."""
    cpu, memory, faults = parse_cpu(stat), parse_meminfo(meminfo), cgroups.keyed(vmstat)
    return replace(
        cpu,
        memory_usage=memory.get("MemTotal", 0) - memory.get("MemFree", 0),
        inactive_file=memory.get("Inactive(file)", 0),
        cache=memory.get("Cached", 0),
        rss=memory.get("AnonPages", 0),
        mapped_file=memory.get("Mapped", 0),
        swap=memory.get("SwapTotal", 0) - memory.get("SwapFree", 0),
        page_faults=faults.get("pgfault", 0),
        major_page_faults=faults.get("pgmajfault", 0),
    )


def filesystem(path: Path) -> Filesystem:
    """Return the file system that a path is on. Raises OSError."""
    usage, inodes = shutil.disk_usage(path), os.statvfs(path)
    return Filesystem(
        usage.used, inodes.f_files - inodes.f_ffree, usage.total, usage.free, inodes.f_files, inodes.f_ffree
    )


def block_device(number: str, devices: Path = Path("/sys/dev/block")) -> str:
    """Return the path of the disk with a number such as "8:0", or "" if it is no block device.

    A partition gives its disk, because cgroups count by disk.
    """
    device = (devices / number).resolve()
    if not device.exists():
        return ""
    return f"/dev/{device.parent.name if (device / 'partition').exists() else device.name}"


class DeletedFile(NamedTuple):
    """A file that is deleted but open. `device` is None for a file in the container's own root file system."""

    device: int | None
    size_bytes: int


class Host:
    """Reads the statistics files. Each call blocks briefly, so run a whole round in a thread."""

    def __init__(
        self, node_cgroup: str = "/", root: Path = trees.ROOT, proc: Path = Path("/proc"), data_dir: Path = Path("/")
    ) -> None:
        self._trees = trees.Cgroups(root)
        self.version = self._trees.version
        self._has_memory = self._trees.memory
        self.node_cgroup = node_cgroup if node_cgroup.startswith("/") else f"/{node_cgroup}"
        self._root = str(root)
        self._proc = str(proc)
        self._data_dir = data_dir

    def stayed_below_limits(self, path: str) -> bool:
        """Whether it is certain that no memory limit has caused an OOM kill in a container's cgroup."""
        return self._trees.stayed_below_limits(path)

    def cgroup(self, path: str, *, full: bool = False) -> Cgroup | None:
        """Read a cgroup's statistics. Return None if the cgroup no longer exists."""
        if self.version == 2:
            return cgroups.parse_2(
                self._files(path, cgroups.FULL_2 if full else cgroups.BRIEF_2), has_memory=self._has_memory
            )
        return cgroups.parse_1(
            self._files(path, cgroups.FULL_1 if full else cgroups.BRIEF_1), has_memory=self._has_memory
        )

    def cpu_ns(self, path: str) -> int:
        """Read only a cgroup's CPU time. Return 0 if the cgroup no longer exists."""
        if self.version == 2:
            reading = cgroups.parse_2(self._files(path, (("cpu", "cpu.stat"),)), has_memory=False)
        else:
            reading = cgroups.parse_1(self._files(path, (("cpuacct", "cpuacct.usage"),)), has_memory=False)
        return reading.cpu_ns if reading else 0

    def node(self, *, full: bool = False) -> Cgroup | None:
        """Return a reading of the node."""
        if self.node_cgroup != "/" and (reading := self.cgroup(self.node_cgroup, full=full)) is not None:
            return reading
        vmstat = _text(f"{self._proc}/vmstat") if full else ""
        return machine(_text(f"{self._proc}/stat"), _text(f"{self._proc}/meminfo"), vmstat)

    def memory(self) -> Mapping[str, int]:
        """Return the machine's memory, as /proc/meminfo has it."""
        return parse_meminfo(_text(f"{self._proc}/meminfo"))

    def network(self, pid: int = 0) -> list[Interface] | None:
        """Return the interfaces in a process's network namespace. PID 0 stands for the agent.

        Return None for another process that has exited, or that shares the agent's namespace.
        """
        if pid and self._namespace(pid) in (0, self._namespace(0)):
            return None
        text = _text(f"{self._proc}/{pid or 'self'}/net/dev")
        return parse_net_dev(text) if text else None

    def disk(self) -> Filesystem:
        """Return the file system that the agent's data is on."""
        return filesystem(self._data_dir)

    def disk_name(self) -> str:
        """Return the disk that the agent's data is on, as `block_device` does."""
        device = self._data_dir.stat().st_dev
        return block_device(f"{os.major(device)}:{os.minor(device)}")

    def stalls(self, path: str) -> dict[str, Stall]:
        """Return a cgroup's pressure stall information by resource. On v1, only a hybrid hierarchy has it."""
        directory = f"{self._root}/{'' if self.version == 2 else 'unified/'}{path.lstrip('/')}"
        stalls = {}
        for resource in ("cpu", "memory", "io"):
            text = _text(f"{self._proc}/pressure/{resource}" if path == "/" else f"{directory}/{resource}.pressure")
            if match := re.search(r"full avg10=(\S+) avg60=(\S+)", text):
                stalls[resource] = Stall(float(match[1]), float(match[2]))
        return stalls

    def tracked_connections(self) -> tuple[int, int]:
        """Return the number of entries in the connection tracking table, and its size."""
        prefix = f"{self._proc}/sys/net/netfilter/nf_conntrack"
        return cgroups.number(_text(f"{prefix}_count")), cgroups.number(_text(f"{prefix}_max"))

    def live_threads(self, path: str) -> int:
        """Count the threads in and below a cgroup. Unlike `Cgroup.threads`, this leaves out zombies."""
        controller, file = ("", "cgroup.threads") if self.version == 2 else ("pids/", "tasks")
        directories = os.walk(f"{self._root}/{controller}{path.lstrip('/')}")
        return sum(_text(f"{directory}/{file}").count("\n") for directory, _, _ in directories)

    def open_files(self, path: str) -> tuple[int, int]:
        """Count the open files of a cgroup's processes, and the sockets among them."""
        controller = "" if self.version == 2 else "pids/"
        files = sockets = 0
        for pid in _text(f"{self._root}/{controller}{path.lstrip('/')}/cgroup.procs").split():
            directory = f"{self._proc}/{pid}/fd/"
            try:
                for number in os.listdir(directory):  # noqa: PTH208 - plain calls, as in `_text`
                    files += 1
                    sockets += os.readlink(directory + number).startswith("socket:")  # noqa: PTH115
            except OSError:
                continue  # the process has just exited or closed a file
        return files, sockets

    def deleted_files(self, path: str) -> list[DeletedFile]:
        """Return the deleted files that still use disk space, because a process in or below a cgroup has them open."""
        controller = "" if self.version == 2 else "pids/"
        files = {}
        for directory, _, _ in os.walk(f"{self._root}/{controller}{path.lstrip('/')}"):
            for pid in _text(f"{directory}/cgroup.procs").split():
                process = Path(self._proc, pid)
                with suppress(OSError):  # the process has just ended
                    root_device = (process / "root").stat().st_dev
                    for file in _deleted_file_stats(process / "fd"):
                        device = None if file.st_dev == root_device else file.st_dev
                        files[file.st_dev, file.st_ino] = DeletedFile(device, file.st_blocks * 512)
        return list(files.values())

    def _namespace(self, pid: int) -> int:
        try:
            return os.stat(f"{self._proc}/{pid or 'self'}/ns/net").st_ino  # noqa: PTH116 - hundreds of these in a round
        except OSError:
            return 0

    def _files(self, path: str, names: tuple[tuple[str, str], ...]) -> dict[str, str]:
        root, inner = self._root, path.lstrip("/")
        if self.version == 2:
            return {name: _text(f"{root}/{inner}/{name}") for _, name in names}
        return {name: text for controller, name in names if (text := _text(f"{root}/{controller}/{inner}/{name}"))}


def _deleted_file_stats(descriptors: Path) -> Iterator[os.stat_result]:
    for descriptor in descriptors.iterdir():
        with suppress(OSError):  # it has just been closed
            # The link is read first, because `stat` on an arbitrary file could wait for an NFS server.
            if descriptor.readlink().name.endswith(" (deleted)") and not (file := descriptor.stat()).st_nlink:
                yield file


def _text(path: str) -> str:
    """Read a file, or return "" if it is missing. Uses os calls, because pathlib would cost more than the read."""
    try:
        handle = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return ""
    try:
        parts = []
        while part := os.read(handle, 1 << 16):
            parts.append(part)
        return b"".join(parts).decode("ascii", "replace")
    except OSError:
        return ""  # the cgroup was removed between opening and reading
    finally:
        os.close(handle)

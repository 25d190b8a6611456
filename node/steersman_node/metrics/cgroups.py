"""Parses the statistics files of cgroup v1 and v2 into one form. No I/O.

A value that a cgroup version lacks is derived as in cAdvisor, or is 0. A missing file counts as empty, because its
controller may be disabled. A cgroup counts as deleted if its memory file is missing, or its CPU file on a host without
the memory controller. The kernel shows "no limit" as "max" or a huge number, and both become 0.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

TICK_NS: Final = 10_000_000  # cpuacct.stat counts in USER_HZ ticks, which are hundredths of a second
UNLIMITED: Final = 1 << 62  # cgroup v1 reports "no limit" as a number above this

# The files to read, by controller (version 2 has one tree, so the controller is only a label). The BRIEF lists are read
# at every interval, so they are kept short.
BRIEF_1: Final = (
    ("cpuacct", "cpuacct.usage"),
    ("cpu", "cpu.stat"),
    ("memory", "memory.usage_in_bytes"),
    ("memory", "memory.stat"),
    ("memory", "memory.oom_control"),
)
BRIEF_2: Final = (("cpu", "cpu.stat"), ("memory", "memory.current"), ("memory", "memory.stat"))
FULL_1: Final = (
    *BRIEF_1,
    ("cpuacct", "cpuacct.stat"),
    ("cpu", "cpu.cfs_period_us"),
    ("cpu", "cpu.cfs_quota_us"),
    ("cpu", "cpu.shares"),
    ("memory", "memory.max_usage_in_bytes"),
    ("memory", "memory.limit_in_bytes"),
    ("memory", "memory.soft_limit_in_bytes"),
    ("memory", "memory.failcnt"),
    ("memory", "memory.kmem.usage_in_bytes"),
    ("pids", "pids.current"),
    ("pids", "pids.max"),
    ("pids", "cgroup.procs"),
    ("blkio", "blkio.throttle.io_service_bytes"),
    ("blkio", "blkio.throttle.io_serviced"),
)
FULL_2: Final = (
    *BRIEF_2,
    ("cpu", "cpu.max"),
    ("cpu", "cpu.weight"),
    ("memory", "memory.peak"),
    ("memory", "memory.max"),
    ("memory", "memory.low"),
    ("memory", "memory.swap.current"),
    ("memory", "memory.events"),
    ("pids", "pids.current"),
    ("pids", "pids.max"),
    ("pids", "cgroup.procs"),
    ("io", "io.stat"),
)


class DiskIo(NamedTuple):
    """A cgroup's transfers to and from one block device."""

    read_bytes: int = 0
    written_bytes: int = 0
    reads: int = 0
    writes: int = 0


@dataclass(frozen=True, slots=True)
class Cgroup:
    """One reading of a cgroup. Times are in nanoseconds and memory is in bytes. Counters start at the cgroup's creation."""

    cpu_ns: int = 0
    memory_usage: int = 0
    inactive_file: int = 0
    cpu_user_ns: int = 0
    cpu_system_ns: int = 0
    periods: int = 0  # elapsed CPU quota periods
    throttled_periods: int = 0
    throttled_ns: int = 0
    cpu_period_us: int = 0
    cpu_quota_us: int = 0  # 0: none
    cpu_shares: int = 0
    cache: int = 0
    rss: int = 0  # anonymous pages
    mapped_file: int = 0
    swap: int = 0
    kernel: int = 0
    memory_peak: int = 0
    memory_limit: int = 0  # 0: none
    memory_reservation: int = 0  # 0: none
    failures: int = 0  # how often usage hit the memory limit
    page_faults: int = 0
    major_page_faults: int = 0
    oom_kills: int = 0
    processes: int = 0
    threads: int = 0
    threads_max: int = 0  # 0: no limit
    disks: Mapping[str, DiskIo] = field(default_factory=dict)  # by the device's number, such as "8:0"

    @property
    def working_set(self) -> int:
        """The memory that cannot be reclaimed without swapping. Kubernetes reports it and evicts by it."""
        return max(0, self.memory_usage - self.inactive_file)


def parse_1(files: Mapping[str, str], *, has_memory: bool = True) -> Cgroup | None:
    """Parse the files of a v1 cgroup (`FULL_1` or `BRIEF_1`). Return None if the cgroup is gone."""
    usage = files.get("memory.usage_in_bytes", "")
    if not (usage if has_memory else files.get("cpuacct.usage", "")).strip():
        return None
    memory = keyed(files.get("memory.stat", ""))
    ticks = keyed(files.get("cpuacct.stat", ""))
    quota = keyed(files.get("cpu.stat", ""))
    swap = memory.get("total_swap", memory.get("swap", 0))

    def total(name: str) -> int:
        return memory.get(f"total_{name}", memory.get(name, 0))

    return Cgroup(
        cpu_ns=number(files.get("cpuacct.usage", "")),
        memory_usage=number(usage),
        inactive_file=total("inactive_file"),
        cpu_user_ns=ticks.get("user", 0) * TICK_NS,
        cpu_system_ns=ticks.get("system", 0) * TICK_NS,
        periods=quota.get("nr_periods", 0),
        throttled_periods=quota.get("nr_throttled", 0),
        throttled_ns=quota.get("throttled_time", 0),
        cpu_period_us=number(files.get("cpu.cfs_period_us", "")),
        cpu_quota_us=max(0, number(files.get("cpu.cfs_quota_us", ""))),
        cpu_shares=number(files.get("cpu.shares", "")),
        cache=total("cache"),
        rss=total("rss"),
        mapped_file=total("mapped_file"),
        swap=swap,
        kernel=number(files.get("memory.kmem.usage_in_bytes", "")),
        memory_peak=number(files.get("memory.max_usage_in_bytes", "")),
        memory_limit=number(files.get("memory.limit_in_bytes", "")),
        memory_reservation=number(files.get("memory.soft_limit_in_bytes", "")),
        failures=number(files.get("memory.failcnt", "")),
        page_faults=total("pgfault"),
        major_page_faults=total("pgmajfault"),
        oom_kills=keyed(files.get("memory.oom_control", "")).get("oom_kill", 0),
        processes=files.get("cgroup.procs", "").count("\n"),
        threads=number(files.get("pids.current", "")),
        threads_max=number(files.get("pids.max", "")),
        disks=_blkio(files.get("blkio.throttle.io_service_bytes", ""), files.get("blkio.throttle.io_serviced", "")),
    )


def parse_2(files: Mapping[str, str], *, has_memory: bool = True) -> Cgroup | None:
    """Parse the files of a v2 cgroup (`FULL_2` or `BRIEF_2`). Return None if the cgroup is gone."""
    usage = files.get("memory.current", "")
    if not (usage if has_memory else files.get("cpu.stat", "")).strip():
        return None
    cpu = keyed(files.get("cpu.stat", ""))
    memory = keyed(files.get("memory.stat", ""))
    events = keyed(files.get("memory.events", ""))
    quota, _, period = files.get("cpu.max", "").partition(" ")
    return Cgroup(
        cpu_ns=cpu.get("usage_usec", 0) * 1000,
        memory_usage=number(usage),
        inactive_file=memory.get("inactive_file", 0),
        cpu_user_ns=cpu.get("user_usec", 0) * 1000,
        cpu_system_ns=cpu.get("system_usec", 0) * 1000,
        periods=cpu.get("nr_periods", 0),
        throttled_periods=cpu.get("nr_throttled", 0),
        throttled_ns=cpu.get("throttled_usec", 0) * 1000,
        cpu_period_us=number(period),
        cpu_quota_us=number(quota),
        cpu_shares=shares_of_weight(number(files.get("cpu.weight", ""))),
        cache=memory.get("file", 0),
        rss=memory.get("anon", 0),
        mapped_file=memory.get("file_mapped", 0),
        swap=number(files.get("memory.swap.current", "")),
        kernel=memory.get("kernel", memory.get("kernel_stack", 0) + memory.get("slab", 0)),
        memory_peak=number(files.get("memory.peak", "")),
        memory_limit=number(files.get("memory.max", "")),
        memory_reservation=number(files.get("memory.low", "")),
        failures=events.get("max", 0),
        page_faults=memory.get("pgfault", 0),
        major_page_faults=memory.get("pgmajfault", 0),
        oom_kills=events.get("oom_kill", 0),
        processes=files.get("cgroup.procs", "").count("\n"),
        threads=number(files.get("pids.current", "")),
        threads_max=number(files.get("pids.max", "")),
        disks=_io(files.get("io.stat", "")),
    )


def number(text: str) -> int:
    """Parse a file with one number. Return 0 if it is empty or means "no limit"."""
    text = text.strip()
    try:
        value = int(text)
    except ValueError:
        return 0
    return value if value < UNLIMITED else 0


def keyed(text: str) -> dict[str, int]:
    """Parse lines of the form "key number", skipping all others."""
    values: dict[str, int] = {}
    for line in text.splitlines():
        key, _, value = line.partition(" ")
        try:
            values[key] = int(value)
        except ValueError:
            continue
    return values


def shares_of_weight(weight: int) -> int:
    """Version 2's weight (1 … 10,000) as version 1's shares (2 … 262,144): the inverse of how runc converts (KEP-2254).

    >>> shares_of_weight(1), shares_of_weight(10_000), shares_of_weight(0)
    (2, 262144, 0)
    """
    return 2 + ((weight - 1) * 262_142) // 9_999 if weight else 0


def _blkio(bytes_text: str, operations_text: str) -> dict[str, DiskIo]:
    """Parse two files with lines like "8:0 Read 4096"."""
    sizes, operations = _by_device(bytes_text), _by_device(operations_text)
    disks = {}
    for device, size in sizes.items():
        count = operations.get(device, {})
        disks[device] = DiskIo(size.get("Read", 0), size.get("Write", 0), count.get("Read", 0), count.get("Write", 0))
    return disks


def _by_device(text: str) -> dict[str, dict[str, int]]:
    devices: dict[str, dict[str, int]] = {}
    for line in text.splitlines():
        parts = line.split()
        if len(parts) == 3:
            devices.setdefault(parts[0], {})[parts[1]] = number(parts[2])
    return devices


def _io(text: str) -> dict[str, DiskIo]:
    """Parse lines like "8:0 rbytes=4096 wbytes=0 …"."""
    disks = {}
    for line in text.splitlines():
        device, _, pairs = line.partition(" ")
        values = keyed(pairs.replace(" ", "\n").replace("=", " "))
        if values:
            disks[device] = DiskIo(*(values.get(name, 0) for name in ("rbytes", "wbytes", "rios", "wios")))
    return disks

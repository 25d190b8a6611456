"""Resources that run out as pods are added: memory and inotify instances."""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from steersman_common.checks.findings import Finding, ok, skipped, warning
from steersman_node.checks import processes
from steersman_node.checks.storage import format_size
from steersman_node.checks.system import System, read_text
from steersman_node.metrics.host import parse_meminfo

# On cgroup v2 containerd takes an inotify instance for each container, and all of root's processes share one limit.
# Most distributions allow 128. That is enough for a small cluster, so only a limit that is nearly reached is reported.
AMPLE_INSTANCES: Final = 1024
SPARE_INSTANCES: Final = 32
FEW_WATCHES: Final = 8192  # the default before Linux 5.11
RAISE_INOTIFY: Final = (
    "echo fs.inotify.{name}={value} | sudo tee -a /etc/sysctl.d/90-steersman.conf && sudo sysctl --system"
)


@dataclass(frozen=True, slots=True)
class Inotify:
    """The limits for one user; 0 if they cannot be read."""

    max_instances: int
    max_watches: int
    used_by_root: int | None = None  # the inotify instances that root uses, or None if they were not counted


@dataclass(frozen=True, slots=True)
class Memory:
    total: int
    available: int


def read_inotify() -> Inotify:
    instances, watches = (
        int(read_text(f"/proc/sys/fs/inotify/max_user_{name}") or 0) for name in ("instances", "watches")
    )
    if instances >= AMPLE_INSTANCES or os.geteuid() != 0:
        return Inotify(instances, watches)
    used = 0
    for process in processes.directories():
        with suppress(OSError):  # the process ended
            if process.stat().st_uid == 0:
                used += processes.open_files(process).count("anon_inode:inotify")
    return Inotify(instances, watches, used)


def judge_inotify(inotify: Inotify) -> list[Finding]:
    check = "inotify"
    if not inotify.max_instances:
        return [skipped(check, "/proc/sys/fs/inotify cannot be read")]
    findings = []
    if inotify.used_by_root is not None and inotify.max_instances - inotify.used_by_root < SPARE_INSTANCES:
        message = (
            f"root uses {inotify.used_by_root} of {inotify.max_instances} inotify instances: "
            'at the limit, programs in pods and on the host fail with "too many open files"'
        )
        findings.append(warning(check, message, RAISE_INOTIFY.format(name="max_user_instances", value=8192)))
    if inotify.max_watches <= FEW_WATCHES:
        message = (
            f"only {inotify.max_watches} inotify watches are allowed: "
            'programs that watch many files fail with "no space left on device"'
        )
        findings.append(warning(check, message, RAISE_INOTIFY.format(name="max_user_watches", value=524288)))
    if findings:
        return findings
    limits = f"{inotify.max_instances} instances and {inotify.max_watches} watches are allowed"
    if inotify.used_by_root is not None:
        return [ok(check, f"{limits}; root uses {inotify.used_by_root} instances")]
    if inotify.max_instances < AMPLE_INSTANCES:
        return [skipped(check, f"{limits}; counting the instances in use needs root")]
    return [ok(check, limits)]


def read_memory() -> Memory:
    meminfo = parse_meminfo(read_text("/proc/meminfo"))
    return Memory(meminfo.get("MemTotal", 0), meminfo.get("MemAvailable", 0))


def judge_memory(memory: Memory, system: System, needed: int, smaller: str = "") -> list[Finding]:
    """Check that `needed` bytes of memory are available. `smaller` is a command to suggest that needs less."""
    check = "memory"
    if not memory.total:
        return [skipped(check, "/proc/meminfo cannot be read")]
    state = f"{format_size(memory.available)} of {format_size(memory.total)} is available"
    if memory.available >= needed:
        return [ok(check, state)]
    fix = smaller or "stop other programs; `ps -eo rss,comm --sort=-rss | head` shows the largest"
    if system.wsl:
        fix += r", or raise memory under [wsl2] in %UserProfile%\.wslconfig"
    return [warning(check, f"{state}, but about {format_size(needed)} is needed: the kernel may kill processes", fix)]

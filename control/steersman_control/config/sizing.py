"""Sizes a member's history, Raft log and cache of listed objects by the memory of its host.

All are held in memory, and fill up to their limits in any cluster with steady writes. The limits that suit a
server would take a quarter of a host with 512 MB.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final

MIB: Final = 1 << 20
HOST_SHARE: Final = 64  # each buffer may use the host's memory divided by this number
MIN_BYTES: Final = 8 * MIB  # on a host with 512 MiB; the history then covers the whole life of a few hundred pods
MAX_BYTES: Final = 64 * MIB  # reached on hosts with 4 GiB or more


def buffer_bytes(memory: int) -> int:
    """Return the size limit of each buffer on a host with `memory` bytes."""
    return max(MIN_BYTES, min(MAX_BYTES, memory // HOST_SHARE))


def available_memory(root: Path = Path("/")) -> int:
    """The host's memory in bytes, or the lowest limit of this process's cgroup and its parents if that is less."""
    limits = [os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")]
    with suppress(OSError):
        for line in (root / "proc/self/cgroup").read_text().splitlines():
            _, controllers, path = line.split(":", 2)
            if controllers not in ("", "memory"):
                continue
            name = "memory.limit_in_bytes" if controllers else "memory.max"  # cgroup v1 names the controller
            cgroup = PurePosixPath(path.lstrip("/"))
            for directory in (cgroup, *cgroup.parents):
                with suppress(OSError, ValueError):  # no limit: the file is missing, or says "max"
                    limits.append(int((root / "sys/fs/cgroup" / controllers / directory / name).read_text()))
    return min(limits)

"""Limits the memory of a lab's host, so that a flood cannot take the machine's."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from steersman_lab import cgroups
from steersman_lab.topology import Host, Topology


@contextmanager
def limited(topology: Topology, host: Host, added_mb: int) -> Iterator[None]:
    """Let the host use this much more than it does now. Beyond that, the kernel kills its largest process."""
    name = f"{topology.cgroup}/{host.name}"
    if (group := cgroups.ROOT / "memory" / name).exists():
        usage, limit = group / "memory.usage_in_bytes", group / "memory.limit_in_bytes"
    else:
        usage, limit = cgroups.ROOT / name / "memory.current", cgroups.ROOT / name / "memory.max"
    earlier = limit.read_text()
    limit.write_text(str(int(usage.read_text()) + (added_mb << 20)))
    try:
        yield
    finally:
        limit.write_text(earlier)

"""Recognizes the node that a machine is.

Neither ID suffices. Clones of a disk image share their machine ID, and a container has the boot ID of its host.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from steersman.types import Node


class Machine(NamedTuple):
    """A running machine's IDs, as a node reports them. One that cannot be read is empty."""

    machine_id: str
    boot_id: str


def this_machine() -> Machine:
    return Machine(_read(Path("/etc/machine-id")), _read(Path("/proc/sys/kernel/random/boot_id")))


def node_of(machine: Machine, nodes: Iterable[Node]) -> str | None:
    """Return the name of the only node that reports a machine's IDs."""
    if not all(machine):
        return None
    names = []
    for node in nodes:
        info = node.status.node_info
        if Machine(info.machine_id, info.boot_id) == machine:
            names.append(node.name)
    return names[0] if len(names) == 1 else None


def _read(path: Path) -> str:
    try:
        return path.read_text().strip()
    except OSError:
        return ""

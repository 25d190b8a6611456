"""Thaws the file systems of a lab's hosts, so that their processes can be killed.

A backup, its hooks or a user can freeze a volume. The kernel outlives a lab's host, so a process that writes to the
volume could never be killed, and the volume's loop device would never be freed.

Only file systems on loop devices are thawed, and none that the machine has mounted outside the labs' directory.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from steersman_common.volumes.mountpoints import unescaped
from steersman_lab.topology import STATE_ROOT
from steersman_node.host import mounts
from steersman_node.volumes.copying import freezer


def thaw(pids: Iterable[int]) -> None:
    """Thaw the lab's file systems that these processes have mounted."""
    skipped_devices = {device for device, point in _loop_mounts("self") if not _is_in_labs(point)}
    for pid in pids:
        for device, point in _loop_mounts(pid):
            # A process on the machine itself, such as the balancer, also sees the disks of other labs.
            if device in skipped_devices or _is_in_labs(point):
                continue
            path = Path(f"/proc/{pid}/root{point}")
            with suppress(OSError):  # the process has exited, another mount hides this one, or it mounts one file
                if path.stat().st_dev == device:
                    freezer.thaw(path)
                    skipped_devices.add(device)


def _is_in_labs(point: Path) -> bool:
    return STATE_ROOT.resolve() in point.parents


def _loop_mounts(process: int | str) -> Iterator[tuple[int, Path]]:
    """Yield the device and the mount point of a process's mounts from loop devices, in the order of mounting."""
    try:
        table = mounts.table(process)
    except OSError:  # the process has exited
        return
    for fields in table:
        source = fields[fields.index("-") + 2]
        if source.startswith("/dev/loop"):
            major, minor = fields[2].split(":")
            yield os.makedev(int(major), int(minor)), Path(unescaped(fields[4]))

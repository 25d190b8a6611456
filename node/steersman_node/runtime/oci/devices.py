"""Devices in containers: all of this host's for privileged ones, block volumes, and those that a plug-in or a pod names."""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

from steersman_common import strictpath
from steersman_node.runtime.interface import Device

# Devices that each container has privately, and other containers' device trees. containerd excludes the same.
_EXCLUDED = frozenset(("console", "fd", "mqueue", "ptmx", "pts", "shm", ".lxc", ".lxd-mounts", ".udev"))
_OWN_STREAMS = frozenset(("stdin", "stdout", "stderr"))  # links to the agent's own files


def host_devices(root: str = "/dev", *, links: bool = False) -> list[dict[str, Any]]:
    """List all devices below a directory, in the OCI spec's form. Devices that vanish meanwhile are skipped.

    With `links`, a link to a device counts as that device. /dev/serial/by-id has nothing else.
    """
    devices = []
    with suppress(OSError), os.scandir(root) as entries:
        for entry in entries:
            if entry.name in _EXCLUDED or entry.name in _OWN_STREAMS:
                continue
            with suppress(OSError):
                status = entry.stat(follow_symlinks=links)
                if entry.is_dir(follow_symlinks=False):
                    devices += host_devices(entry.path, links=links)
                elif stat.S_ISCHR(status.st_mode) or stat.S_ISBLK(status.st_mode):
                    devices.append(_device(entry.path, status))
    return sorted(devices, key=lambda device: str(device["path"]))


def named_devices(devices: Iterable[Device]) -> tuple[list[dict[str, Any]], list[dict[str, Any]]]:
    """Return the devices in the OCI spec's form, and the cgroup rules that give access to them. Raises OSError."""
    entries, rules = [], []
    for device in devices:
        access = device.permissions or ("rm" if device.read_only else "rwm")
        for source, destination in _files(device):
            entries.append(describe(source, destination))
            rules.append(access_rule(entries[-1], access))
    return entries, rules


def _files(device: Device) -> list[tuple[str, str]]:
    """Return (host path, container path) pairs. A directory, such as /dev/snd, stands for all devices below it."""
    if not strictpath.exists(Path(device.source)):
        raise OSError(f"the node has no device {device.source}: connect it, or choose a node that has it")
    if not Path(device.source).is_dir():
        return [(device.source, device.destination)]
    paths = [Path(entry["path"]) for entry in host_devices(device.source, links=True)]
    if not paths:
        raise OSError(errno.ENODEV, "The directory contains no devices", device.source)
    return [(str(path), str(device.destination / path.relative_to(device.source))) for path in paths]


def describe(source: str, destination: str) -> dict[str, Any]:
    """Return a device of the host under its path in a container, in the OCI spec's form. Raises OSError."""
    status = Path(source).stat()
    if not (stat.S_ISCHR(status.st_mode) or stat.S_ISBLK(status.st_mode)):
        raise OSError(errno.ENODEV, "Not a device node", source)
    return _device(destination, status)


def access_rule(device: dict[str, Any], access: str) -> dict[str, Any]:
    """Return the cgroup rule that allows `access`, such as "rw", to a device in the OCI spec's form."""
    return {"allow": True, **{key: device[key] for key in ("type", "major", "minor")}, "access": access}


def _device(path: str, status: os.stat_result) -> dict[str, Any]:
    return {
        "path": path,
        "type": "b" if stat.S_ISBLK(status.st_mode) else "c",
        "major": os.major(status.st_rdev),
        "minor": os.minor(status.st_rdev),
        "fileMode": stat.S_IMODE(status.st_mode),
        "uid": status.st_uid,
        "gid": status.st_gid,
    }

"""Devices in containers: all of this host's for privileged ones, and those that a pod names, its block volumes."""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from typing import Any

from node.runtime.interface import Device

# What a container has of its own, and trees of other containers' devices (as containerd leaves them out).
_OWN = frozenset(("console", "fd", "mqueue", "ptmx", "pts", "shm", ".lxc", ".lxd-mounts", ".udev"))


def host_devices(root: str = "/dev") -> list[dict[str, Any]]:
    """Every device below a directory, in the OCI spec's form. One that is gone a moment later is left out."""
    found = []
    with suppress(OSError), os.scandir(root) as entries:
        for entry in entries:
            if entry.name in _OWN:
                continue
            with suppress(OSError):
                status = entry.stat(follow_symlinks=False)
                if stat.S_ISDIR(status.st_mode):
                    found += host_devices(entry.path)
                elif stat.S_ISCHR(status.st_mode) or stat.S_ISBLK(status.st_mode):
                    found.append(_device(entry.path, status))
    return sorted(found, key=lambda device: str(device["path"]))


def named_device(device: Device) -> dict[str, Any]:
    """A device that a pod names, in the OCI spec's form. Raises OSError."""
    return _device(device.destination, os.stat(device.source))  # noqa: PTH116 - as `scandir` has it


def access_to(device: Device) -> dict[str, Any]:
    """The cgroup rule that gives a container access to it. Raises OSError."""
    described = named_device(device)
    numbers = {key: described[key] for key in ("type", "major", "minor")}
    return {"allow": True, **numbers, "access": "rm" if device.read_only else "rwm"}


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

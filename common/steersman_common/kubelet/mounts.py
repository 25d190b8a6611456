"""The files and devices of the host that a container gets."""

from __future__ import annotations

import posixpath
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Mount:
    """A directory or file of the host inside a container. Propagation as in Kubernetes: None, HostToContainer, Bidirectional."""

    source: str
    destination: str
    read_only: bool = False
    recursive_read_only: bool = False  # also applies to submounts
    propagation: str = "None"
    flags: tuple[str, ...] = ()  # nosuid, nodev, …: a pod with a user namespace must keep its file system's flags
    relabel: bool = False  # whether the files belong to the pod, and so may get its SELinux label


@dataclass(frozen=True, slots=True)
class Device:
    """A device of the host inside a container, under another name."""

    source: str  # may also be a link to it, or a directory of devices
    destination: str
    read_only: bool = False
    permissions: str = ""  # device cgroup access, such as "rw"; if empty, `read_only` decides


def absolute(path: str) -> str:
    """Normalize a path in a container to an absolute path. A Dockerfile may say `VOLUME data/`."""
    return posixpath.normpath(f"/{path.lstrip('/')}")


def depth(path: str) -> int:
    """Return the number of names in a path in a container. Mounts are made in this order, so that none hides another."""
    return absolute(path).rstrip("/").count("/")

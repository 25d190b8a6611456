"""The file system, mode and group of the volumes in a pod's directory: emptyDirs, and those that come from the API.

Source: k8s.io/kubernetes/pkg/volume/emptydir, which the kubelet also uses below configMap and similar volumes.
"""

from __future__ import annotations

import os
import stat
from pathlib import Path

from steersman import quantity
from steersman.types.core import Pod, Volume
from steersman_common.kubelet.payload import group_of
from steersman_common.kubelet.sources import Sources
from steersman_common.pods.resources import enforced_limits
from steersman_node.host import mounts as kernel
from steersman_node.volumes.pods.atomicwriter import DATA, remove_payload


def prepare(path: Path, pod: Pod, volume: Volume, sources: Sources) -> None:
    """Give a volume's directory its file system, mode and group. Idempotent. Raises OSError."""
    if _holds_secrets(volume) and not path.is_mount():
        # After a reboot, agents up to version 0.6.0 could write a Secret before they mounted its tmpfs.
        remove_payload(path)
    if (path / DATA).is_symlink() and volume.empty_dir is None:
        return  # containers may use it, and would not see a new file system
    in_memory = _in_memory(volume)
    if in_memory and not path.is_mount():
        size = tmpfs_size(pod, volume, sources)
        options = [f"size={size}"] if size else []
        kernel.mount_tmpfs(path, *options, flags=0, may_swap=False)
    mode = 0o777 | (stat.S_ISVTX if in_memory else 0)  # some programs require that /tmp is sticky
    if (group := group_of(pod)) is not None:
        os.chown(path, -1, group)
        mode |= stat.S_ISGID
    path.chmod(mode)


def _in_memory(volume: Volume) -> bool:
    if volume.empty_dir is not None:
        return volume.empty_dir.medium == "Memory"
    return volume.secret is not None or volume.projected is not None or volume.downward_api is not None


def _holds_secrets(volume: Volume) -> bool:
    """Only these volumes were always in memory. A running container can have any other one on disk."""
    parts = (volume.projected or {}).get("sources") or ()
    return volume.secret is not None or any("secret" in part or "serviceAccountToken" in part for part in parts)


def tmpfs_size(pod: Pod, volume: Volume, sources: Sources) -> int:
    """Return the least of a volume's sizeLimit, its pod's memory limit and the node's allocatable memory.

    0 means the kernel's default, which is half of the memory.
    """
    size_limit = quantity.units(volume.empty_dir.size_limit or 0) if volume.empty_dir is not None else 0
    sizes = (size_limit, enforced_limits(pod).get("memory", 0), quantity.units(sources.allocatable.get("memory", 0)))
    return min(filter(None, sizes), default=0)

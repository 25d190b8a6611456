"""A disk for a node's containerd, where the lab's own files are on overlayfs, as in a container without a volume.

The kernel refuses overlayfs as the upper layer of another overlay, so each node gets a sparse ext4 disk image.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

from steersman_cli.machine import packages
from steersman_lab.topology import LabError
from steersman_node.checks import storage
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import loopdevices

FILE: Final = "containerd.img"
MAX_BYTES: Final = 64 << 30  # a larger file system takes longer to create


def is_used(directory: Path) -> bool:
    """Whether new nodes in this directory need a disk image, and can have one."""
    disk = storage.read(directory)
    return (
        disk.type == "overlay"
        and not disk.read_only
        and loopdevices.CONTROL.exists()
        and packages.find("mkfs.ext4") is not None
    )


def attach(host_directory: Path) -> str:
    """Return the loop device for a node's containerd, or "" if a directory will do. Raises LabError."""
    image = host_directory / FILE
    try:
        if not image.exists():
            if not is_used(host_directory):
                return ""
            layouts.Ext4Image(image.with_suffix("")).create(min(MAX_BYTES, shutil.disk_usage(host_directory).total))
        return str(loopdevices.attach(image, cancel_detach=True))
    except OSError as error:
        raise LabError(
            f"cannot set up {image} ({error}): start the container with a volume at /var/lib/steersman"
        ) from error

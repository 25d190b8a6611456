"""How a node reports that it has paused the containers of a claim (`steersman_node.pressure.holds`).

The claim has the condition DiskFull, which members of all versions know. Its reason says why.
"""

from __future__ import annotations

import re
from pathlib import PurePath
from typing import Final

from steersman_common.volumes.room import mebibytes

SIZE_EXCEEDED: Final = "SizeExceeded"  # the claim has outgrown its size, and its disk is nearly full
IMAGE_PAUSED: Final = "ImagePaused"  # the volume is a sparse ext4 image, and its disk is nearly full
WAITING_REASONS: Final = {SIZE_EXCEEDED: "VolumeSizeExceeded", IMAGE_PAUSED: "DiskFull"}  # of the claim's containers
BYTES_PER_INODE: Final = 4096  # a claim's size allows as many files as a disk image of that size would
MANUAL: Final = "docs/operating/storage.md#the-nodes-disk-is-full"
_NEEDED: Final = re.compile(r" needs (\d{1,15})Mi")
_IMAGE_REMEDY: Final = "Its containers are paused until you free space on that disk"


def outgrown_message(claim: str, size: str, needed: int, node: str, directory: PurePath, *, inodes: bool) -> str:
    """Explain the reason SIZE_EXCEEDED. `needed` is the size, in bytes, within which the claim would be."""
    counted = " at 4Ki for each file" if inodes else ""
    shortage = "running out of inodes" if inodes else "nearly full"
    return (
        f"The claim {claim} needs {mebibytes(needed)}Mi{counted}, but its size is {size}, and the disk of {directory} "
        f"on {node} is {shortage}. Its containers are paused until you expand the claim, free space on that disk, or "
        f"delete files from a debug container ({MANUAL})"
    )


def needed_size(message: str) -> int | None:
    """Return the bytes that `outgrown_message` was given. A condition has no other field for them."""
    match = _NEEDED.search(message)
    return int(match[1]) << 20 if match else None


def image_message(claim: str, node: str, directory: PurePath) -> str:
    """Explain the reason IMAGE_PAUSED."""
    return (
        f"The disk of {directory} on {node} is nearly full, and the claim {claim} is a sparse disk image, which would "
        f"lose files on a full disk. {_IMAGE_REMEDY}"
    )


def reason_in(message: str) -> str | None:
    """Return the reason of the hold that a node's report mentions. A failed expansion takes the report's own reason."""
    if needed_size(message) is not None:
        return SIZE_EXCEEDED
    return IMAGE_PAUSED if message.endswith(_IMAGE_REMEDY) else None

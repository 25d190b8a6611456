"""What a node's page `margins` says about each replicated volume: whether a full disk could lose its writes.

A volume that the page does not list is unknown. `steersman_node.volumes.margins` has the mechanism.
"""

from __future__ import annotations

from typing import Final

import msgspec

PAGE: Final = "margins"


class Protection(msgspec.Struct, frozen=True, rename="camel"):
    """`problem` is None if no write can be lost. `is_shrunk` means that the file system is resized down."""

    problem: str | None = None
    fix: str | None = None
    is_shrunk: bool = False
    disk_bytes: int = 0  # the size of the volume's disk


def decode(page: str) -> dict[str, Protection]:
    """Return the protections by the names of their volumes. Raises msgspec.MsgspecError."""
    return msgspec.json.decode(page, type=dict[str, Protection])

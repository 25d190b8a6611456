"""Helpers that all volume sources share: errors and directory creation."""

from __future__ import annotations

from pathlib import Path

from steersman_common import strictpath


class VolumeError(Exception):
    """The volume named `volume` cannot be set up. The message uses the kubelet's wording."""

    def __init__(self, volume: str, message: str) -> None:
        super().__init__(message)
        self.volume = volume


class VolumeWaits(VolumeError):  # noqa: N818 - nothing is wrong yet
    """A volume is not there yet: other components are still preparing it."""


class AttachLimitExceeded(VolumeWaits):
    """A volume waits because the node has reached its driver's attach limit."""


def make_directory(path: Path, below: Path) -> None:
    """Create a world-readable directory, and any missing parents under `below`."""
    if path != below and not strictpath.is_dir(path):
        make_directory(path.parent, below)
        path.mkdir()
        path.chmod(0o755)

"""Measures the disk usage of pods' volumes.

Each volume is in its pod's directory. A separate file system (an emptyDir in memory, a Secret) reports its own usage.
Any other volume is walked, as the kubelet does, and the sum is cached for a minute. A hostPath belongs to the host and
is not measured. This blocks, so call it in a thread.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman_node.metrics.host import Filesystem, filesystem
from steersman_node.volumes.files.usage import tree_size

CACHE_TTL_S: Final = 60.0  # how long the result of a directory walk is reused


@dataclass(frozen=True, slots=True)
class VolumeReading:
    """The usage of one volume. `taken` includes a capacity only if the volume is a separate file system."""

    name: str
    taken: Filesystem


class VolumeReader:
    """Reads the volumes of all pods."""

    def __init__(self, pods_root: Path) -> None:
        self._root = pods_root
        self._walked: dict[str, tuple[float, Filesystem]] = {}  # by path: time and result of the last walk

    def of(self, uid: str, now: float) -> Sequence[VolumeReading]:
        """Return the volumes of one pod, by name; `now` is monotonic."""
        directory = self._root / uid / "volumes"
        try:
            parent_device = os.stat(directory).st_dev  # noqa: PTH116 - one of hundreds in a round
            names = sorted(os.listdir(directory))  # noqa: PTH208
        except OSError:
            return ()
        readings = []
        for name in names:
            path = directory / name
            try:
                mounted = path.stat().st_dev != parent_device
                readings.append(VolumeReading(name, filesystem(path) if mounted else self._walk(path, now)))
            except OSError:
                continue  # the pod is being taken down
        return readings

    def _walk(self, path: Path, now: float) -> Filesystem:
        cached = self._walked.get(str(path))
        if cached is None or now - cached[0] > CACHE_TTL_S:
            cached = self._walked[str(path)] = now, Filesystem(*tree_size(path))
        return cached[1]

    def retain(self, uids: set[str]) -> None:
        """Forget the volumes of all other pods."""
        root = f"{self._root}/"
        self._walked = {
            path: cached for path, cached in self._walked.items() if path.removeprefix(root).partition("/")[0] in uids
        }

"""Per-pod mounts, at DIRECTORY/POD_UID/VOLUME.

The file system behind them may be the same: the kernel knows. So tearing down a pod need not check who else uses it.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from node.host import mounts as kernel
from node.host.commands import run
from node.volumes.interface import make_directory
from node.volumes.plugin import VolumeUse


class PodMounts:
    """The mounts of one source of volumes."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def mount(self, use: VolumeUse, kind: str, source: str, options: Sequence[str] = ()) -> Path:
        """Attach a file system for a pod. `kind` is its type, or "bind" for a directory of this host. Raises OSError."""
        place = self._folder / use.pod.uid / use.name
        make_directory(self._folder, Path(self._folder.anchor))
        make_directory(place, self._folder)
        if not place.is_mount():
            how = ["--bind"] if kind == "bind" else ["-t", kind]
            run("mount", *how, *(["-o", ",".join(options)] if options else []), source, str(place))
        return place

    def release(self, pod_uid: str) -> None:
        """Unmount a pod's volumes. They hold data, so nothing is removed but empty directories. Raises OSError."""
        folder = self._folder / pod_uid
        if folder.exists():
            for place in folder.iterdir():
                kernel.unmount(place)
                place.rmdir()
            folder.rmdir()

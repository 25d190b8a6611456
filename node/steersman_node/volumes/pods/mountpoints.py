"""Creates the mount points for mounts that are nested in a configMap, secret, downwardAPI or projected volume.

Such a volume is mounted read-only, so the runtime cannot create them. A mount point must also outlive the volume's
updates, which delete the directory behind `..data`. So it is a real file or directory, and so are its parents. They
replace the volume's links, and `atomicwriter` keeps them up to date for the containers that mount nothing there.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterable, Iterator
from pathlib import Path, PurePosixPath

from steersman_common import strictpath
from steersman_node.runtime.interface import Mount, absolute
from steersman_node.volumes.interface import make_directory
from steersman_node.volumes.pods.atomicwriter import DATA, publish

_PENDING = "..mount_point"  # the name of a file while it is copied


def nested_in(outer: Mount, destinations: Iterable[str]) -> Iterator[tuple[str, PurePosixPath]]:
    """Yield each destination that is directly inside a mount, with its path relative to that mount."""
    top = absolute(outer.destination)
    prefix = f"{top.rstrip('/')}/"  # comparing texts costs a tenth of `Path.parents`
    inside = {
        PurePosixPath(text): destination
        for destination in destinations
        if (text := absolute(destination)) != top and text.startswith(prefix)
    }
    for path, destination in inside.items():
        if inside.keys().isdisjoint(path.parents):
            yield destination, path.relative_to(top)


def create(top: Path, relative: PurePosixPath, *, is_directory: bool) -> None:
    """Create a mount point below the root of a volume, or below one of its subPaths. Raises OSError."""
    if relative.parts[0].startswith(".."):
        raise OSError(f"{relative.parts[0]} is reserved for the volume's own use")
    directory = top
    for name in relative.parts if is_directory else relative.parts[:-1]:
        directory /= name
        if directory.is_symlink():
            directory.unlink()
        make_directory(directory, top)
    path = top / relative
    if not is_directory and path.is_symlink() and strictpath.is_file(path):
        shutil.copy(path, top / _PENDING)
        (top / _PENDING).rename(path)
    elif not is_directory and not strictpath.exists(path):
        path.touch()
    if (top / DATA).is_symlink():
        publish(top)

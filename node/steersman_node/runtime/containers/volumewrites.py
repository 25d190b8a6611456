"""Finds the VOLUME directories of an image that a container has written to. All calls block."""

from __future__ import annotations

from pathlib import Path

from steersman_common.volumes.mountpoints import unescaped
from steersman_node.host import mounts
from steersman_node.host.filesearch import has_file


def written(copies: Path, pid: int) -> list[str]:
    """Return the paths, in the container of a process, whose directories under `copies` have a new or changed file.

    The copies of the image's files keep their times, which are older than `copies`.
    """
    try:
        created_ns = copies.stat().st_mtime_ns
        table = mounts.table(pid)
    except OSError:  # the image has no VOLUME, or the container has exited
        return []
    paths = []
    for fields in table:
        source = Path(unescaped(fields[3]))  # relative to its file system, which may be mounted anywhere
        if source.parent.parts[-2:] == copies.parts[-2:] and has_file(copies / source.name, since_ns=created_ns):
            paths.append(unescaped(fields[4]))
    return sorted(paths)

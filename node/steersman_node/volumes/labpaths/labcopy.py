"""The first contents of a host path on a lab node's own disk (`labdisk`).

A node of kind has an operating system, and what its user has prepared with `docker exec`. In a lab, both are the files
that root owns on the machine, so the node gets a copy of those. Other users' files are not part of a node. Neither are
the contents of a large directory such as /var/lib, which would take minutes to copy. A single file is always copied,
because an empty one would pass for it.

A directory is large if those files exceed 32 MiB. `steer lab exec` runs on the machine's file system, so it can prepare
a directory. After a pod has mounted the directory, `steer lab exec` finds the node's copy below
/var/lib/steersman/hostpaths/root.
"""

from __future__ import annotations

import logging
import os
import shutil
import stat
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman_common import strictpath
from steersman_node.host import mounts as kernel
from steersman_node.volumes.files import subpath

log = logging.getLogger(__name__)

MAX_BYTES: Final = 32 << 20  # of a directory; enough for /etc
ENTRY_BYTES: Final = 4096  # what each entry counts besides its contents, which limits their number
PENDING: Final = "pending"  # a file while it is copied


def make_parents(path: Path, directory: Path) -> None:
    """Create those parents of `path` that the machine has, with `directory` as their root. Raises OSError."""
    for parent in reversed(path.parents):
        if not strictpath.is_dir(parent):
            return
        own = directory / parent.relative_to(parent.anchor)
        if not os.path.lexists(own):
            _copy_directory(parent, own)


def make_mount_point(top: Path, relative: Path, *, is_directory: bool) -> None:
    """Create a mount point below `top` without following a link. Raises OSError."""
    parent = subpath.opened(top, relative.parts if is_directory else relative.parts[:-1])
    try:
        if not is_directory:
            with suppress(FileExistsError):
                os.mknod(relative.name, 0o644, dir_fd=parent)
    finally:
        os.close(parent)


def copy(source: Path, target: Path, left_out: Collection[Path], scratch: Path) -> None:
    """Copy a path of the machine, except for `left_out` below it. What `target` has already stays. Raises OSError.

    `scratch` is a directory on the file system of `target`.
    """
    if not strictpath.is_dir(source):
        _copy_file(source, target, scratch)
    else:
        _copy_directory(source, target)
        for path in _contents(source, left_out):
            own = target / path.relative_to(source)
            if own.parent.resolve() != own.parent or not strictpath.is_dir(own.parent):
                continue  # the node has something else in the parent's place
            with suppress(FileNotFoundError):  # the machine has deleted it since
                if not stat.S_ISDIR(path.lstat().st_mode):
                    _copy_file(path, own, scratch)
                elif not os.path.lexists(own):
                    _copy_directory(path, own)
    kernel.sync_file_system(scratch)


def _contents(directory: Path, left_out: Collection[Path]) -> list[Path]:
    paths = []
    total_bytes = 0
    for path, size in _files_of_root(directory, left_out):
        paths.append(path)
        total_bytes += ENTRY_BYTES + size
        if total_bytes > MAX_BYTES:
            log.info("the node's %s starts empty: the machine's has more than %d MiB", directory, MAX_BYTES >> 20)
            return []
    return paths


def _files_of_root(directory: Path, left_out: Collection[Path]) -> Iterator[tuple[Path, int]]:
    """Yield the directories, files and links below a directory with their sizes, parents first."""
    for path in directory.iterdir():
        if path in left_out:
            continue
        with suppress(FileNotFoundError):
            status = path.lstat()
            if status.st_uid != os.geteuid():
                continue
            if stat.S_ISDIR(status.st_mode):
                yield path, 0
                yield from _files_of_root(path, left_out)
            elif stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode):
                yield path, status.st_size


def _copy_directory(source: Path, target: Path) -> None:
    target.mkdir(exist_ok=True)
    _copy_permissions(source, target)


def _copy_file(source: Path, target: Path, scratch: Path) -> None:
    if os.path.lexists(target):
        return
    pending = scratch / PENDING
    pending.unlink(missing_ok=True)
    if source.is_symlink():
        pending.symlink_to(source.readlink())
    else:
        pending.touch(mode=0o600)
        shutil.copy2(source, pending)
        _copy_permissions(source, pending)
    pending.rename(target)


def _copy_permissions(source: Path, target: Path) -> None:
    status = source.stat()
    os.chown(target, status.st_uid, status.st_gid)
    target.chmod(stat.S_IMODE(status.st_mode))

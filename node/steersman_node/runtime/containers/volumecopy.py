"""Copies the contents of an image's VOLUME directory into the volume, with all their attributes.

Owners, modes, times, extended attributes (file capabilities and ACLs among them), hard links, pipes and devices are kept.
"""

from __future__ import annotations

import errno
import logging
import os
import shutil
import stat
from pathlib import Path

log = logging.getLogger(__name__)

# Extended attributes that are not copied: the SELinux label, which depends on the location, and overlayfs's metadata.
SKIPPED_ATTRIBUTES = ("security.selinux", "trusted.overlay.", "user.overlay.")
UNFINISHED = ".steersman-filling"  # the directory inside a volume that holds an incomplete copy


def fill_if_empty(source: Path, volume: Path) -> None:
    """Give an empty volume a directory's contents and attributes. Raises OSError.

    The files appear only when all are copied. Otherwise, after a full disk or a crash, a partial copy would make the
    volume look populated.
    """
    if any(entry.name not in (UNFINISHED, "lost+found") for entry in volume.iterdir()):
        return
    copy = volume / UNFINISHED
    shutil.rmtree(copy, ignore_errors=True)
    copy.mkdir(0o700)
    copy_tree(source, copy)
    for entry in list(copy.iterdir()):
        entry.rename(volume / entry.name)
    copy.rmdir()
    _copy_attributes(source.resolve(), volume, source.stat())


def copy_tree(source: Path, target: Path) -> None:
    """Copy a directory's contents and attributes into an empty directory. Links below it are not followed. Raises OSError."""
    first_names: dict[tuple[int, int], Path] = {}  # the first copy of each hard-linked file, by device and inode
    directories = [(source.resolve(), target, source.stat())]
    for directory, copied_directory, _ in directories:
        for original in directory.iterdir():
            status, copy = original.lstat(), copied_directory / original.name
            if stat.S_ISDIR(status.st_mode):
                copy.mkdir(0o700)
                directories.append((original, copy, status))
            elif (first := first_names.get((status.st_dev, status.st_ino))) is not None:
                os.link(first, copy, follow_symlinks=False)
            elif not (stat.S_ISCHR(status.st_mode) and status.st_rdev == 0):  # overlayfs's mark for a deleted file
                _create(original, copy, status)
                _copy_attributes(original, copy, status)
                if status.st_nlink > 1:
                    first_names[status.st_dev, status.st_ino] = copy
    # Copy the directories' attributes last: a new entry changes its directory's mtime and inherits its default ACL.
    for directory, copied_directory, status in reversed(directories):
        _copy_attributes(directory, copied_directory, status)


def _create(original: Path, copy: Path, status: os.stat_result) -> None:
    if stat.S_ISLNK(status.st_mode):
        copy.symlink_to(os.readlink(original))  # noqa: PTH115 - a Path would normalise it
    elif stat.S_ISREG(status.st_mode):
        shutil.copyfile(original, copy)
    else:
        os.mknod(copy, stat.S_IFMT(status.st_mode) | 0o600, status.st_rdev)


def _copy_attributes(original: Path, copy: Path, status: os.stat_result) -> None:
    """Copy a file's owner, mode, extended attributes and times.

    The owner comes first, because changing it clears the setuid bit and file capabilities.
    """
    os.chown(copy, status.st_uid, status.st_gid, follow_symlinks=False)
    if not stat.S_ISLNK(status.st_mode):
        copy.chmod(stat.S_IMODE(status.st_mode))
    try:
        for name in os.listxattr(original, follow_symlinks=False):
            if not name.startswith(SKIPPED_ATTRIBUTES):
                os.setxattr(copy, name, os.getxattr(original, name, follow_symlinks=False), follow_symlinks=False)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        log.warning(
            "%s loses its extended attributes in the volume: the node's file system does not support them", original
        )
    os.utime(copy, ns=(status.st_atime_ns, status.st_mtime_ns), follow_symlinks=False)

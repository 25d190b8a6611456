"""Keeps a local restic repository usable for its owner after root has written to it.

The owner is, for example, the control plane member that makes scheduled backups.

restic's files are readable only for the user who wrote them. Root cannot simply run restic as the owner, who may have no
access to the password, the cache or the files that flags name.
"""

from __future__ import annotations

import os
import stat
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman_common import strictpath

SUBDIRECTORIES: Final = ("data", "index", "keys", "locks", "snapshots")


def unreadable(repository: Path) -> Iterator[Path]:
    """The files and directories of a repository that this user cannot read. Locks are left to `unlocking`."""
    for name in ("config", *SUBDIRECTORIES):
        contents = () if name == "locks" else (repository / name).rglob("*")
        for path in (repository / name, *contents):
            if not os.access(path, os.R_OK) and strictpath.exists(path):
                yield path


def return_to_owner(repository: Path) -> None:
    """As root, give root's files to the user who created the repository. Links are left alone. Raises OSError."""
    if sys.platform == "win32" or os.geteuid() != 0 or not strictpath.exists(repository / "config"):
        return
    owner = (repository / "config").lstat()
    if owner.st_uid == 0:
        return
    for subdirectory in filter(strictpath.is_dir, (repository / name for name in SUBDIRECTORIES)):
        for _, _, files, directory in os.fwalk(subdirectory):
            for name in (".", *files):
                with suppress(FileNotFoundError):  # another restic has removed it
                    _change_owner(name, directory, owner)


def _change_owner(name: str, directory: int, owner: os.stat_result) -> None:
    if sys.platform == "win32":
        return
    status = os.lstat(name, dir_fd=directory)
    if status.st_uid != 0 or not (name == "." or (stat.S_ISREG(status.st_mode) and status.st_nlink == 1)):
        return
    descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=directory)
    try:
        if os.path.samestat(status, os.fstat(descriptor)):  # the owner can replace the file at any time
            os.fchown(descriptor, owner.st_uid, owner.st_gid)
    finally:
        os.close(descriptor)

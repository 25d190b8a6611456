"""Tells a directory that has no data from one whose disk is not mounted, or that cannot be read.

The agent notes the mount point of each directory in which it has seen data. While nothing is mounted there, it cannot
tell what the disk holds. It then creates and deletes nothing in that directory, and reports no volume as absent. A
directory without a note is looked up in /etc/fstab, in systemd's mount units, and among the host's earlier mount
points (`seenmounts`).

Any file system at the noted mount point counts, so a failed disk can be replaced by a blank one.
"""

from __future__ import annotations

import hashlib
import logging
import os
from pathlib import Path
from typing import Final

from steersman._files import write_atomically
from steersman_common import strictpath
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import mountpoints
from steersman_node.volumes.files import seenmounts

log = logging.getLogger(__name__)

NOTE_PREFIX: Final = ".disk-"


def _note(directory: Path, notes: Path) -> Path:
    return notes / f"{NOTE_PREFIX}{hashlib.sha256(os.fsencode(directory)).hexdigest()[:16]}"


def _noted_mount_point(directory: Path, notes: Path) -> Path | None:
    try:
        text = os.fsdecode(_note(directory, notes).read_bytes())
    except FileNotFoundError:
        return None
    return Path(text) if text.startswith("/") and "\0" not in text else None


def remember(directory: Path, notes: Path) -> None:
    """Note the mount point of a directory that has data, unless its earlier disk is still missing."""
    try:
        noted, current = _noted_mount_point(directory, notes), mountpoints.mount_point_of(directory)
        if noted is None or (noted != current and mountpoints.is_mounted(noted)):
            notes.mkdir(parents=True, exist_ok=True)
            write_atomically(_note(directory, notes), os.fsencode(current), durable=True)
    except OSError as error:
        log.debug("cannot note the disk of %s, will retry: %s", directory, error)


def is_known(directory: Path, notes: Path) -> bool:
    """Whether the agent has seen data in a directory of this host's own disks."""
    return strictpath.exists(_note(directory, notes))


def is_empty(directory: Path) -> bool:
    """Whether a directory has no entries, or does not exist. Raises OSError."""
    try:
        with os.scandir(directory) as entries:
            return next(entries, None) is None
    except FileNotFoundError:
        return True


def problem(directory: Path, notes: Path) -> str:
    """Return why the agent cannot tell which data a directory has, or "" if it can."""
    try:
        has_entries = not is_empty(directory)
        if (point := _noted_mount_point(directory, notes)) is not None:
            if mountpoints.is_mounted(point):
                return ""
            remedy = f"delete the file {_note(directory, notes)} on the node"
        elif has_entries:
            return ""
        elif point := mountpoints.unmounted_in_fstab(directory):
            remedy = f"remove it from {mountpoints.FSTAB} on the node"
        elif point := mountpoints.unmounted_in_units(directory):
            remedy = "disable its systemd mount unit on the node"
        elif point := seenmounts.unmounted(directory, notes):
            remedy = f"remove its line from {notes / seenmounts.RECORD} on the node"
        else:
            return ""
    except OSError as error:
        return f"the directory {directory} cannot be read ({error.strerror or error}): repair or replace its disk"
    return (
        f"the disk of {directory} is not mounted at {point}: mount it. If it is gone for good, mount another disk "
        f"there, or {remedy}"
    )


def check(directory: Path, notes: Path) -> None:
    """Raise ConfigError if a directory's disk is not mounted, or cannot be read."""
    if reason := problem(directory, notes):
        raise ConfigError(reason)

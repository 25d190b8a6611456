"""The errors of backups and of restic."""

from __future__ import annotations

from collections.abc import Sequence


class BackupError(Exception):
    """A backup operation failed or was refused. The message says why, and what to do."""


class ResticError(BackupError):
    """restic failed. `messages` are the lines of its error output, and `output` is what `Restic.run` had read."""

    messages: Sequence[str] = ()
    output: bytes = b""


class LostDataError(ResticError):
    """The repository answers, but the data of a file is missing or corrupt."""


class LockedError(ResticError):
    """Another process has locked the repository."""


class NoSpaceError(ResticError):
    """The repository's storage, or restic's temporary directory, is full."""

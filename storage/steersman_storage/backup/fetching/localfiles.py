"""Writes fetched files to the local disk. Nothing in an archive is trusted, because pods choose names and links.

The files are first written to a private directory inside the target. Symbolic links are made last, so nothing is written
through one, and those that lead outside are left out. Then everything is moved into place, unless a local file is in the
way. Local symbolic links are never followed, and a local directory is never replaced or changed in mode.

The files belong to the user. They keep their times and permissions, but not setuid bits or extended attributes.
"""

from __future__ import annotations

import os
import shutil
import tarfile
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path, PurePath, PurePosixPath
from typing import Final

from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.salvaging.salvage import Loss

PERMISSIONS: Final = 0o777


class Staging:
    """The entries at and below the path `top` of a volume, on their way into `target`. Its methods raise OSError.

    Attributes:
        count: the number of entries that were written.
        skipped: the entries that were not.
    """

    def __init__(self, top: str, target: Path, private: Path) -> None:
        self._base = PurePosixPath(top).parent
        self._target = target
        self._root = private
        self._symlinks: dict[str, tarfile.TarInfo] = {}  # by path
        self._directories: dict[Path, tarfile.TarInfo] = {}  # by the place in the private directory
        self.count = 0
        self.skipped: list[Loss] = []

    def _place(self, path: str) -> Path | None:
        """Return where an entry is written, with its parents created. None if its name is not a plain one."""
        name = PurePosixPath(path)
        if name.is_relative_to(self._base):
            parts = name.relative_to(self._base).parts
            if all(part != ".." and PurePath(part).name == part for part in parts):
                place = self._root.joinpath(*parts)
                place.parent.mkdir(parents=True, exist_ok=True)
                return place
        self.skipped.append(Loss(path, "its name leads outside the target directory"))
        return None

    def add(self, path: str, archive: tarfile.TarFile, entry: tarfile.TarInfo) -> None:
        if (place := self._place(path)) is None:
            return
        if entry.isdir():
            place.mkdir(exist_ok=True)
            self._directories[place] = entry
        elif entry.issym():
            self._symlinks[path] = entry
        elif entry.isreg():
            place.touch(0o600, exist_ok=False)  # the disk may not tell apart names that differ only in case
            archive.makefile(entry, place)
            _set_attributes(place, entry)
        else:
            self.skipped.append(Loss(path, "it is a device or a FIFO"))
            return
        self.count += 1

    def add_link(self, path: str, original: str) -> None:
        """Add a hard link to an earlier entry. A file system without hard links gets a copy."""
        source = self._place(original)
        if source is None or (place := self._place(path)) is None:
            return
        if original in self._symlinks:
            self._symlinks[path] = self._symlinks[original]
        elif not source.is_file():
            self.skipped.append(Loss(path, f"it is a hard link to {original}, which was not written"))
            return
        else:
            try:
                place.hardlink_to(source)
            except FileExistsError:
                raise
            except OSError:
                shutil.copy2(source, place)
        self.count += 1

    def has_file(self, path: str) -> bool:
        """Whether an entry that is no directory was added at a path."""
        return path in self._symlinks or self._root.joinpath(PurePosixPath(path).relative_to(self._base)).is_file()

    def _make_symlinks(self) -> None:
        places = {path: place for path in self._symlinks if (place := self._place(path))}  # all parents come first
        for path, place in places.items():
            entry = self._symlinks[path]
            place.symlink_to(entry.linkname)
            with suppress(NotImplementedError, OverflowError):
                os.utime(place, (entry.mtime, entry.mtime), follow_symlinks=False)
        root = self._root.resolve()
        # Removing one link changes where the links through it lead.
        while outside := [path for path, place in places.items() if not _resolved(place).is_relative_to(root)]:
            for path in outside:
                places.pop(path).unlink()
                self.count -= 1
                link = self._symlinks[path].linkname
                reason = f"it is a symbolic link to {link}, which is outside the target directory"
                self.skipped.append(Loss(path, reason))

    def _moves(self, directory: Path) -> Iterator[tuple[Path, Path]]:
        """Yield the renames that merge a part of the private directory into the target."""
        for source in sorted(directory.iterdir()):
            destination = self._target / source.relative_to(self._root)
            if _is_directory(source) and _is_directory(destination):
                yield from self._moves(source)
            else:
                yield source, destination

    def finish(self, *, overwrite: bool) -> None:
        """Move the entries into the target. Raises BackupError before any change if a local file is in the way."""
        self._make_symlinks()
        moves = list(self._moves(self._root))
        for _, destination in moves:
            if _is_directory(destination):
                raise BackupError(f"{destination} is a directory, and the backup has a file there: give another --to")
            if not overwrite:
                check_absent(destination)
        for source, destination in moves:
            if _is_directory(source) and os.path.lexists(destination):
                destination.unlink()
            source.replace(destination)
        for place in sorted(self._directories, reverse=True):
            if not place.exists():  # it was moved, and not merged into a local directory
                _set_attributes(self._target / place.relative_to(self._root), self._directories[place])


def check_absent(path: Path) -> None:
    """Raises BackupError."""
    if os.path.lexists(path):
        raise BackupError(f"{path} exists, so nothing was written: give another --to, or replace it with --overwrite")


def _is_directory(path: Path) -> bool:
    return path.is_dir() and not path.is_symlink()


def _resolved(path: Path) -> Path:
    return Path(os.path.realpath(path))  # unlike `Path.resolve`, this accepts loops


def _set_attributes(path: Path, entry: tarfile.TarInfo) -> None:
    with suppress(OverflowError):  # a time that this system cannot store
        os.utime(path, (entry.mtime, entry.mtime))
    path.chmod(entry.mode & PERMISSIONS)


@contextmanager
def staging(top: str, target: Path) -> Iterator[Staging]:
    """Create the target if it does not exist. Whatever the block leaves unfinished is removed. Raises BackupError."""
    try:
        target.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".steer-fetch-", dir=target) as private:
            yield Staging(top, target, Path(private))
    except OSError as error:
        raise BackupError(f"the files cannot be written to {target}: {error}. Give another --to") from None

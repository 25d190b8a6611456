"""The files that rewritten instructions copy: parts of the build context, here-documents and downloads.

They go into a second build context, so the user's directory is never changed.
"""

from __future__ import annotations

import hashlib
import os
import posixpath
import re
import shutil
import stat
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from http.client import HTTPException
from pathlib import Path

from steersman_cli.images.ignore import Patterns
from steersman_common.images.expansion import CheckRoom, unlimited
from steersman_common.transport import networkerrors
from steersman_common.transport.downloads import open_url

DOWNLOAD_TIMEOUT_S = 60  # timeout of each read, not of the whole download


@dataclass(frozen=True, slots=True)
class Context:
    """A build context on this machine, and the patterns of its .dockerignore."""

    root: Path
    ignored: Patterns
    check_room: CheckRoom = unlimited

    def copy(self, sources: Sequence[str], to: Path, *, parents: bool, excluded: Patterns) -> None:
        """Do what COPY does, with `--parents` and `--exclude`, into a new directory. Raises OSError, ValueError."""
        _make_directory(to)
        for source in sources:
            matches = self.matches(source)
            if not matches and not any(character in source for character in "*?["):
                raise ValueError(f"{source} is not in the build context, or .dockerignore excludes it")
            for match in matches:
                dropped = self._dropped_components(source, match, parents=parents)
                for path in self._tree(match):
                    relative = Path(*path.parts[dropped:])
                    if relative.parts and not excluded.match(relative.as_posix()):
                        self._copy_entry(path, to, relative, follow=path == match and not parents)

    def _dropped_components(self, source: str, match: Path, *, parents: bool) -> int:
        """Return how many leading components of a match's paths the destination leaves out."""
        if parents:  # a/./b/c is copied to b/c, and a/b/c to a/b/c
            prefix, pivot, _ = source.partition("/./")
            return len(Path(_normalized(prefix)).parts) if pivot else 0
        if (self.root / match).is_dir():  # only its contents are copied
            return len(match.parts)
        return len(match.parent.parts)

    def matches(self, source: str) -> list[Path]:
        """The paths that a source names. As in Docker, neither `..` nor a link leads out of the context."""
        pattern = _normalized(source).replace("[^", "[!")
        paths = sorted(self.root.glob(pattern)) if pattern else [self.root]
        inside = (path.relative_to(self.root) for path in paths if path.resolve().is_relative_to(self.root))
        return [path for path in inside if any(self._tree(path))]

    def fingerprint(self, source: str) -> str:
        """A digest that changes when a file under `source` is changed, added or removed."""
        digest = hashlib.sha256()
        for path in (path for match in self.matches(source) for path in self._tree(match)):
            digest.update(os.fsencode(path) + b"%d" % (self.root / path).lstat().st_mode)
            if (self.root / path).is_symlink():
                digest.update(os.fsencode((self.root / path).readlink()))
            elif (self.root / path).is_file():
                digest.update(_digest_of(self.root / path, "sha256").encode())
        return digest.hexdigest()[:16]

    def regular_files(self, source: str) -> Iterator[Path]:
        """The regular files that a source names or contains."""
        for match in self.matches(source):
            yield from (path for path in self._tree(match) if stat.S_ISREG((self.root / path).lstat().st_mode))

    def _tree(self, path: Path, *, top: bool = True) -> Iterator[Path]:
        """A path and everything below it that is not ignored."""
        full = self.root / path
        is_root = not path.parts
        if is_root or not self.ignored.match(path.as_posix()):
            yield path
        if not full.is_dir() or (full.is_symlink() and not top):
            return
        if is_root or not self.ignored.match_all_below(path.as_posix()):
            for child in sorted(full.iterdir()):
                yield from self._tree(path / child.name, top=False)

    def _copy_entry(self, path: Path, to: Path, relative: Path, *, follow: bool) -> None:
        """Copy `path` of the context to `relative` below `to`, without a directory's contents."""
        source = self.root / path
        target = to / relative
        if any((to / parent).is_symlink() for parent in relative.parents):
            return  # the link has been copied, and writing through it could leave the directory
        _make_parents(source, target, levels=len(relative.parent.parts))
        if source.is_dir() and not source.is_symlink():
            _make_directory(target, like=source)
        elif source.is_symlink() or source.is_file():
            target.unlink(missing_ok=True)
            self.check_room(source.lstat().st_size)
            shutil.copy2(source, target, follow_symlinks=follow)


def _normalized(source: str) -> str:
    return posixpath.normpath(f"/{source}").lstrip("/")


def _make_directory(directory: Path, like: Path | None = None) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    directory.chmod(like.stat().st_mode | 0o700 if like else 0o755)


def _make_parents(source: Path, target: Path, levels: int) -> None:
    """Create the nearest `levels` parent directories of `target`, with the modes of those of `source`."""
    if levels:
        _make_parents(source.parent, target.parent, levels - 1)
        _make_directory(target.parent, like=source.parent)


def _digest_of(file: Path, algorithm: str) -> str:
    with file.open("rb") as content:
        return hashlib.file_digest(content, algorithm).hexdigest()


def write(file: Path, content: str, mode: int) -> None:
    _make_directory(file.parent)
    file.write_bytes(content.encode(errors="surrogateescape"))
    file.chmod(mode)


def download(url: str, checksum: str, file: Path) -> None:
    """Do what `ADD --checksum` does. Raises ValueError."""
    algorithm, _, expected = checksum.partition(":")
    if algorithm not in ("sha256", "sha384", "sha512") or not re.fullmatch(r"https?://\S+", url):
        raise ValueError("--checksum needs a digest such as sha256:HEX, and one HTTP or HTTPS source")
    _make_directory(file.parent)
    try:
        with open_url(url, DOWNLOAD_TIMEOUT_S) as response, file.open("wb") as content:
            shutil.copyfileobj(response, content)
            modified = response.headers["Last-Modified"]
    except (OSError, HTTPException) as error:
        raise ValueError(f"cannot download {url}: {networkerrors.describe(error)}") from None
    if (actual := _digest_of(file, algorithm)) != expected:
        raise ValueError(f"digest mismatch: {url} has {algorithm}:{actual}, not {checksum}")
    file.chmod(0o600)
    seconds = parsedate_to_datetime(modified).timestamp() if modified else 0
    os.utime(file, (seconds, seconds))

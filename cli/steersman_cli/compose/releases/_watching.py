"""The rules of `develop.watch`, and the changes of the files that they cover.

Directories are polled. Unlike file system notifications, polling works the same on every system and on shared file
systems.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Any, Final

from steersman_cli.images.ignore import Patterns

# Version control, and the temporary files of editors.
_ALWAYS_IGNORED: Final = ("**/.git", "**/.idea", "**/*~", "**/.*.sw?", "**/.#*", "**/4913", "**/*___jb_???___")


class Rule:
    """One entry of a service's `develop.watch`. It remembers the files that it last saw."""

    def __init__(self, service: str, entry: dict[str, Any], build: dict[str, Any]) -> None:
        self.service = service
        self.action: str = entry["action"]
        self.path = Path(entry["path"])
        self.entry = entry
        self._context = Path(build.get("context", self.path))
        self._ignored = Patterns((*_ALWAYS_IGNORED, *(entry.get("ignore") or ())))
        self._included = Patterns(entry.get("include") or ("**",))
        self._not_built = Patterns(())
        with suppress(OSError, ValueError):
            self._not_built = Patterns((self._context / ".dockerignore").read_text("utf-8-sig").splitlines())
        self.files = dict(self._scan())

    def target(self, file: Path) -> str:
        """Return a local file's path in the container."""
        return str(PurePosixPath(self.entry["target"], *file.relative_to(self.path).parts))

    def changes(self) -> tuple[list[Path], list[Path]]:
        """The files that were written, and those that were deleted, since the last call."""
        before, self.files = self.files, dict(self._scan())
        return [file for file, stamp in self.files.items() if before.get(file) != stamp], [
            file for file in before if file not in self.files
        ]

    def _scan(self) -> Iterator[tuple[Path, tuple[int, int, int]]]:
        for file in self._walk() if self.path.is_dir() else (self.path,):
            with suppress(OSError):  # deleted meanwhile
                status = file.lstat()
                yield file, (status.st_mtime_ns, status.st_size, status.st_mode)

    def _walk(self) -> Iterator[Path]:
        for directory, subdirectories, names in os.walk(self.path):
            subdirectories[:] = [
                name
                for name in subdirectories
                if not any(patterns.match_all_below(path) for patterns, path in self._exclusions(Path(directory, name)))
            ]
            for file in (Path(directory, name) for name in names):
                excluded = any(patterns.match(path) for patterns, path in self._exclusions(file))
                if not excluded and self._included.match(file.relative_to(self.path).as_posix()):
                    yield file

    def _exclusions(self, file: Path) -> Iterator[tuple[Patterns, str]]:
        yield self._ignored, file.relative_to(self.path).as_posix()
        if file.is_relative_to(self._context):
            yield self._not_built, file.relative_to(self._context).as_posix()

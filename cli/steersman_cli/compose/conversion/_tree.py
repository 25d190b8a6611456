"""Tells the project's own paths from the system's and from all others."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from steersman_cli.compose.conversion import _binds
from steersman_cli.compose.loading.project import Project

# Every node has these paths, so they tie a service to none.
_SYSTEM: Final = ("/dev", "/etc", "/lib", "/proc", "/run", "/sys", "/usr", "/var/lib/docker", "/var/log", "/var/run")


class Tree:
    """The Git work tree that has a project, or else its directory. Its methods take paths from `canonical`."""

    def __init__(self, project: Project) -> None:
        self._directory = Path(os.path.realpath(_binds.directory_of(project)))
        tops = (self._directory, *self._directory.parents)
        self._root = next((top for top in tops if os.path.lexists(top / ".git")), self._directory)

    def canonical(self, source: str) -> Path:
        """Return a path without the links that lead to the project. Docker Compose keeps those in the shell's $PWD."""
        path = Path(os.path.normpath(source if Path(source).anchor else self._directory / source))
        if not path.is_relative_to(self._root):
            for top in reversed((path, *path.parents)):
                if (real := Path(os.path.realpath(top))).is_relative_to(self._root):
                    return real / path.relative_to(top)
        return path

    def has(self, path: Path) -> bool:
        """Whether a path is one of the project's. A project in / does not own the system's paths."""
        systems = [system for system in _SYSTEM if path.is_relative_to(system)]
        is_system = path == path.parent or any(not self._root.is_relative_to(system) for system in systems)
        return path.is_relative_to(self._root) and not is_system

    def is_system(self, path: Path) -> bool:
        return not self.has(path) and (path == path.parent or any(map(path.is_relative_to, _SYSTEM)))

    def portable(self, path: Path) -> str:
        """Return a path in a form that is the same in every checkout of the project."""
        return os.path.relpath(path, self._directory) if self.has(path) else path.as_posix()

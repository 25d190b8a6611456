"""Copies files of this machine into ConfigMaps and Secrets: configs, secrets, and small sources of bind mounts.

A copy has its file's mode. Kubernetes gives it to root, so a private file also needs the container option `files`,
which sets its owner. An agent that does not know the option leaves the file readable by all users of the container.
"""

from __future__ import annotations

import base64
import os
import posixpath
import stat
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion._names import FILE_KEY
from steersman_cli.compose.loading.project import ProjectError
from steersman_common.pods.containeroptions import FileAccess

MAX_BYTES: Final = 1 << 20  # what fits into a ConfigMap
MAX_ENTRIES: Final = 500  # of a directory. The pod template lists each, and is stored in an annotation too

DEFAULT_MODE: Final = 0o644  # Kubernetes'
_TOP: Final = "."


class NotCopyableError(Exception):
    """A directory cannot be copied. The message says why."""


@dataclass(frozen=True, slots=True)
class Entry:
    """A file or a directory of a copy.

    Attributes:
        content: None for a directory.
        access: its mode and owner.
        is_mode_stated: the Compose file has its mode and no owner, so every agent can apply it as it is.
    """

    content: bytes | None
    access: FileAccess
    is_mode_stated: bool = False

    @property
    def mode_for_root(self) -> int:
        """The mode with which every user can do what the owner could, except write."""
        mode = self.access.mode
        return mode | (mode >> 6 & 0o5) * 0o11

    @property
    def volume_mode(self) -> int:
        return self.access.mode if self.is_mode_stated else self.mode_for_root


@dataclass(frozen=True, slots=True)
class Copy:
    """The entries of a file or a directory, by relative path."""

    entries: Mapping[str, Entry]

    @property
    def kind(self) -> str:
        """Secret, if other users cannot read all of it."""
        is_public = all(entry.access.mode & stat.S_IROTH for entry in self.entries.values())
        return "ConfigMap" if is_public else "Secret"

    @property
    def empty_directories(self) -> list[str]:
        """The subdirectories that no other entry's path implies."""
        parents = {posixpath.dirname(path) for path in self.entries}
        directories = (path for path, entry in self.entries.items() if entry.content is None)
        return [path for path in directories if path != _TOP and path not in parents]

    def data(self, kind: str) -> Document:
        """Return the fields of the ConfigMap or Secret."""
        fields: Document = {"type": "Opaque"} if kind == "Secret" else {}
        for key, _, entry in self._files():
            content = entry.content or b""
            text = _text(content) if kind == "ConfigMap" else None
            section = "binaryData" if kind == "ConfigMap" and text is None else "data"
            fields.setdefault(section, {})[key] = base64.b64encode(content).decode() if text is None else text
        return fields

    def volume_source(self, kind: str, name: str) -> Document:
        """Return the source of a volume that has the copy at the subPath FILE_KEY."""
        source: Document = {"secretName" if kind == "Secret" else "name": name}
        for key, path, entry in self._files():
            if path != _TOP:
                item = {"key": key, "path": f"{FILE_KEY}/{path}", "mode": entry.volume_mode}
                source.setdefault("items", []).append(item)
            elif entry.volume_mode != DEFAULT_MODE:
                source["defaultMode"] = entry.volume_mode
        return {"secret" if kind == "Secret" else "configMap": source}

    def owned(self, target: str) -> dict[str, FileAccess]:
        """Return the entries whose owner matters, by their path in a container that has the copy at `target`."""
        accesses = {}
        for path, entry in self.entries.items():
            has_owner = entry.access.user is not None or entry.access.group is not None
            if has_owner or entry.mode_for_root != entry.access.mode:
                accesses[posixpath.normpath(f"{target}/{path}")] = entry.access
        return accesses

    def _files(self) -> Iterator[tuple[str, str, Entry]]:
        """Yield each file's key, path and entry."""
        for number, (path, entry) in enumerate(self.entries.items()):
            if entry.content is not None:
                yield FILE_KEY if path == _TOP else f"file-{number}", path, entry


def is_small_file(path: Path) -> bool:
    """Whether a path is a regular file that this user can read, and that fits into a ConfigMap."""
    return os.access(path, os.R_OK) and path.is_file() and path.stat().st_size <= MAX_BYTES


def of_file(path: Path, *, keeps_owner: bool) -> Copy:
    """Read a file. Without `keeps_owner`, a private one belongs to the container's user. Raises OSError."""
    return Copy({_TOP: _entry(path.read_bytes(), path.stat(), keeps_owner=keeps_owner)})


def of_directory(top: Path, *, without: Collection[Path] = ()) -> Copy:
    """Read a directory. A missing one is empty, and so are the subdirectories `without`. Raises NotCopyableError."""
    entries: dict[str, Entry] = {}
    size = 0
    pending = [top] if os.path.lexists(top) else []
    try:
        while pending:
            path = pending.pop()
            status = _status(path, top)
            is_directory = stat.S_ISDIR(status.st_mode)
            size += 0 if is_directory else status.st_size
            if size > MAX_BYTES or len(entries) > MAX_ENTRIES:
                raise NotCopyableError(f"it has more than 1 MiB or {MAX_ENTRIES} files")
            content = None if is_directory else path.read_bytes()
            entries[path.relative_to(top).as_posix()] = _entry(content, status, keeps_owner=False)
            if is_directory:
                pending += sorted(set(path.iterdir()).difference(without), reverse=True)
    except OSError as error:
        raise NotCopyableError(f"{error.filename} cannot be read: {error.strerror}") from None
    return Copy(entries)


def of_definition(definition: Document, *, keeps_owner: bool) -> Copy:
    """Read an entry of the file's `configs` or `secrets`. Raises OSError and ProjectError."""
    if definition.get("external") or "content" in definition:
        return Copy({_TOP: Entry(str(definition.get("content", "")).encode(), FileAccess(DEFAULT_MODE))})
    if "environment" in definition:
        variable = definition["environment"]
        raise ProjectError(f"a secret or config uses the environment variable {variable}, which is not set")
    return of_file(Path(definition["file"]), keeps_owner=keeps_owner)


def as_stated(copy: Copy, *, mode: int | None, user: int | None, group: int | None) -> Copy:
    """Return the copy of a config or secret with the `mode`, `uid` and `gid` that a service gives it."""
    entry = copy.entries[_TOP]
    access = FileAccess(
        mode=entry.access.mode if mode is None else mode & 0o777,
        user=entry.access.user if user is None else user,
        group=entry.access.group if group is None else group,
    )
    return Copy({_TOP: replace(entry, access=access, is_mode_stated=mode is not None and not user and not group)})


def _entry(content: bytes | None, status: os.stat_result, *, keeps_owner: bool) -> Entry:
    entry = Entry(content, FileAccess(status.st_mode & 0o777))
    if keeps_owner and entry.mode_for_root != entry.access.mode:
        return Entry(content, FileAccess(entry.access.mode, status.st_uid, status.st_gid))
    return entry


def _status(path: Path, top: Path) -> os.stat_result:
    """Return the status of what a path in a directory leads to. Raises OSError and NotCopyableError."""
    if _text(os.fsencode(path.name)) is None:
        raise NotCopyableError(f"the name of {str(path)!a} is not UTF-8")
    # In a container, such a link would lead to the container's own files, and not to those of this machine.
    if path.is_symlink() and not Path(os.path.realpath(path)).is_relative_to(os.path.realpath(top)):
        raise NotCopyableError(f"the link {path} leads out of it")
    status = path.stat()
    if not stat.S_ISDIR(status.st_mode) and not stat.S_ISREG(status.st_mode):
        raise NotCopyableError(f"{path} is not a regular file")
    return status


def _text(content: bytes) -> str | None:
    try:
        return content.decode()
    except UnicodeDecodeError:
        return None

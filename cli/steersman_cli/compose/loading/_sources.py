"""Locates keys in a project's files, and detects mistakes that docker-compose explains badly or not at all.

The `environment` of a secret in an included file can be set only by the shell and the main project's env files.
Otherwise `up` fails. With Docker, the included project's env files can set it too.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from steersman import goyaml
from steersman.texts import decoded, read_text
from steersman_cli import envfiles
from steersman_cli.compose.loading import _limits

_MERGE_TAG: Final = re.compile(r"!(reset|override)\b")  # YAML tags that only Compose files have
_COMMENT: Final = re.compile(rb"(?m)(^|\s)#.*")


class KeyLocator:
    """Finds the lines of keys. Each file is parsed once."""

    def __init__(self, files: Sequence[Path]) -> None:
        self._roots = [(file, root) for file in files for root in _limits.documents(file)]
        self._entries: dict[Any, dict[str, tuple[Any, Any]]] = {}  # the key and value nodes, by mapping node

    def locate(self, path: Sequence[str]) -> str:
        """Return a key's location in the first file that has it, as `compose.yaml:12`, or "" if no file has the key.

        A key that a service inherits is located at the service's `extends`.
        """
        for candidate in (path, (*path[:2], "extends")):
            for file, root in self._roots:
                if number := self._line(root, candidate):
                    return f"{file.name}:{number}"
        return ""

    def _line(self, node: Any, path: Sequence[str]) -> int:
        """Return a key's line, or 0. The search ends at a list, because docker-compose merges and reorders lists."""
        line = 0
        for word in path:
            if node not in self._entries:
                self._entries[node] = {key.value: (key, value) for key, value in _limits.entries(node)}
            entries = self._entries[node]
            if word not in entries:
                return line if isinstance(node.value, list) and node.value and not entries else 0
            key, node = entries[word]
            line = key.start_mark.line + 1
        return line


def check_syntax(files: Iterable[Path]) -> None:
    """Raise ValueError, with the messages that manifests get, if a file is not YAML."""
    for file in files:
        try:
            with suppress(OSError):
                if file.is_file():
                    list(goyaml.documents(_MERGE_TAG.sub(lambda tag: " " * len(tag[0]), read_text(file))))
        except ValueError as error:
            raise ValueError(f"{file}: {error}") from None


def check_env_file(file: Path, *, raw: bool = False) -> list[str]:
    """Return warnings about the invisible characters that docker-compose keeps in an env file's values.

    It removes the spaces around a value, unless the file's format is `raw`. Raises ValueError for a file that
    docker-compose would silently misread.
    """
    try:
        data = file.read_bytes() if file.is_file() else b""
    except OSError:
        return []  # docker-compose reports it
    try:
        decoded(_COMMENT.sub(b"", data))
    except ValueError as error:
        raise ValueError(f"{file}: {error}") from None
    text = data.decode("utf-8-sig", "replace")
    if problem := envfiles.line_end_problem(text):
        if re.search(r"\r[^\r\n\0]", text):
            raise ValueError(f"{file}: {problem}")
        return [f"{file}: {problem}"]
    warnings = []
    for number, line in enumerate(text.split("\n"), 1):
        key, _, value = line.removesuffix("\r").lstrip().partition("=")
        if not key.startswith("#") and (problem := envfiles.value_problem(value if raw else value.strip())):
            warnings.append(f"{file}, line {number}: the value of {key} {problem}, which is kept, as with Docker")
    return warnings

"""Warns about settings that name Docker's embedded DNS server, which pods do not have.

nginx and HAProxy need a resolver's address in their configuration, so many files for Docker have it. The search is
limited, because a mounted directory can be as large as a disk. It cannot see the files of an image that is only pulled.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion.notes import Notes

ADDRESS: Final = "127.0.0.11"
_MENTION: Final = re.compile(r"(?<![\d.])127\.0\.0\.11(?!\d)")
_KEYS: Final = ("command", "dns", "entrypoint", "environment")
_CONFIGURATION_SUFFIXES: Final = frozenset(("", ".cfg", ".conf", ".inc", ".lua", ".sh", ".template", ".tmpl"))
_SKIPPED_DIRECTORIES: Final = frozenset((".git", ".venv", "node_modules", "vendor"))
_KERNEL_DIRECTORIES: Final = ("/dev", "/proc", "/run", "/sys", "/var/run")  # reading their files can block
MAX_ENTRIES: Final = 500  # of one mount or build context
MAX_FILE_BYTES: Final = 256 << 10


def check(service: Document, configs: Document, namespace: str, notes: Notes) -> None:
    """Add a warning for each key of a service that leads to the address. `configs` is the file's section of that name."""
    for key, place in _mentions(service, configs):
        notes.change(
            f"{place} names Docker's DNS server {ADDRESS}, which pods do not have, so lookups there fail. Use the "
            f"nameserver in the container's /etc/resolv.conf, and full names such as SERVICE.{namespace}.svc.cluster.local",
            key,
        )


def _mentions(service: Document, configs: Document) -> Iterator[tuple[str, str]]:
    for key in _KEYS:
        if _MENTION.search(str(service.get(key) or "")):
            yield key, "it"
    paths = [("volumes", mount["source"]) for mount in service.get("volumes") or () if mount["type"] == "bind"]
    if context := (service.get("build") or {}).get("context"):
        paths.append(("build", context))
    for reference in service.get("configs") or ():
        config = configs.get(reference["source"]) or {}
        if config.get("file"):
            paths.append(("configs", config["file"]))
        elif _line_with_address(str(config.get("content", ""))):
            yield "configs", f"the config {reference['source']}"
    for key, path in paths:
        if place := _search(Path(path)):
            yield key, place


def _search(root: Path) -> str:
    """Return the first FILE:LINE with the address in a file, or in a directory's configuration files."""
    if root == Path("/") or any(map(root.is_relative_to, _KERNEL_DIRECTORIES)):
        return ""
    files = [path for path in islice(_entries(root), MAX_ENTRIES) if path.suffix in _CONFIGURATION_SUFFIXES]
    for file in (root, *files):
        with suppress(OSError):
            if not file.is_file() or file.stat().st_size > MAX_FILE_BYTES:
                continue
            if line := _line_with_address(file.read_text("utf-8", "replace")):
                return f"{file}:{line}"
    return ""


def _entries(root: Path) -> Iterator[Path]:
    """Yield what a directory holds, the upper levels first. Links to directories are not followed."""
    directories = [root]
    while directories:
        with suppress(OSError), os.scandir(directories.pop(0)) as entries:
            for entry in entries:
                yield Path(entry.path)
                if entry.is_dir(follow_symlinks=False) and entry.name not in _SKIPPED_DIRECTORIES:
                    directories.append(Path(entry.path))


def _line_with_address(text: str) -> int:
    for number, line in enumerate(text.splitlines(), 1):
        if _MENTION.search(line.partition("#")[0]):
            return number
    return 0

"""Keeps restic's list of a directory's snapshots, because each start of restic derives the key again.

A snapshot is a file that is named by its checksum, and never changes. So the list stays right while the directory has
the same names. A server's files can be listed only by restic, so its list is never reused.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman.document import Document

SNAPSHOT_ID: Final = re.compile("[0-9a-f]{64}")


class LastList:
    """The last output of `restic snapshots --json`. Any thread may use it."""

    def __init__(self) -> None:
        self._output: dict[Path, bytes] = {}

    def remember(self, repository: Path | None, output: bytes) -> None:
        if repository is not None:
            self._output[repository] = output

    def recall(self, repository: Path | None) -> list[Document] | None:
        """Return all snapshots, or None if restic must be asked."""
        if repository is None or repository not in self._output:
            return None
        snapshots = json.loads(self._output[repository]) or []
        return snapshots if {snapshot["id"] for snapshot in snapshots} == stored_ids(repository) else None


def stored_ids(repository: Path | None) -> set[str] | None:
    """Return the IDs of a directory's snapshots, or None if only restic can tell."""
    if repository is not None:
        with suppress(OSError):
            return {path.name for path in (repository / "snapshots").iterdir() if SNAPSHOT_ID.fullmatch(path.name)}
    return None


def with_tags(snapshots: Sequence[Document], filters: Sequence[str]) -> list[Document]:
    """Select as restic's `--tag` does: a snapshot needs all comma-separated tags of any one filter."""
    required = [set(tags.split(",")) for tags in filters]
    selected = []
    for snapshot in snapshots:
        if not required or any(tags.issubset(snapshot.get("tags") or ()) for tags in required):
            selected.append(snapshot)
    return selected

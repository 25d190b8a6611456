"""Keeps restic's list of a repository's snapshots, because each start of restic derives the key again.

A snapshot is a file that is named by its checksum, and never changes. So the list stays right while the repository has
the same names (`rawfiles`). Where only restic can list them, such as in S3, the list is never reused.
"""

from __future__ import annotations

import json
from collections.abc import Sequence

from steersman.document import Document


class LastList:
    """The last output of `restic snapshots --json`. Any thread may use it."""

    def __init__(self) -> None:
        self._output: dict[str, bytes] = {}

    def remember(self, repository: str, output: bytes) -> None:
        self._output[repository] = output

    def recall(self, repository: str, present_ids: set[str] | None) -> list[Document] | None:
        """Return all snapshots, or None if restic must be asked."""
        if repository not in self._output:
            return None
        snapshots = json.loads(self._output[repository]) or []
        return snapshots if {snapshot["id"] for snapshot in snapshots} == present_ids else None


def with_tags(snapshots: Sequence[Document], filters: Sequence[str]) -> list[Document]:
    """Select as restic's `--tag` does: a snapshot needs all comma-separated tags of any one filter."""
    required = [set(tags.split(",")) for tags in filters]
    selected = []
    for snapshot in snapshots:
        if not required or any(tags.issubset(snapshot.get("tags") or ()) for tags in required):
            selected.append(snapshot)
    return selected

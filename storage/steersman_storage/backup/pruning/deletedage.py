"""Stores in a backup's tag for how long pruning has kept it only for deleted data.

The time of the backup cannot stand for the time of the deletion: a claim on a dead node exists long after its last copy.
"""

from __future__ import annotations

import re
from typing import Final

from steersman.document import Document
from steersman_common.gate.pruning import DeletedAge
from steersman_storage.backup.contents.catalog import tags_of
from steersman_storage.backup.repository.restic import BackupError, Restic

TAG: Final = "deleted-age"
MIN_STEP_S: Final = 12 * 3600  # a smaller step is left to a later pruning, which saves a run of restic


def stored(snapshot: Document) -> DeletedAge | None:
    match = re.fullmatch(r"(\d{1,12})@(\d{1,12})", tags_of(snapshot).get(TAG, ""))
    return DeletedAge(int(match[1]), int(match[2])) if match else None


def store(restic: Restic, snapshot: Document, age: DeletedAge | None) -> None:
    """Set or remove the age in the snapshot of a backup's `cluster.tar`, which then gets a new ID."""
    before = stored(snapshot)
    if age == before or (age and before and abs(age.counted_at_s - before.counted_at_s) < MIN_STEP_S):
        return
    changes = [f"--remove={tag}" for tag in snapshot["tags"] if tag.startswith(f"{TAG}=")]
    changes += [f"--add={TAG}={age.age_s}@{age.counted_at_s}"] if age else []
    try:
        restic.run("tag", *changes, snapshot["id"])
    except BackupError as error:
        restic.warn(f"how long backup {tags_of(snapshot)['backup']} has been kept could not be recorded: {error}")

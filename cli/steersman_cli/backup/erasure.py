"""The only code that deletes from a repository. It asks the gate about each backup itself."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from steersman.document import Document
from steersman_cli.backup.catalog import tags_of
from steersman_cli.backup.restic import BackupError, NoSpaceError, Restic
from steersman_common import gate
from steersman_common.gate.pruning import Prune

FORGET_BATCH: Final = 400  # maximum number of snapshots in one `restic forget` command


def erase(restic: Restic, restic_snapshots: Sequence[Document], requests: Sequence[Prune]) -> None:
    """Delete backups, and free the space that no backup uses. Raises BackupError, and deletes nothing if one is refused."""
    for request in requests:
        if refusal := gate.decide(request):
            raise BackupError(f"backup {request.backup} must be kept, because {refusal}. No backup was deleted")
    backup_ids = {request.backup for request in requests}
    doomed = [snapshot for snapshot in restic_snapshots if tags_of(snapshot).get("backup") in backup_ids]
    # Manifests first: if this is interrupted, no listed backup lacks its archives.
    manifests = [snapshot["id"] for snapshot in doomed if "status" in tags_of(snapshot)]
    archives = [snapshot["id"] for snapshot in doomed if "status" not in tags_of(snapshot)]
    for group in (manifests, archives):
        for start in range(0, len(group), FORGET_BATCH):
            restic.run("forget", *group[start : start + FORGET_BATCH])
    free_space(restic)  # also if nothing has expired: an interrupted backup or prune leaves unused data


def free_space(restic: Restic) -> None:
    """Free the space of unused data. Repacking a file first needs space for its copy, so that may be limited."""
    limit = []
    if restic.spare_bytes is not None:
        spare_bytes = max(0, restic.spare_bytes())
        limit = [f"--max-repack-size={spare_bytes}"]
        if not spare_bytes:
            restic.warn(
                f"the disk of {restic.display_name} is nearly full, so only completely unused files are deleted. "
                "Prune again when it has more space"
            )
    try:
        restic.run("prune", *limit)
    except NoSpaceError:
        restic.run("prune", "--max-repack-size=0")

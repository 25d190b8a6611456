"""Checks a repository's structure with `restic check`, which reads no archive.

It repairs nothing. It records which archives have lost data, and tells the user how to repair the repository.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from steersman.document import Document
from steersman_common.text.shell import shell_command
from steersman_storage.backup.contents import catalog, layers
from steersman_storage.backup.repository.damage import MANUAL, SHORT_ID
from steersman_storage.backup.repository.restic import BackupError, Restic
from steersman_storage.backup.salvaging import damagerecords
from steersman_storage.backup.verifying import ledger


def check(restic: Restic) -> str | None:
    """Return the repository's problem with advice, or None. Recording damage changes the IDs of snapshots."""
    try:
        findings = restic.check()
        if findings.is_damaged:  # the check takes no lock, so a running prune can mislead it
            findings = restic.check()
        if not findings.is_damaged:
            return None

        if findings.packs:
            damagerecords.record_packs(restic, findings.packs)
            return _missing_packs_problem(restic, len(findings.packs))

        stored = restic.unscoped.snapshots(catalog.TAG, layers.TAG)
        if broken := _with_trees(stored, findings.trees):
            damagerecords.record_snapshots(restic, broken)
            return _broken_archives_problem(restic, broken, stored)

        if broken := _with_trees(ledger.snapshots(restic), findings.trees):
            command = _forget_command(restic, [snapshot["id"] for snapshot in broken])
            return f"a record of earlier verifications has lost data. `{command}` deletes it, and no backup"

        return f"snapshots that Steersman did not make have lost data, and `restic check` names them. See {MANUAL}"
    except BackupError as error:
        return str(error)


def _with_trees(snapshots: Sequence[Document], short_tree_ids: Collection[str]) -> list[Document]:
    return [snapshot for snapshot in snapshots if snapshot["tree"][:SHORT_ID] in short_tree_ids]


def _missing_packs_problem(restic: Restic, count: int) -> str:
    command = shell_command("restic -r {} {}", restic.display_name, restic.index_repair_command())
    return (
        f"its index lists data files that are missing or truncated ({count}), so new backups can be "
        f"unreadable too. Salvage the files that you need from damaged backups. Then run `{command}`, and make a "
        f"new backup. See {MANUAL}"
    )


def _broken_archives_problem(restic: Restic, broken: Sequence[Document], stored: Sequence[Document]) -> str:
    command = _forget_command(restic, [snapshot["id"][:SHORT_ID] for snapshot in broken])
    backup_ids = _affected_backups(broken, stored)
    if not backup_ids:
        return f"layers that no backup needs have lost data, which stops pruning. `{command}` deletes them"
    return (
        f"archives of these backups have lost data, which stops pruning: {', '.join(backup_ids)}. Make a new backup, "
        f"which stores that data again if it still exists. If this message stays, salvage the files that you need. Then "
        f"`{command}` deletes only the damaged archives. See {MANUAL}"
    )


def _affected_backups(broken: Sequence[Document], stored: Sequence[Document]) -> list[str]:
    """Return the backups that have a broken snapshot, or that build on a broken layer."""
    broken_layers = {layers.id_of(snapshot) for snapshot in broken}
    dependents = [snapshot for snapshot in stored if layers.needed_by([snapshot]) & broken_layers]
    backup_ids = set()
    for snapshot in (*broken, *dependents):
        if backup_id := catalog.tags_of(snapshot).get("backup"):
            backup_ids.add(backup_id)
    return sorted(backup_ids)


def _forget_command(restic: Restic, snapshot_ids: Sequence[str]) -> str:
    return shell_command("restic -r {} forget {}", restic.display_name, snapshot_ids)

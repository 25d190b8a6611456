"""What must survive `steer backup prune` and a schedule's pruning without a time limit. `promises` has the rest."""

from __future__ import annotations

from collections.abc import Collection

from tests.e2e.datahistories.contents import EMPTY
from tests.e2e.datahistories.history import History
from tests.e2e.datahistories.repository import Backup


def judge(user: History, earlier: Collection[Backup]) -> None:
    """Pruning keeps the last copy of each existing claim, and the newest consistent copy of its present data."""
    model, kept = user.model, user.repository.backups.values()
    saved = {key for backup in earlier for key, label in backup.claims.items() if label != EMPTY}
    existing = {key for key, contents in model.seen.claims.items() if contents != EMPTY}
    lacking = (saved & existing).difference(*(backup.claims for backup in kept))
    model.require(not lacking, f"the last backup of {sorted(lacking)} was deleted")
    consistent = {label for backup in kept for label in backup.labels - backup.live}
    for key, contents in model.with_data().items():
        labels = [backup.claims[key] for backup in earlier if key in backup.claims]
        labels = [label for label in labels if any(label in backup.labels - backup.live for backup in earlier)]
        if ancestors := [label for label in model.ancestry.line(contents) if label in labels]:
            is_kept = any(model.descends(other, ancestors[0]) for other in consistent)
            model.require(is_kept, f"the newest consistent copy of {key}, {ancestors[0]}, was deleted")

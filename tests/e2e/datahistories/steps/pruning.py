"""What must survive `steer backup prune` and a schedule's pruning."""

from __future__ import annotations

from collections.abc import Iterable

from tests.e2e.datahistories.contents import EMPTY
from tests.e2e.datahistories.history import History
from tests.e2e.datahistories.repository import Backup


def judge(user: History, earlier: Iterable[Backup], output: str) -> None:
    """Pruning keeps the last copy of each claim, and the newest consistent copy of each claim's data.

    A claim that was created again has other data. A deleted claim's copy may go after days, if the command says so.
    """
    model, kept = user.model, user.repository.backups.values()
    saved, newest = set(), {}
    for backup in earlier:
        for key, label in backup.claims.items():
            if label == EMPTY:
                continue
            saved.add(key)
            if label not in backup.live:
                newest[key, model.origin(label)] = label
    existing = {key for key, contents in model.seen.claims.items() if contents != EMPTY}
    lacking = (saved & existing).difference(*(backup.claims for backup in kept))
    model.require(not lacking, f"the last backup of {sorted(lacking)} was deleted")
    consistent = {label for backup in kept for label in backup.labels - backup.live}
    for (key, _), label in newest.items():
        if any(model.descends(other, label) for other in consistent) or (user.world.age_s and key in output):
            continue
        places = ", ".join(str(copy) for copy in model.seen.with_data if model.descends(copy.contents, label))
        model.require(False, f"the newest consistent copy of {key}, {label}, was deleted. On disks: {places or 'none'}")

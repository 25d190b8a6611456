"""A bit flips in the newest copy of a claim.

The bit is put back at the end of the action. Otherwise every later backup of the same bytes would be damaged too.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from tests.e2e.datahistories.contents import WAITING
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.steps import backups, claims


def _verify(user: History, backup: str) -> None:
    user.model.require(user.steer(f"backup verify {backup}").status, "the damaged backup passes")
    lines = [line for line in user.steer("backup list").output.splitlines() if line.startswith(backup)]
    user.model.require("Damaged" in str(lines), f"the list has forgotten that {backup} is damaged")


@contextmanager
def newest_copy_damaged(user: History, key: str) -> Iterator[None]:
    """Write to a claim, back it up, and damage that copy. The user may notice it."""
    model, repository = user.model, user.repository
    claims.fill(user, key)
    is_new = model.contents(key) not in repository.stored
    saved = [backup for backup in backups.back_up_now(user) if key in backup.claims]
    if not (saved and is_new):
        yield
        return
    model.begin(f"a bit flips in {model.contents(key)}, the copy of {key} in {saved[-1].id}")
    repository.damage(saved[-1], model.contents(key))
    assert repository.unreadable, "the damage has no effect"
    model.promises.destroyed(repository.intact)
    if user.chance(0.5):
        _verify(user, saved[-1].id)
    yield
    model.read_backups()
    damaged = sorted({backup for backup, _ in repository.unreadable})
    model.begin("the bit is put back")
    repository.repair()
    for backup in damaged:
        user.steer(f"backup verify {backup}")


@action(0.4, "repository")
def use_damaged_backup(user: History) -> None:
    """Pruning keeps the older copy, and a restore of the deleted claim finds it."""
    model = user.model
    keys = [key for key, volume in model.seen.volumes.items() if not volume.is_hand_made and key in model.with_data()]
    if not user.is_calm() or not (key := user.choose(key for key in keys if claims.must_start(user, key))):
        return
    older = model.contents(key)
    if not any(backup.claims.get(key) == older for backup in backups.back_up_now(user) if older not in backup.live):
        return
    with newest_copy_damaged(user, key):
        if user.chance(0.6):
            user.steer("backup prune --keep 1")
            model.read_backups()
        # Among the backups of several clusters, the user would have to name one.
        if user.repository.is_damaged and not user.repository.rehearsed and user.chance(0.6):
            claims.remove(user, key)
            result = user.steer(f"backup restore --claim {key}", {key: older})
            model.require(not result.status, f"the restore fails, although a backup has {older}")
            if model.contents(key) == WAITING:
                claims.remove(user, key)

"""`steer backup`."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping

from steersman_common.volumes.trash import TRASHED
from steersman_node.volumes.transfer.changes import RECENT_S
from tests.e2e.datahistories import classes
from tests.e2e.datahistories.contents import EMPTY, GONE, NO_DATA, WAITING
from tests.e2e.datahistories.disks import FULL_SHARE
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.promises import BACKUP_PERIOD_S
from tests.e2e.datahistories.repository import Backup
from tests.e2e.datahistories.steps import advice, claims, pruning, volumes
from tests.e2e.raised import eventually
from tests.support.patience import wait_until

NEVER = "0 0 29 2 *"  # a backup that starts by itself would belong to no step
SET_SCHEDULE = f"backup schedule set '{NEVER}' --keep 1"


def _saved_claims(user: History) -> set[str]:
    backups = user.repository.backups.values()
    return {key for backup in backups for key, contents in backup.claims.items() if contents != EMPTY}


def _can_be_rescued(user: History) -> bool:
    return not _saved_claims(user).isdisjoint(user.stranded())


@action(0.7, urgent_if=lambda user: not user.repository.backups)
def back_up(user: History) -> None:
    wait_until(lambda: time.monotonic() > user.cluster.written_at + RECENT_S, "later backups can reuse the files")
    judge_new(user, user.steer("backup create", writes=25).status)


def back_up_now(user: History) -> list[Backup]:
    """Make a backup without an interruption, and return it if it was finished."""
    return judge_new(user, user.steer("backup create").status)


def judge_new(user: History, status: int) -> list[Backup]:
    """Check the backups that the last command has made, and return them."""
    model = user.model
    backups = model.read_backups()
    model.require(any(backup.is_complete for backup in backups) or status, "no complete backup is listed")
    is_healthy = WAITING not in (*model.seen.claims.values(), *(copy.contents for copy in model.seen.copies))
    is_healthy &= user.is_up() and not model.seen.held
    is_healthy &= all(disk.used_share() < FULL_SHARE for disk in user.cluster.disks.values())
    by_hand = {key for key, volume in model.seen.volumes.items() if volume.is_hand_made}  # the user has excluded them
    is_live = any(backup.live and backup.claims.keys() >= model.with_data().keys() - by_hand for backup in backups)
    model.require(status <= 0 or not is_healthy or is_live, "the backup failed, although no data is missing")
    for backup in backups:
        user.count_copies(backup)
        wrong = {key: saved for key, saved in backup.claims.items() if saved != model.contents(key)}
        model.require(not wrong, f"the backup has other data than the claims: {wrong}")
        lacking = model.with_data().keys() - backup.claims.keys() - by_hand
        model.require(not (lacking and backup.is_complete), f"the backup is Complete without {sorted(lacking)}")
        if backup.live:
            _judge_live(user, backup, status)
    return backups


def _judge_live(user: History, backup: Backup, status: int) -> None:
    """The volumes are small enough to be read while their writes are stopped. Only shared ones have many writers."""
    model = user.model
    model.require(status and not backup.is_complete, f"{backup.id} passes for complete, but has copies of live files")
    for key, volume in model.seen.volumes.items():
        if volume.name in backup.archives and backup.archives[volume.name].is_live:
            may_be_live = volume.storage_class == classes.SHARED or key in model.seen.unaccepted
            model.require(may_be_live, f"{backup.id} has a live copy of {key}, whose writes could be stopped")


@action(0.5)
def prune(user: History) -> None:
    """The nightly job."""
    back_up(user)
    earlier = [*user.repository.backups.values()]
    is_impatient = user.chance(0.2)
    user.steer("backup prune --keep 1" + " --keep-deleted 0s" * is_impatient, writes=10)
    user.model.read_backups(0 if is_impatient else BACKUP_PERIOD_S)
    pruning.judge(user, earlier)


@action(0.3, "schedules", urgent_if=lambda user: not user.has_schedule)
def run_schedule(user: History) -> None:
    """A schedule that fails is deleted, because it would try again during later steps."""
    earlier = [*user.repository.backups.values()]
    result = user.steer("backup schedule run" if user.has_schedule else SET_SCHEDULE)
    user.has_schedule = not result.status
    if result.status:
        user.steer("backup schedule delete")
    pruning.judge(user, [*earlier, *judge_new(user, result.status)])


@action(0.15, "repository", urgent_if=lambda user: not user.repository.is_readable)
def change_password(user: History) -> None:
    user.repository.is_readable = not user.repository.is_readable
    user.model.begin(f"the user has the {'right' if user.repository.is_readable else 'wrong'} password")


def _choose_backup(user: History) -> tuple[str, dict[str, str]]:
    """A backup and its claims in the main namespace. Users restore after something has happened."""
    if not user.repository.backups:
        back_up(user)
    if not _can_be_rescued(user):
        write, delete = claims.write, claims.delete
        for step in user.random.choice([[], [write], [write], [write, delete], [delete], [delete, claims.reinstall]]):
            step(user)
    if not user.repository.backups:
        return "", {}
    backup = user.random.choice([*user.repository.backups.values()][-2:])
    return backup.id, {key: saved for key, saved in backup.claims.items() if key.startswith(user.namespace)}


def restore(user: History, arguments: str, wants: dict[str, str], may: Mapping[str, Collection[str]]) -> None:
    model, is_calm = user.model, user.is_calm()
    overwrite = user.chance(0.8 if wants.keys() & model.with_data().keys() - {*user.stranded()} else 0.3)
    if is_stopped := user.chance(0.8):
        user.cluster.stop(*wants)
    before = {key: contents for key, contents in model.with_data().items() if user.is_reachable(key)}
    is_free, earlier = all(model.contents(key) == GONE for key in wants), model.seen
    unclaimed = [
        c for c in user.unclaimed(*volumes.UNCLAIMED) if c.status == TRASHED or user.cluster.is_reachable(c.node)
    ]
    command = f"backup restore {arguments}{' --overwrite' * overwrite}"
    for key in wants if "--to" in arguments else ():
        volumes.give_up_leftovers(user, key)
    last_swap = f"send volume_end #{2 * len(wants)}" if overwrite and len(wants) > 1 and user.chance(0.3) else ""
    result = user.execute(command, last_swap or user.kill_point(24 if overwrite else 14))
    model.judge(result.status, wants, may)
    changing = {key for key in wants if before.get(key) != wants[key]} - model.seen.held
    old = {key for key in changing if model.contents(key) == before.get(key)}
    new = {key for key in changing if model.contents(key) == wants[key] != earlier.claims.get(key)}
    model.require(not (overwrite and old and new), f"pods can start on the old {old} and the restored {new}")
    model.require(overwrite or before.items() <= model.seen.claims.items(), "data was replaced")
    if not result.status:
        model.require(not model.seen.held & wants.keys(), "pods cannot start")
        is_trashed = model.seen.orphaned <= earlier.orphaned or "orphaned" in result.output
        model.require(is_trashed or not is_calm, "the replaced data is not in the trash")
        for copy in unclaimed:
            saved = wants.get(user.claim_of(copy), EMPTY)
            if saved not in (copy.contents, EMPTY) and model.descends(copy.contents, saved):
                model.require(copy.name in result.output, f"nothing says that {copy} is newer than the backup")
        if is_calm and user.chance(0.2):
            model.require(not user.steer(f"backup restore {arguments}", wants, may).status, "a repeat fails")
    elif result.status > 0:
        if model.has_live_copies(wants):
            return
        replaced = [key for key in before if model.contents(key) != before[key]]
        model.require(is_stopped or not replaced, f"the failed restore replaced {replaced}")
        model.require(not ("--claim" in arguments and is_free and is_calm), "the saved data cannot be restored")
    elif user.chance(0.5):
        prune(user)
    else:
        user.steer(command, wants, may)


def _is_needed(user: History) -> bool:
    return _can_be_rescued(user) or any(disk.is_crowded for disk in user.cluster.disks.values())


@action(1.5, urgent_if=_is_needed)
def restore_claim(user: History) -> None:
    backup, saved = _choose_backup(user)
    if key := user.choose(saved.keys() & user.stranded() or saved):
        node = f" --to {user.random.choice(user.cluster.lab.nodes)}" * user.chance(0.2)
        restore(user, f"{backup} --claim {key}{node}", {key: saved[key]}, {})


def _is_untested(user: History) -> bool:
    return user.focus in user.recovered and user.focus in user.model.with_data() and user.is_calm()


@action(0.7, urgent_if=_is_untested)
def rehearse_restore(user: History) -> None:
    """Make a backup, and restore a claim beside the original. Users do this after they have recovered data."""
    if not (key := user.choose(user.model.with_data())):
        return
    user.recovered.discard(key)
    back_up(user)
    if backups := [backup for backup in user.repository.backups.values() if key in backup.claims]:
        target = f"{user.namespace}/spare-{user.model.steps}"
        restore(user, f"{backups[-1].id} --claim {key} --into {target}", {target: backups[-1].claims[key]}, {})
        if user.model.contents(target) != GONE and user.chance(0.8):
            user.steer(f"delete {claims.named(target)}", {target: GONE})


@action(1.5, "classes")
def restore_into_class(user: History) -> None:
    """The user creates a claim of any kind, and restores a backup into it."""
    backup, saved = _choose_backup(user)
    if not (source := user.choose(key for key, label in saved.items() if label != EMPTY)):
        return
    model, kind, is_calm = user.model, user.random.choice(user.kinds), user.is_calm()
    key = claims.create(user, kind, kind, claims.size_for(user, saved[source]))
    result = user.steer(f"backup restore {backup} --claim {source} --into {key}", {key: saved[source]}, writes=14)
    may_fail = not is_calm or kind == classes.HAND_MADE or (kind == "block") != (saved[source] in user.block_labels)
    may_fail |= model.has_live_copies({key: saved[source]})
    model.require(result.status <= 0 or may_fail, f"the data cannot be restored into a claim of the kind {kind}")
    if not result.status:
        claims.fill(user, key)
    if result.status or user.chance(0.6):
        user.cluster.stop(key)
        user.steer(f"delete {claims.named(key)}", {key: GONE})


@action(1, classes.SHARED)
def restore_live_copy(user: History) -> None:
    """A shared volume is in use during its backup. The claim that gets this copy is held, and so is its clone."""
    if not user.is_calm():
        return
    claims.fill(user, key := claims.create(user, classes.SHARED, classes.SHARED, "16Mi"))
    label = user.model.contents(key)
    user.cluster.start(key)
    saved = [backup for backup in back_up_now(user) if label in backup.live]
    user.model.require(saved, f"no backup has a live copy of {key}")
    claims.remove(user, key)
    if saved:
        restore(user, f"{saved[-1].id} --claim {key}", {key: label}, {})
    if key in user.model.seen.unaccepted and user.chance(0.5):
        claims.clone_as(user, key, user.random.choice(["local", classes.SHARED]), 16 << 20)


def _restore_all(user: History, target: str) -> None:
    backup, saved = _choose_backup(user)
    if not backup:
        return
    wants = {key.replace(user.namespace, target): contents for key, contents in saved.items()}
    # The claims that had no data when the backup was made.
    others = {key.replace(user.namespace, target) for key in user.model.previous} - wants.keys()
    may = {key: NO_DATA for key in others if user.model.contents(key) == GONE}
    restore(user, f"{backup} -n {user.namespace}" + f" --into {target}" * (target != user.namespace), wants, may)


@action(0.5, urgent_if=_is_needed)
def restore_namespace(user: History) -> None:
    _restore_all(user, user.namespace)


@action(0.4, urgent_if=_can_be_rescued)
def restore_everything(user: History) -> None:
    """The last step in the recovery of a cluster. It uses the latest backup, and older ones for what that lacks."""
    if user.repository.backups:
        advice.follow(user, "backup restore --all" + " --overwrite" * user.chance(0.3))


def _require_closed(user: History, key: str, *, is_opened: bool) -> None:
    """A pod in the copy of a namespace cannot reach the API, as an example of the world, until the user opens the copy."""
    model, cluster = user.model, user.cluster

    def reaches_api() -> bool:
        return b"open" in cluster.run_script(
            key, "if nc -w 2 $KUBERNETES_SERVICE_HOST 443 </dev/null; then echo open; fi"
        )

    model.begin(f"a pod on {key} connects to the outside")
    assert cluster.start(key), "the pod does not start"
    model.require(not reaches_api(), f"the copy {user.copy} is open")
    if is_opened:
        model.require(not user.steer(f"backup open {user.copy}").status, "the copy cannot be opened")
        eventually(reaches_api, "the opened copy reaches the API")
    cluster.stop(key)


@action(0.4)
def copy_namespace(user: History) -> None:
    _restore_all(user, user.copy)
    copied = [key for key in user.model.seen.claims if key.startswith(user.copy)]
    is_deleted = user.chance(0.8)
    if usable := [key for key in copied if key in user.model.with_data() and claims.must_start(user, key)]:
        _require_closed(user, user.random.choice(usable), is_opened=is_deleted and user.chance(0.5))
    if copied and is_deleted:
        user.cluster.stop(*copied)
        user.steer(f"delete namespace {user.copy}", dict.fromkeys(copied, GONE))

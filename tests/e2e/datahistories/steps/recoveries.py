"""`steer node recover`, after the pasts that make the choice of a copy hard.

A recovery gives a claim only rows that it has held, and does not refuse while a backup has such rows.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Iterator
from contextlib import contextmanager

from tests.e2e.datahistories.cluster import VOLUMES
from tests.e2e.datahistories.contents import EMPTY, FILE_BYTES, WAITING
from tests.e2e.datahistories.copies import ORPHANED, Copy
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.promises import Saved
from tests.e2e.datahistories.steps import backups, claims, damage, deadnodes, hosts, rehearsals

POLL_S = 0.02


def _prepare(user: History) -> str:
    """Choose a claim, and let the schedule save it if necessary. Returns "" if that is impossible now."""
    hosts.make_room(user)
    if not (key := deadnodes.choose_claim(user)) or not claims.must_start(user, key):
        return ""
    newest = [*user.repository.backups.values()][-1:]
    if not (user.has_schedule and any(backup.claims.get(key) == user.model.contents(key) for backup in newest)):
        backups.run_schedule(user)
    return key if user.has_schedule and _ancestors(user, user.model.contents(key)) else ""


def _ancestors(user: History, label: str) -> list[Saved]:
    """The intact copies from which data descends, in the cluster's own backups. The nearest come first."""
    copies = [copy for copy in reversed(user.repository.intact) if copy.backup in user.repository.backups]
    return [copy for ancestor in user.model.ancestry.line(label) for copy in copies if copy.label == ancestor]


def _on_node(user: History, node: str) -> dict[str, Copy]:
    return {key: volume for key, volume in user.model.seen.volumes.items() if volume.node == node}


def _has_obstacle(user: History, node: str, output: str) -> bool:
    """Whether something other than the backups can keep a claim on its dead node."""
    seen, lost = user.model.seen, _on_node(user, node).values()
    elsewhere = {copy.directory for copy in seen.copies if copy.node != node and copy.status != ORPHANED}
    if seen.held or any(copy.is_hand_made or copy.is_moving or copy.directory in elsewhere for copy in lost):
        return True
    return "room" in output or "free space" in output


def _acceptable(user: History, label: str, *, is_free: bool) -> set[str]:
    """Rows that a claim has held. Unless the choice `is_free`, none that are older than its nearest consistent copy."""
    line = user.model.ancestry.line(label)
    consistent = [copy.label for copy in _ancestors(user, label) if not copy.is_live]
    return set(line if is_free or not consistent else line[: line.index(consistent[0]) + 1])


def _recover(user: History, node: str, *, start_empty: str = "", backup: str = "", is_free: bool = False) -> None:
    model = user.model
    lost = {key: volume for key, volume in _on_node(user, node).items() if key in model.with_data()}
    is_free = is_free or user.repository.is_damaged or bool(backup)
    results = {key: _acceptable(user, volume.contents, is_free=is_free) for key, volume in lost.items()}
    unsaved = {key for key, volume in lost.items() if not _ancestors(user, volume.contents)}
    unsaved |= _on_node(user, node).keys() - lost.keys()
    command = f"node recover {node} --yes --timeout 30s"
    if start_empty:
        command += f" --start-empty {start_empty}"
        results[start_empty] = {EMPTY}
    if backup:  # the user has chosen these rows, even if the claim has never held them
        command += f" --backup {backup}"
        saved = user.repository.backups[backup].claims
        results |= {key: {saved[key]} for key in lost.keys() & saved.keys()}
        unsaved |= lost.keys() - saved.keys()
    result = user.execute(command, user.kill_point(3))
    if result.status < 0:  # the leader continues, so only the repeated command has a result
        result = user.execute(command)
    has_obstacle = _has_obstacle(user, node, result.output)
    model.judge(result.status, {}, {key: labels | {WAITING} for key, labels in results.items()})
    for key, volume in lost.items():
        is_back = user.is_reachable(key) and model.contents(key) != WAITING
        model.require(is_back or result.status, f"the exit code is 0, but {key} was not recovered")
        if not (is_back or has_obstacle or key in unsaved):
            nearest = _ancestors(user, volume.contents)[0]
            model.require(False, f"{key} was not recovered, although {nearest.backup} has its {nearest.label}")
    model.require(not result.status or has_obstacle or unsaved, "every claim has a backup, but the command fails")


def _continue(user: History, key: str, volume: Copy) -> None:
    """The backups continue, and then the node returns with the newer rows."""
    model = user.model
    if user.chance(0.6):
        if user.is_reachable(key) and user.chance(0.5):
            claims.fill(user, key)
        user.random.choice([backups.run_schedule, backups.run_schedule, backups.prune])(user)
    hosts.switch_on(user, volume.node)
    if model.contents(key) in (EMPTY, WAITING) or model.descends(model.contents(key), volume.contents):
        return
    claims.require_warning(user, key, volume)
    if user.chance(0.6):
        user.cluster.stop(key)
        command = f"volume adopt {volume.directory} --node {volume.node} --claim {key.partition('/')[2]}"
        result = user.steer(f"{command} -n {user.namespace}", {key: volume.contents}, writes=6)
        model.require(result.status <= 0, f"{key} cannot be switched back to {volume.contents}")
        if not result.status:
            claims.fill(user, key)


def _lose_and_recover(user: History, key: str) -> None:
    volume, _ = deadnodes.lose_node(user, key, is_deleted=user.chance(0.2))
    _recover(user, volume.node)
    _continue(user, key, volume)


@action(0.5, "schedules")
def recover_node(user: History) -> None:
    """No claim starts empty unless it is named. The user may also name a backup."""
    if not (key := _prepare(user)):
        return
    if user.chance(0.7):
        claims.fill(user, key)
    volume, _ = deadnodes.lose_node(user, key, is_deleted=user.chance(0.2))
    if user.chance(0.15):
        _recover(user, volume.node, start_empty=key)
    elif user.chance(0.4):
        _recover(user, volume.node, backup=user.random.choice(_ancestors(user, volume.contents)).backup)
    else:
        _recover(user, volume.node)
    _continue(user, key, volume)


@action(0.4, "schedules")
def recover_after_crowded_backup(user: History) -> None:
    """The newest rows were read from the volume itself, because its disk had no space for a copy."""
    if not (key := _prepare(user)):
        return
    claims.fill(user, key)
    user.model.begin(f"a pod runs on {key}, and the disks are nearly full")
    user.cluster.start(key)
    for disk in user.cluster.disks.values():
        disk.crowd(FILE_BYTES)
    backups.run_schedule(user)
    hosts.make_room(user)
    if user.has_schedule:
        _lose_and_recover(user, key)


@action(0.4, "schedules")
def recover_after_restore(user: History) -> None:
    """After a bad write and its backup, the user restores the good rows, into a second claim or over the first."""
    if not (key := _prepare(user)):
        return
    model, good = user.model, user.model.contents(key)
    backup = _ancestors(user, good)[0].backup
    if user.repository.backups[backup].claims.get(key) != good:
        return
    claims.fill(user, key)
    backups.back_up(user)
    target = f"{user.namespace}/second-{model.steps}" if user.chance(0.6) else key
    flags = "--overwrite" if target == key else f"--into {target}"
    user.cluster.stop(key)
    if user.steer(f"backup restore {backup} --claim {key} {flags}", {target: good}).status:
        return
    if user.chance(0.4):
        claims.fill(user, target)
    if user.chance(0.3):
        backups.run_schedule(user)
    if user.has_schedule:
        _lose_and_recover(user, target)


@action(0.25, "schedules")
def recover_after_rehearsal(user: History) -> None:
    if not (key := _prepare(user)) or user.cluster.lab.topology.storage:
        return
    rehearsals.rehearse(user, [*user.repository.backups][-1], key)
    if user.chance(0.4):
        user.random.choice([backups.prune, claims.write])(user)
    _lose_and_recover(user, key)


@action(0.3, "schedules")
def recover_from_damaged_backup(user: History) -> None:
    if not (key := _prepare(user)):
        return
    with damage.newest_copy_damaged(user, key):
        volume, _ = deadnodes.lose_node(user, key, is_deleted=False)
        _recover(user, volume.node)
    _continue(user, key, volume)


@action(0.3, "schedules")
def recover_after_restore_of_state(user: History) -> None:
    """The node is dead when the state is restored, so the state may not know the claim's last backup.

    The plan must name that backup. If the earlier backups were pruned, the user has to choose it.
    """
    if not (key := _prepare(user)):
        return
    hosts.save_snapshot(user)
    earlier = set(user.repository.backups)
    if user.chance(0.6):
        claims.fill(user, key)
        user.random.choice([backups.back_up, backups.run_schedule])(user)
    later = [name for name, backup in user.repository.backups.items() if name not in earlier and key in backup.claims]
    volume, _ = deadnodes.lose_node(user, key, is_deleted=False)
    hosts.restore_snapshot(user)
    backups.judge_new(user, user.steer(backups.SET_SCHEDULE).status)
    chosen = ""
    if later:
        plan = user.steer(f"node recover {volume.node} --dry-run")
        user.model.require(later[-1] in plan.output, f"the plan does not name the later backup {later[-1]}")
        is_pruned = earlier.isdisjoint(copy.backup for copy in _ancestors(user, volume.contents))
        chosen = later[-1] if is_pruned or user.chance(0.3) else ""
    _recover(user, volume.node, backup=chosen, is_free=True)
    user.steer("backup schedule delete")  # its first backup lacked the dead node, and would be retried
    _continue(user, key, volume)


@contextmanager
def _returning(user: History, node: str, changes: int) -> Iterator[None]:
    """Thaw a node when the PersistentVolumes have changed this often, or else after the block."""
    ended = threading.Event()

    def thaw() -> None:
        states: set[str] = set()
        while len(states) <= changes and not ended.wait(POLL_S):
            states.add(str([volume["metadata"]["resourceVersion"] for volume in user.client.list(VOLUMES)]))
        user.world.thaw(node)

    (thread := threading.Thread(target=thaw)).start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
        user.world.settle()


def _require_no_mix(user: History, old: Collection[tuple[str, Copy]]) -> None:
    volumes = user.model.seen.volumes
    restored = {key for key, volume in old if key not in volumes or volumes[key].node != volume.node}
    now = ", ".join(f"{key} has {volumes.get(key)}" for key, _ in old)
    user.model.require(len(restored) in (0, len(old)), f"a pod's claims are a mix of old and restored: {now}")


@action(0.4, "schedules")
def return_during_recovery(user: History) -> None:
    """The node of a pod with two claims was only suspended. The user repeats a recovery that fails."""
    if not (key := _prepare(user)):
        return
    model, node = user.model, user.model.seen.volumes[key].node
    second = claims.create(user, "log", user.random.choice(["local", "directory"]), "8Mi")
    claims.fill(user, second, node)
    backups.run_schedule(user)
    if not user.has_schedule or second not in model.with_data():
        return
    for each in (key, second):
        claims.fill(user, each)
    changes = user.random.randint(1, 6)
    model.begin(
        f"a pod runs on {key} and {second}. {node} is suspended, until the volumes have changed {changes} times"
    )
    user.cluster.start(key, second=second)
    lost = {each: volume for each, volume in _on_node(user, node).items() if each in model.with_data()}
    user.world.freeze(node)
    command = f"node recover {node} --yes --timeout 0"
    with _returning(user, node, changes):
        result = user.execute(command)
    if result.status:
        result = user.execute(command)
    results = {each: _acceptable(user, volume.contents, is_free=False) for each, volume in lost.items()}
    model.judge(result.status, {}, results)
    _require_no_mix(user, [(each, lost[each]) for each in (key, second)])
    model.begin(f"start a pod on {key} and {second}")
    model.require(user.cluster.start(key, second=second), "the pod does not start")
    user.cluster.stop(key)
    model.judge(0, {})
    claims.remove(user, second)

"""What users do when a node with data dies. Single actions rarely follow each other in these orders."""

from __future__ import annotations

import re
import subprocess

from tests.e2e.datahistories.contents import EMPTY, GONE, WAITING
from tests.e2e.datahistories.copies import ORPHANED, STORAGE_HOST, Copy
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.steps import backups, claims, hosts, volumes


def _choose_claim(user: History) -> str:
    """A claim on a node's own disk, if all nodes are well."""
    model = user.model
    local = [key for key, volume in model.seen.volumes.items() if volume.node != STORAGE_HOST]
    keys = [key for key in local if key in model.with_data() and not model.seen.volumes[key].is_hand_made]
    return user.choose(key for key in keys if key.startswith(user.namespace)) if user.is_calm() else ""


def _lose_node(user: History, key: str, *, is_deleted: bool) -> tuple[Copy, str]:
    """Power off a claim's node. Returns the claim's volume, and the node that still runs."""
    volume = user.model.seen.volumes[key]
    hosts.switch_off(user, volume.node)
    if is_deleted:
        user.steer(f"delete node {volume.node}")
    return volume, next(filter(user.cluster.is_on, user.cluster.disks))


def _ensure_backup(user: History, key: str) -> bool:
    if user.model.contents(key) not in user.repository.stored:
        backups.back_up(user)
    return user.model.contents(key) in user.repository.stored


@action(0.4, "dead-nodes")
def start_again_empty(user: History) -> None:
    """The user deletes the stuck claim, the application starts on a new one, and the backups continue."""
    if not (key := _choose_claim(user)) or not _ensure_backup(user, key):
        return
    manifest = user.claim(key)
    _lose_node(user, key, is_deleted=user.chance(0.7))
    user.cluster.stop(key)
    user.steer(f"delete {claims.named(key)}", {key: GONE})
    claims.recreate(user, manifest)
    claims.fill(user, key)
    backups.prune(user)


def _saved_labels(user: History, key: str) -> set[str]:
    """The newest copy of a claim's data in the repository, and the newest consistent one."""
    model, backups = user.model, user.repository.backups.values()
    origin = model.origin(model.contents(key))
    copies = [(backup.claims[key], backup) for backup in backups if model.origin(backup.claims.get(key, "")) == origin]
    consistent = [(label, backup) for label, backup in copies if label not in backup.live]
    return {label for label, _ in (*copies[-1:], *consistent[-1:])}


@action(0.6, "schedules")
def recover_node(user: History) -> None:
    """`steer node recover` gives each claim of the node its last backup. No claim starts empty unless it is named."""
    if not (key := _choose_claim(user)):
        return
    model = user.model
    backups.run_schedule(user)
    if not user.has_schedule:
        return
    if user.chance(0.7):
        claims.fill(user, key)
    volume, _ = _lose_node(user, key, is_deleted=user.chance(0.2))
    lost = {each: copy for each, copy in model.seen.volumes.items() if copy.node == volume.node}
    results = {each: _saved_labels(user, each) for each in lost.keys() & model.with_data().keys()}
    command = f"node recover {volume.node} --yes --timeout 30s"
    if user.chance(0.15):
        command, results[key] = f"{command} --start-empty {key}", {EMPTY}
    result = user.execute(command, user.kill_point(3))
    if result.status < 0:  # the leader continues, so only the repeated command has a result
        result = user.execute(command)
    model.judge(result.status, {}, {each: labels | {WAITING} for each, labels in results.items() if labels})
    is_possible = not model.seen.held and not any(copy.is_hand_made or copy.is_moving for copy in lost.values())
    elsewhere = {copy.directory for copy in model.seen.copies if copy.node != volume.node and copy.status != ORPHANED}
    is_possible &= all(lost[each].directory not in elsewhere or user.is_reachable(each) for each in results)
    is_possible &= all(results.values()) and "room" not in result.output and "free space" not in result.output
    model.require(not (result.status and is_possible), "every claim has a backup, but the node is not recovered")
    for each in results if not result.status else ():
        is_back = user.is_reachable(each) and model.contents(each) in results[each]
        model.require(is_back, f"{each} was not recovered: it has {model.seen.volumes.get(each)}")
    if user.chance(0.7):
        hosts.switch_on(user, volume.node)
        if model.contents(key) not in (volume.contents, EMPTY, WAITING):
            claims.require_warning(user, key, volume)


@action(0.4, "dead-nodes")
def salvage_disk(user: History) -> None:
    """The user copies a volume's files from the dead node's disk to another node. That copy must stay within reach."""
    if not (key := _choose_claim(user)):
        return
    model, disks = user.model, user.cluster.disks
    user.cluster.stop(key)
    volume, node = _lose_node(user, key, is_deleted=True)
    if any((copy.node, copy.directory) == (node, volume.directory) for copy in model.seen.copies):
        return
    model.begin(f"the user copies {volume.directory} to {node}")
    target = disks[node].path_of(volume.parent)
    target.mkdir(exist_ok=True)
    files = disks[volume.node].path_of(volume.parent).glob(f"*{volume.directory}*")
    subprocess.run(["cp", "-a", "--sparse=never", *files, target], check=True)
    model.judge(0, {})
    if user.chance(0.7):
        user.steer(f"delete {claims.named(key)}", {key: GONE})
    listing = user.steer("volume list").output
    model.require(re.search(rf"{volume.directory}.* {node} ", listing), f"the salvaged {volume.contents} is not listed")
    check = user.steer(f"volume check-removal {node}")
    model.require(check.status and volume.directory in check.output, f"the salvaged {volume.contents} is not named")
    (copy,) = (c for c in user.unclaimed(ORPHANED) if (c.node, c.directory) == (node, volume.directory))
    volumes.bring_back(user, "adopt", copy, f"--node {node}")


@action(0.4, "dead-nodes")
def restore_elsewhere(user: History) -> None:
    """The claim continues on another node. Its node returns, and then perhaps the state from before the failure."""
    if not (key := _choose_claim(user)) or not _ensure_backup(user, key):
        return
    model = user.model
    hosts.save_snapshot(user)
    backup = [backup for backup in user.repository.backups.values() if model.contents(key) in backup.labels][-1]
    volume, node = _lose_node(user, key, is_deleted=user.chance(0.3))
    user.cluster.stop(key)
    volumes.give_up_leftovers(user, key)
    command = f"backup restore {backup.id} --claim {key} --to {node} --overwrite"
    if key not in backup.claims or user.steer(command, {key: backup.claims[key]}).status:
        return
    claims.fill(user, key)
    hosts.switch_on(user, volume.node)
    if user.chance(0.8):
        hosts.restore_snapshot(user)
        if model.contents(key) != WAITING:
            claims.fill(user, key)

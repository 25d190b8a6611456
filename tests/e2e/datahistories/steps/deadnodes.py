"""What users do when a node with data dies. Single actions rarely follow each other in these orders."""

from __future__ import annotations

import re
import subprocess

from tests.e2e.datahistories.contents import GONE, WAITING
from tests.e2e.datahistories.copies import ORPHANED, STORAGE_HOST, Copy
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.steps import backups, claims, hosts, volumes


def choose_claim(user: History) -> str:
    """A claim on a node's own disk, if all nodes are well."""
    model = user.model
    local = [key for key, volume in model.seen.volumes.items() if volume.node != STORAGE_HOST]
    keys = [key for key in local if key in model.with_data() and not model.seen.volumes[key].is_hand_made]
    return user.choose(key for key in keys if key.startswith(user.namespace)) if user.is_calm() else ""


def lose_node(user: History, key: str, *, is_deleted: bool) -> tuple[Copy, str]:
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
    if not (key := choose_claim(user)) or not _ensure_backup(user, key):
        return
    manifest = user.claim(key)
    lose_node(user, key, is_deleted=user.chance(0.7))
    user.cluster.stop(key)
    user.steer(f"delete {claims.named(key)}", {key: GONE})
    claims.recreate(user, manifest)
    claims.fill(user, key)
    backups.prune(user)


@action(0.4, "dead-nodes")
def salvage_disk(user: History) -> None:
    """The user copies a volume's files from the dead node's disk to another node. That copy must stay within reach."""
    if not (key := choose_claim(user)):
        return
    model, disks = user.model, user.cluster.disks
    user.cluster.stop(key)
    volume, node = lose_node(user, key, is_deleted=True)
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
    if not (key := choose_claim(user)) or not _ensure_backup(user, key):
        return
    model = user.model
    hosts.save_snapshot(user)
    backup = [backup for backup in user.repository.backups.values() if model.contents(key) in backup.labels][-1]
    volume, node = lose_node(user, key, is_deleted=user.chance(0.3))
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

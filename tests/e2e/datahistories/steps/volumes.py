"""`steer volume`: the trash, orphans and moves."""

from __future__ import annotations

import re

from steersman_common.volumes.trash import TRASHED
from tests.e2e.datahistories.cluster import VOLUMES
from tests.e2e.datahistories.contents import EMPTY, GONE, NO_DATA, WAITING
from tests.e2e.datahistories.copies import ORPHANED, STORAGE_HOST, Copy
from tests.e2e.datahistories.history import UNCONFIRMED, History, action
from tests.e2e.datahistories.steps import claims

MAY_BE_NEWEST = re.compile(r"newest|only copy")
MOVE_STEPS = 52  # at which a move to another node can be killed
CONVERSION_STEPS = 19  # the same for a move within a node
UNCLAIMED = (TRASHED, ORPHANED, "Released", "Available")


def _node_flag(copy: Copy) -> str:
    return "" if copy.node == STORAGE_HOST else f"--node {copy.node}"


def bring_back(user: History, verb: str, copy: Copy, flags: str = "") -> None:
    """Give a volume a claim. If its data is gone, the command must fail or warn."""
    model, name = user.model, user.claim_of(copy).partition("/")[2]
    if not name or (model.contents(f"{user.namespace}/{name}") != GONE and user.chance(0.9)):
        name = f"spare-{model.steps}"
    key = user.focus = f"{user.namespace}/{name}"
    command = f"volume {verb} {copy.name} --claim {name} -n {user.namespace} {flags}"
    must_succeed = model.contents(key) == GONE and copy.contents not in NO_DATA and user.cluster.is_reachable(copy.node)
    result = user.execute(command, user.kill_point(3))
    if "specify it with --size" in result.output:
        result = user.execute(f"{command} --size 8Mi")
    model.judge(result.status, {key: copy.contents})
    user.recovered.add(key)
    model.require(result.status <= 0 or not must_succeed, f"{copy} cannot be recovered")
    model.require(result.status or user.cluster.is_reachable(copy.node), UNCONFIRMED)


@action(urgent_if=lambda user: any(copy.contents == WAITING for copy in user.unclaimed(TRASHED)))
def restore_from_trash(user: History) -> None:
    if not user.unclaimed(TRASHED):
        claims.delete(user)
    if copy := user.choose_copy(TRASHED):
        bring_back(user, "restore", copy)


def erase_copy(user: History, copy: Copy, command: str) -> None:
    """Read the prompt of `steer volume delete`, and confirm it if it names the copy."""
    model = user.model
    prompt = user.execute(command)
    model.judge(prompt.status, {})
    names = [copy.directory] if copy.node == STORAGE_HOST else [copy.directory, copy.node]
    if not all(word in prompt.output for word in ("--yes", *names)):
        return
    if model.is_newest(copy):
        model.require(MAY_BE_NEWEST.search(prompt.output), f"the prompt does not say that {copy} may be the newest")
    model.give_up([copy])
    waiting = {key: [WAITING] for key, contents in model.seen.claims.items() if contents == WAITING}
    user.steer(f"{command} --yes", may=waiting, writes=3)


@action(0.7)
def erase(user: History) -> None:
    if copy := user.choose_copy(*UNCLAIMED):
        erase_copy(user, copy, f"volume delete {copy.name} {_node_flag(copy)}")


@action(0.7)
def release(user: History) -> None:
    """Delete a claim whose volume is retained. Deleting the PersistentVolume too leaves an orphan."""
    if key := user.choose(user.model.with_data()):
        volume = user.model.seen.volumes[key].name
        user.client.patch(VOLUMES, volume, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
        user.cluster.stop(key)
        user.steer(f"delete {claims.named(key)}", {key: GONE})
        if user.chance(0.7):
            user.steer(f"delete pv {volume} --wait=false")


@action(0.7, urgent_if=lambda user: user.unclaimed(ORPHANED))
def adopt(user: History) -> None:
    if not user.unclaimed(ORPHANED, "Released"):
        release(user)
    if copy := user.choose_copy(ORPHANED, "Released", "Available"):
        bring_back(user, "adopt", copy, _node_flag(copy))


def give_up_leftovers(user: History, key: str) -> None:
    """A move deletes the copy that an interrupted move has left, although pods may have changed the claim since."""
    if volume := user.model.seen.volumes.get(key):
        user.model.give_up(
            copy
            for copy in user.model.seen.with_data
            if copy.directory == volume.directory
            and copy.contents != volume.contents
            and user.model.descends(volume.contents, copy.contents)
        )


def _twins(user: History) -> list[str]:
    """The claims whose directory is also on another node."""
    orphans = {copy.directory for copy in user.unclaimed(ORPHANED)}
    return [key for key, volume in user.model.seen.volumes.items() if volume.directory in orphans]


@action(1.5, urgent_if=lambda user: _twins(user) or any(disk.is_crowded for disk in user.cluster.disks.values()))
def move(user: History) -> None:
    if key := user.choose(_twins(user) if _twins(user) and user.chance(0.7) else user.model.with_data()):
        if is_stopped := user.chance(0.9):
            user.cluster.stop(key)
        volume, copies = user.model.seen.volumes[key], user.model.seen.copies
        is_taken = any(copy.directory == volume.directory and copy.node != volume.node for copy in copies)
        may_fail = not is_stopped or not user.is_calm() or is_taken or volume.contents == WAITING
        may_fail |= volume.is_hand_made or volume.node == STORAGE_HOST
        give_up_leftovers(user, key)
        target = f" --to {volume.node}" if volume.is_old_image and user.chance(0.6) else ""
        steps = CONVERSION_STEPS if target else MOVE_STEPS
        result = user.steer(f"volume move {key}{target}", {key: user.model.contents(key)}, writes=steps)
        user.model.require(result.status <= 0 or may_fail, "an unused volume cannot be moved")


@action(0.25, urgent_if=History.stranded)
def accept_loss(user: History) -> None:
    if key := user.choose(user.stranded()):
        user.steer(f"volume accept-loss {key}", may={key: [EMPTY]})


@action(0.3, urgent_if=lambda user: user.unclaimed(ORPHANED))
def list_volumes(user: History) -> None:
    """The listing has every copy, or names the node that it could not search."""
    output = user.steer("volume list").output
    for copy in user.model.seen.with_data:
        if copy.is_hand_made or copy.node == STORAGE_HOST:
            user.model.require(
                copy.status == ORPHANED or copy.is_hand_made or copy.name in output, f"{copy} is not listed"
            )
        elif user.cluster.is_reachable(copy.node) and not copy.is_hidden:
            user.model.require(re.search(rf"{copy.directory}.* {copy.node} ", output), f"{copy} is not listed")
        elif copy.node in user.model.seen.ready:
            user.model.require(copy.node in output, f"nothing says that {copy.node} may have data")

"""A move is killed at one of its steps. The node may fail too, and a pod may write before the user repeats the move.

A move within one node turns a sparse image of 0.9.0 into a directory. `copies.read_volumes` reads an image for as long
as it has its name, as 0.9.0 would after a rollback. So a pod that writes to the directory too early breaks the model.
"""

from __future__ import annotations

import signal
from typing import NamedTuple

from tests.e2e.datahistories import classes, oldimages
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.steps import claims, hosts, volumes


class Move(NamedTuple):
    kind: str
    changes_node: bool


MOVES = {
    "old-image-within-node": Move(classes.OLD_IMAGE, changes_node=False),
    "old-image-to-other-node": Move(classes.OLD_IMAGE, changes_node=True),
    "directory-to-other-node": Move("local", changes_node=True),
}


def _fail(user: History, node: str) -> None:
    """The node may still be carrying out the command's last request."""
    if user.chance(0.7):
        user.model.begin(f"the agent of {node} is killed")
        user.cluster.lab.kill_process(node, "node")
        user.world.settle()
    else:
        user.model.begin(f"{node} is rebooted")
        user.world.power_off(node)
        user.world.power_on(node)


def kill_and_repeat(user: History, move: Move, step: int) -> bool:
    """Move a new claim, and kill the command before this step. Returns False if the command has fewer steps."""
    model = user.model
    source, other = user.random.sample(sorted(user.cluster.disks), 2)
    target = other if move.changes_node else source
    key = claims.create(user, move.kind, move.kind, oldimages.CLAIM_SIZE, source)
    claims.fill(user, key, source)
    user.cluster.stop(key)
    command = f"volume move {key} --to {target}"
    result = user.execute(command, step)
    if result.status and user.chance(0.3):
        _fail(user, user.random.choice([source, target]))
    model.judge(result.status, {key: model.contents(key)})
    model.require(result.status <= 0, "the move fails")
    if result.status:
        if user.chance(0.6):
            claims.fill(user, key)
            user.cluster.stop(key)
            volumes.give_up_leftovers(user, key)
        model.require(not user.steer(command, {key: model.last_data[key]}).status, "the move cannot be repeated")
    volume = model.seen.volumes[key]
    model.require(volume.node == target, f"{key} is on {volume.node}")
    model.require(not volume.is_image, f"{key} is still a disk image")
    user.require_pod(key, "the move has succeeded")
    claims.remove(user, key)
    for copy in user.unclaimed(*volumes.UNCLAIMED):
        if user.claim_of(copy) == key:
            volumes.erase_copy(user, copy, f"volume delete {copy.name} --node {copy.node}")
    return result.status == -signal.SIGKILL


@action(1.5, "old-images")
def kill_move(user: History) -> None:
    hosts.make_room(user)
    if user.is_calm():
        (name,) = user.least_tried("killed move", list(MOVES))
        kill_and_repeat(
            user,
            MOVES[name],
            user.random.randint(1, volumes.MOVE_STEPS if MOVES[name].changes_node else volumes.CONVERSION_STEPS),
        )

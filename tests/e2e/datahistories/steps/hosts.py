"""What happens to nodes, disks, clocks and the control plane's state. One node always runs."""

from __future__ import annotations

import time
from copy import deepcopy

from steersman_common.volumes.trash import TRASHED
from tests.e2e.datahistories import classes
from tests.e2e.datahistories.contents import EMPTY, FILE_BYTES, GONE, WAITING
from tests.e2e.datahistories.copies import ORPHANED
from tests.e2e.datahistories.disks import DISK_MIB
from tests.e2e.datahistories.history import History, Snapshot, action
from tests.e2e.datahistories.model import ERASURE_S
from tests.e2e.datahistories.steps import advice, claims

CANNOT_TELL = "Cannot tell which data"
LARGE_SIZE = f"{DISK_MIB // 8}Mi"  # its disk image takes this space at once
HEADROOM_BYTES = 8 << 20  # a disk that is filled to a level is not under pressure


def _running(user: History) -> list[str]:
    return [node for node in user.cluster.disks if user.cluster.is_on(node)]


def _off(user: History) -> list[str]:
    return [node for node in user.cluster.disks if not user.cluster.is_on(node)]


def _unready(user: History) -> list[str]:
    return [node for node, is_ready in user.model.seen.ready.items() if not is_ready]


def _deleted(user: History) -> list[str]:
    return [node for node in _off(user) if node not in user.model.seen.ready]


def lose_disk(user: History, node: str) -> dict[str, list[str]]:
    """Give up all data on a node. Returns what its claims may have then."""
    seen = user.model.seen
    user.model.give_up(copy for copy in seen.copies if copy.node == node)
    return {key: [WAITING] for key, volume in seen.volumes.items() if volume.node == node}


# --- nodes ---


def switch_off(user: History, node: str) -> None:
    user.model.begin(f"{node} is powered off")
    user.world.power_off(node)
    user.model.judge(0, {})


def switch_on(user: History, node: str) -> None:
    user.model.begin(f"{node} is powered on")
    user.world.power_on(node)
    user.model.judge(0, {})


@action(1.2, "nodes")
def power_off(user: History) -> None:
    if len(_running(user)) > 1:
        switch_off(user, user.choose_node(_running(user)))


def _has_been_replaced(user: History) -> bool:
    """Whether the cluster has continued without some data of a node that is off."""
    return any(copy.node in _off(user) for copy in user.unclaimed(ORPHANED))


@action(1.2, urgent_if=_has_been_replaced)
def power_on(user: History) -> None:
    if node := user.choose_node(_off(user)):
        switch_on(user, node)


@action(2, urgent_if=_unready)
def delete_node(user: History) -> None:
    if node := user.choose_node(_unready(user)):
        user.steer(f"delete node {node}")
        user.explained.clear()


@action(0.3, "nodes", urgent_if=lambda user: any(copy.node in _off(user) for copy in user.unclaimed(TRASHED)))
def reinstall_node(user: History) -> None:
    """A node gets a new system, a new disk for its volumes, or both, and keeps its name."""
    if not _off(user):
        power_off(user)
    if not (node := user.choose_node(_off(user))):
        return
    new_system, new_disk = user.random.choice([(True, True), (True, True), (True, False), (False, True)])
    if new_system and node in user.model.seen.ready:
        user.steer(f"delete node {node}")
    user.model.begin(
        f"{node} is powered on with {'a new' if new_system else 'its'} system and {'a new' if new_disk else 'its'} disk"
    )
    may = lose_disk(user, node) if new_disk else {}
    if new_disk:
        user.cluster.new_disk(node)
    if new_system:
        user.world.erase_system(node)
        user.cluster.disks[node].is_mounted = True  # a new system cannot know about a disk that it has never seen
    user.world.power_on(node)
    user.explained.clear()
    user.model.judge(0, {}, may)


@action(0.15, "nodes", urgent_if=lambda user: _deleted(user) or _unmounted(user))
def remove_node(user: History) -> None:
    """Replace a node: follow the advice of the refusal, or give up the data that the refusal names."""
    model, node = user.model, user.choose_node(_off(user) or _unmounted(user) or _running(user))
    if _running(user) == [node]:
        return
    user.cluster.stop(*model.seen.claims)
    model.give_up(copy for copy in model.seen.copies if copy.node == node and copy.is_hand_made and not copy.claim)
    is_cleared = not user.steer(f"volume check-removal {node}").status
    unique = [copy for copy in model.seen.with_data if copy.node == node and model.is_newest(copy)]
    unique = [copy for copy in unique if copy.claim or not copy.is_hand_made]  # no object names the other directories
    model.require(not (is_cleared and unique), f"the check passes, but {node} has {', '.join(map(str, unique))}")
    command = f"lab remove-host {node} --name={user.cluster.lab.topology.name}"
    refusal = _remove(user, node, command)
    if refusal and user.chance(0.5):
        for suggestion in [each for each in user.advice if each.startswith(("drain", "volume move"))]:
            advice.follow(user, suggestion)
        refusal = _remove(user, node, command)
    if refusal and user.chance(0.3):
        copies = [copy for copy in model.seen.copies if copy.node == node]
        model.give_up(copy for copy in copies if copy.directory in refusal or CANNOT_TELL in refusal)
        refusal = _remove(user, node, f"{command} --delete-volumes")
    if not refusal:
        model.begin("a node is added")
        user.world.add_node()
        model.judge(0, {})
    elif node in model.seen.ready:
        user.client.patch("nodes", node, {"spec": {"unschedulable": None}})


def _remove(user: History, node: str, command: str) -> str:
    """Try to remove a host, and return the refusal."""
    result = user.execute(command)
    user.world.forget_removed_hosts()
    is_removed = node not in user.cluster.disks
    may = {key: [WAITING] for key, volume in user.model.seen.volumes.items() if volume.node == node and is_removed}
    user.model.judge(result.status, {}, may)
    return "" if is_removed else result.output or "(killed)"


# --- disks ---


def _unmounted(user: History) -> list[str]:
    return [node for node, disk in user.cluster.disks.items() if not disk.is_mounted]


@action(1.2, "mounts")
def unmount_disk(user: History) -> None:
    """A disk is missing after a reboot, or drops out while no pod uses it. Its node has used it before."""
    used = {copy.node for copy in user.model.seen.with_data}
    if _unmounted(user) or not (node := user.choose_node(used.intersection(_running(user)))):
        return
    at_boot = len(_running(user)) > 1 and user.chance(0.3)
    user.model.begin(f"the disk of {node} is not mounted{' after a reboot' * at_boot}")
    if at_boot:
        user.world.power_off(node)
    else:
        user.cluster.stop(*user.model.seen.claims)
    user.world.set_mounted(node, mounted=False)
    if at_boot:
        user.world.power_on(node)
    user.model.judge(0, {})


@action(0.7, urgent_if=_unmounted)
def mount_disk(user: History) -> None:
    if node := user.choose_node(_unmounted(user)):
        user.model.begin(f"the disk of {node} is mounted again")
        user.cluster.stop(*user.model.seen.claims)
        user.world.set_mounted(node, mounted=True)
        hidden = {key for key, volume in user.model.seen.volumes.items() if volume.is_hidden}  # reported earlier
        user.model.judge(0, {}, free=hidden)


@action(2, "space")
def crowd_disks(user: History) -> None:
    """Other files leave about as much space as one volume needs, in bytes or in inodes. The trash still fits."""
    if user.chance(0.8):
        spare = {
            "spare_bytes": FILE_BYTES
            * user.random.choice([1, 12, user.random.randint(1, 60), user.random.randint(20, 100)])
        }
    else:
        spare = {"spare_inodes": user.random.choice([100, 600, 1200, 1500])}
    user.model.begin(f"the disks are nearly full: {spare}")
    for disk in user.cluster.disks.values():
        disk.crowd(**spare)
    user.model.judge(0, {})


@action(1, "levels")
def fill_disks(user: History) -> None:
    """The disks are as full as those of many installed hosts, and no pod is evicted."""
    percent = user.random.choice([60, 70, 76, 79, 82, 85, 88])
    user.model.begin(f"the disks are up to {percent}% full")
    for disk in user.cluster.disks.values():
        disk.fill(percent / 100, HEADROOM_BYTES)
    user.model.judge(0, {})


@action(1, "levels")
def delete_on_full_disk(user: History) -> None:
    """Nothing writes after the deletion, so the trash keeps the data."""
    if user.is_calm() and user.chance(0.5):
        claims.fill(user, claims.create(user, "large", classes.RESERVED, LARGE_SIZE))
    if not (key := user.choose(filter(user.is_reachable, user.model.with_data()))):
        return
    fill_disks(user)
    user.cluster.stop(key)
    user.steer(f"delete {claims.named(key)}", {key: GONE})
    time.sleep(ERASURE_S)
    user.model.judge(0, {})


@action(1, urgent_if=lambda user: any(disk.is_crowded for disk in user.cluster.disks.values()))
def make_room(user: History) -> None:
    if crowded := [disk for disk in user.cluster.disks.values() if disk.is_crowded]:
        user.model.begin("the disks have free space again")
        for disk in crowded:
            disk.make_room()
        user.model.judge(0, {})


# --- the control plane ---


@action(0.5, "snapshots", urgent_if=lambda user: not user.snapshots)
def save_snapshot(user: History) -> None:
    file = user.directory / f"state-{user.model.steps}.snapshot"
    if not user.steer(f"cluster snapshot save {file}").status:
        user.snapshots.append(Snapshot(file, deepcopy(user.applications), user.model.seen.volumes))


def _volumes_have_changed(user: History) -> bool:
    """Whether a claim has another directory or node than in the last snapshot."""
    now = user.model.seen.volumes
    earlier = user.snapshots[-1].volumes if user.snapshots else {}
    return any(key not in now or now[key][:2] != volume[:2] for key, volume in earlier.items())


@action(0.4, "snapshots", urgent_if=_volumes_have_changed)
def restore_snapshot(user: History) -> None:
    """The claims are those of the snapshot. No data is lost, and no claim that had data starts empty."""
    if not user.snapshots:
        return
    model, snapshot = user.model, user.snapshots.pop()
    model.begin(f"the control plane is restored from {snapshot.file.name}")
    user.cluster.stop(*model.seen.claims)
    user.world.restore_state(snapshot.file)
    user.applications, user.advice = deepcopy(snapshot.applications), []
    model.last_data |= {key: volume.contents for key, volume in snapshot.volumes.items() if volume.contents != EMPTY}
    latest = model.with_data()
    model.judge(0, {}, free=None)
    user.outdated = {
        key: latest[key]
        for key, label in model.with_data().items()
        if latest.get(key, label) != label and model.descends(latest[key], label)
    }
    user.has_schedule = False  # a restored schedule is suspended
    user.explained.clear()
    model.must_run.clear()
    model.previous = dict(model.seen.claims)
    model.allowed.clear()
    model.allowed |= {key: {contents} for key, contents in model.seen.claims.items()}


# --- clocks ---


@action(1, "clocks")
def age(user: History) -> None:
    """An event of the ageing test, or a clock that stays wrong."""
    world = user.world
    events = [world.wrong_clock, world.wrong_clock, world.suspend, world.clock_step, world.clock_jump, world.reboot]
    event = user.random.choice(events)
    user.model.begin(event.__name__)
    if not world.has_fake_clocks:
        world.fake_clocks()
        world.settle()
    print(f"      {event()}", flush=True)
    world.settle()
    user.model.age_s = world.age_s
    user.model.judge(0, {})

"""The disk under a replicated database is unmounted, replaced or stalls, while its node runs."""

from __future__ import annotations

import time
from contextlib import suppress

from steersman.types import Pod
from steersman_common.volumes import local
from steersman_common.volumes.failover import NODE, STALLED
from tests.e2e.datahistories import database
from tests.e2e.datahistories.copies import ORPHANED, Copy
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.steps import databases, failover, hosts, volumes
from tests.e2e.raised import eventually, pod
from tests.support.patience import PATIENCE_S

STALL_REPORT_S = 90


def _has_condition(user: History, key: str, name: str) -> bool:
    conditions = user.claim(key)["status"].get("conditions", ())
    return any((condition["type"], condition["status"]) == (name, "True") for condition in conditions)


def _require_condition(user: History, key: str, name: str, within_s: float, *, is_true: bool = True) -> None:
    started = time.monotonic()
    with suppress(AssertionError):
        eventually(lambda: _has_condition(user, key, name) == is_true, name, within_s, every=0.5)
    print(f"      waited {time.monotonic() - started:.0f} s for {name}={is_true}", flush=True)
    user.model.require(
        _has_condition(user, key, name) == is_true, f"{name} of {key} is not {is_true} after {within_s:.0f} s"
    )


def _unmount_first(user: History, volume: Copy) -> None:
    """The node boots without its disk. The plan must warn of a needless recovery."""
    user.model.begin(f"{volume.node} is powered on, and its disk is not mounted")
    user.world.set_mounted(volume.node, mounted=False)
    user.world.power_on(volume.node)
    _require_condition(user, volume.claim, local.DATA_MISSING, PATIENCE_S / 2)
    plan = user.steer(f"node recover {volume.node} --dry-run").output
    user.model.require("loses nothing" in plan, "nothing says that mounting the disk loses nothing")


def _recover_beside_other_pod(user: History, volume: Copy, label: str, client: database.Client) -> bool:
    name = f"bystander-{user.model.steps}"
    user.client.create(pod(name, "trap exit TERM; sleep 9999 & wait", node=volume.node), namespace=user.namespace)
    before = user.client.wait(Pod, name, lambda started: started.ready, user.namespace, timeout=PATIENCE_S)
    is_promoted = failover.recover(user, volume, label, client)
    after = [each for each in user.client.list(Pod, user.namespace) if each.uid == before.uid]
    user.model.require(after and not after[0].deleting, "the recovery has deleted a pod that has no claim")
    if after:
        user.client.delete(Pod, name, user.namespace)
    return is_promoted


def _release_and_adopt(user: History, volume: Copy, label: str, client: database.Client) -> None:
    """The procedure in the manual of 0.8.0, which gives the data a new claim."""
    model, keeper = user.model, failover.keeper_of(user, volume)
    model.ledger.record(label, client.acknowledged_before(failover.failover_copy_of(user, volume).time))
    user.cluster.stop(volume.claim)
    user.steer(f"annotate pv {volume.name} {NODE}-")

    def orphans() -> list[Copy]:
        copies = user.cluster.look().copies
        return [copy for copy in copies if (copy.node, copy.status, copy.contents) == (keeper, ORPHANED, label)]

    (orphan,) = eventually(orphans, "the failover copy becomes an orphan", 2 * PATIENCE_S, every=1)
    listing = user.steer("volume list").output
    model.require(f"steer volume adopt {orphan.name}" in listing, "the listing has no command that adopts the copy")
    volumes.bring_back(user, "adopt", orphan, f"--node {keeper}")
    user.require_pod(user.focus, "the failover copy was adopted")


@action(1.2, "failover")
def replace_disk(user: History) -> None:
    """The claim gets its failover copy, and the new disk then gets the next one."""
    if not (key := failover.prepare(user)):
        return
    model = user.model
    with databases.writing(user, key) as (label, client):
        volume = model.seen.volumes[key]
        failover.wait_for_copy(user, volume)
        hosts.switch_off(user, volume.node)
    model.ledger.record(label, client.acknowledged)
    if user.chance(0.5):
        _unmount_first(user, volume)
        if user.chance(0.3):
            hosts.mount_disk(user)
            user.require_pod(key, "the disk is mounted again")
            return
        hosts.switch_off(user, volume.node)
    model.begin(f"{volume.node} is powered on with a new disk")
    may = hosts.lose_disk(user, volume.node)
    user.cluster.new_disk(volume.node)
    user.world.power_on(volume.node)
    model.judge(0, {}, may)
    _require_condition(user, key, local.DATA_MISSING, PATIENCE_S / 2)
    if user.chance(0.2):
        _release_and_adopt(user, volume, label, client)
        return
    if not _recover_beside_other_pod(user, volume, label, client):
        return
    with databases.writing(user, key) as (_, promoted):
        failover.wait_for_copy(user, model.seen.volumes[key])
    databases.stop(user, key, promoted)


@action(0.8, "failover")
def stall_disk(user: History) -> None:
    """The claim gets a condition. The disk then continues, or the user follows the advice to switch the machine off."""
    if not (key := failover.prepare(user)):
        return
    model, is_switched_off = user.model, user.chance(0.6)
    with databases.writing(user, key) as (label, client):
        volume = model.seen.volumes[key]
        failover.wait_for_copy(user, volume)
        model.begin(f"writes to the disk of {volume.node} hang")
        with user.cluster.disks[volume.node].stalled():  # reading the volume could hang too, so nothing is observed
            _require_condition(user, key, STALLED, STALL_REPORT_S)
            answer = user.execute("why pvc/{1} -n {0}".format(*key.split("/"))).output
        model.require(f"steer node recover {volume.node}" in answer, "the answer does not lead to a recovery")
        if is_switched_off:  # only now, because a process that waits for a frozen disk cannot be killed
            hosts.switch_off(user, volume.node)
        else:
            model.begin(f"the disk of {volume.node} continues")
            model.require(client.is_writing(), "the database has stopped")
            _require_condition(user, key, STALLED, PATIENCE_S / 2, is_true=False)
            failover.wait_for_copy(user, volume)
    if is_switched_off:
        failover.recover_and_return(user, volume, label, client)
    else:
        databases.stop(user, key, client)

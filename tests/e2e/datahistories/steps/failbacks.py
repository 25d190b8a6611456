"""A replicated volume fails over several times, so it returns to nodes that still have its earlier data."""

from __future__ import annotations

from tests.e2e.datahistories.copies import ORPHANED
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.steps import failover, hosts, volumes

RECOVERIES = 4


@action(0.5, "failover")
def recover_repeatedly(user: History) -> None:
    """The user erases no orphan in between. Each has rows that no other copy has."""
    if not (key := failover.prepare(user)):
        return
    for _ in range(RECOVERIES):
        if not failover.lose_and_promote(user, key, is_disturbed=False):
            return


@action(0.8, "failover")
def restore_state_after_failback(user: History) -> None:
    """The snapshot is from between the failover and the failback. No pod may start on the copy that it names."""
    model = user.model
    if not (key := failover.prepare(user)) or not failover.lose_and_promote(user, key, is_disturbed=False):
        return
    if user.chance(0.5):
        for copy in user.unclaimed(ORPHANED):
            if user.claim_of(copy) == key:
                volumes.erase_copy(user, copy, f"volume delete {copy.name} --node {copy.node}")
    hosts.save_snapshot(user)
    if not failover.lose_and_promote(user, key, is_disturbed=False):
        return
    latest = model.contents(key)
    hosts.restore_snapshot(user)
    user.outdated.pop(key, None)
    model.begin(f"start a pod on {key}")
    if user.cluster.start(key, may_wait=True):
        found = user.cluster.read_contents(key)
        model.require(found == latest, f"the pod runs on {found}, although a running node has {latest}")
    user.cluster.stop(key)
    if model.contents(key) == latest:
        return
    user.steer("why pvc/{1} -n {0}".format(*key.split("/")))
    switches = [command for command in user.advice if command.startswith("volume adopt")]
    model.require(switches, f"the answer does not lead to {latest}")
    if switches and not user.steer(switches[0], {key: latest}).status:
        user.require_pod(key, "the user has followed the advice")

"""Disks under volumes fill, die and stall, and the owner follows operating/recover.md."""

from __future__ import annotations

import shutil
from contextlib import suppress
from typing import Final

from steersman_common.volumes import failover, local
from steersman_node.volumes.diskimages import loopdevices
from tests.e2e.journey.applications import CLAIMS
from tests.e2e.journey.cluster import PRESSURE_PERIOD_S
from tests.e2e.journey.excuses import BOOT_S, FAILOVER_S
from tests.e2e.journey.owner import Owner
from tests.e2e.journey.plan import CORDONS, HOSTS, step
from tests.e2e.journey.record import LEDGER, NOTES, Kind
from tests.e2e.journey.steps import data
from tests.e2e.journey.steps.faults import expect_back, switched_off

STALL_REPORT_S: Final = 90


def _expect_condition(owner: Owner, name: str, within_s: float) -> None:
    namespace, claim = CLAIMS[LEDGER].split("/")

    def has_condition() -> bool:
        conditions = owner.client.get("persistentvolumeclaims", claim, namespace)["status"].get("conditions") or ()
        return any((condition["type"], condition["status"]) == (name, "True") for condition in conditions)

    owner.expect(f"the ledger's claim has the condition {name}", has_condition, within_s)


@step(HOSTS)
def reboot_on_full_disk(owner: Owner) -> None:
    """A volume must replay its journal while no block is free. Freeing space is all that the owner does."""
    node = owner.node_of(owner.random.choice([LEDGER, NOTES, NOTES]).name)
    disk = owner.cluster.disks[node]
    with owner.disrupting(Kind.FULL, node):
        try:
            with suppress(AssertionError):  # the node has freed a block meanwhile
                disk.fill_completely()
            owner.pause(owner.random.uniform(2, 10))
            with switched_off(owner, node):
                disk.top_up()
            owner.pause(BOOT_S)
        finally:
            disk.make_room()
    expect_back(owner, node, within_s=BOOT_S + PRESSURE_PERIOD_S)
    for app in CLAIMS:
        owner.expect_served(app, 2 * BOOT_S)


def _running_pods(owner: Owner, node: str) -> set[str]:
    """The UIDs of the Compose project's pods on a node."""
    pods = owner.insist("get", lambda: owner.cluster.pods(NOTES.namespace))
    return {pod.uid for pod in pods if pod.spec.node_name == node and not pod.deleting}


@step(HOSTS, CORDONS, LEDGER.name, NOTES.name)
def replaced_disk(owner: Owner) -> None:
    """The node boots without the files of the ledger's volume, as with a new disk for that class."""
    volume = data.expect_failover_copy(owner)
    node = volume["node"]
    with owner.disrupting(Kind.STOPPED, LEDGER.name):
        with switched_off(owner, node):
            for path in owner.cluster.disks[node].directory.glob(f"volumes/*{volume['name']}*"):
                if path.is_dir():
                    shutil.rmtree(path)
                else:
                    loopdevices.detach(path)
                    path.unlink()
        expect_back(owner, node)
        _expect_condition(owner, local.DATA_MISSING, BOOT_S)
        bystanders = _running_pods(owner, node)
        owner.insist("steer node recover", lambda: data.recover(owner, node))
    owner.expect_served(LEDGER, FAILOVER_S)
    if bystanders - _running_pods(owner, node):
        owner.harm("needless restart", "the recovery has deleted a pod that has lost no data")
    data.expect_failover_copy(owner)


@step(HOSTS, LEDGER.name, NOTES.name, delay_s=10)
def stalled_disk(owner: Owner) -> None:
    """All writes to the disk of the ledger's node hang. The owner is told to switch it off, and to recover it."""
    node = data.expect_failover_copy(owner)["node"]
    owner.lead_visitors_away(node)
    with owner.disrupting(Kind.STALLED, node), owner.cluster.disks[node].stalled():
        _expect_condition(owner, failover.STALLED, STALL_REPORT_S)
        refusal = owner.attempt("node", "recover", node, "--dry-run")
        if refusal.returncode and "switch the machine off" not in refusal.stderr:
            owner.harm("wrong advice", "steer node recover on a stalled node", refusal.stderr)
    data.lose_and_recover(owner, node)  # only now, because a process that waits for a frozen disk cannot be killed
    data.erase_spare_copies(owner)

"""The ledger fails over several times, so it returns to nodes that still have its earlier data."""

from __future__ import annotations

import shlex
from contextlib import ExitStack
from typing import Final

from steersman.document import annotations_of
from steersman_common.volumes.data import HELD
from tests.e2e.advice import suggested_commands
from tests.e2e.journey.applications import CLAIMS
from tests.e2e.journey.excuses import BOOT_S, METRIC_S
from tests.e2e.journey.opening import schedule_backups
from tests.e2e.journey.owner import GaveUpError, Owner
from tests.e2e.journey.plan import EVERYTHING, HOSTS, step
from tests.e2e.journey.record import APPLICATIONS, LEDGER, NOTES, Application, Kind
from tests.e2e.journey.steps import data
from tests.e2e.journey.steps.faults import expect_back

RECOVERIES: Final = 4
SEARCH_S: Final = 60  # operating/recover.md: until the nodes have been searched after a restore


def _fail_over(owner: Owner) -> None:
    data.lose_and_recover(owner, data.expect_failover_copy(owner)["node"])


@step(HOSTS, LEDGER.name, NOTES.name, delay_s=10)
def four_recoveries(owner: Owner) -> None:
    """The owner erases no orphan in between."""
    for _ in range(RECOVERIES):
        _fail_over(owner)
    data.erase_spare_copies(owner)


def _adopt_newest_copy(owner: Owner, key: str) -> None:
    """Follow the advice for a claim that the restored state looks for on another node. It must be held."""
    namespace, name = key.split("/")

    def advice() -> list[str]:
        hold = annotations_of(owner.client.get("persistentvolumeclaims", name, namespace)).get(HELD, "")
        return [command for command in suggested_commands(hold) if command.startswith("volume adopt")]

    if not (commands := owner.expect(f"the hold of {key} names its newest copy", advice, SEARCH_S)):
        raise GaveUpError
    owners = {claim: app.name for app, claim in CLAIMS.items()}
    app = owners.get(key, name)  # monitoring's claims have the names of their Deployments
    scale = ("scale", f"{'statefulset' if app == LEDGER.name else 'deployment'}/{app}", "-n", namespace, "--replicas")
    owner.steer(*scale, "0")
    data.expect_no_pod(owner, Application(app, namespace))
    owner.steer(*shlex.split(commands[0]))
    owner.steer(*scale, "1")


def _homes(owner: Owner) -> dict[str, str]:
    return {each["claim"]: each["node"] for each in data.volumes(owner) if each["status"] == "Bound"}


@step(EVERYTHING, delay_s=0)
def restored_state(owner: Owner) -> None:
    """The snapshot is from between a failover and the failback. A pod on the copy that it names would lack rows."""
    volume = data.expect_failover_copy(owner)
    (third,) = set(owner.cluster.nodes) - {volume["node"], volume["failoverCopy"]["node"]}
    owner.steer("cordon", third)  # so that the next copy goes to the first node
    _fail_over(owner)
    data.erase_spare_copies(owner)
    data.expect_failover_copy(owner)
    snapshot = owner.cluster.directory / f"state-{next(owner.journey.versions)}.snapshot"
    owner.steer("cluster", "snapshot", "save", str(snapshot))
    saved = _homes(owner)
    _fail_over(owner)
    moved = [key for key, node in _homes(owner).items() if saved[key] != node]
    owner.expect("the ledger has failed back", lambda: owner.node_of(LEDGER.name) == volume["node"], 0)
    with ExitStack() as stack:
        for name in APPLICATIONS:  # their pods are newer than the snapshot
            stack.enter_context(owner.disrupting(Kind.STOPPED, name))
        with owner.disrupting(Kind.NO_MEMBERS), owner.cluster.members_stopped():
            owner.cluster.restore_state(snapshot)
        expect_back(owner, *owner.cluster.nodes)
        owner.steer("uncordon", third)
        for key in moved:
            _adopt_newest_copy(owner, key)
        for app in CLAIMS:
            owner.expect_served(app, SEARCH_S + BOOT_S)
    for app in APPLICATIONS.values():
        owner.expect_served(app, METRIC_S)
    schedule_backups(owner.cluster)  # a restore suspends them
    data.erase_spare_copies(owner)

"""Moves, restores, prunes and recoveries, as their runbooks describe them."""

from __future__ import annotations

import json
import time
from typing import Final

from steersman.clock import parse_time
from steersman.document import Document
from steersman.types import Node
from steersman_common.pods.compose import COMPOSE_SERVICE
from tests.e2e.journey.applications import CLAIMS
from tests.e2e.journey.excuses import FAILOVER_S
from tests.e2e.journey.opening import KEPT_BACKUPS
from tests.e2e.journey.owner import GaveUpError, Owner
from tests.e2e.journey.plan import HOSTS, PRUNES, step
from tests.e2e.journey.record import LEDGER, MONITORING, NOTES, Application, Kind, Loss
from tests.e2e.journey.steps.faults import expect_back, switched_off

STOP_S: Final = 10
COPY_S: Final = 60  # operating/storage.md#replicated-volumes: an older failover copy is behind
SEARCH_S: Final = 30  # until a node that has returned lists its orphans


def volumes(owner: Owner) -> list[Document]:
    return owner.data("volume", "list")["volumes"]


def erase_spare_copies(owner: Owner) -> None:
    """Erase the orphans and the trash, which only the owner may decide."""
    for volume in volumes(owner):
        if volume["status"] in ("Orphaned", "Trashed"):
            owner.steer("volume", "delete", volume["name"], "--node", volume["node"], "--yes")


def expect_no_pod(owner: Owner, app: Application) -> None:
    def is_stopped() -> bool:
        pods = [pod for pod in owner.cluster.pods(app.namespace) if pod.name.startswith(f"{app.name}-")]
        return all(pod.status.phase == "Failed" for pod in pods)

    owner.expect(f"{app.name} has stopped", is_stopped, STOP_S)


def expect_failover_copy(owner: Owner) -> Document:
    """Wait until the ledger's failover copy is from later than now. Return its volume, as `volume list` shows it."""
    began = time.time()

    def protected() -> Document | None:
        done = owner.cluster.run("volume", "list", "-o", "json")
        for volume in json.loads(done.stdout or "{}").get("volumes", ()):
            copied = volume.get("failoverCopy", {}).get("time")
            if volume["claim"] == CLAIMS[LEDGER] and copied and parse_time(copied).timestamp() > began:
                return volume
        return None

    if not (volume := owner.expect("the ledger has a new failover copy", protected, COPY_S)):
        raise GaveUpError
    return volume


def own_backups(owner: Owner) -> list[Document]:
    uid = owner.insist("get", lambda: owner.client.get("namespaces", "kube-system"))["metadata"]["uid"]
    return [backup for backup in owner.data("backup", "list")["backups"] if backup["clusterUid"] == uid]


def complete_backups(owner: Owner) -> list[Document]:
    return [backup for backup in own_backups(owner) if backup["status"] == "Complete" and backup["consistent"]]


@step(LEDGER.name)
def move(owner: Owner) -> None:
    """The ledger's volume moves to its failover copy's node, or to the third one."""
    listed = volumes(owner)
    (volume,) = (each for each in listed if each["claim"] == CLAIMS[LEDGER] and each["status"] == "Bound")
    target = owner.random.choice([node for node in owner.cluster.nodes if node != volume["node"]])
    for copy in listed:  # an earlier move may have left one in the way
        if (copy["status"], copy["node"], copy["name"]) == ("Orphaned", target, volume["name"]):
            owner.steer("volume", "delete", copy["name"], "--node", target, "--yes")
    scale = ("scale", f"statefulset/{LEDGER.name}", "-n", LEDGER.namespace, "--replicas")
    with owner.disrupting(Kind.STOPPED, LEDGER.name):
        owner.steer(*scale, "0")
        expect_no_pod(owner, LEDGER)
        owner.steer("volume", "move", CLAIMS[LEDGER], "--to", target)
        owner.steer(*scale, "1")
    owner.expect_served(LEDGER)
    owner.expect(f"the ledger is on {target}", lambda: owner.node_of(LEDGER.name) == target, 0)


@step(NOTES.name)
def restore(owner: Owner) -> None:
    """The notes go back to the latest backup."""
    compose = ("compose", "-f", str(owner.cluster.directory / "compose.yaml"))
    with owner.disrupting(Kind.STOPPED, NOTES.name):
        owner.steer(*compose, "stop", NOTES.name)
        owner.steer("delete", "pods", "-n", NOTES.namespace, "-l", f"{COMPOSE_SERVICE}={NOTES.name}")
        expect_no_pod(owner, NOTES)
        backup = complete_backups(owner)[-1]
        owner.steer("backup", "restore", backup["id"], "--claim", CLAIMS[NOTES], "--overwrite")
        owner.record.losses.append(Loss(NOTES.name, parse_time(backup["time"]).timestamp(), time.time()))
        owner.steer(*compose, "start", NOTES.name)
    owner.expect_served(NOTES)


@step(PRUNES, delay_s=90)
def prune(owner: Owner) -> None:
    owner.steer("backup", "prune", "--keep", str(KEPT_BACKUPS - 2))
    if not (backups := complete_backups(owner)):
        owner.give_up("lost backups", "none is left after a prune")
    owner.steer("backup", "verify", backups[-1]["id"])


def recover(owner: Owner, node: str) -> str:
    """Record the losses that the command states, also if it recovers only some claims. Return its messages."""
    began = time.time()  # the data is gone by now, so no later write may be lost
    done = owner.attempt("node", "recover", node, "--yes", "--timeout", "0", "-o", "json")
    result = json.loads(done.stdout or "{}")
    stated = {claim["name"]: claim for claim in (*result.get("recovered", ()), *result.get("claims", ()))}
    for app, key in CLAIMS.items():
        if (claim := stated.get(key, {})).get("lostSince"):
            since, until = (parse_time(claim[field]).timestamp() for field in ("lostSince", "lostUntil"))
            owner.record.losses.append(Loss(app.name, since, min(until, began)))
    if done.returncode:
        raise ChildProcessError(done.stderr)
    return done.stderr


def recover_dead(owner: Owner, node: str) -> str:
    """Recover a node that is off, and return the command's messages."""
    has_prometheus = owner.node_of(MONITORING) == node
    owner.expect(f"{node} is not Ready", lambda: not owner.client.get(Node, node).ready, FAILOVER_S)
    output = owner.insist("steer node recover", lambda: recover(owner, node))
    if has_prometheus:  # the standby must avoid its new node
        owner.steer("monitoring", "install")
    return output


def expect_orphans(owner: Owner, node: str) -> None:
    def has_orphans() -> bool:
        return any((each["status"], each["node"]) == ("Orphaned", node) for each in volumes(owner))

    owner.expect(f"{node} has orphans", has_orphans, SEARCH_S)


def lose_and_recover(owner: Owner, node: str, *, after_message: bool = False) -> None:
    """The node is repaired after its recovery, and returns with its old copies."""
    with switched_off(owner, node) as disruption:
        if after_message:
            owner.wait_for_message(disruption)
        recover_dead(owner, node)
        for app in CLAIMS:
            owner.expect_served(app, FAILOVER_S)
    expect_back(owner, node)
    expect_orphans(owner, node)


@step(HOSTS, LEDGER.name, NOTES.name, delay_s=10)
def dead_node(owner: Owner) -> None:
    node = owner.node_of(owner.random.choice([LEDGER, LEDGER, NOTES]).name)
    lose_and_recover(owner, node, after_message=True)
    erase_spare_copies(owner)

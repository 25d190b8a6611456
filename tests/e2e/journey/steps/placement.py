"""The ledger can run only on some nodes. After a move or a recovery that gives no warning, it must run."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from steersman.document import Document
from tests.e2e import podrules
from tests.e2e.datahistories.model import WARNING
from tests.e2e.journey.applications import CLAIMS
from tests.e2e.journey.excuses import FAILOVER_S
from tests.e2e.journey.owner import Owner
from tests.e2e.journey.plan import CORDONS, HOSTS, step
from tests.e2e.journey.record import LEDGER, NOTES, Kind
from tests.e2e.journey.steps import data
from tests.e2e.journey.steps.faults import expect_back, switched_off
from tests.e2e.podrules import NEIGHBOUR, Rule

WORKLOAD: Final = (f"statefulset/{LEDGER.name}", "-n", LEDGER.namespace)
NO_RULES: Final = {"nodeSelector": None, "affinity": None, "tolerations": None}


def _stop(owner: Owner) -> None:
    owner.steer("scale", *WORKLOAD, "--replicas", "0")
    data.expect_no_pod(owner, LEDGER)


def _start(owner: Owner) -> None:
    owner.steer("scale", *WORKLOAD, "--replicas", "1")
    owner.expect_served(LEDGER, FAILOVER_S)


def _patch(owner: Owner, spec: Document) -> None:
    owner.steer("patch", *WORKLOAD, "--type", "merge", "-p", json.dumps({"spec": {"template": {"spec": spec}}}))


@contextmanager
def _constrained(owner: Owner, rule: Rule) -> Iterator[None]:
    """The ledger is stopped when the block begins, and runs without the rule afterwards."""
    owner.say(f"the ledger gets {rule.name}")
    with owner.disrupting(Kind.STOPPED, LEDGER.name):
        _stop(owner)
        _patch(owner, rule.spec)
        if rule.tainted:
            owner.steer("taint", "node", rule.tainted, podrules.TAINT_ARGUMENT, "--overwrite")
        if rule.neighbour_on:
            owner.cluster.apply(podrules.neighbour_pod(rule.neighbour_on), namespace=LEDGER.namespace)
        yield
        _stop(owner)
        _patch(owner, NO_RULES)
        if rule.tainted:
            owner.steer("taint", "node", rule.tainted, f"{podrules.TAINT_ARGUMENT}-")
        owner.steer("delete", "pod", NEIGHBOUR, "-n", LEDGER.namespace, "--ignore-not-found", "--wait=false")
        _start(owner)


@step(HOSTS, CORDONS, LEDGER.name)
def constrained_move(owner: Owner) -> None:
    """Most rules exclude the failover copy's node, which a move prefers. All allow the third node."""
    data.erase_spare_copies(owner)
    volume = data.expect_failover_copy(owner)
    keeper = volume["failoverCopy"]["node"]
    (third,) = set(owner.cluster.nodes) - {volume["node"], keeper}
    rule = owner.random.choice(podrules.rules(third, keeper))
    with _constrained(owner, rule):
        owner.steer("volume", "move", CLAIMS[LEDGER])
        _start(owner)
        owner.expect("the ledger has moved", lambda: owner.node_of(LEDGER.name) in rule.allowed, 0)


@step(HOSTS, CORDONS, LEDGER.name, NOTES.name)
def constrained_recovery(owner: Owner) -> None:
    """The failover copy is promoted even where the pod cannot run. It must run once the rule is gone."""
    volume = data.expect_failover_copy(owner)
    node, keeper = volume["node"], volume["failoverCopy"]["node"]
    with _constrained(owner, owner.random.choice(podrules.rules(node, keeper))):
        _start(owner)
        data.expect_failover_copy(owner)
        with switched_off(owner, node):
            output = data.recover_dead(owner, node)
            if not any(WARNING.match(line) and f"pod {LEDGER.namespace}/" in line for line in output.splitlines()):
                owner.expect_served(LEDGER, FAILOVER_S)
    expect_back(owner, node)
    data.expect_orphans(owner, node)
    data.erase_spare_copies(owner)

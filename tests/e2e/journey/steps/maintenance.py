"""Planned work on a node, as operating/machines.md and reboots.md describe it."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager

from tests.e2e.journey.owner import Owner
from tests.e2e.journey.plan import CORDONS, HOSTS, step
from tests.e2e.journey.record import FRONT, LEDGER, MONITORING, SHOP_SERVERS, SITE, WEB, Kind
from tests.e2e.journey.steps.faults import expect_back, switched_off


@contextmanager
def _drained(owner: Owner) -> Iterator[str]:
    """During another step's fault, a drain may not finish. The owner then gives it up."""
    node = owner.any_node(WEB.name, LEDGER.name, FRONT.name, SITE.name, SHOP_SERVERS.name, MONITORING)
    with owner.disrupting(Kind.DRAINED, node):
        began = time.time()
        done = owner.attempt("drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout", "2m")
        if done.returncode and not owner.may_fail(began):
            owner.harm("command failed", "steer drain")
        yield node
        owner.steer("uncordon", node)


@step(CORDONS, delay_s=45)
def drain(owner: Owner) -> None:
    with _drained(owner):
        owner.pause(owner.random.uniform(10, 40))


@step(CORDONS, HOSTS)
def reboot(owner: Owner) -> None:
    with _drained(owner) as node:
        with switched_off(owner, node):
            owner.pause(owner.random.uniform(5, 20))
        expect_back(owner, node)

"""Releases of the shop, which has `failure_action: rollback`. Only one that crashes may fail a request.

The verdict knows each refused release for the rest of the journey, so later reboots and drains test it too.
"""

from __future__ import annotations

import time

from tests.e2e.journey import shop
from tests.e2e.journey.owner import RETRY_S, Owner
from tests.e2e.journey.plan import step
from tests.e2e.journey.record import SHOP, Kind, Refusal
from tests.e2e.journey.shop import Flaw


def _compose(owner: Owner, *arguments: str) -> tuple[str, ...]:
    return "compose", "-f", str(owner.cluster.directory / "shop.yaml"), *arguments


def _up(owner: Owner, version: str, flaw: Flaw | None = None) -> tuple[str, ...]:
    shop.compose_file(owner.cluster.directory, version, flaw)
    return _compose(owner, "up", "--wait", "--wait-timeout", "120")


def _running_version(owner: Owner) -> str:
    owner.expect_served(SHOP)
    return [each.answer for each in owner.record.requests if each.app == SHOP.name and not each.error][-1]


def _ship_in_vain(owner: Owner, version: str, flaw: Flaw) -> None:
    """An `up` that a fault may have interrupted is repeated, as the guide says."""
    while True:
        began = time.time()
        done = owner.attempt(*_up(owner, version, flaw))
        if not done.returncode:
            owner.give_up("a bad release was accepted", flaw.name)
        output = done.stdout + done.stderr
        if f"compose logs {shop.MIGRATION}" in output:
            output += owner.attempt(*_compose(owner, "logs", shop.MIGRATION)).stdout
        if shop.log_line(version) in output:
            if not owner.record.of_hosts(began):
                return
        elif not owner.may_fail(began):
            owner.harm("no log of the failed container", flaw.name)
            return
        owner.pause(RETRY_S)


def _expect_still(owner: Owner, version: str) -> None:
    """A new container must have the earlier release too, although the file still has the refused one."""
    owner.expect_served(SHOP, answer=version)
    if owner.random.random() < 0.5:
        with owner.disrupting(Kind.STOPPED, SHOP.name):
            owner.steer(*_compose(owner, "restart", SHOP.name))
        owner.expect_served(SHOP, answer=version)


def _release_that_never_serves(owner: Owner, flaw: Flaw) -> None:
    earlier, version = _running_version(owner), str(next(owner.journey.versions))
    owner.record.refusals.append(Refusal(SHOP.name, version, time.time()))
    with owner.disrupting(Kind.BAD_RELEASE, SHOP.name):
        _ship_in_vain(owner, version, flaw)
        if flaw is Flaw.MIGRATION_FAILS:  # it would stay among the cluster's problems
            owner.steer("delete", "job", shop.MIGRATION, "-n", SHOP.namespace, "--ignore-not-found")
    _expect_still(owner, earlier)


@step(SHOP.name, delay_s=45)
def shop_release(owner: Owner) -> None:
    version = str(next(owner.journey.versions))
    with owner.disrupting(Kind.CHANGED, SHOP.name):
        owner.steer(*_up(owner, version))
    owner.expect_served(SHOP, answer=version)


@step(SHOP.name)
def failing_migration(owner: Owner) -> None:
    _release_that_never_serves(owner, Flaw.MIGRATION_FAILS)


@step(SHOP.name)
def failing_health_check(owner: Owner) -> None:
    _release_that_never_serves(owner, Flaw.IS_UNHEALTHY)


@step(SHOP.name)
def crashing_release(owner: Owner) -> None:
    """The release becomes healthy, serves, and exits while `up` still watches it."""
    earlier, version = _running_version(owner), str(next(owner.journey.versions))
    with owner.disrupting(Kind.BAD_RELEASE, SHOP.name), owner.disrupting(Kind.STOPPED, SHOP.name):
        _ship_in_vain(owner, version, Flaw.CRASHES)
    owner.record.refusals.append(Refusal(SHOP.name, version, time.time()))
    _expect_still(owner, earlier)

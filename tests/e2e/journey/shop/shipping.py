"""Runs the commands that change the shop, and checks what serves afterwards."""

from __future__ import annotations

import re
import shlex
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from subprocess import CompletedProcess
from typing import Final

from tests.e2e.journey.owner import GaveUpError, Owner
from tests.e2e.journey.record import SHOP, Kind
from tests.e2e.journey.shop import census, releases
from tests.e2e.journey.shop.project import User
from tests.e2e.journey.shop.releases import Flaw, Release

PRINTED_ROLLBACK: Final = re.compile(r"`steer (compose [^`]*\brollback\b[^`]*)`")
POLL_S: Final = 0.5


def any_user(owner: Owner) -> User:
    return owner.random.choice(owner.journey.shop.users)


def new_release(owner: Owner, flaw: Flaw | None = None) -> Release:
    return releases.successor(owner.journey.shop.current, next(owner.journey.versions), owner.random, flaw)


def announce(owner: Owner, user: User, release: Release) -> tuple[str, ...]:
    """Let a release serve beside the current one, and return the arguments that ship it."""
    shop = owner.journey.shop
    shop.shipped += 1
    shop.unsettled.append(release)
    shop.promise(owner.record)
    owner.say(f"{user.checkout.name} ships {release}")
    return user.prepare(release)


def settle(owner: Owner, *still_coming: Release) -> None:
    """From now on, only the current release may serve, and these."""
    owner.journey.shop.unsettled = list(still_coming)
    owner.journey.shop.promise(owner.record)


def ship(owner: Owner, user: User, release: Release) -> None:
    """Run `up`, and the command that it prints if it fails. Afterwards, one release must serve."""
    began = time.time()
    is_doomed = release.flaw is Flaw.WEB_CRASHES_LATER
    with owner.disrupting(Kind.STOPPED, SHOP.name) if is_doomed else nullcontext():
        done = owner.attempt(*announce(owner, user, release))
    check_exit_code(owner, release, done, began)
    if not done.returncode:
        owner.journey.shop.history.append(release)
    elif command := PRINTED_ROLLBACK.search(done.stderr):
        if release.rolls_back and not owner.may_fail(began):
            owner.harm("no automatic rollback", str(release.flaw))
        owner.steer(*user.compose(*shlex.split(command[1])[1:]))
        owner.journey.shop.has_failure = False
    settle(owner)
    expect_only_current(owner)


def check_exit_code(owner: Owner, release: Release, done: CompletedProcess[str], began: float) -> None:
    owner.journey.shop.has_failure = bool(done.returncode) and not release.rolls_back
    if release.flaw and not done.returncode:
        owner.give_up("a bad release was accepted", release.flaw)
    if done.returncode and not release.flaw and not owner.may_fail(began):
        owner.give_up("a good release failed", done.stderr.strip().rpartition("\n")[2][:200])


def expect_only_current(owner: Owner) -> None:
    """The current release's containers run and no others, it answers, its worker works, and its migration has ended."""
    release = owner.journey.shop.current
    visitor = owner.journey.visitors[SHOP.name]
    since = time.time()

    def is_whole() -> bool:
        running = census.containers(owner.cluster)
        assert running == release.containers, running
        assert visitor.was_served(since, release.page), visitor.latest
        visitor.read_work()
        assert max(owner.record.jobs, default=(0,))[0] > since, "no worker has taken a job"
        return True

    if not owner.expect(f"only {release.page} runs", is_whole, SHOP.start_s, POLL_S):
        raise GaveUpError
    expect_migrated(owner, release)


def expect_migrated(owner: Owner, release: Release) -> None:
    migration = owner.record.migrations.get(release.image)
    is_restored = any(loss.app == SHOP.name for loss in owner.record.losses)
    if not is_restored and (migration is None or migration.ended > time.time()):
        owner.harm("accepted without its migration", f"release {release.image}")


@contextmanager
def changing(owner: Owner, kind: Kind = Kind.CHANGED) -> Iterator[None]:
    """Wrap a step of the shop. If it gives up, the project is started anew, so that one fault does not hide the next."""
    try:
        with owner.disrupting(kind, SHOP.name):
            yield
    except GaveUpError:
        if owner.journey.interrupted.is_set():
            raise
        _start_anew(owner)


def _start_anew(owner: Owner) -> None:
    shop = owner.journey.shop
    administrator = shop.users[0]
    release = new_release(owner)
    with owner.disrupting(Kind.STOPPED, SHOP.name):
        up = announce(owner, administrator, release)
        owner.steer(*administrator.compose("down", "--remove-orphans"))
        owner.steer(*up)
        shop.history = [release]
        shop.has_failure = False
        settle(owner)
        expect_only_current(owner)

"""Releases of the shop. `../shop/__init__.py` has the promises."""

from __future__ import annotations

import re
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Final

from tests.e2e.journey.owner import Owner
from tests.e2e.journey.plan import step
from tests.e2e.journey.record import SHOP, Kind
from tests.e2e.journey.shop import census, releases, shipping
from tests.e2e.journey.shop.project import User
from tests.e2e.journey.shop.releases import FOUND_WITHOUT_MONITOR, HARMLESS_FLAWS, Flaw, Release
from tests.e2e.journey.shop.shipping import any_user, changing, new_release, settle, ship
from tests.e2e.raised import STEER

LOCK_S: Final = 30  # reference/compose.md: the lock of a killed command
KEPT_RECORDS: Final = 10
PROGRESS: Final = re.compile(r"[a-z]+/\S+ ")  # a line of `up` about one of its steps
PROGRESS_LINES: Final = 10  # about so many has a release


def _good_release(owner: Owner) -> None:
    ship(owner, any_user(owner), new_release(owner))


def _clear_failure(owner: Owner) -> None:
    """A failed release stays among the cluster's problems, and its Job among the alerts, until the next one."""
    if owner.record.is_monitored:
        _good_release(owner)


@step(SHOP.name, delay_s=45)
def shop_release(owner: Owner) -> None:
    with changing(owner):
        _good_release(owner)


@step(SHOP.name, delay_s=45)
def changed_setting(owner: Owner) -> None:
    """The user's checkout may have any older code, which must stay there."""
    with changing(owner):
        release = releases.with_new_setting(owner.journey.shop.current, next(owner.journey.versions))
        ship(owner, any_user(owner), release)


@step(SHOP.name)
def bad_shop_release(owner: Owner) -> None:
    with changing(owner, Kind.BAD_RELEASE):
        release = new_release(owner, owner.random.choice(list(Flaw)))
        if release.flaw in FOUND_WITHOUT_MONITOR and owner.random.random() < 0.4:
            release = replace(release, rolls_back=False)
        ship(owner, any_user(owner), release)
        _clear_failure(owner)


@step(SHOP.name)
def shop_rollback(owner: Owner) -> None:
    shop = owner.journey.shop
    with changing(owner):
        if len(shop.history) < 2 or shop.current.number - shop.history[-2].number > KEPT_RECORDS // 2:
            _good_release(owner)
        if not shop.has_failure:
            shop.unsettled.append(shop.history.pop())
        _roll_back(owner)


def _roll_back(owner: Owner) -> None:
    """A second rollback would go further back, so one that a fault has interrupted is followed by a release."""
    began = time.time()
    owner.journey.shop.has_failure = False
    owner.journey.shop.promise(owner.record)
    if not owner.attempt(*any_user(owner).compose("rollback")).returncode:
        settle(owner)
        shipping.expect_only_current(owner)
    elif owner.may_fail(began):
        _good_release(owner)
        del owner.journey.shop.history[:-1]
    else:
        owner.give_up("command failed", "steer compose rollback")


@step(SHOP.name)
def two_releases(owner: Owner) -> None:
    """Both users ship at about the same time. The one that succeeds last must serve."""
    shop = owner.journey.shop
    flaws = owner.random.sample([None, None, None, owner.random.choice(HARMLESS_FLAWS)], 2)
    both = [replace(new_release(owner, flaw), migration_s=owner.random.randrange(6)) for flaw in flaws]
    delays = (0, owner.random.uniform(0, 10))

    def run(user: User, release: Release, delay_s: float) -> bool:
        owner.pause(delay_s)
        began = time.time()
        done = owner.attempt(*shipping.announce(owner, user, release))
        shipping.check_exit_code(owner, release, done, began)
        if not done.returncode:
            shop.history.append(release)
        elif shipping.PRINTED_ROLLBACK.search(done.stderr) and owner.may_fail(began):
            return False
        settle(owner, *(other for other in shop.unsettled if other is not release))
        return True

    with changing(owner, Kind.BAD_RELEASE if any(flaws) else Kind.CHANGED):
        with ThreadPoolExecutor() as pool:
            are_settled = list(pool.map(run, owner.random.sample(shop.users, 2), both, delays))
        if not all(are_settled):
            _good_release(owner)
        shipping.expect_only_current(owner)
        for release in set(both).intersection(shop.history):
            shipping.expect_migrated(owner, release)
        if any(flaws):
            _clear_failure(owner)


@step(SHOP.name)
def killed_release(owner: Owner) -> None:
    """`up` is killed at one of its steps. The next command is a rollback, a good release or a bad one."""
    shop = owner.journey.shop
    release = new_release(owner, owner.random.choice([None, None, owner.random.choice(HARMLESS_FLAWS)]))
    release = replace(release, migration_s=owner.random.choice([0, 0, LOCK_S + 15]))
    with changing(owner, Kind.BAD_RELEASE):
        _kill(owner, shipping.announce(owner, any_user(owner), release))
        running = census.containers(owner.cluster)
        may_be_accepted = set(release.containers) <= set(running)
        if may_be_accepted or owner.random.random() < 0.4:
            if _is_interrupted(owner):
                _roll_back(owner)
                _clear_failure(owner)
                return
            if may_be_accepted:
                shop.history.append(release)
                _good_release(owner)  # the killed one may have left its orphans
                return
            if any(f"image={release.image} " in container for container in running):
                owner.give_up("a killed release is not shown", str(release))
        flaw = owner.random.choice([None, owner.random.choice(HARMLESS_FLAWS)])
        ship(owner, any_user(owner), new_release(owner, flaw))
        if flaw:
            _clear_failure(owner)


def _kill(owner: Owner, arguments: tuple[str, ...]) -> None:
    """Run `up` until its next kill point. All points are used before any is used again."""
    points = owner.journey.shop.kill_points
    if not points:
        points += owner.random.sample(range(PROGRESS_LINES), PROGRESS_LINES)
    remaining = points.pop()
    sent = owner.random.choice([signal.SIGKILL, signal.SIGKILL, signal.SIGTERM, signal.SIGINT])
    command = ["env", "--default-signal", STEER, *arguments]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with subprocess.Popen(command, env=owner.cluster.environment, **pipes) as up:
        lines = []
        for line in up.stdout:
            lines.append(line)
            remaining -= bool(PROGRESS.match(line))
            if remaining <= 0:
                break
        up.send_signal(sent)
        last_line = lines[-1].strip()
        if sent != signal.SIGKILL:  # otherwise a builder may hold the pipe
            lines.append(up.stdout.read())
    owner.say(f"{sent.name} after {last_line!r}: exit {up.returncode}", "".join(lines))


def _is_interrupted(owner: Owner) -> bool:
    """Whether the newest release is shown as interrupted, once its lock has run out."""

    def newest_state() -> str | None:
        listed = owner.data(*any_user(owner).compose("releases"))["releases"]
        state = max(listed, key=lambda each: each["number"])["state"]
        return None if state == "pending" else state

    return owner.expect("the killed release is no longer pending", newest_state, LOCK_S) == "interrupted"

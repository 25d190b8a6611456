"""The shop's users, and what they know of its releases."""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from steersman_lab import registry_images
from tests.e2e.compose import exampleimages
from tests.e2e.journey.cluster import Cluster
from tests.e2e.journey.record import SHOP, Promise, Record
from tests.e2e.journey.shop import checkouts
from tests.e2e.journey.shop.releases import Flaw, Release

UP: Final = ("up", "--wait", "--remove-orphans")


class User(NamedTuple):
    """`flags` are those of `steer` that select the user's credentials."""

    checkout: Path
    flags: tuple[str, ...] = ()

    def compose(self, *arguments: str) -> tuple[str, ...]:
        return *self.flags, "compose", "-f", str(self.checkout / "compose.yaml"), *arguments

    def prepare(self, release: Release) -> tuple[str, ...]:
        """Write a release, and return the arguments that ship it."""
        checkouts.write(self.checkout, release)
        return self.compose(*UP, *(["--build"] if release.is_built else []))


@dataclass(slots=True)
class Shop:
    """`history` has the releases that rollbacks return to, and ends with the one that must serve.

    `unsettled` has the releases that a command is bringing or has left. `shipped` counts the runs of `up`.
    `kill_points` has the numbers of the lines at which `up` is yet to be killed. With `has_failure`, nothing has
    taken back the last failed release, so a rollback goes to the current one.
    """

    users: list[User]
    history: list[Release]
    kill_points: list[int] = field(default_factory=list)
    shipped: int = 0
    has_failure: bool = False
    unsettled: list[Release] = field(default_factory=list)

    @property
    def current(self) -> Release:
        return self.history[-1]

    def promise(self, record: Record) -> None:
        """From now on, only the current release may answer, and those that are on their way in or out."""
        releases = [self.current, *(each for each in self.unsettled if each.flaw is not Flaw.MIGRATION_FAILS)]
        parts = frozenset(part for release in releases for part in release.page.split())
        record.promises.append(Promise(time.time(), parts))


def open_shop(cluster: Cluster) -> Shop:
    """Ship the first release as the administrator, and give CI its role."""
    registry_images.push_missing(cluster.access, exampleimages.stand_ins())
    credentials = cluster.directory / "ci.kubeconfig"
    administrator = User(cluster.directory / "administrator")
    ci = User(cluster.directory / "ci", ("--kubeconfig", str(credentials)))
    first = Release()
    cluster.steer(*administrator.prepare(first))
    checkouts.write(ci.checkout, first)
    cluster.steer("user", "add", "ci", "--namespace", SHOP.namespace, "--role", "edit", "--file", str(credentials))
    return Shop([administrator, ci], [first])

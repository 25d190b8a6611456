"""Generates the shop's releases. It is pure.

Each release can run beside any other, so nothing excuses a failed request. That is why only the proxy changes its port:
an old proxy could not reach a new `web` on another one, with any orchestrator.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import StrEnum
from random import Random
from typing import Final

RENAMED: Final = {"proxy": "nginx", "web": "app", "worker": "jobs", "redis": "queue"}
PORTS: Final = frozenset({80, 8080})
NETWORKS: Final = frozenset({"front", "public"})
CHANGE_CHANCE: Final = 0.2  # of each change besides the code


class Flaw(StrEnum):
    MIGRATION_FAILS = "migration fails"
    WEB_CRASHES = "web crashes"
    WEB_HANGS = "web hangs"
    WEB_CRASHES_LATER = "web crashes once it is healthy"
    WORKER_CRASHES = "worker crashes"
    PROXY_CRASHES = "proxy crashes"


# Without `failure_action: rollback`, nothing watches a container that has once been healthy, or has no health check.
FOUND_WITHOUT_MONITOR: Final = (Flaw.MIGRATION_FAILS, Flaw.WEB_CRASHES, Flaw.WEB_HANGS, Flaw.PROXY_CRASHES)
# The requests that reach a container as it crashes must fail.
HARMLESS_FLAWS: Final = tuple(flaw for flaw in Flaw if flaw is not Flaw.WEB_CRASHES_LATER)


@dataclass(frozen=True, slots=True)
class Release:
    """`number` is in the settings. `image` and `proxy` are the numbers of the releases that last changed those.

    `network` connects the proxy and `web`. `renamed` has the services that go by their name in `RENAMED`.
    """

    number: int = 1
    image: int = 1
    proxy: int = 1
    port: int = 80
    network: str = "front"
    renamed: frozenset[str] = frozenset()
    flaw: Flaw | None = None
    migration_s: int = 0
    rolls_back: bool = True

    def name_of(self, service: str) -> str:
        return RENAMED[service] if service in self.renamed else service

    @property
    def is_built(self) -> bool:
        return self.image == self.number

    @property
    def page(self) -> str:
        return f"proxy={self.proxy} {self._code}"

    @property
    def containers(self) -> list[str]:
        """What `census` finds while only this release runs."""
        return ["db", f"proxy={self.proxy}", "redis", f"web {self._code}", f"worker {self._code}"]

    @property
    def _code(self) -> str:
        return f"image={self.image} settings={self.number}"

    def __str__(self) -> str:
        details = [self.page, f"port {self.port}", f"network {self.network}"]
        details += [f"{service} as {self.name_of(service)}" for service in sorted(self.renamed)]
        if self.migration_s:
            details.append(f"migrates for {self.migration_s} s")
        if self.flaw:
            details.append(self.flaw.upper())
        if not self.rolls_back:
            details.append("no failure_action")
        return ", ".join(details)


def with_new_setting(current: Release, number: int) -> Release:
    """A release that is shipped without `--build`, and so keeps the running image."""
    return replace(current, number=number, migration_s=0)


def successor(current: Release, number: int, draw: Random, flaw: Flaw | None = None) -> Release:
    """A release with new code, and perhaps with another name, port, network or configuration of the proxy."""
    release = replace(current, number=number, image=number, flaw=flaw, migration_s=0, rolls_back=True)
    if draw.random() < 2 * CHANGE_CHANCE:
        release = replace(release, renamed=release.renamed ^ {draw.choice(list(RENAMED))})
    if draw.random() < CHANGE_CHANCE:
        release = replace(release, port=min(PORTS - {release.port}))
    if draw.random() < CHANGE_CHANCE:
        release = replace(release, network=min(NETWORKS - {release.network}))
    needs_new_config = release.port != current.port or release.name_of("web") != current.name_of("web")
    if needs_new_config or flaw is Flaw.PROXY_CRASHES or draw.random() < CHANGE_CHANCE:
        release = replace(release, proxy=number)
    return release

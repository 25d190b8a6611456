"""The versions of Steersman that a cluster's hosts run."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from steersman.types import Node

Version = tuple[int, ...]
# The oldest release that may run beside this one, and so the only one to upgrade from or roll back to. Stored data opens
# from every release. Code for mixed versions has a comment that starts with "Serves" and the release, and expires with it.
PREVIOUS_RELEASE: Final = "0.9.0"
# What to do about a host that is too old. It works on a running cluster of either release.
UPGRADE_THROUGH_PREVIOUS: Final = (
    f"upgrade to {PREVIOUS_RELEASE}: build that release's archive (`git checkout v{PREVIOUS_RELEASE}`, "
    "`scripts/build-release`), unpack it on each older host, control hosts first, and run its "
    "`bin/steer cluster upgrade` as root. The playbooks of that checkout do the same"
)


def parse(text: str) -> Version:
    """Parse "0.3.0". Text without a number is older than every version."""
    return tuple(map(int, re.findall(r"\d+", text)[:3]))


class Build(NamedTuple):
    """A release, or a development build such as "0.9.0.dev0", which sorts before its release.

    A development build may have any part of its release's changes. Whether a feature can be used depends on `version`
    alone, so that such a build can use its own features. Upgrades and rollbacks compare whole builds.
    """

    version: Version
    is_release: bool = True

    @classmethod
    def parse(cls, text: str) -> Build:
        return cls(parse(text), is_release=".dev" not in text)


def is_too_old(build: Build) -> bool:
    """Whether a build is older than the previous release, and so may not run beside this one."""
    return build < Build.parse(PREVIOUS_RELEASE)


def own_part(kubernetes_version: str) -> str:
    """Return the "0.3.0" of "v1.37.0+steersman.0.3.0". It is empty for another program's version."""
    return kubernetes_version.partition("+steersman.")[2]


def of_agent(kubelet_version: str) -> Version:
    """The version in a Node's status. It is empty for a node without an agent of Steersman."""
    return parse(own_part(kubelet_version))


def running(member_version: str, nodes: Iterable[Node]) -> set[Build]:
    """The builds of one member and of all agents. Nodes without an agent of Steersman are left out."""
    builds = {Build.parse(member_version)}
    for node in nodes:
        build = Build.parse(own_part(node.status.node_info.kubelet_version))
        if build.version:
            builds.add(build)
    return builds

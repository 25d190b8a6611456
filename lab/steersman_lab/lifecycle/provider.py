"""The interface of a provider, which creates and manages a cluster's hosts."""

from __future__ import annotations

import asyncio
import atexit
import functools
from collections.abc import Coroutine
from typing import Any, Protocol, TypeVar

from steersman.config import ClusterConfig
from steersman_cli.machine.progress import Progress

T = TypeVar("T")


def run(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine on the process's only event loop. gRPC's channels fail if a second loop is used."""
    return _runner().run(work)


@functools.cache
def _runner() -> asyncio.Runner:
    runner = asyncio.Runner()
    atexit.register(runner.close)
    return runner


class Provider(Protocol):
    """Creates and deletes a cluster's hosts. Every method except `names` may raise LabError."""

    name: str

    def names(self) -> list[str]:
        """Return the names of this provider's clusters, including partly created ones."""

    def check_privileges(self) -> None:
        """Raise NeedsRootError if only root can change this provider's clusters."""

    def create(self, name: str, control: int, nodes: int, progress: Progress) -> None:
        """Make a cluster with `control` members and `nodes` nodes, and wait until it can be used.

        The new cluster becomes the current cluster in the configuration of `steer`.
        """

    def access(self, name: str) -> ClusterConfig | None:
        """Return connection settings, if available, for a cluster that is not in the configuration of `steer`."""

    def hosts(self, name: str) -> dict[str, str]:
        """The state of each host (running, off, …): members first, then nodes in the order in which they were made."""

    def add_nodes(self, name: str, count: int, progress: Progress) -> None:
        """Add nodes, and wait until they are Ready."""

    def remove_node(self, name: str, node: str, progress: Progress) -> None:
        """Remove the newest node, which the caller has drained."""

    def is_stopped(self, name: str) -> bool:
        """Whether all hosts are switched off."""

    def stop(self, name: str, progress: Progress) -> None:
        """Switch all hosts off, and keep their disks."""

    def start(self, name: str, progress: Progress) -> None:
        """Switch on the hosts that are off."""

    def delete(self, name: str, progress: Progress) -> None:
        """Delete a cluster completely, even if it was only partly created."""

"""The interface through which a drill injects faults, and its implementation for labs. `machines` implements it over SSH."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Protocol

from steersman_lab import cgroups, faults
from steersman_lab.drill.requests import uptime
from steersman_lab.topology import Topology

Fault = AbstractContextManager[None]


class Hosts(Protocol):
    """Injects faults into a cluster's hosts. Each fault is a context manager. Every method may raise LabError.

    Attributes:
        name: the name of the cluster.
        killed_means: how messages describe a killed host, such as "powered off".
    """

    name: str
    members: Sequence[str]
    nodes: Sequence[str]
    killed_means: str

    def members_killed(self, names: Sequence[str]) -> Fault: ...

    def node_killed(self, name: str) -> Fault: ...

    def split(self, isolated: Sequence[str]) -> Fault:
        """Partition these hosts from all others."""
        ...

    def slow_disk(self, member: str) -> AbstractContextManager[Callable[[float], None]]:
        """Yields a function that sets the delay of each sync, in seconds."""
        ...

    def own_clock(self, member: str) -> AbstractContextManager[Callable[[str], None]]:
        """Yields a function that sets the member's clock, to "+2h" or "+0"."""
        ...

    def disk(self, member: str) -> AbstractContextManager[Callable[[], Fault]]:
        """Yields a function that fills the member's disk."""
        ...

    def running(self, argument: str) -> int:
        """How many processes on nodes have this word in their command line."""
        ...

    def uptime(self, node: str) -> float:
        """Return the current value of /proc/uptime on a node."""
        ...


class LabHosts:
    """`Hosts` of a lab."""

    killed_means = "powered off"

    def __init__(self, topology: Topology) -> None:
        self.name = topology.name
        self.members: Sequence[str] = [host.name for host in topology.controls]
        self.nodes: Sequence[str] = [host.name for host in topology.workers]
        self._topology = topology

    def members_killed(self, names: Sequence[str]) -> Fault:
        return faults.powered_off(self._topology, *map(self._topology.host, names))

    def node_killed(self, name: str) -> Fault:
        return faults.powered_off(self._topology, self._topology.host(name))

    def split(self, isolated: Sequence[str]) -> Fault:
        return faults.split(self._topology, isolated)

    def slow_disk(self, member: str) -> AbstractContextManager[Callable[[float], None]]:
        return faults.slow_disk(self._topology, self._topology.host(member))

    def own_clock(self, member: str) -> AbstractContextManager[Callable[[str], None]]:
        return faults.own_clock(self._topology, self._topology.host(member), "control")

    @contextmanager
    def disk(self, member: str) -> Iterator[Callable[[], Fault]]:
        with faults.small_disk(self._topology, self._topology.host(member)) as folder:
            yield partial(faults.filled, folder)

    def running(self, argument: str) -> int:
        count = 0
        for pid in cgroups.processes(self._topology.cgroup):
            with suppress(OSError):
                count += argument.encode() in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        return count

    def uptime(self, node: str) -> float:  # noqa: ARG002 - all hosts share one kernel
        return uptime()

"""The parts of a lab without a cluster: a switch, the registry's host with its services, and a host that is only plugged in."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from steersman.clock import SystemEntropy
from steersman_lab import cgroups, hosts, network
from steersman_lab.topology import Host, Topology


class WithRegistry(Topology):
    """A registry is the cheapest host that serves something."""

    @property
    def hosts(self) -> tuple[Host, ...]:
        return (self.registry, *super().hosts)


@dataclass(frozen=True, slots=True)
class Parts:
    topology: Topology
    registry: Host  # booted
    node: Host  # a namespace on the segment, nothing runs there


@pytest.fixture
def parts() -> Iterator[Parts]:
    topology = WithRegistry(f"it{SystemEntropy().token(6)}", 1, 1)
    found = Parts(topology, topology.registry, topology.workers[0])
    try:
        topology.directory.mkdir(parents=True)
        network.make_switch(topology)
        hosts.boot(topology, found.registry, {})
        network.plug(topology, found.node)
        yield found
    finally:
        from steersman_lab import cluster

        cluster.down(topology.name, lambda _: None)
        assert not cgroups.processes(topology.cgroup)
        assert not network.namespaces(topology.name)
        assert not topology.directory.exists()

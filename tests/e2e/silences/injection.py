"""Turns the faults of a plan into those of a lab."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from steersman_lab import faults
from steersman_lab.topology import Topology
from tests.e2e.injection import dropping, frozen, own_disk, paused
from tests.e2e.silences.plan import EVERYONE, MEMBERS, Fault, Kind


@contextmanager
def injected(topology: Topology, fault: Fault, roles: Mapping[str, str]) -> Iterator[None]:
    """Keep a fault in effect. `roles` has the host names of the leader and of a follower."""
    host = topology.host(roles.get(fault.host, fault.host))
    groups = {EVERYONE: topology.hosts, MEMBERS: topology.controls}
    peers = groups.get(fault.peers) or (topology.host(roles[fault.peers]),)
    if fault.kind is Kind.REBOOT:
        with faults.powered_off(topology, host):
            yield
    elif fault.kind is Kind.DISK_STALL:
        with frozen(own_disk(topology, host)):
            yield
    elif fault.kind is Kind.PAUSE:  # the kernel of a paused virtual machine does not answer either
        with paused(topology, host), dropping(topology, host, peers):
            yield
    else:
        inbound = fault.kind is not Kind.CUT_OUTBOUND
        outbound = fault.kind is not Kind.CUT_INBOUND
        with dropping(topology, host, peers, percent=fault.percent, inbound=inbound, outbound=outbound):
            yield

"""NodePorts: a host port can be given to one pod of a node, per protocol and address; 0.0.0.0 is every address."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import numpy as np

from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.plugin import ClusterEvent, Filter, Refusal
from steersman_control.scheduler.pod import HostPort, PodInfo

REASON = "node(s) didn't have free ports for the requested pod ports"
ANY = "0.0.0.0"


def refuse(pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
    if not pod.ports:
        return ()
    taken = np.zeros(nodes.size, np.bool_)
    for row, by_pod in nodes.ports.items():
        if any(clash(pod.ports, ports) for uid, ports in by_pod.items() if uid != pod.uid):
            taken[row] = True
    return (Refusal(REASON, taken),)


def clash(requested: Iterable[HostPort], taken: Iterable[HostPort]) -> bool:
    """Return whether two sets of host ports conflict."""
    return any(
        protocol == taken_protocol
        and port == taken_port
        and (address == taken_address or ANY in (address, taken_address))
        for protocol, address, port in requested
        for taken_protocol, taken_address, taken_port in taken
    )


FILTER = Filter("NodePorts", refuse, ClusterEvent.NODE_ADDED | ClusterEvent.POD_REMOVED)

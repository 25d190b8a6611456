"""Finds the ports on which a hostNetwork pod listens.

With Docker, `network_mode: host` means the user's machine. A lab's node is a network namespace, so
`steersman_lab.services` forwards these ports from the machine's localhost. There is no event for a new socket, so the
ports are polled.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from steersman.types import Pod
from steersman_lab import cgroups
from steersman_lab.topology import Topology
from steersman_node.checks import ports, processes
from steersman_node.runtime.oci.cgroups import pod_path

POLL_S: Final = 0.5  # polling runs only while such a pod exists


def listening_ports(topology: Topology, pod: Pod) -> set[tuple[int, str]]:
    """The ports and protocols of a pod's sockets that accept clients from outside its node."""
    if not pod.spec.host_network or not pod.status.host_ip:
        return set()
    pids = cgroups.processes(pod_path(f"{topology.cgroup}/{pod.spec.node_name}/pods", pod.uid).lstrip("/"))
    files = {file for pid in pids for file in processes.open_files(Path(f"/proc/{pid}"))}
    listeners = ports.read(range(1 << 16), owners=False, network_of=pids[0]) if pids else []
    return {
        (listener.port, listener.protocol.upper())
        for listener in listeners
        if f"socket:[{listener.inode}]" in files and listener.covers(pod.status.host_ip)
    }

"""Tracks which pod uses which host port.

The scheduler avoids host port conflicts. A pod with `nodeName` bypasses the scheduler, so the node also rejects a pod
whose port is in use, as a kubelet does.
"""

from __future__ import annotations

from steersman.types.core import Pod
from steersman_common.kubelet.admission import Port, ports_of


class HostPorts:
    """The ports of the pods that run here, by the pods' uids."""

    def __init__(self) -> None:
        self._taken: dict[str, frozenset[Port]] = {}

    def of_others(self, pod: Pod) -> list[Port]:
        """Return the ports that all pods but this one have."""
        return [port for uid, ports in self._taken.items() if uid != pod.uid for port in ports]

    def take(self, pod: Pod) -> None:
        """Reserve a pod's host ports."""
        if ports := ports_of(pod):
            self._taken[pod.uid] = ports

    def release(self, uid: str) -> None:
        """Release a pod's host ports."""
        self._taken.pop(uid, None)

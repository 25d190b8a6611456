"""Whether this node can run a pod at all: the kubelet's admission checks, with its reasons."""

from __future__ import annotations

from node import sysctls
from node.pods import hostports
from node.pods.allocations import Allocations
from node.pods.host import PodHost
from steersman.types.core import Pod


def rejection(host: PodHost, pod: Pod, *, adopted: bool) -> tuple[str, str] | None:
    """Reason and message, if the pod must not start. An `adopted` pod keeps the ports and resources that it had."""
    if message := sysctls.forbidden(pod):
        return "SysctlForbidden", message
    if adopted:
        return None
    if not host.ports.free_for(pod):
        return "NodePorts", hostports.REFUSAL
    # Only what would not fit on the empty node is rejected: such a pod was not sent here by the scheduler.
    refusal = Allocations().refusal(pod, host.node.allocatable)
    if refusal is not None and refusal.resource in host.node.allocatable:
        return f"OutOf{refusal.resource}", refusal.message
    return None

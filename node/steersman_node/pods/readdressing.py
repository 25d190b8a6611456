"""Gives a pod a new address when its node's pod range has changed, as after the restore of an older snapshot.

The network can move to the new range only when no pod is attached to the old one. A pod keeps its sandbox and volumes.
Its containers restart once it has the new address, because their variables, sockets and probes have the old one.
"""

from __future__ import annotations

import asyncio

from steersman_common.kubelet.state import Running
from steersman_node.pods.context import PodContext

REASON = "PodRangeChanged"


def is_needed(context: PodContext) -> bool:
    """Return whether the pod has an address outside the node's ranges."""
    return any(map(context.host.addresses.is_outside, filter(None, (context.local.ip, context.local.second_ip))))


async def leave_old_range(context: PodContext) -> None:
    """Detach the pod from the network, and replace its addresses. Raises NoAddressError."""
    host, pod, local = context.host, context.pod, context.local
    message = f"The pod's address {local.ip} is no longer in the node's pod range"
    if pod.spec.restart_policy == "Never" and any(isinstance(state.state, Running) for state in local.every()):
        context.end(REASON, message, float(pod.spec.termination_grace_period_seconds))
        return
    await host.network.detach(pod.uid)
    local.ip, local.second_ip = host.addresses.allocate(pod.uid)
    local.readdressed = True
    host.events.pod(pod, REASON, f"{message}, so the pod restarts with {local.ip}", warning=True)
    context.changed(urgent=True)


async def restart_containers(context: PodContext) -> None:
    """Stop the containers that started with the old address. Their workers restart them. Raises RuntimeFailure."""
    runtime, local = context.host.runtime, context.local
    running = {container.id for container in await runtime.containers() if container.running}
    outdated = [state for state in (*local.init.values(), *local.containers.values()) if state.container_id in running]
    for state in outdated:
        state.renewing = True
    context.changed()
    await context.host.checkpoint.flush()
    grace_s = float(context.pod.spec.termination_grace_period_seconds)
    await asyncio.gather(*(runtime.stop(state.container_id, grace_s) for state in outdated))
    local.readdressed = False
    context.changed()

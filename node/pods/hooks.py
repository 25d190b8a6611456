"""A container's lifecycle hooks, postStart and preStop."""

from __future__ import annotations

from node.pods import probes
from node.pods.host import PodHost
from steersman.types.core import LifecycleHandler


async def run_hook(handler: LifecycleHandler, target: probes.Target, host: PodHost) -> probes.ProbeResult:
    """Run a lifecycle hook, without a time limit."""
    if handler.sleep is not None:
        await host.sleep(float(handler.sleep.get("seconds", 0)))
        return probes.ProbeResult(True)
    return await probes.notify(handler, target)

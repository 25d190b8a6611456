"""What a pod's worker does while the agent has paused the pod (`node.volumes.pauses`).

Probes, hooks, starts and restarts wait for the end of the pause. The grace period of a stopping pod does not wait: when it
is over, the whole pod is killed without running again, so a copy of its volume stays intact.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from node.pods.host import PodHost
from node.pods.probes import ProbeResult
from node.volumes import freezer

POLL_S: Final = 0.2


async def wait_until_resumed(host: PodHost, uid: str) -> None:
    while host.pauses.is_paused(uid):
        await host.sleep(POLL_S)


async def run_hook(host: PodHost, uid: str, notify: Callable[[], Awaitable[ProbeResult]]) -> ProbeResult:
    """Run a hook. Repeat it if a pause has kept its command from starting."""
    while True:
        await wait_until_resumed(host, uid)
        began = host.clock.monotonic()
        outcome = await notify()
        if not (outcome.unknown and host.pauses.paused_s(uid, began)):
            return outcome


def kill_if_frozen(host: PodHost, uid: str) -> None:
    """Kill all processes of a stopping pod whose cgroup is frozen. With cgroup v1, they end only when it is thawed."""
    if (target := host.pauses.freezer_of(uid)) is not None:
        host.runtime.kill_pod(uid)
        freezer.thaw(target)

"""What a pod's worker does while the agent has paused the pod (`steersman_node.volumes.copying.pauses`).

Probes, hooks, starts and restarts wait for the end of the pause. The grace period of a stopping pod does not wait: when it
is over, the whole pod is killed without running again, so a copy of its volume stays intact.

A container that can write to a held volume (`steersman_node.pressure.holds`) does not start until the hold ends.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from steersman.types.core import Pod
from steersman_common.pods.references import claim_name
from steersman_node.pods.host import PodHost
from steersman_node.pods.probes import ProbeResult
from steersman_node.volumes.copying import freezer

POLL_S: Final = 0.2


async def wait_until_resumed(host: PodHost, uid: str) -> None:
    while host.pauses.is_paused(uid):
        await host.sleep(POLL_S)


def held_volumes_of(host: PodHost, pod: Pod, container: str) -> list[str]:
    """Return the held PersistentVolumes that a container mounts writable.

    A debug container has none, so that the owner can delete files from it.
    """
    spec = next((spec for spec in (*pod.spec.init_containers, *pod.spec.containers) if spec.name == container), None)
    if spec is None or not host.held_volumes:
        return []
    written = {mount.name for mount in spec.volume_mounts if not mount.read_only}
    names = []
    for volume in pod.spec.volumes:
        if volume.name not in written or (volume.persistent_volume_claim or {}).get("readOnly"):
            continue
        claim = host.assignments.claims.get(f"{pod.namespace}/{claim_name(pod.name, volume)}")
        if claim is not None and claim.spec.volume_name in host.held_volumes:
            names.append(claim.spec.volume_name)
    return names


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

"""Removes orphans: containers, layers, namespaces, links and directories that no pod of this node accounts for.

Orphans remain when an agent is killed between two steps, or when a pod's cleanup fails. A failed removal does not block
the others, and is retried in the next round.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable

from steersman_common.process.cancellation import first_of
from steersman_node.network.networking import Networking
from steersman_node.pods import podlogs
from steersman_node.pods.host import PodHost
from steersman_node.pods.podworkers import PodWorkers

log = logging.getLogger(__name__)

PERIOD_S = 60.0
REMOVAL_TIMEOUT_S = 60.0  # the time limit of one removal; a removal that hangs is retried in the next round


class Housekeeping:
    """Removes orphans periodically, and whenever `wake` is called."""

    def __init__(self, host: PodHost, workers: PodWorkers, network: Networking) -> None:
        self._host = host
        self._workers = workers
        self._network = network
        self._requested = asyncio.Event()

    def wake(self) -> None:
        self._requested.set()

    async def run(self) -> None:
        """Clean up until cancelled."""
        while True:
            await first_of(self._requested.wait(), self._host.sleep(PERIOD_S))
            self._requested.clear()
            if self._host.assignments.synced:
                await self.clean()

    async def clean(self) -> None:
        """Run one round. Failed removals are logged, not raised."""
        host, runtime = self._host, self._host.runtime
        for container in await runtime.containers():
            if container.key.pod_uid not in self._workers:
                description = (
                    f"container {container.id[:12]} of unknown pod {container.key.namespace}/{container.key.pod}"
                )
                await _try_removal(description, self._remove(container.id))
        for uid in await runtime.sandboxes():
            if uid not in self._workers:
                await _try_removal(f"the sandbox of unknown pod {uid}", runtime.remove_sandbox(uid))
        await _try_removal("the layers of unknown pods", self._remove_layers(), quiet=True)
        if not self._network.problem:
            alive = [uid for uid, worker in self._workers.items() if not worker.torn_down]
            await _try_removal("the network interfaces of unknown pods", self._network.retain(alive), quiet=True)
        for uid in await host.in_thread(lambda: sorted({*host.checkpoint.directories(), *host.volumes.pods()})):
            if uid not in self._workers and uid not in self._workers.leaving:
                await _try_removal(f"the directory of unknown pod {uid}", self._forget(uid), quiet=True)
        await host.in_thread(podlogs.remove_dangling_links, host.node.logs_root)

    async def _remove(self, container_id: str) -> None:
        await self._host.runtime.remove(container_id)
        self._host.exits.forget(container_id)

    async def _remove_layers(self) -> None:
        """An assigned pod keeps its layers even without a worker, which may have failed to start."""
        for uid in await self._host.runtime.pods_with_layers():
            worker = self._workers.get(uid)
            is_assigned = any(pod.uid == uid for pod in self._host.assignments.pods.values())
            if worker.torn_down if worker is not None else not is_assigned:
                await self._host.runtime.remove_layers(uid)

    async def _forget(self, uid: str) -> None:
        await self._host.in_thread(self._host.volumes.tear_down, uid)
        if uid not in self._workers:
            await self._host.checkpoint.remove(uid)


async def _try_removal(description: str, removal: Awaitable[object], *, quiet: bool = False) -> None:
    try:
        async with asyncio.timeout(REMOVAL_TIMEOUT_S):
            await removal
    except Exception as error:
        log.warning("cannot remove %s, will retry: %s", description, error)
    else:
        if not quiet:
            log.info("removed %s", description)

"""Removes the leftovers of container starts that were interrupted by the agent's death.

containerd may still be creating or rolling back such a container, and it rolls back by container id. So every start
attempt uses a new id, and unknown ids are swept: at startup, and repeatedly until containerd's deadline has passed.
"""

from __future__ import annotations

import asyncio
import logging
import math
import os
from contextlib import suppress
from pathlib import Path

import grpc.aio

from steersman_common.process.logs import fields
from steersman_node.host.isolation import in_thread
from steersman_node.runtime.client import CALL_S, Containerd
from steersman_node.runtime.containers import removal
from steersman_node.runtime.containers.sandboxes import Sandboxes
from steersman_node.runtime.containers.tracking import Containers
from steersman_node.runtime.oci import userns

log = logging.getLogger("node.runtime.containers.garbage")

# The interval between sweeps. containerd abandons a dead agent's call at its deadline, CALL_S.
SWEEP_S = 10.0


class GarbageCollector:
    """Finds leftovers in containerd and below the runtime's directory `state`."""

    def __init__(self, client: Containerd, state: Path, containers: Containers, sandboxes: Sandboxes) -> None:
        self._client = client
        self._state = state
        self._containers = containers
        self._sandboxes = sandboxes
        self._open_fifos: list[int] = []

    def free_waiting_shims(self) -> None:
        """Temporarily open all containers' FIFOs for reading, to unblock their shims.

        If an agent dies while creating a container, the shim waits for a reader. That blocks all other requests to the
        shim, including containerd's own cleanup. No data is read here.
        """
        homes = self._state / "containers"
        for fifo in (*homes.glob("*/stdout"), *homes.glob("*/stderr")):
            with suppress(OSError):
                self._open_fifos.append(os.open(fifo, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC))

    def close_fifos(self) -> None:
        """Close the FIFOs that `free_waiting_shims` opened."""
        while self._open_fifos:
            os.close(self._open_fifos.pop())

    async def sweep(self) -> None:
        """Remove the leftovers of interrupted container starts. Raises AioRpcError."""
        homes = await in_thread(os.listdir, self._state / "containers")
        for container_id in await removal.leftovers(self._client) | set(homes):
            if not self._containers.owns(container_id):
                log.info("removing the leftovers of an interrupted container start %s", fields(id=container_id))
                await self._containers.discard(container_id)
        for name in await in_thread(os.listdir, self._state / "idmapped"):
            if not self._containers.owns(name):
                await in_thread(userns.remove_mounts, self._state / "idmapped" / name)

    async def sweep_late(self) -> None:
        """Sweep repeatedly until the previous agent's requests to containerd must have expired."""
        for _ in range(math.ceil(CALL_S / SWEEP_S) + 1):
            await asyncio.sleep(SWEEP_S)
            self.close_fifos()
            try:
                await self.sweep()
                await self._sandboxes.remove_stray_cgroups()
            except (grpc.aio.AioRpcError, OSError) as error:
                log.warning("cannot scan for leftovers of interrupted container starts %s", fields(why=str(error)))

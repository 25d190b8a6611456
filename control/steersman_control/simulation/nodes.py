"""The nodes of a simulation with a simulated clock: their kubelets, heartbeats and resource usage.

A node that is not in `alive` sends no heartbeats, and its pods do not change.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from steersman import AsyncClient
from steersman.clock import rfc3339
from steersman.types import Node
from steersman.v1 import node_pb2
from steersman_common.wellknown import HOSTNAME
from steersman_control.api.context import ApiContext
from steersman_control.autoscale.metrics_cache import MetricsCache
from steersman_control.simulation.kubelets import Kubelets
from steersman_control.simulation.pods.host import Host
from steersman_control.views.kinds import Pod

BEAT_S: Final = 1.0  # between heartbeats
DEAF_S: Final = 4.0  # the same as in `steersman_control.sessions.heartbeats`
SAMPLES_S: Final = 15  # between the agents' samples


class SimulatedNodes(Kubelets):
    """All agents of a cluster.

    Attributes:
        load: Returns a running pod's CPU usage in millicores. If None, no usage is reported.
    """

    delay_s = 1.0

    def __init__(self, context: ApiContext, client: AsyncClient, metrics_cache: MetricsCache) -> None:
        super().__init__(context, client, Host(context.clock))
        self.load: Callable[[Pod], int] | None = None
        self._metrics_cache = metrics_cache
        self._beats: dict[str, float] = {}

    # --- the protocol `nodelifecycle.Heartbeats` ---

    def last(self, node_name: str) -> float | None:
        """Return the time of a node's last heartbeat."""
        return self._beats.get(node_name)

    @property
    def deaf(self) -> bool:
        """Whether no node has sent a heartbeat recently."""
        return self._clock.monotonic() - max(self._beats.values(), default=0.0) > DEAF_S

    # --- the agents ---

    async def add(self, name: str, cpu: str = "4", memory: str = "8Gi", **labels: str) -> None:
        """Add a ready node."""
        now = rfc3339(self._clock.now())
        metadata = {"name": name, "labels": {HOSTNAME: name, **labels}}
        await self._client.create({"apiVersion": "v1", "kind": "Node", "metadata": metadata})
        amounts = {"cpu": cpu, "memory": memory, "pods": "110"}
        ready = {"type": "Ready", "status": "True", "reason": "KubeletReady", "lastTransitionTime": now}
        status = {"capacity": amounts, "allocatable": amounts, "conditions": [ready]}
        await self._client.patch(Node, name, {"status": status}, subresource="status")
        self.alive.add(name)
        self.beat()

    def beat(self) -> None:
        """Send a heartbeat and the pods' usage from every live agent."""
        now = self._clock.monotonic()
        for name in self.alive:
            self._beats[name] = now
        if self.load is None or self._cache is None:
            return
        samples = {name: node_pb2.ResourceSamples(interval_ms=SAMPLES_S * 1000) for name in self.alive}
        for pod in self._cache.list():
            if pod.spec.node_name in samples and pod.status.phase == "Running":
                entry = samples[pod.spec.node_name].pods.add(namespace=pod.namespace, name=pod.name, uid=pod.uid)
                cpu_ns = self.load(pod) * 10**6 * SAMPLES_S
                use = node_pb2.UsageSample(window_ms=SAMPLES_S * 1000, window_cpu_ns=cpu_ns, memory_bytes=1 << 20)
                entry.containers.add(name=pod.spec.containers[0].name, usage=use)
        for name, sample in samples.items():
            self._metrics_cache.update(name, sample)

    async def run(self) -> None:
        """Send heartbeats and handle pod changes until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self.keep_beating())
            await super().run()

    async def keep_beating(self) -> None:
        """Send heartbeats until cancelled."""
        while True:
            self.beat()
            await asyncio.sleep(BEAT_S)

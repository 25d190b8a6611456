"""The agents of a simulated cluster, and their heartbeats.

An agent starts the pods that are bound to its node, and removes terminating pods. Pods become ready unless `starts`
returns False. A node that is not in `alive` sends no heartbeats, and its pods do not change.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from control.autoscale.metrics_cache import MetricsCache
from control.views.kinds import Pod
from steersman import ApiError, AsyncClient, Cache
from steersman.clock import Clock, rfc3339
from steersman.types import Node
from steersman.v1 import node_pb2

BEAT_S: Final = 1.0  # between heartbeats
ACT_S: Final = 1.0  # the time that an agent takes to act on a change
DEAF_S: Final = 4.0  # the same as in `control.sessions.heartbeats`
SAMPLES_S: Final = 15  # between the agents' samples
STARTED_CONDITIONS: Final = ("PodReadyToStartContainers", "Initialized", "ContainersReady", "Ready")


class SimulatedNodes:
    """All agents of a cluster.

    Attributes:
        alive: The nodes whose agents are running.
        starts: Returns whether a pod becomes ready.
        load: Returns a running pod's CPU usage in millicores. If None, no usage is reported.
    """

    def __init__(self, client: AsyncClient, clock: Clock, metrics_cache: MetricsCache) -> None:
        self.alive: set[str] = set()
        self.starts: Callable[[Pod], bool] = lambda _: True
        self.load: Callable[[Pod], int] | None = None
        self._client = client
        self._clock = clock
        self._metrics_cache = metrics_cache
        self._beats: dict[str, float] = {}
        self._addresses = 0
        self._pods: Cache[Pod] | None = None
        self._changed = asyncio.Event()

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
        metadata = {"name": name, "labels": {"kubernetes.io/hostname": name, **labels}}
        await self._client.create({"apiVersion": "v1", "kind": "Node", "metadata": metadata})
        amounts = {"cpu": cpu, "memory": memory, "pods": "110"}
        ready = {"type": "Ready", "status": "True", "reason": "KubeletReady", "lastTransitionTime": now}
        status = {"capacity": amounts, "allocatable": amounts, "conditions": [ready]}
        await self._client.patch(Node, name, {"status": status}, subresource="status")
        self.alive.add(name)
        self.beat()

    def follow(self, pods: Cache[Pod]) -> None:
        """Watch the pods in this cache."""
        self._pods = pods
        pods.subscribe(self.wake)

    def wake(self, *_: object) -> None:
        """Make the agents check their pods."""
        self._changed.set()

    def beat(self) -> None:
        """Send a heartbeat and the pods' usage from every live agent."""
        now = self._clock.monotonic()
        for name in self.alive:
            self._beats[name] = now
        if self.load is None or self._pods is None:
            return
        samples = {name: node_pb2.ResourceSamples(interval_ms=SAMPLES_S * 1000) for name in self.alive}
        for pod in self._pods.list():
            if pod.spec.node_name in samples and pod.status.phase == "Running":
                entry = samples[pod.spec.node_name].pods.add(namespace=pod.namespace, name=pod.name, uid=pod.uid)
                cpu_ns = self.load(pod) * 10**6 * SAMPLES_S
                use = node_pb2.UsageSample(window_ms=SAMPLES_S * 1000, window_cpu_ns=cpu_ns, memory_bytes=1 << 20)
                entry.containers.add(name=pod.spec.containers[0].name, usage=use)
        for name, sample in samples.items():
            self._metrics_cache.update(name, sample)

    def due(self) -> list[Pod]:
        """Return the pods that their agents must start or remove."""
        assert self._pods is not None
        pods = [
            pod
            for pod in self._pods.list()
            if pod.spec.node_name in self.alive
            and (pod.deleting or (pod.status.phase == "Pending" and self.starts(pod)))
        ]
        return sorted(pods, key=lambda pod: pod.key)

    async def act(self, pod: Pod) -> None:
        """Start a pending pod, or remove a terminating pod."""
        try:
            if pod.deleting:
                await self._client.delete(Pod, pod.name, pod.namespace, grace=0, uid=pod.uid)
            else:
                await self._start(pod)
        except ApiError as error:
            if error.reason not in ("NotFound", "Conflict"):  # these mean that the pod was deleted or replaced
                raise

    async def _start(self, pod: Pod) -> None:
        self._addresses += 1
        ip = f"10.244.{self._addresses // 250}.{self._addresses % 250 + 2}"
        now = rfc3339(self._clock.now())
        conditions = [{"type": name, "status": "True", "lastTransitionTime": now} for name in STARTED_CONDITIONS]
        running = {"ready": True, "started": True, "restartCount": 0, "state": {"running": {"startedAt": now}}}
        containers = [
            {"name": container.name, "image": container.image, **running} for container in pod.spec.containers
        ]
        addresses = {"podIP": ip, "podIPs": [{"ip": ip}]}
        status = {
            "phase": "Running",
            "startTime": now,
            **addresses,
            "conditions": conditions,
            "containerStatuses": containers,
        }
        patch = {"metadata": {"uid": pod.uid}, "status": status}
        await self._client.patch(Pod, pod.name, patch, pod.namespace, format="strategic", subresource="status")

    async def run(self) -> None:
        """Send heartbeats and handle pod changes until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self.keep_beating())
            while True:
                await self._changed.wait()
                await asyncio.sleep(ACT_S)
                self._changed.clear()
                for pod in self.due():
                    await self.act(pod)

    async def keep_beating(self) -> None:
        """Send heartbeats until cancelled."""
        while True:
            self.beat()
            await asyncio.sleep(BEAT_S)

"""Takes one snapshot of the resource usage on a node, from which all metrics endpoints are rendered.

`Reader.read` reads all cgroups in a thread, and concurrent requests share one round. Slow measurements are cached for a
minute, as in cAdvisor: the sizes of writable layers, which containerd has to walk, and of volumes (`volumes`). Nothing
is read without a request.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from steersman.clock import Clock
from steersman_node.metrics.cgroups import Cgroup
from steersman_node.metrics.host import Filesystem, Host, Interface, block_device
from steersman_node.metrics.volumes import VolumeReader, VolumeReading
from steersman_node.runtime.interface import Container, ContainerKey, Runtime, RuntimeFailure, log_directory
from steersman_node.runtime.oci.cgroups import container_path, pod_path

SHARED_S: Final = 1.0  # how long a reading is reused, because Prometheus scrapes several pages at once
LAYERS_S: Final = 60.0  # how old a layer's size may be
CONCURRENT_WALKS: Final = 4  # layers that containerd walks at once


@dataclass(frozen=True, slots=True)
class ContainerReading:
    """A running container."""

    container: Container
    path: str  # the cgroup's path
    cgroup: Cgroup
    layer: Filesystem | None = None  # None: not known
    logs: Filesystem | None = None
    files: int = 0  # open file descriptors
    sockets: int = 0  # how many of the descriptors are sockets

    @property
    def name(self) -> str:
        return self.container.key.container


@dataclass(frozen=True, slots=True)
class PodReading:
    """A pod with at least one running container."""

    uid: str
    namespace: str
    name: str
    path: str
    cgroup: Cgroup
    started_at: dt.datetime  # the start time of its earliest running container
    interfaces: Sequence[Interface] | None  # None for a pod in the host's network
    containers: Sequence[ContainerReading]
    volumes: Sequence[VolumeReading] = ()


@dataclass(frozen=True, slots=True)
class NodeReading:
    """The node itself."""

    path: str
    cgroup: Cgroup
    interfaces: Sequence[Interface]
    disk: Filesystem
    memory: int  # total bytes
    swap: int
    cpus: int
    started_at: dt.datetime
    disk_name: str = ""  # the block device of `disk`


@dataclass(frozen=True, slots=True)
class Readings:
    """The readings of the node and its pods at one time."""

    at: dt.datetime
    node: NodeReading
    pods: Sequence[PodReading]
    block_devices: Mapping[str, str] = field(default_factory=dict)  # the paths of the cgroups' disks, by number


@dataclass(frozen=True, slots=True)
class Size:
    """The node's capacity, as the agent reported it."""

    cpus: int
    memory: int


class Reader:
    """Reads one node."""

    def __init__(
        self,
        runtime: Runtime,
        host: Host,
        cgroup_parent: str,
        logs_root: Path,
        pods_root: Path,
        size: Size,
        clock: Clock,
    ) -> None:
        self._runtime = runtime
        self._host = host
        self._parent = cgroup_parent
        self._logs_root = logs_root
        self._volumes = VolumeReader(pods_root)
        self._size = size
        self._clock = clock
        self._round = asyncio.Lock()
        self._walking = asyncio.Semaphore(CONCURRENT_WALKS)
        self._last: tuple[float, Readings] | None = None
        self._layers: dict[str, tuple[float, Filesystem]] = {}  # (time measured, size) by container ID
        self._started = clock.now()

    async def read(self) -> Readings:
        """Return readings that are at most a second old. Raises RuntimeFailure."""
        async with self._round:
            now = self._clock.monotonic()
            if self._last is None or now - self._last[0] > SHARED_S:
                running = [container for container in await self._runtime.containers() if container.running]
                await self._walk([container.id for container in running], now)
                self._last = now, await asyncio.to_thread(self._read, running)
            return self._last[1]

    async def _walk(self, running: Sequence[str], now: float) -> None:
        """Measure the layers whose size is out of date."""
        self._layers = {
            container_id: cached for container_id in running if (cached := self._layers.get(container_id)) is not None
        }
        due = [
            container_id
            for container_id in running
            if container_id not in self._layers or now - self._layers[container_id][0] > LAYERS_S
        ]

        async def walk(container_id: str) -> None:
            async with self._walking:
                try:
                    usage = await self._runtime.layer(container_id)
                except RuntimeFailure:
                    return  # the container or the runtime is stopping; the next round tries again
            self._layers[container_id] = now, Filesystem(usage.size_bytes, usage.inodes)

        await asyncio.gather(*map(walk, due))

    def _read(self, running: Sequence[Container]) -> Readings:
        """Read the node and all running containers. Blocks."""
        pods: dict[str, list[ContainerReading]] = {}
        for container in running:
            reading = self._container(container)
            if reading is not None:
                pods.setdefault(container.key.pod_uid, []).append(reading)
        self._volumes.retain(set(pods))
        node, pod_readings = self._node(), [self._pod(uid, parts) for uid, parts in pods.items()]
        numbers = {number for reading in pod_readings for number in reading.cgroup.disks} | node.cgroup.disks.keys()
        return Readings(self._clock.now(), node, pod_readings, {number: block_device(number) for number in numbers})

    def _container(self, container: Container) -> ContainerReading | None:
        path = container_path(self._parent, container.key.pod_uid, container.id)
        cgroup = self._host.cgroup(path, full=True)
        if cgroup is None:
            return None
        cached = self._layers.get(container.id)
        layer = cached[1] if cached is not None else None
        logs = _logs(self._logs_root, container.key)
        return ContainerReading(container, path, cgroup, layer, logs, *self._host.open_files(path))

    def _pod(self, uid: str, parts: Sequence[ContainerReading]) -> PodReading:
        path = pod_path(self._parent, uid)
        first = min(parts, key=lambda part: part.container.started_at).container
        interfaces = next(
            (counters for part in parts if (counters := self._host.network(part.container.pid)) is not None), None
        )
        cgroup = self._host.cgroup(path, full=True) or Cgroup()
        volumes = self._volumes.of(uid, self._clock.monotonic())
        return PodReading(
            uid, first.key.namespace, first.key.pod, path, cgroup, first.started_at, interfaces, tuple(parts), volumes
        )

    def _node(self) -> NodeReading:
        memory = self._host.memory()
        return NodeReading(
            self._host.node_cgroup,
            self._host.node(full=True) or Cgroup(),
            self._host.network() or (),
            self._host.disk(),
            self._size.memory,
            memory.get("SwapTotal", 0),
            self._size.cpus,
            self._started,
            self._host.disk_name(),
        )


def _logs(root: Path, key: ContainerKey) -> Filesystem | None:
    """Return the disk usage of a container's logs, including rotated files, or None without logs."""
    size = count = 0
    try:
        with os.scandir(log_directory(root, key)) as entries:
            for entry in entries:
                size += entry.stat().st_blocks * 512
                count += 1
    except OSError:
        return None
    return Filesystem(size, count)

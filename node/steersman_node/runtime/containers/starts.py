"""Starts containers: each only once, with limited concurrency, and with a retry if the shim exits during the start.

The module `creation` makes the calls to containerd. A start runs to completion even if its caller is cancelled, so a
partly created container is never left behind.
"""

from __future__ import annotations

import asyncio
import logging
import os
from dataclasses import replace
from pathlib import Path

from steersman.clock import Clock, Entropy
from steersman_common.process.logs import fields
from steersman_node.host.isolation import in_thread
from steersman_node.runtime import metrics
from steersman_node.runtime.background import BackgroundTasks
from steersman_node.runtime.client import is_shim_exit
from steersman_node.runtime.containers import pause, records, signals
from steersman_node.runtime.containers.creation import ContainerCreator, Process
from steersman_node.runtime.containers.layers import snapshot_key
from steersman_node.runtime.containers.tracking import Containers, Entry
from steersman_node.runtime.interface import (
    CREATE_CONTAINER_CONFIG_ERROR,
    CREATE_CONTAINER_ERROR,
    Container,
    ContainerKey,
    ContainerSpec,
    RuntimeFailure,
)

log = logging.getLogger("node.runtime.containers.starts")

SHIM_RETRY_S = 10.0  # how long to keep retrying a start that fails because the shim exited


class ContainerStarter:
    """Starts the containers of one node."""

    def __init__(
        self,
        creator: ContainerCreator,
        containers: Containers,
        pause_rootfs: Path,
        tasks: BackgroundTasks,
        clock: Clock,
        entropy: Entropy,
        at_once: int | None = None,
    ) -> None:
        self.missed_events = 0  # counts gaps in containerd's events; a start that overlaps a gap checks for an exit
        self._creator = creator
        self._containers = containers
        self._pause_rootfs = pause_rootfs
        self._pause_lock = asyncio.Lock()  # all pods share that directory
        self._tasks = tasks
        self._clock = clock
        self._entropy = entropy
        # Most of the time is spent in runc. One slot more than the CPU count keeps the CPUs busy, and more slots were
        # measured to be no faster.
        self._slots = asyncio.Semaphore(at_once or 1 + (os.cpu_count() or 1))
        self._starting: dict[ContainerKey, asyncio.Task[Container]] = {}

    async def start(self, spec: ContainerSpec) -> Container:
        """Return the container for `spec.key`, and start it unless it exists or is already starting."""
        for container in self._containers.of_pod(spec.key.pod_uid):
            if container.key == spec.key:
                return container
        task = self._starting.get(spec.key)
        if task is None:
            task = self._tasks.spawn(self._start(spec), f"start {spec.key.container} of {spec.key.pod_uid}")
            self._starting[spec.key] = task
            task.add_done_callback(lambda done: self._on_start_done(spec.key, done))
        return await asyncio.shield(task)

    def _on_start_done(self, key: ContainerKey, task: asyncio.Task[Container]) -> None:
        self._starting.pop(key, None)
        if not task.cancelled() and (error := task.exception()) is not None:
            metrics.FAILURES.labels(error.reason if isinstance(error, RuntimeFailure) else type(error).__name__).inc()

    async def settled(self, pod_uid: str) -> None:
        """Wait until none of a pod's containers is starting, including starts whose callers were cancelled."""
        if starting := [task for key, task in self._starting.items() if key.pod_uid == pod_uid]:
            await asyncio.wait(starting)

    async def _start(self, spec: ContainerSpec) -> Container:
        pid_namespace_of = await self._pid_namespace_of(spec)
        async with self._slots:
            missed_before = self.missed_events
            with metrics.OPERATION_SECONDS.labels("start_container").time():
                container_id, (pid, user) = await self._create_with_new_id(spec, pid_namespace_of)
        started_at = self._clock.now()
        try:
            path = self._containers.homes / container_id / "started"
            await in_thread(records.write, path, {"pid": pid, "at": started_at})
        except OSError as error:  # the container is running, and raising would start a duplicate
            log.warning("cannot save the container's start record %s", fields(container=container_id, why=str(error)))
        early_exit = self._containers.under_way.pop(container_id)
        stop_signal = spec.stop_signal or spec.image.stop_signal
        container = Container(
            id=container_id,
            key=spec.key,
            image=spec.image.name,
            image_id=spec.image.repo_digest,
            log_path=spec.log_path,
            pid=pid,
            started_at=started_at,
            labels=spec.labels,
            user=user,
            stop_signal=signals.canonical_name(stop_signal),
        )
        entry = Entry(container, signals.number_of(stop_signal), snapshot_key(container_id, spec))
        self._containers.entries[container_id] = entry
        if early_exit is not None:
            self._containers.finish(entry, *early_exit)
        elif missed_before != self.missed_events:
            self._tasks.spawn(self._containers.recheck(entry), f"recheck {container_id[:12]}")
        return container

    async def _create_with_new_id(self, spec: ContainerSpec, pid_namespace_of: int) -> tuple[str, Process]:
        """Create and start a container with a new ID, and return the ID and the first process.

        A pod's containers share a shim, which exits with the last container. A start at that moment fails and is
        retried.
        """
        under_way = self._containers.under_way
        deadline = self._clock.monotonic() + SHIM_RETRY_S
        while True:
            container_id = spec.key.stem + self._entropy.uid().replace("-", "")[:24]
            under_way[container_id] = None
            try:
                return container_id, await self._creator.create(container_id, spec, pid_namespace_of)
            except BaseException as error:
                await asyncio.shield(self._containers.discard(container_id))
                del under_way[container_id]
                if not is_shim_exit(error) or self._clock.monotonic() > deadline:
                    raise
                log.info(
                    "the containerd shim exited while a container was starting, retrying %s",
                    fields(container=spec.key.container, why=str(error)),
                )

    async def _pid_namespace_of(self, spec: ContainerSpec) -> int:
        """Return the process whose PID namespace the container joins, or 0 if it gets its own.

        With shareProcessNamespace, containers join the pause process. Otherwise an ephemeral container joins its target.
        """
        if spec.pid_namespace_of:
            owner = self._containers.entries.get(spec.pid_namespace_of)
            if owner is None or not owner.container.pid:
                raise RuntimeFailure(CREATE_CONTAINER_ERROR, "the container whose PID namespace it shares has exited")
            return owner.container.pid
        siblings = self._containers.of_pod(spec.key.pod_uid)
        if spec.target and not (spec.sandbox.share_pid or spec.sandbox.host_pid):
            for container in siblings:
                if container.key.container == spec.target and container.pid:
                    return container.pid
            raise RuntimeFailure(
                CREATE_CONTAINER_CONFIG_ERROR,
                f'container {spec.key.container}: its target "{spec.target}" is not running',
            )
        if not spec.sandbox.share_pid or spec.key.container == pause.NAME:
            return 0
        attempt = 0
        for container in siblings:
            if container.key.container == pause.NAME:
                if container.running:
                    return container.pid
                # The pause process exited, which killed every process in its namespace.
                attempt = container.key.attempt + 1
        key = replace(spec.key, container=pause.NAME, attempt=attempt)
        async with self._pause_lock:
            pause_spec = await in_thread(pause.spec, key, spec.sandbox, self._pause_rootfs)
        return (await self.start(pause_spec)).pid

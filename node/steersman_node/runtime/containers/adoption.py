"""Reconciles the agent's view with containerd's state, which is authoritative.

At start, the agent adopts the containers that kept running without it. After a reconnection, it finds the exits that it
missed.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import logging
from dataclasses import replace
from pathlib import Path

import grpc.aio

from steersman.clock import Clock
from steersman_common.process.logs import fields
from steersman_node.host.isolation import in_thread
from steersman_node.runtime.client import CALL_S, Containerd
from steersman_node.runtime.containerd import containers_pb2, task_pb2, tasks_pb2
from steersman_node.runtime.containers import records, removal, signals
from steersman_node.runtime.containers.garbage import GarbageCollector
from steersman_node.runtime.containers.records import LABEL
from steersman_node.runtime.containers.starts import ContainerStarter
from steersman_node.runtime.containers.tracking import DRAIN_S, Containers, Entry
from steersman_node.runtime.images.pull import Images
from steersman_node.runtime.interface import ConnectionChanged, Exit, Stream
from steersman_node.runtime.stdio.logs import LogWriter

log = logging.getLogger("node.runtime.containers.adoption")


class Reconciler:
    """Adopts existing containers and records their exits. Implements `events.Listener`."""

    def __init__(
        self,
        client: Containerd,
        containers: Containers,
        starter: ContainerStarter,
        images: Images,
        garbage: GarbageCollector,
        logs: LogWriter,
        clock: Clock,
    ) -> None:
        self.ready = asyncio.Event()  # set once all existing containers are adopted
        self._client = client
        self._containers = containers
        self._starter = starter
        self._images = images
        self._garbage = garbage
        self._logs = logs
        self._clock = clock

    def connection_changed(self, *, connected: bool) -> None:
        self._containers.publish(ConnectionChanged(connected))
        if connected:
            self.ready.set()

    def exited(self, container_id: str, code: int, at: dt.datetime) -> None:
        self._containers.exited(container_id, code, at)

    async def reconcile(self) -> None:
        """Find missed exits and the leftovers of failed starts. Raises AioRpcError.

        Only the first call adopts containers. An unknown container that appears later comes from an abandoned start,
        which has been retried since.
        """
        self._starter.missed_events += 1
        entries = self._containers.entries.values()
        expected = [entry for entry in entries if entry.finishing is None and entry.container.running]
        metadata = self._client.metadata
        container_list = await self._client.containers.List(
            containers_pb2.ListContainersRequest(), metadata=metadata, timeout=CALL_S
        )
        task_list = await self._client.tasks.List(tasks_pb2.ListTasksRequest(), metadata=metadata, timeout=CALL_S)
        tasks = {task.container_id or task.id: task for task in task_list.tasks}
        if not self.ready.is_set():
            await self._images.load()
            for record in container_list.containers:
                if records.is_instance(record) and record.id not in self._containers.entries:
                    try:
                        await self._adopt(record, tasks.get(record.id))
                    except grpc.aio.AioRpcError:
                        raise
                    except Exception:  # continue with the other containers
                        log.exception("cannot fully adopt container %s", record.id)
        for entry in expected:
            self._containers.check(entry, tasks.get(entry.container.id))
        await self._garbage.sweep()

    async def _adopt(self, record: containers_pb2.Container, task: task_pb2.Process | None) -> None:
        home = self._containers.homes / record.id
        started, exit_ = records.read(home / "started"), records.read(home / "exit")
        running = task is not None and task.status not in (task_pb2.CREATED, task_pb2.UNKNOWN)
        if not running and started is None:
            await self._containers.discard(record.id)
            return
        container = records.container(record, started, task.pid if task is not None else 0, self._clock)
        entry = Entry(container, signals.number_of(record.labels[LABEL + "stop-signal"]), record.snapshot_key)
        self._containers.entries[record.id] = entry
        fifos: dict[Stream, Path] = {s: home / s for s in ("stdout", "stderr") if (home / s).is_fifo()}
        if task is not None and fifos:
            await in_thread(self._logs.open, record.id, container.log_path, fifos)
        if exit_ is not None:
            if task is not None:
                await removal.delete_task(self._client, record.id)
                await self._logs.drained(record.id, DRAIN_S)
                self._logs.close(record.id)
            ended = Exit(exit_["code"], exit_["reason"], dt.datetime.fromisoformat(exit_["at"]), exit_["message"])
            entry.container = replace(container, pid=0, exit=ended)
            entry.exited.set()
        else:
            self._containers.check(entry, task)
            if entry.finishing is not None:
                await entry.finishing  # so that the list of containers is complete from the first call
        log.info("container adopted %s", fields(id=record.id, container=container.key.container, running=running))

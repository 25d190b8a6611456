"""Tracks started containers until they exit and are removed.

Each exit is saved to a file before the container's task is deleted, so the exit status survives an agent restart.

    <state>/containers/<id>/stdout, stderr   FIFOs between the shim and the log writer
    <state>/containers/<id>/started          process id and time; absent: it never ran
    <state>/containers/<id>/exit             how it ended

`starts` starts containers; `adoption` finds them again after a restart.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime as dt
import logging
import shutil
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import grpc
import grpc.aio

from steersman.clock import Clock
from steersman_common.pods.oomkills import NODE_OUT_OF_MEMORY
from steersman_common.process.logs import fields
from steersman_common.wellknown import CONTAINER_STATUS_UNKNOWN
from steersman_node.host.isolation import in_thread
from steersman_node.runtime import metrics
from steersman_node.runtime.background import BackgroundTasks
from steersman_node.runtime.client import CALL_S, Containerd, explained, ignoring
from steersman_node.runtime.containerd import task_pb2, tasks_pb2
from steersman_node.runtime.containers import pause, records, removal, signals
from steersman_node.runtime.containers.creation import VOLUMES
from steersman_node.runtime.interface import (
    Container,
    Exit,
    ExitDelayed,
    Exited,
    NotFound,
    RuntimeEvent,
    RuntimeFailure,
)
from steersman_node.runtime.oci.cgroups import Cgroups, container_path
from steersman_node.runtime.stdio.logs import LogWriter

log = logging.getLogger("node.runtime.containers.tracking")

KILL_S = 15.0  # how long to wait for an exit after SIGKILL
# How long to wait for output after the task is deleted. The shim has closed its end by then, so only a busy host needs
# this time.
DRAIN_S = 10.0
EXEC_EXIT_S = 5.0  # how long the deletion of a task waits for the exit codes of the commands that ended with it
EXIT_DELAY_S = 2.0  # recording an exit normally takes a fraction of this
UNKNOWN_EXIT_CODE = 137  # Kubernetes' code for a container whose exit was not observed


@dataclass(slots=True)
class Entry:
    """A container that was started."""

    container: Container
    stop_signal: int
    snapshot_key: str
    exited: asyncio.Event = field(default_factory=asyncio.Event)
    finishing: asyncio.Task[None] | None = None
    execs: set[asyncio.Future[None]] = field(default_factory=set)  # see `Containers.hold_task`


class Containers:
    """The containers of one node, by id."""

    def __init__(
        self,
        client: Containerd,
        homes: Path,
        cgroups: Cgroups,
        cgroup_parent: str,
        logs: LogWriter,
        tasks: BackgroundTasks,
        clock: Clock,
    ) -> None:
        self.homes = homes
        self.entries: dict[str, Entry] = {}
        self.under_way: dict[str, tuple[int, dt.datetime] | None] = {}  # starting containers, with any early exit
        self._client = client
        self._cgroups = cgroups
        self._cgroup_parent = cgroup_parent
        self._logs = logs
        self._tasks = tasks
        self._clock = clock
        self._removing: dict[str, asyncio.Task[None]] = {}
        self._subscribers: set[asyncio.Queue[RuntimeEvent | None]] = set()

    def get(self, container_id: str) -> Container:
        return self._entry(container_id).container

    def snapshot_key(self, container_id: str) -> str:
        return self._entry(container_id).snapshot_key

    def get_running(self, container_id: str) -> Container:
        container = self.get(container_id)
        if not container.running:
            raise NotFound(f"container {container.key.container} has exited")
        return container

    def hold_task(self, container_id: str) -> Callable[[], None]:
        """Delay the deletion of a running container's task until the result is called. Raises NotFound.

        The shim exits with the task, and the exit codes of the container's execs are then lost.
        """
        entry = self._entry(container_id)
        if entry.finishing is not None:
            raise NotFound(f"container {entry.container.key.container} has exited")
        hold: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        entry.execs.add(hold)

        def release() -> None:
            if hold in entry.execs:
                entry.execs.remove(hold)
                hold.set_result(None)

        return release

    def _entry(self, container_id: str) -> Entry:
        entry = self.entries.get(container_id)
        if entry is None:
            raise NotFound(f"container {container_id} not found")
        return entry

    def of_pod(self, pod_uid: str) -> list[Container]:
        return [entry.container for entry in self.entries.values() if entry.container.key.pod_uid == pod_uid]

    def owns(self, container_id: str) -> bool:
        """Whether a container is tracked or being started."""
        return container_id in self.entries or container_id in self.under_way

    # --- events ---------------------------------------------------------------------------------------------------

    def events(self) -> AsyncIterator[RuntimeEvent]:
        queue: asyncio.Queue[RuntimeEvent | None] = asyncio.Queue()
        self._subscribers.add(queue)
        return self._deliver(queue)

    async def _deliver(self, queue: asyncio.Queue[RuntimeEvent | None]) -> AsyncIterator[RuntimeEvent]:
        try:
            while (event := await queue.get()) is not None:
                yield event
        finally:
            self._subscribers.discard(queue)

    def publish(self, event: RuntimeEvent | None) -> None:
        """Send an event to all subscribers; None ends the stream."""
        for queue in self._subscribers:
            queue.put_nowait(event)

    # --- exits ----------------------------------------------------------------------------------------------------

    def exited(self, container_id: str, code: int, at: dt.datetime) -> None:
        """Handle the exit of a container's process."""
        entry = self.entries.get(container_id)
        if entry is not None:
            self.finish(entry, code, at)
        elif container_id in self.under_way:
            self.under_way[container_id] = (code, at)

    def check(self, entry: Entry, task: task_pb2.Process | None) -> None:
        """Finish a running container if containerd reports its task as stopped or missing."""
        if task is None:
            self.finish(
                entry, UNKNOWN_EXIT_CODE, self._clock.now(), "containerd no longer has a task for this container"
            )
        elif task.status == task_pb2.STOPPED:
            self.finish(entry, task.exit_status, records.to_datetime(task.exited_at, self._clock))

    async def recheck(self, entry: Entry) -> None:
        """Ask containerd for a container's state, in case its exit event was missed."""
        request = tasks_pb2.GetRequest(container_id=entry.container.id)
        try:
            response = await self._client.tasks.Get(request, metadata=self._client.metadata, timeout=CALL_S)
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.NOT_FOUND:
                self.check(entry, None)
            return  # after any other error, the next reconciliation checks the entry
        self.check(entry, response.process)

    def finish(self, entry: Entry, code: int, at: dt.datetime, unknown: str = "") -> None:
        """Start recording a container's exit and deleting its task, in the background."""
        if entry.finishing is None:
            name = f"finish {entry.container.id[:12]}"
            entry.finishing = self._tasks.spawn(self._finish(entry, code, at, unknown), name)
            timer = asyncio.get_running_loop().call_later(EXIT_DELAY_S, self.publish, ExitDelayed(entry.container.id))
            entry.finishing.add_done_callback(lambda _: timer.cancel())

    async def _finish(self, entry: Entry, code: int, at: dt.datetime, unknown: str) -> None:
        container = entry.container
        path = container_path(self._cgroup_parent, container.key.pod_uid, container.id)
        message = unknown
        if unknown:
            reason = CONTAINER_STATUS_UNKNOWN
        elif code != 0 and self._cgroups.oom_kills(path):
            reason = "OOMKilled"
            message = NODE_OUT_OF_MEMORY if self._cgroups.stayed_below_limits(path) else ""
        else:
            reason = "Error" if code else "Completed"
        exit_ = Exit(code, reason, at, message)
        home = self.homes / container.id
        try:
            await in_thread(
                records.write, home / "exit", {"code": code, "reason": reason, "at": at, "message": message}
            )
        except OSError as error:  # the exit status is then lost if the agent restarts
            log.warning("cannot save the container's exit record %s", fields(container=container.id, why=str(error)))
        if entry.execs:
            await asyncio.wait(entry.execs, timeout=EXEC_EXIT_S)
        await self._logs.release(container.id, DRAIN_S)
        try:
            await removal.delete_task(self._client, container.id)
        except grpc.aio.AioRpcError as error:
            log.warning("cannot delete the container's task %s", fields(container=container.id, why=error.details()))
        await self._logs.drained(container.id, DRAIN_S)
        self._logs.close(container.id)
        entry.container = replace(container, pid=0, exit=exit_)
        entry.exited.set()
        if container.key.container != pause.NAME:
            metrics.EXITS.labels(reason).inc()
            self.publish(Exited(entry.container))

    # --- stopping and removing ------------------------------------------------------------------------------------

    async def signal(self, container_id: str, name: str | None = None) -> bool:
        entry = self._entry(container_id)
        if entry.exited.is_set():
            return True
        number = entry.stop_signal if name is None else signals.number_of(name)
        is_ignored = signals.is_ignored(entry.container.pid, number)
        await self._kill(entry, number)
        return not is_ignored

    async def stop(self, container_id: str, grace_seconds: float, signal: int | None = None) -> Exit:
        entry = self._entry(container_id)
        if grace_seconds > 0 and not entry.exited.is_set():
            await self._kill(entry, signal or entry.stop_signal)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(grace_seconds):
                    await entry.exited.wait()
        if not entry.exited.is_set():
            await self._kill(entry, signals.KILL)
            try:
                async with asyncio.timeout(KILL_S):
                    await entry.exited.wait()
            except TimeoutError:
                await self.recheck(entry)  # in case the exit event was lost
                if entry.finishing is None:
                    name = entry.container.key.container
                    raise RuntimeFailure(
                        "KillContainerError", f"container {name} is still running after SIGKILL"
                    ) from None
                await entry.exited.wait()
        exit_ = entry.container.exit
        assert exit_ is not None
        return exit_

    async def _kill(self, entry: Entry, number: int) -> None:
        """Send a signal to a container's first process."""
        if entry.finishing is not None:
            return
        container = entry.container
        if signals.send(container.pid, container.id, number):
            return
        request = tasks_pb2.KillRequest(container_id=container.id, signal=number)
        with explained("KillContainerError", f"container {container.key.container}"):
            await ignoring(
                self._client.tasks.Kill(request, metadata=self._client.metadata, timeout=CALL_S),
                grpc.StatusCode.NOT_FOUND,
                grpc.StatusCode.UNKNOWN,  # the shim or process is exiting; otherwise `stop` times out
            )

    async def remove(self, container_id: str) -> None:
        """Stop and remove a container. The removal completes even if the caller is cancelled."""
        task = self._removing.get(container_id)
        if task is None:
            task = self._tasks.spawn(self._remove(container_id), f"remove {container_id[:12]}")
            self._removing[container_id] = task
            task.add_done_callback(lambda _: self._removing.pop(container_id, None))
        await asyncio.shield(task)

    async def _remove(self, container_id: str) -> None:
        with metrics.OPERATION_SECONDS.labels("remove").time(), explained("RemoveContainerError", "remove container"):
            if container_id in self.entries:
                await self.stop(container_id, 0)
                await asyncio.gather(
                    removal.delete_record(self._client, container_id),
                    removal.remove_snapshot(self._client, container_id),
                )
                await self._forget(container_id)
            else:
                await self.discard(container_id)

    async def _forget(self, container_id: str) -> None:
        self.entries.pop(container_id, None)
        self._logs.close(container_id)
        home = self.homes / container_id
        delete = partial(shutil.rmtree, home, ignore_errors=True)
        if await in_thread((home / VOLUMES).exists):  # volumes can be large, so do not wait for them
            self._tasks.spawn(in_thread(delete), f"delete {container_id[:12]}")
        else:
            await in_thread(delete)

    async def discard(self, container_id: str) -> None:
        """Remove whichever parts of a container exist."""
        try:
            await removal.delete_task(self._client, container_id)
            await removal.delete_record(self._client, container_id)
            await removal.remove_snapshot(self._client, container_id)
        except grpc.aio.AioRpcError as error:
            # `garbage` removes the leftovers once containerd is available again.
            log.warning(
                "cannot remove the container, the next cleanup will retry %s",
                fields(container=container_id, why=error.details()),
            )
            self._logs.close(container_id)
        else:
            await self._forget(container_id)

"""A node with the agent's real volume code, reporter and feed, in which the history chooses every step.

Only the pod worker is a model: it sets up, refreshes and tears down a pod's volumes, one attempt at a time.
"""

from __future__ import annotations

import asyncio
import errno
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import msgspec

from steersman import AsyncClient
from steersman.types import Pod
from steersman.v1 import node_pb2
from steersman_common.kubelet.sources import ConfigError
from steersman_common.notfound import or_none
from steersman_common.process.cancellation import cancel_all
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.reports import StatusWriter
from steersman_node.controlplane.reporter import Reporter
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.state.assignments import Assignments
from steersman_node.volumes.csi.manager import CSIManager
from steersman_node.volumes.interface import AttachLimitExceeded, VolumeError
from steersman_node.volumes.pods.volumes import Volumes
from tests.sim.csi.driver import NAME, Killed, NodePlugin, Storage
from tests.unit.control.sessions.plane import unpacked


async def next_turn(_seconds: float) -> None:
    await asyncio.sleep(0)


class Agent:
    """One node. Its attributes outside `start` survive a restart of the agent.

    Attributes:
        pods: the pods that have a checkpoint, by UID.
        containers: the paths that each started pod has mounted, by UID and volume name.
    """

    def __init__(
        self, name: str, root: Path, storage: Storage, client: AsyncClient, feeds: Feeds, writer: StatusWriter
    ) -> None:
        self.name = name
        self.root = root
        self.plugin = NodePlugin(storage, name)
        self.pods: dict[str, Pod] = {}
        self.containers: dict[str, dict[str, Path]] = {}
        self.is_killed = False
        self._storage = storage
        self._client = client
        self._feeds = feeds
        self._writer = writer
        self._assignments = Assignments()
        self._boot = 0

    # --- processes ---

    def start(self) -> None:
        self.is_killed = False
        self._is_registered = False
        self._set_up: set[str] = set()
        self._sent: deque[node_pb2.StatusReport] = deque()
        self._acks: deque[node_pb2.StatusAck] = deque()
        self._reported: list[str] | None = None
        self._timer = asyncio.Event()
        self._reporter = Reporter(
            self._send,
            Mock(),
            next_turn,
            on_node_acknowledged=lambda status: self._manager.status_stored(status),  # noqa: PLW0108 - the manager is built next
        )
        self._manager = CSIManager(
            self.name,
            self.root / "kubelet",
            self.root,
            str(self._boot),
            self._reporter,
            Mock(),
            self._assignments.objects["CSIDriver"],
            Mock(),
            self._update_status,
            self._in_thread,
            lambda _seconds: self._timer.wait(),
            on_drivers_changed=Mock(),
        )
        self._manager.start()
        self._volumes = Volumes(self.root / "pods", [self._manager.plugin])
        self._feed = self._feeds.open(self.name)
        self._assignments.begin()
        self._update_status()
        self._tasks = [
            asyncio.create_task(self._reporter.run(lambda _uid: None)),
            asyncio.create_task(self._manager.unstager.run()),
        ]

    async def stop(self) -> None:
        self._feeds.close(self._feed)
        crashed = [task for task in self._tasks if task.done()]
        await cancel_all(*self._tasks)
        for task in crashed:
            task.result()

    async def restart(self) -> None:
        await self.stop()
        self.start()

    async def reboot(self) -> None:
        """Lose all mounts and containers. A soft reboot keeps the boot ID."""
        self._boot += self._storage.draw.choice((0, 1))
        self.plugin.reboot()
        self.containers.clear()
        await self.restart()

    async def register_driver(self) -> None:
        """Restart the driver if it is down, and let the agent find it."""
        registration = self._manager.registration
        if not self.plugin.is_up:
            self.plugin.is_up, self._is_registered = True, False
            registration.unregister(self.root / "registration.sock")
        elif not self._is_registered:
            await registration.register(self.root / "registration.sock", NAME, self.root / "csi.sock", ["1.0.0"])
            registration.mark_complete()
            self._is_registered = True

    async def pass_time(self) -> None:
        """End the agent's back-offs, and let the driver finish its slow work."""
        self.plugin.finish_late_work()
        timer, self._timer = self._timer, asyncio.Event()
        timer.set()
        self._update_status()

    async def _in_thread(self, function: Callable[..., Any], *args: Any) -> Any:
        if not self.is_killed:
            with suppress(Killed):
                return self._run(function, *args)
        return await asyncio.Event().wait()  # until the history restarts the agent

    def _run(self, function: Callable[..., Any], *args: Any) -> Any:
        try:
            return function(*args)
        except Killed:
            self.is_killed = True
            raise

    def write_record(self, path: Path, content: bytes) -> None:
        """Write a file of the agent. The disk may be full, and the agent may be killed before or after."""
        luck = self._storage.draw.random() / (self._storage.fault_rate or 1e-9)
        if luck < 0.05:
            raise OSError(errno.ENOSPC, "No space left on device")
        if luck < 0.1:
            raise Killed
        path.write_bytes(content)
        if luck < 0.15:
            raise Killed

    # --- the session ---

    def _send(self, message: node_pb2.AgentMessage) -> bool:
        self._sent.append(message.status)
        return True

    def _update_status(self) -> None:
        in_use = self._manager.in_use()
        if in_use != self._reported:
            self._reported = in_use
            self._reporter.node_changed(msgspec.json.encode({"volumesInUse": in_use}))

    async def deliver_reports(self) -> None:
        while self._sent:
            self._writer.submit(self.name, self._sent.popleft(), self._acks.append)

    async def receive_changes(self) -> None:
        while (message := self._feed.take()) is not None:
            self._assignments.apply(unpacked(message).changes)

    async def receive_acks(self) -> None:
        """As in a session, the acknowledgement of volumes in use does not overtake earlier changes."""
        await self.receive_changes()
        while self._acks:
            self._reporter.acknowledged(self._acks.popleft())

    # --- the pod workers ---

    async def work(self) -> None:
        """Let the worker of each pod make one attempt, in a random order."""
        assigned = {pod.uid: pod for pod in self._assignments.pods.values()}
        self.pods |= assigned
        for pod in self._storage.draw.sample(list(self.pods.values()), len(self.pods)):
            try:
                if pod.deleting or pod.uid not in assigned:
                    await self._tear_down(pod)
                else:
                    self._run(self._keep_running, pod)
            except AttachLimitExceeded:
                await or_none(self._client.delete(Pod, pod.name, pod.namespace))  # as the failed pod's owner does
            except (VolumeError, ConfigError, OSError) as error:
                self._storage.log.append(f"  {self.name}: {pod.name}: {error}")
            except Killed:
                return

    def _keep_running(self, pod: Pod) -> None:
        objects = self._assignments.objects
        surroundings = Surroundings(
            claims=objects["PersistentVolumeClaim"],
            persistent_volumes=objects["PersistentVolume"],
            csi_drivers=objects["CSIDriver"],
            attachments=objects["VolumeAttachment"],
            node=self.name,
            resumed=pod.uid in self.containers,
        )
        if pod.uid in self._set_up:
            self._volumes.refresh(pod, surroundings)
            return
        self._volumes.set_up(pod, surroundings)
        self._set_up.add(pod.uid)
        self.containers[pod.uid] = {volume.name: self._volumes.path(pod, volume) for volume in pod.spec.volumes}

    async def _tear_down(self, pod: Pod) -> None:
        self.containers.pop(pod.uid, None)
        self._run(self._volumes.tear_down, pod.uid)
        del self.pods[pod.uid]
        await or_none(self._client.delete(Pod, pod.name, pod.namespace, grace=0))

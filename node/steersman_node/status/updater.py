"""Keeps the Node's status current: collects it from the agent's parts, reports changes and records their events.

`steersman_node.status.nodestatus` builds the document. This module decides when to build it.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from steersman.clock import rfc3339
from steersman_common.network import podencryption
from steersman_common.network.externaladdresses import ExternalPorts
from steersman_common.network.nodebalancer import PORTS_IN_USE
from steersman_common.volumes.hostdata import DockerData
from steersman_common.volumes.room import DiskFloor
from steersman_net.diagnosis import Problem
from steersman_node.cleanup.image_gc import ImageCollector
from steersman_node.controlplane.reporter import Reporter
from steersman_node.devices.registry import DeviceCount
from steersman_node.network.dataplane import DataPlane
from steersman_node.pods.host import PodHost
from steersman_node.status.nodestatus import POD_NETWORK_PROBLEM, NodeStatus

log = logging.getLogger(__name__)

PERIOD_S = 10.0  # how often the status is checked; it is sent only when it has changed
DOCKER_PERIOD_S = 60.0  # the report counts only once the node is down
RUNTIME_GRACE_S = 5.0  # a shorter outage of the runtime, such as a restart, does not make the node NotReady


class StatusUpdater:
    """Reports the Node's status, from `start` on."""

    def __init__(
        self,
        host: PodHost,
        data_plane: DataPlane,
        images: ImageCollector,
        volumes_in_use: Callable[[], list[str]],
        device_counts: Callable[[], Mapping[str, DeviceCount]],
        reporter: Reporter,
        disk_floors: Callable[[], tuple[DiskFloor, ...]] = tuple,
        disk_problem: Callable[[], str] = str,
        network_problem: Callable[[], Problem | None] = lambda: None,
    ) -> None:
        self._host = host
        self._data_plane = data_plane
        self._images = images
        self._volumes_in_use = volumes_in_use
        self._device_counts = device_counts
        self._reporter = reporter
        self._measure_floors = disk_floors
        self._disk_problem = disk_problem
        self._network_problem = network_problem
        self._floors: tuple[DiskFloor, ...] = ()
        self._docker_data: DockerData | None = DockerData(is_unknown=True)
        self._status: NodeStatus | None = None
        self._recorded_reasons: dict[str, str] = {}  # by condition type: the reason in the latest event
        self._runtime_lost_at = -math.inf
        self._runtime_lost = asyncio.Event()

    @property
    def started(self) -> bool:
        return self._status is not None

    def start(self, status: NodeStatus) -> None:
        """Begin reporting. The status contains the runtime's version, so it cannot exist before the runtime responds."""
        self._status = status
        self._host.events.node("Starting", "Starting kubelet.")
        self.update()

    def problem(self) -> str:
        """Why the node cannot run pods, or "" if it can."""
        if self._host.shutting_down:
            return "node is shutting down"
        if disk_problem := self._disk_problem():
            return disk_problem
        if not self._host.exits.connected and self._runtime_grace_left_s() <= 0:
            return "container runtime is down"
        if network_problem := self._data_plane.network.problem:
            return f"container runtime network not ready: {network_problem}"
        if (encryption := self._data_plane.network.encryption) and not encryption.works:
            return encryption.message
        return ""

    def node_document(self) -> dict[str, Any]:
        """The whole Node, with which the agent registers."""
        assert self._status is not None
        return self._status.node(self._collect_and_report(self._status))

    def update(self) -> None:
        """Report the status if it has changed. Does nothing before `start`."""
        if self._status is None:
            return
        for condition in self._collect_and_report(self._status)["conditions"]:
            if condition["type"] not in (
                POD_NETWORK_PROBLEM,
                PORTS_IN_USE,
                ExternalPorts.TYPE,
                podencryption.CONDITION,
            ):
                self._record_condition(condition["type"], condition["reason"])
        self._record_network_problem()
        self._record_encryption()

    async def run(self) -> None:
        """List the images and update the status periodically, until cancelled."""
        while True:
            try:
                await self._images.collect()
            except Exception as error:
                log.debug("image garbage collection failed: %s", error)
            self.update()
            self._host.checkpoint.retry()
            await self._host.sleep(PERIOD_S)

    async def report_disk_floors(self) -> None:
        """Keep the disks' floors up to date, until cancelled. It is a task of its own, because a disk may hang."""
        while True:
            floors = await self._host.in_thread(self._measure_floors)
            if floors != self._floors:
                self._floors = floors
                self.update()
            await self._host.sleep(PERIOD_S)

    async def report_docker_data(self, read: Callable[[], DockerData | None]) -> None:
        """Keep the names of Docker's volumes up to date, until cancelled. `read` may wait for a disk."""
        while True:
            self._docker_data = await self._host.in_thread(read)
            self.update()
            await self._host.sleep(DOCKER_PERIOD_S)

    async def report_runtime_outages(self) -> None:
        """Update the status as soon as an outage of the runtime outlasts the grace period, until cancelled."""
        while True:
            await self._runtime_lost.wait()
            self._runtime_lost.clear()
            while (left_s := self._runtime_grace_left_s()) > 0:
                await self._host.sleep(left_s)
            self.update()

    def runtime_connection_changed(self, connected: bool) -> None:
        """Report a runtime that is back at once, and one that is gone after a grace period."""
        if connected:
            self.update()
        else:
            self._runtime_lost_at = self._host.clock.monotonic()
            self._runtime_lost.set()

    def _runtime_grace_left_s(self) -> float:
        return self._runtime_lost_at + RUNTIME_GRACE_S - self._host.clock.monotonic()

    def _collect_and_report(self, status: NodeStatus) -> dict[str, Any]:
        """Build the status, and queue it for reporting if it has changed.

        It is queued even if a Hello also carries it. Otherwise an older queued report could overwrite it.
        """
        document, changed = status.document(
            self._host.pressure | self._host.suspected_pressure,
            self._images.images,
            problem=self.problem(),
            now=rfc3339(self._host.clock.now()),
            volumes=self._volumes_in_use(),
            devices=self._device_counts(),
            meshed=self._data_plane.envoy.serves_mesh,
            network_problem=self._network_problem(),
            ports_in_use=self._data_plane.balancers.ports_in_use,
            encryption=self._data_plane.network.encryption,
            ipv6=self._data_plane.refresh_ipv6(),
            floors=self._floors,
            docker_data=self._docker_data,
            external_ports=self._data_plane.external_ports(),
        )
        if changed:
            self._reporter.node_changed(msgspec.json.encode(document))
        return document

    def _record_condition(self, condition_type: str, reason: str) -> None:
        """Record an event when a condition's reason changes, except for a node that is not ready yet."""
        if self._recorded_reasons.get(condition_type, "KubeletNotReady") != reason:
            event_reason = f"Node{reason.removeprefix('Kubelet')}"
            self._host.events.node(event_reason, f"Node {self._host.node.name} status is now: {event_reason}")
        self._recorded_reasons[condition_type] = reason

    def _record_encryption(self) -> None:
        """Record an event when the node starts or stops encrypting pod traffic, or has a problem with it."""
        encryption = self._data_plane.network.encryption
        reason = encryption.reason if encryption else ""
        if self._recorded_reasons.get(podencryption.CONDITION, "") == reason:
            return
        self._recorded_reasons[podencryption.CONDITION] = reason
        if encryption is None:
            message = "Pod traffic is no longer encrypted: the leader runs without --encrypt-pod-traffic"
            self._host.events.node("PodTrafficNotEncrypted", message, warning=True)
        elif reason == podencryption.ENCRYPTING:
            self._host.events.node(podencryption.CONDITION, "Pod traffic to other nodes is encrypted with WireGuard")
        else:
            self._host.events.node(reason, encryption.message, warning=True)

    def _record_network_problem(self) -> None:
        """Record an event when the pod network breaks, and when it works again."""
        problem = self._network_problem()
        reason = problem.reason if problem and problem.is_own else ""
        if self._recorded_reasons.get(POD_NETWORK_PROBLEM, "") == reason:
            return
        self._recorded_reasons[POD_NETWORK_PROBLEM] = reason
        if problem and reason:
            self._host.events.node(POD_NETWORK_PROBLEM, problem.message, warning=True)
        else:
            self._host.events.node("PodNetworkRecovered", "The pod network works again")

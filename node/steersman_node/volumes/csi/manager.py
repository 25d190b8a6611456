"""Manages the CSI drivers on this node, and reports the drivers and the volumes in use to the control plane.

An attached volume is mounted only after the node's status lists it as in use, which keeps the control plane from
detaching it. `steersman_control.controllers.storage.attaching` describes the protocol.

Every new agent waits for its own acknowledgement. While the node was off, its volumes may have been detached by force
and attached elsewhere, which its cached VolumeAttachments do not show.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import logging
import threading
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any, Final, Protocol, TypeVar

import msgspec

from steersman.clock import rfc3339
from steersman.types.core import Pod
from steersman.types.storage import CSIDriver, PersistentVolumeClaim
from steersman.v1 import node_pb2
from steersman_common.kubelet.events import EventRecorder
from steersman_common.kubelet.sources import ConfigError
from steersman_node.host import mounts
from steersman_node.host.isolation import InThread, Sleep
from steersman_node.state import tokens
from steersman_node.volumes.csi.driver import Driver, DriverError, Drivers, with_current_limit
from steersman_node.volumes.csi.plugin import CSIPlugin
from steersman_node.volumes.csi.records import Records
from steersman_node.volumes.csi.registration import Registration
from steersman_node.volumes.csi.teardown import Unstager
from steersman_node.volumes.plugin import NotReadyYetError

log = logging.getLogger(__name__)
T = TypeVar("T")

CONTROL_PLANE_TIMEOUT_S: Final = 15.0  # a healthy control plane responds within milliseconds
RECOUNT_S: Final = 10.0  # the shortest interval at which a driver's attach limit is refreshed
REPUBLISH_S: Final = 60.0  # the interval for drivers that set requiresRepublish, as in the kubelet


class Reporter(Protocol):
    """The part of `steersman_node.controlplane.reporter.Reporter` that CSI needs."""

    def drivers_changed(self, drivers: node_pb2.CSIDrivers) -> None: ...
    def expansion_changed(self, progress: node_pb2.GrownClaim | node_pb2.ClaimExpansion) -> None: ...


class CSIManager:
    """Registers this node's CSI drivers, and connects their volumes to the control plane as the plug-in's `AgentAccess`.

    Args:
        kubelet: the directory that drivers know as /var/lib/kubelet.
        csi_drivers: the CSIDriver objects, by name.
        status_changed: reports the node's status if it has changed.
        on_drivers_changed: called when a driver appears or disappears, so that waiting pods can retry.
    """

    def __init__(
        self,
        node: str,
        kubelet: Path,
        data_dir: Path,
        boot: str,
        reporter: Reporter,
        events: EventRecorder,
        csi_drivers: Mapping[str, CSIDriver],
        account_tokens: tokens.ServiceAccountTokens,
        status_changed: Callable[[], None],
        in_thread: InThread,
        sleep: Sleep,
        *,
        on_drivers_changed: Callable[[], None],
    ) -> None:
        self.node = node
        self._reporter = reporter
        self._events = events
        self._csi_drivers = csi_drivers
        self._tokens = account_tokens
        self._report_status = status_changed
        self._in_thread = in_thread
        self._sleep = sleep
        self._drivers = Drivers()
        self._records = Records(data_dir / "csi", boot)
        self.registration = Registration(self._drivers, self._drivers_changed, in_thread)
        self._acknowledged: set[str] = set()
        self._reported: set[str] = set()  # the volumes in the newest status
        self._status_changed = threading.Condition()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._on_drivers_changed = on_drivers_changed
        self.plugin = CSIPlugin(kubelet, self._drivers, self._records, self)
        self.unstager = Unstager(self.plugin.teardown, self._records, events, in_thread, sleep)

    def start(self) -> None:
        """Note the event loop, through which the threads that set up volumes reach the control plane."""
        self._loop = asyncio.get_running_loop()

    async def recount(self) -> None:
        """Refresh the attach limits of drivers that set nodeAllocatableUpdatePeriodSeconds, until cancelled."""
        waited: Counter[str] = Counter()
        while True:
            await self._sleep(RECOUNT_S)
            for driver in self._drivers.all():
                csi_driver = self._csi_drivers.get(driver.name)
                period = csi_driver.spec.node_allocatable_update_period_seconds if csi_driver is not None else None
                waited[driver.name] += int(RECOUNT_S)
                if period is None or waited[driver.name] < period:
                    continue
                waited[driver.name] = 0
                await self._in_thread(self.refresh_limit, driver)

    def refresh_limit(self, driver: Driver) -> None:
        """Ask a driver for its attach limit, and report a change. Blocks."""
        try:
            if self._drivers.update(with_current_limit(driver)):
                self._call_on_loop(self.report)
        except DriverError as error:
            log.warning("cannot get the volume attach limit of CSI driver %s: %s", driver.name, error)

    async def republish(self, refresh: Callable[[str], None]) -> None:
        """Periodically call `refresh` with the uid of each pod that has CSI volumes, until cancelled."""
        while True:
            await self._sleep(REPUBLISH_S)
            for uid in self._records.pods():
                refresh(uid)

    def in_use(self) -> list[str]:
        """Return the names for the node's `status.volumesInUse`."""
        with self._status_changed:
            names = self._records.in_use()
            self._reported = set(names)
            self._acknowledged &= self._reported
        return names

    # --- reports to the control plane ---

    def _drivers_changed(self) -> None:
        self.report()
        self.unstager.wake()
        self._on_drivers_changed()

    def report(self) -> None:
        """Report the drivers, once the initial discovery is complete."""
        if self.registration.complete:
            drivers = [
                node_pb2.CSIDriver(
                    name=driver.name, node_id=driver.node_id, topology=driver.topology, max_volumes=driver.max_volumes
                )
                for driver in self._drivers.all()
            ]
            self._reporter.drivers_changed(node_pb2.CSIDrivers(drivers=drivers))

    def status_stored(self, status_json: bytes) -> None:
        """Record the volumes in an acknowledged node status, and wake the threads that wait for them."""
        status: dict[str, Any] = msgspec.json.decode(status_json)
        with self._status_changed:
            # A newer status without a volume may be on its way.
            self._acknowledged = self._reported.intersection(status.get("volumesInUse") or ())
            self._status_changed.notify_all()

    def announce(self, name: str) -> None:
        """Block until the control plane has recorded a volume as in use. Raises NotReadyYetError."""
        with self._status_changed:
            if name in self._acknowledged:
                return
            self._call_on_loop(self._report_status)
            if not self._status_changed.wait_for(lambda: name in self._acknowledged, CONTROL_PLANE_TIMEOUT_S):
                raise NotReadyYetError("waiting for the control plane to record the volume in the node's volumesInUse")

    def released(self) -> None:
        """Unstage the volumes without pods, and let the control plane detach those that are gone."""
        self._call_on_loop(self.unstager.wake)
        self._call_on_loop(self._report_status)

    def warn(self, claim: PersistentVolumeClaim, reason: str, message: str) -> None:
        self._call_on_loop(lambda: self._events.about(_reference(claim), reason, message, warning=True))

    def expanding(self, claim: PersistentVolumeClaim, size: str) -> None:
        begun = node_pb2.ClaimExpansion(namespace=claim.namespace, name=claim.name, uid=claim.uid, capacity=size)
        self._call_on_loop(lambda: self._reporter.expansion_changed(begun))

    def expansion_failed(self, claim: PersistentVolumeClaim, size: str, error: str, *, infeasible: bool) -> None:
        failed = node_pb2.ClaimExpansion(
            namespace=claim.namespace, name=claim.name, uid=claim.uid, capacity=size, error=error, infeasible=infeasible
        )
        self._call_on_loop(lambda: self._reporter.expansion_changed(failed))
        self.warn(claim, "VolumeResizeFailed", f"NodeExpandVolume failed on node {self.node}: {error}")

    def expanded(self, claim: PersistentVolumeClaim, size: str) -> None:
        grown = node_pb2.GrownClaim(namespace=claim.namespace, name=claim.name, uid=claim.uid, capacity=size)
        self._call_on_loop(lambda: self._reporter.expansion_changed(grown))
        message = f"MountVolume.NodeExpandVolume succeeded on node {self.node}: the volume has {size}"
        self._call_on_loop(lambda: self._events.about(_reference(claim), "FileSystemResizeSuccessful", message))

    def _call_on_loop(self, work: Callable[[], None]) -> None:
        if self._loop is not None:
            self._loop.call_soon_threadsafe(work)

    # --- requests to the control plane ---

    def token(self, pod: Pod, audience: str, seconds: int) -> tuple[str, str]:
        """Return a pod's token and its expiry time. Blocks, and raises ConfigError."""
        try:
            token = self._wait(self._tokens.get(pod, (audience, seconds)))
        except (tokens.TokenError, TimeoutError) as error:
            raise ConfigError(f"failed to fetch token: {str(error) or 'no answer'}") from error
        expires = dt.datetime.fromtimestamp(tokens.times(token)[1], dt.UTC)
        return token, rfc3339(expires)

    def _wait(self, work: Awaitable[T]) -> T:
        assert self._loop is not None

        async def answer() -> T:
            return await work

        return asyncio.run_coroutine_threadsafe(answer(), self._loop).result(CONTROL_PLANE_TIMEOUT_S)


def _reference(claim: PersistentVolumeClaim) -> dict[str, str]:
    return {"apiVersion": "v1", "kind": claim.KIND, "namespace": claim.namespace, "name": claim.name, "uid": claim.uid}


def prepare(kubelet: Path) -> None:
    """Create the directories that driver pods mount, with bidirectional mount propagation. Raises OSError."""
    kubelet = kubelet.resolve()
    for name in ("plugins", "plugins_registry", "pods"):
        (kubelet / name).mkdir(parents=True, exist_ok=True, mode=0o750)
    mounts.share(kubelet)

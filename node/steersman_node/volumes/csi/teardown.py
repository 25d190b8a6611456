"""Undoes CSI's steps on a node. A pod's teardown unpublishes its volumes, and `Unstager` unstages them afterwards.

A driver that cannot unstage therefore keeps no pod from being deleted. The volume keeps its record and stays in the
node's `volumesInUse`, so it is not detached. If another pod needs it meanwhile, it is staged again.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from steersman_common import strictpath
from steersman_common.kubelet import backoff
from steersman_common.kubelet.events import EventRecorder
from steersman_common.kubelet.sources import ConfigError
from steersman_node.host import mounts
from steersman_node.host.isolation import InThread, Sleep
from steersman_node.volumes.csi import csi_pb2 as csi
from steersman_node.volumes.csi.driver import Drivers
from steersman_node.volumes.csi.records import Records, VolumeKey, VolumeRecord

log = logging.getLogger(__name__)


class Teardown:
    """Makes the calls, which block. `released` is called when a volume has lost its last pod, or its record."""

    def __init__(self, kubelet: Path, drivers: Drivers, records: Records, released: Callable[[], None]) -> None:
        self._kubelet = kubelet
        self._drivers = drivers
        self._records = records
        self._released = released

    def unpublish(self, pod_uid: str) -> None:
        """Unpublish a pod's volumes. Raises the first ConfigError or OSError, after all volumes were tried."""
        errors: list[Exception] = []
        for record in self._records.of_pod(pod_uid):
            try:
                with self._records.turn(record.driver, record.handle):
                    if pod_uid in record.targets:
                        self._unpublish(record, pod_uid)
            except (ConfigError, OSError) as error:
                errors.append(error)
        if errors:
            raise errors[0]

    def _unpublish(self, record: VolumeRecord, pod_uid: str) -> None:
        target = record.targets[pod_uid]
        if target.published:
            call = csi.NodeUnpublishVolumeRequest(volume_id=record.handle, target_path=target.path)
            self._drivers.get(record.driver).call("NodeUnpublishVolume", call)
            _unmount_leftover(Path(target.path), record.driver)
            target.published, target.ready = "", False
        self.remove_target(record, pod_uid)
        self.drop_pod(record, pod_uid)

    def remove_target(self, record: VolumeRecord, pod_uid: str) -> None:
        """Remove the mount point of a volume that is not published for a pod."""
        place = Path(record.targets[pod_uid].path)
        pods = self._kubelet / "pods"
        _remove_empty(place, pods if place.is_relative_to(pods) else place.parents[1])

    def drop_pod(self, record: VolumeRecord, pod_uid: str) -> None:
        """Take a pod out of a record. If that cannot be saved, it stays, so that its teardown is retried."""
        target = record.targets.pop(pod_uid)
        try:
            if record.targets:
                self._records.save(record)
            elif record.staged:
                record.staged = "begun"  # a failed NodeUnstageVolume may have done its work
                self._records.save(record)
            else:
                self._forget(record)
        except OSError:
            record.targets[pod_uid] = target
            raise
        self._released()

    def unstage(self, key: VolumeKey) -> None:
        """Unstage a volume and delete its record, unless a pod uses it again. Raises ConfigError, OSError."""
        with self._records.turn(*key):
            record = self._records.get(*key)
            if record is None or record.targets:
                return
            if record.staged:
                call = csi.NodeUnstageVolumeRequest(volume_id=record.handle, staging_target_path=record.staging)
                self._drivers.get(record.driver).call("NodeUnstageVolume", call)
                _unmount_leftover(Path(record.staging), record.driver)
            self._forget(record)
        self._released()

    def _forget(self, record: VolumeRecord) -> None:
        if record.staging:
            staging = Path(record.staging)
            _remove_empty(staging, staging.parent if record.block else staging.parents[1])
        self._records.remove(record)


class Unstager:
    """Unstages the volumes that no pod uses. Each has its own task, so a call that hangs delays no other volume."""

    def __init__(
        self, teardown: Teardown, records: Records, events: EventRecorder, in_thread: InThread, sleep: Sleep
    ) -> None:
        self._teardown = teardown
        self._records = records
        self._events = events
        self._in_thread = in_thread
        self._sleep = sleep
        self._requested = asyncio.Event()

    def wake(self) -> None:
        """Look for unused volumes."""
        self._requested.set()

    async def run(self) -> None:
        """Unstage volumes after each `wake`, until cancelled."""
        busy: set[VolumeKey] = set()
        async with asyncio.TaskGroup() as group:
            while True:
                await self._requested.wait()
                self._requested.clear()
                for key in self._records.unused():
                    if key not in busy:
                        busy.add(key)
                        group.create_task(self._unstage_with_retries(key, busy))

    async def _unstage_with_retries(self, key: VolumeKey, busy: set[VolumeKey]) -> None:
        failures = 0
        while key in self._records.unused():
            try:
                await self._in_thread(self._teardown.unstage, key)
            except Exception as error:
                failures += 1
                message = f'UnmountDevice failed for volume "{key.handle}" of driver {key.driver}, will retry: {error}'
                log.warning("%s", message)
                self._events.node("FailedUnmountDevice", message, warning=True)
                await self._sleep(backoff.setup_delay(failures))
        busy.remove(key)


def _unmount_leftover(place: Path, driver: str) -> None:
    """Unmount what a driver has left mounted although it reported success, before the volume is detached under it."""
    if mounts.is_mount(place):
        log.warning("CSI driver %s has left %s mounted: unmounting it", driver, place)
        mounts.unmount(place)
        if mounts.is_mount(place):
            raise ConfigError(f"{place} is still mounted")


def _remove_empty(place: Path, top: Path) -> None:
    """Remove a volume's mount point and its empty parents below `top`. Mounted or non-empty directories stay."""
    try:
        with suppress(FileNotFoundError):
            place.rmdir() if strictpath.is_dir(place) else place.unlink()
    except OSError as error:
        log.warning("cannot remove %s: %s", place, error)
    with suppress(OSError):
        for parent in place.parents:
            if parent == top:
                return
            with suppress(FileNotFoundError):  # an interrupted attempt has removed it
                parent.rmdir()

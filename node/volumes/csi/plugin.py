"""CSI's steps on a node, in the order of its specification:

    (attached by the control plane) ─► NodeStage, once per volume ─► NodePublish, once per pod
    ─► NodeExpand ─► … ─► NodeUnpublish ─► NodeUnstage

Each step is recorded before it is taken (`records`). A step that fails with a final error leaves nothing behind. A step
without an answer is retried, or undone when its pod ends. The agent creates the staging directory and the target's
parent, and the driver creates the target. A hanging call blocks only the pods that use the same volume.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import msgspec

from node.host import mounts
from node.podspec.environment import ConfigError
from node.volumes.csi import csi_pb2 as csi
from node.volumes.csi import request
from node.volumes.csi.driver import QUERY_TIMEOUT_S, Capability, Driver, DriverError, Drivers
from node.volumes.csi.records import Records, Target, VolumeRecord
from node.volumes.csi.request import PublishRequest
from node.volumes.ownership import give_to_pod
from node.volumes.plugin import NotReadyYetError, VolumePlugin, VolumeUsage, VolumeUse
from steersman import quantity
from steersman.types.core import Pod
from steersman.types.storage import CSIDriver, PersistentVolumeClaim

log = logging.getLogger(__name__)

TOKEN_S: Final = 3600  # the token lifetime if a driver's request sets no expirationSeconds


@dataclass(frozen=True, slots=True)
class AgentAccess:
    """The plug-in's callbacks into the agent. They are called from threads.

    Attributes:
        token: returns a pod's token and its expiry, given an audience and a lifetime. Raises ConfigError.
        announce: returns when the control plane knows that a volume is in use here. Raises NotReadyYetError.
        grown: called with a claim whose volume was resized.
    """

    node: str
    token: Callable[[Pod, str, int], tuple[str, str]]
    announce: Callable[[str], None] = lambda _name: None
    grown: Callable[[PersistentVolumeClaim, str], None] = lambda _claim, _size: None


class CSIPlugin(VolumePlugin):
    """Mounts volumes through CSI drivers. `kubelet` is the directory that drivers know as /var/lib/kubelet."""

    source = "csi"

    def __init__(self, kubelet: Path, drivers: Drivers, records: Records, agent: AgentAccess) -> None:
        self._kubelet = kubelet
        self._drivers = drivers
        self._records = records
        self._agent = agent

    # --- set up ---

    def set_up(self, use: VolumeUse) -> Path:
        publish = request.for_volume(use, self._kubelet)
        with self._records.turn(publish.driver, publish.handle):
            record = self._records.of(publish.driver, publish.handle)
            target = record.targets.get(use.pod.uid)
            if target is not None and _has_lost_mount(target):
                record.staged = "begun" if record.staged else ""
                target.published, target.ready = "begun", False
            if target is None or not target.ready:
                self._mount(publish, record)
                target = record.targets[use.pod.uid]
                target.ready, target.is_mount = True, mounts.is_mount(publish.target)
                self._records.save(record)
        return publish.target

    def needs_remount(self, use: VolumeUse, place: Path) -> bool:  # noqa: ARG002
        publish = request.for_volume(use, self._kubelet)
        target = self._records.of(publish.driver, publish.handle).targets.get(use.pod.uid)
        return target is not None and (not target.ready or _has_lost_mount(target))

    def _mount(self, publish: PublishRequest, record: VolumeRecord) -> None:
        csi_driver = publish.use.surroundings.csi_drivers.get(publish.driver)
        driver = self._drivers.get(publish.driver)
        if reason := request.refusal(publish, csi_driver):
            raise ConfigError(reason)
        attachment: dict[str, str] = {}
        if request.is_attached(publish, csi_driver):
            attached, attachment = request.publish_context(publish, self._agent.node, publish.use.surroundings)
            if not attached:
                raise NotReadyYetError(f'volume "{publish.name}" is not attached to this node yet')
            if not record.attached:
                record.attached = True
                record.targets.setdefault(publish.use.pod.uid, Target(str(publish.target)))
                self._records.save(record)
            self._agent.announce(record.in_use)
            attached, attachment = request.publish_context(publish, self._agent.node, publish.use.surroundings)
            if not attached:  # a detach began before the control plane saw the volume in use
                raise NotReadyYetError(f'volume "{publish.name}" is being detached from this node')
        if driver.can(Capability.STAGE_UNSTAGE_VOLUME) and not publish.is_ephemeral and record.staged != "done":
            self._stage(publish, record, driver, attachment)
        target = record.targets.get(publish.use.pod.uid)
        if target is None or target.published != "done":
            self._publish(publish, record, driver, csi_driver, attachment)
        if request.gives_group(publish, csi_driver, driver):
            give_to_pod(publish.target, publish.use.pod)
        self._expand(publish, record, driver)

    def _stage(self, publish: PublishRequest, record: VolumeRecord, driver: Driver, attachment: dict[str, str]) -> None:
        call = csi.NodeStageVolumeRequest(
            volume_id=publish.handle,
            publish_context=attachment,
            staging_target_path=str(publish.staging),
            volume_capability=request.capability(publish, driver),
            secrets=request.secrets(publish, "nodeStageSecretRef"),
            volume_context=request.context(publish, None),
        )
        publish.staging.mkdir(parents=True, exist_ok=True, mode=0o750)
        before, record.staging, record.staged, record.block = (
            record.staged,
            str(publish.staging),
            "begun",
            publish.use.is_block,
        )
        record.targets.setdefault(publish.use.pod.uid, Target(str(publish.target)))
        self._records.save(record)
        try:
            driver.call("NodeStageVolume", call)
        except DriverError as error:
            if error.is_final and not before:
                record.staged = ""
                self._forget_if_unused(record, publish.use.pod.uid)
            raise
        record.staged = "done"
        self._records.save(record)

    def _publish(
        self,
        publish: PublishRequest,
        record: VolumeRecord,
        driver: Driver,
        csi_driver: CSIDriver | None,
        attachment: dict[str, str],
    ) -> None:
        context, secrets = request.context(publish, csi_driver), request.secrets(publish, "nodePublishSecretRef")
        if csi_driver is not None and csi_driver.spec.token_requests and not publish.use.is_block:
            token_destination = secrets if csi_driver.spec.service_account_token_in_secrets else context
            token_destination[request.TOKENS] = self._tokens(publish.use.pod, csi_driver)
        call = csi.NodePublishVolumeRequest(
            volume_id=publish.handle,
            publish_context=attachment,
            staging_target_path=record.staging,
            target_path=str(publish.target),
            volume_capability=request.capability(publish, driver),
            readonly=publish.use.read_only,
            secrets=secrets,
            volume_context=context,
        )
        publish.target.parent.mkdir(parents=True, exist_ok=True, mode=0o750)
        target = record.targets.setdefault(publish.use.pod.uid, Target(str(publish.target)))
        before, target.published = target.published, target.published or "begun"
        self._records.save(record)
        if before == "begun":
            # An empty directory is left by a failed call or a reboot. The Secrets Store driver would take a recent
            # one for an up-to-date volume, and report success without mounting anything.
            with suppress(OSError):
                publish.target.rmdir()
        try:
            driver.call("NodePublishVolume", call)
        except DriverError as error:
            if error.is_final and not before:
                self._remove_target(publish.target, block=publish.use.is_block)
                target.published = ""
                self._forget_if_unused(record, publish.use.pod.uid)
            raise
        target.published = "done"
        self._records.save(record)

    def _forget_if_unused(self, record: VolumeRecord, uid: str) -> None:
        """Update the record after a final error. If nothing was attached or staged, there is nothing to undo."""
        if not record.staged and not record.attached:
            del record.targets[uid]
        if record.targets:
            self._records.save(record)
        else:
            self._records.remove(record)

    def _tokens(self, pod: Pod, csi_driver: CSIDriver) -> str:
        """Return the tokens that a driver requests, in Kubernetes' format: JSON with a TokenRequest status per audience."""
        statuses: dict[str, Any] = {}
        for token_request in csi_driver.spec.token_requests:
            token, expires = self._agent.token(pod, token_request.audience, token_request.expiration_seconds or TOKEN_S)
            statuses[token_request.audience] = {"token": token, "expirationTimestamp": expires}
        return msgspec.json.encode(statuses).decode()

    # --- while the pod runs ---

    def refresh(self, use: VolumeUse) -> None:
        """Expand the volume if necessary. Publish it again if its driver sets requiresRepublish."""
        publish = request.for_volume(use, self._kubelet)
        csi_driver = use.surroundings.csi_drivers.get(publish.driver)
        with self._records.turn(publish.driver, publish.handle):
            record = self._records.get(publish.driver, publish.handle)
            if record is None or use.pod.uid not in record.targets:
                return
            if csi_driver is not None and csi_driver.spec.requires_republish:
                _, attachment = request.publish_context(publish, self._agent.node, use.surroundings)
                self._publish(publish, record, self._drivers.get(publish.driver), csi_driver, attachment)
            self._expand(publish, record, None)

    def _expand(self, publish: PublishRequest, record: VolumeRecord, driver: Driver | None) -> None:
        """Expand a resized volume on this node too, and report it."""
        volume = publish.use.volume
        if volume is None:
            return
        claim_ref: dict[str, Any] = volume.spec.get("claimRef") or {}
        claim = publish.use.surroundings.claims.get(f"{claim_ref.get('namespace')}/{claim_ref.get('name')}")
        size = str(volume.spec.get("capacity", {}).get("storage", "0"))
        if claim is None or not claim.status.grows_on_node:
            return
        if quantity.parse(size) <= quantity.parse(str(claim.status.capacity.get("storage", "0"))):
            return  # the volume has not been received yet, or is already up to date
        driver = driver or self._drivers.get(publish.driver)
        if driver.can(Capability.EXPAND_VOLUME):
            call = csi.NodeExpandVolumeRequest(
                volume_id=publish.handle,
                volume_path=str(publish.target),
                capacity_range=csi.CapacityRange(required_bytes=quantity.units(size)),
                staging_target_path=record.staging,
                volume_capability=request.capability(publish, driver),
                secrets=request.secrets(publish, "nodeExpandSecretRef"),
            )
            driver.call("NodeExpandVolume", call)
        self._agent.grown(claim, size)

    def measure(self, use: VolumeUse, place: Path) -> VolumeUsage | None:
        publish = request.for_volume(use, self._kubelet)
        driver = self._drivers.get(publish.driver)
        if not driver.can(Capability.GET_VOLUME_STATS):
            return super().measure(use, place)
        record = self._records.of(publish.driver, publish.handle)
        call = csi.NodeGetVolumeStatsRequest(
            volume_id=publish.handle, volume_path=str(place), staging_target_path=record.staging
        )
        stats = driver.call("NodeGetVolumeStats", call, QUERY_TIMEOUT_S)
        by_unit = {usage.unit: usage for usage in stats.usage}
        size, inodes = (
            by_unit.get(unit, csi.VolumeUsage()) for unit in (csi.VolumeUsage.BYTES, csi.VolumeUsage.INODES)
        )
        return VolumeUsage(size.total, size.used, size.available, inodes.total, inodes.used, inodes.available)

    # --- tear down ---

    def tear_down(self, pod_uid: str) -> None:
        for record in self._records.of_pod(pod_uid):
            with self._records.turn(record.driver, record.handle):
                if pod_uid in record.targets:
                    self._unmount(record, pod_uid)

    def _remove_target(self, place: Path, *, block: bool) -> None:
        remove_empty(place, place.parents[1] if block else self._kubelet / "pods")

    def _unmount(self, record: VolumeRecord, uid: str) -> None:
        target = record.targets[uid]
        if target.published:
            call = csi.NodeUnpublishVolumeRequest(volume_id=record.handle, target_path=target.path)
            self._drivers.get(record.driver).call("NodeUnpublishVolume", call)
            target.published = ""
            self._records.save(record)
        self._remove_target(Path(target.path), block=record.block)
        if len(record.targets) == 1 and record.staged:
            unstage = csi.NodeUnstageVolumeRequest(volume_id=record.handle, staging_target_path=record.staging)
            self._drivers.get(record.driver).call("NodeUnstageVolume", unstage)
        del record.targets[uid]
        if record.targets:
            self._records.save(record)
            return
        if record.staging:
            staging = Path(record.staging)
            remove_empty(staging, staging.parent if record.block else staging.parents[1])
        self._records.remove(record)


def _has_lost_mount(target: Target) -> bool:
    """Whether a volume was unmounted without a new boot ID, as by a soft reboot or by restarting a lab's host."""
    return target.ready and target.is_mount and not mounts.is_mount(Path(target.path))


def remove_empty(place: Path, top: Path) -> None:
    """Remove a volume's mount point and its empty parents below `top`. Mounted or non-empty directories stay."""
    try:
        with suppress(FileNotFoundError):
            place.rmdir() if place.is_dir() else place.unlink()
    except OSError as error:
        log.warning("cannot remove %s: %s", place, error)
    with suppress(OSError):
        for parent in place.parents:
            if parent == top:
                return
            parent.rmdir()

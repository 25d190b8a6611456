"""CSI's steps on a node, in the order of its specification:

    (attached by the control plane) ─► NodeStage, once per volume ─► NodePublish, once per pod
    ─► NodeExpand (`expansion`) ─► … ─► NodeUnpublish ─► NodeUnstage (`teardown`)

Each step is recorded before it is taken (`records`). A step that fails with a final error leaves nothing behind. A step
without an answer is retried, or undone when its pod ends. The agent creates the staging directory and the target's
parent, and the driver creates the target. A hanging call blocks only the pods that use the same volume.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import grpc
import msgspec

from steersman.types.core import Pod
from steersman.types.storage import CSIDriver
from steersman_common.kubelet.claims import lifecycle_refusal
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.csi import DETACHING
from steersman_node.host import mounts
from steersman_node.volumes.csi import csi_pb2 as csi
from steersman_node.volumes.csi import request
from steersman_node.volumes.csi.access import AgentAccess
from steersman_node.volumes.csi.driver import QUERY_TIMEOUT_S, Capability, Driver, DriverError, Drivers
from steersman_node.volumes.csi.expansion import Expander
from steersman_node.volumes.csi.records import Records, Target, VolumeRecord
from steersman_node.volumes.csi.request import PublishRequest
from steersman_node.volumes.csi.teardown import Teardown
from steersman_node.volumes.files.ownership import give_to_pod
from steersman_node.volumes.plugin import NodeIsFullError, NotReadyYetError, VolumePlugin, VolumeUsage, VolumeUse

TOKEN_S: Final = 3600  # the token lifetime if a driver's request sets no expirationSeconds
RESOURCE_EXHAUSTED: Final = grpc.StatusCode.RESOURCE_EXHAUSTED.value[0]


class CSIPlugin(VolumePlugin):
    """Mounts volumes through CSI drivers. `kubelet` is the directory that drivers know as /var/lib/kubelet."""

    source = "csi"

    def __init__(self, kubelet: Path, drivers: Drivers, records: Records, agent: AgentAccess) -> None:
        self._kubelet = kubelet
        self._drivers = drivers
        self._records = records
        self._agent = agent
        self._expander = Expander(drivers, records, agent)
        self.teardown = Teardown(kubelet, drivers, records, agent.released)

    def _request(self, use: VolumeUse) -> PublishRequest:
        """Build a volume's request. Several PersistentVolumes may name one volume, so recorded paths take precedence."""
        publish = request.for_volume(use, self._kubelet)
        record = self._records.of(publish.driver, publish.handle)
        if record.staging:
            publish = replace(publish, staging=Path(record.staging))
        if target := record.targets.get(use.pod.uid):
            publish = replace(publish, target=Path(target.path))
        return publish

    # --- set up ---

    def set_up(self, use: VolumeUse) -> Path:
        volume = self._request(use)
        with self._records.turn(volume.driver, volume.handle):
            publish = self._request(use)  # the record may have changed before this pod's turn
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
        publish = self._request(use)
        target = self._records.of(publish.driver, publish.handle).targets.get(use.pod.uid)
        return target is not None and (not target.ready or _has_lost_mount(target))

    def _mount(self, publish: PublishRequest, record: VolumeRecord) -> None:
        csi_driver = publish.use.surroundings.csi_drivers.get(publish.driver)
        driver = self._drivers.get(publish.driver)
        if reason := lifecycle_refusal(publish.driver, csi_driver, is_ephemeral=publish.is_ephemeral):
            raise ConfigError(reason)
        if request.is_attached(publish, csi_driver):
            self._check_attached(publish, driver, csi_driver)
            self._hold_attachment(publish, record)
            self._check_attached(publish, driver, csi_driver)  # a detach may have begun before the announcement
        elif request.attachment(publish, self._agent.node) is not None:  # the driver used to require attaching
            self._hold_attachment(publish, record)
        attachment = request.publish_context(publish, self._agent.node)
        self._expander.note_size(publish, record)
        if driver.can(Capability.STAGE_UNSTAGE_VOLUME) and not publish.is_ephemeral and record.staged != "done":
            self._stage(publish, record, driver, attachment)
        target = record.targets.get(publish.use.pod.uid)
        if target is None or target.published != "done":
            self._publish(publish, record, driver, csi_driver, attachment)
        if request.gives_group(publish, csi_driver, driver):
            give_to_pod(publish.target, publish.use.pod)
        self._expander.expand(publish, record)

    def _hold_attachment(self, publish: PublishRequest, record: VolumeRecord) -> None:
        """Announce that a volume is in use, so that the control plane begins no detach until it is torn down."""
        if not record.attached:
            record.attached = True
            record.targets.setdefault(publish.use.pod.uid, Target(str(publish.target)))
            self._records.save(record)
        self._agent.announce(record.in_use)

    def _check_attached(self, publish: PublishRequest, driver: Driver, csi_driver: CSIDriver | None) -> None:
        """Raise NotReadyYetError unless a volume is attached to this node, and no detach has begun."""
        attachment = request.attachment(publish, self._agent.node)
        if attachment is not None and DETACHING in attachment.metadata.annotations:
            raise NotReadyYetError(f'volume "{publish.name}" is being detached from this node')
        if attachment is not None and attachment.status.attached:
            return
        message = f'volume "{publish.name}" is not attached to this node yet'
        error = attachment.status.attach_error if attachment is not None else None
        if error is None:
            raise NotReadyYetError(message)
        # As in the kubelet, only a driver whose limit is refreshed fails pods: their replacements can go elsewhere.
        has_changing_limit = csi_driver is not None and csi_driver.spec.node_allocatable_update_period_seconds
        if error.error_code == RESOURCE_EXHAUSTED and has_changing_limit:
            self._agent.refresh_limit(driver)
            raise NodeIsFullError(f"{message}: {error.message}")
        raise NotReadyYetError(f"{message}: {error.message}")

    def _stage(self, publish: PublishRequest, record: VolumeRecord, driver: Driver, attachment: dict[str, str]) -> None:
        call = csi.NodeStageVolumeRequest(
            volume_id=publish.handle,
            publish_context=attachment,
            staging_target_path=str(publish.staging),
            volume_capability=request.capability(publish, driver),
            secrets=request.secrets(publish, "nodeStageSecretRef"),
            volume_context=request.context(publish, None),
        )
        before, record.staged = record.staged, "begun"
        record.staging, record.block = str(publish.staging), publish.use.is_block
        record.targets.setdefault(publish.use.pod.uid, Target(str(publish.target)))
        self._records.save(record)
        publish.staging.mkdir(parents=True, exist_ok=True, mode=0o750)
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
        target = record.targets.setdefault(publish.use.pod.uid, Target(str(publish.target)))
        before, target.published = target.published, target.published or "begun"
        self._records.save(record)
        publish.target.parent.mkdir(parents=True, exist_ok=True, mode=0o750)
        if before == "begun":
            # An empty directory is left by a failed call or a reboot. The Secrets Store driver would take a recent
            # one for an up-to-date volume, and report success without mounting anything.
            with suppress(OSError):
                publish.target.rmdir()
        try:
            driver.call("NodePublishVolume", call)
        except DriverError as error:
            if error.is_final and not before:
                self.teardown.remove_target(record, publish.use.pod.uid)
                target.published = ""
                self._forget_if_unused(record, publish.use.pod.uid)
            raise
        target.published = "done"
        self._records.save(record)

    def _forget_if_unused(self, record: VolumeRecord, uid: str) -> None:
        """Update the record after a final error. If nothing was attached or staged, there is nothing to undo."""
        if record.staged or record.attached:
            self._records.save(record)
        else:
            self.teardown.drop_pod(record, uid)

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
        publish = self._request(use)
        csi_driver = use.surroundings.csi_drivers.get(publish.driver)
        with self._records.turn(publish.driver, publish.handle):
            record = self._records.get(publish.driver, publish.handle)
            if record is None or use.pod.uid not in record.targets:
                return
            if csi_driver is not None and csi_driver.spec.requires_republish:
                attachment = request.publish_context(publish, self._agent.node)
                self._publish(publish, record, self._drivers.get(publish.driver), csi_driver, attachment)
            self._expander.catch_up(publish, record)
            self._expander.expand(publish, record)

    def measure(self, use: VolumeUse, place: Path) -> VolumeUsage | None:
        publish = self._request(use)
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
        self.teardown.unpublish(pod_uid)

    def pods(self) -> set[str]:
        return self._records.pods()


def _has_lost_mount(target: Target) -> bool:
    """Whether a volume was unmounted without a new boot ID, as by a soft reboot or by restarting a lab's host."""
    return target.ready and target.is_mount and not mounts.is_mount(Path(target.path))

"""Expands a mounted volume on its node, when the driver's resizer hands the claim over.

    NodeResizePending ─► NodeResizeInProgress ─► (done) or NodeResizeInfeasible

A final error of the driver becomes the claim's condition NodeResizeError. The call is retried unless the expansion is
infeasible: the driver rejects the size, or the user has requested another size since. The resizer leaves a claim alone
while its node works on it, so only that state lets it start again with a smaller size. Source: the kubelet's node
expander.
"""

from __future__ import annotations

from typing import Any, Final

from grpc import StatusCode

from steersman import quantity
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.kubelet.sources import ConfigError
from steersman_node.volumes.csi import csi_pb2 as csi
from steersman_node.volumes.csi import request
from steersman_node.volumes.csi.access import AgentAccess
from steersman_node.volumes.csi.driver import Capability, Driver, DriverError, Drivers
from steersman_node.volumes.csi.records import Records, VolumeRecord
from steersman_node.volumes.csi.request import PublishRequest
from steersman_node.volumes.plugin import VolumeUse

NOT_REQUIRED: Final = "volume.kubernetes.io/node-expansion-not-required"  # the resizer's annotation of a claim
INFEASIBLE: Final = (StatusCode.INVALID_ARGUMENT, StatusCode.OUT_OF_RANGE, StatusCode.NOT_FOUND)
IN_USE: Final = StatusCode.FAILED_PRECONDITION  # the driver cannot expand the volume while it is published


class Expander:
    """Calls NodeExpandVolume when it is due. Hold the volume's lock."""

    def __init__(self, drivers: Drivers, records: Records, agent: AgentAccess) -> None:
        self._drivers = drivers
        self._records = records
        self._agent = agent

    def note_size(self, publish: PublishRequest, record: VolumeRecord) -> None:
        """Assume that a volume has its claim's capacity when this node first uses it."""
        if not record.size and (claim := _claim_of(publish.use)):
            record.size = _capacity(claim)

    def expand(self, publish: PublishRequest, record: VolumeRecord) -> None:
        """Expand a published volume if the resizer asks for it. Raises ConfigError or OSError if it should be retried."""
        claim = _claim_of(publish.use)
        if claim is None or not (size := _due_size(publish.use, claim)):
            return
        if publish.use.read_only:
            message = f"Pod {publish.use.pod.name} mounts the volume read-only: to expand it, use a pod that may write"
            self._agent.warn(claim, "FileSystemResizeFailed", message)
        else:
            self._expand_claim(publish, record, claim, size)

    def catch_up(self, publish: PublishRequest, record: VolumeRecord) -> None:
        """Expand a shared volume here too, after another node has completed its claim. Raises ConfigError, OSError."""
        self.note_size(publish, record)
        claim = _claim_of(publish.use)
        if claim is None or publish.use.read_only or not _expands_on_every_node(claim):
            return
        if record.size < _capacity(claim):
            self._call(self._drivers.get(publish.driver), publish, record, _capacity(claim))

    def _expand_claim(
        self, publish: PublishRequest, record: VolumeRecord, claim: PersistentVolumeClaim, size: str
    ) -> None:
        driver = self._drivers.get(publish.driver)
        self._agent.expanding(claim, size)
        try:
            self._call(driver, publish, record, quantity.units(size))
        except ConfigError as error:
            if isinstance(error, DriverError) and not error.is_final:
                raise
            code = error.code if isinstance(error, DriverError) else None
            requested = claim.spec.resources.requests.get("storage", size)
            infeasible = code in INFEASIBLE or quantity.units(requested) != quantity.units(size)
            self._agent.expansion_failed(claim, size, str(error), infeasible=infeasible)
            if not infeasible and code != IN_USE:
                raise
        else:
            self._agent.expanded(claim, size)

    def _call(self, driver: Driver, publish: PublishRequest, record: VolumeRecord, size: int) -> None:
        if driver.can(Capability.EXPAND_VOLUME):
            call = csi.NodeExpandVolumeRequest(
                volume_id=publish.handle,
                volume_path=str(publish.target),
                capacity_range=csi.CapacityRange(required_bytes=size),
                staging_target_path=record.staging,
                volume_capability=request.capability(publish, driver),
                secrets=request.secrets(publish, "nodeExpandSecretRef"),
            )
            driver.call("NodeExpandVolume", call)
        record.size = size
        self._records.save(record)


def _claim_of(use: VolumeUse) -> PersistentVolumeClaim | None:
    if use.volume is None:
        return None
    claim_ref: dict[str, Any] = use.volume.spec.get("claimRef") or {}
    return use.surroundings.claims.get(f"{claim_ref.get('namespace')}/{claim_ref.get('name')}")


def _due_size(use: VolumeUse, claim: PersistentVolumeClaim) -> str:
    """Return the size to which the resizer asks this node to expand a volume, or ""."""
    status = claim.status
    if use.volume is None or not status.grows_on_node:
        return ""
    if "storage" in status.allocated_resource_statuses and "storage" in status.allocated_resources:
        return str(status.allocated_resources["storage"])
    # Older resizers give the size only in the PersistentVolume, which may arrive after the claim.
    size = str(use.volume.spec.get("capacity", {}).get("storage", "0"))
    return size if quantity.units(size) > _capacity(claim) else ""


def _capacity(claim: PersistentVolumeClaim) -> int:
    return quantity.units(claim.status.capacity.get("storage", "0"))


def _expands_on_every_node(claim: PersistentVolumeClaim) -> bool:
    return "ReadWriteMany" in claim.spec.access_modes and NOT_REQUIRED not in claim.metadata.annotations

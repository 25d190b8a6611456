"""The trash for volumes: the kind TrashedVolume, and the rules that the control plane, the nodes and `steer` share.

A TrashedVolume takes the place of a deleted PersistentVolume and has its name. The data does not move. The object's
finalizer is the permission to erase the data, so one conditional write decides between a restore and an erasure:

    Trashed      has the finalizer
    Erasing      has the finalizer and is being deleted: its node erases the data
    Restoring    has no finalizer: the PersistentVolume is being recreated, and nothing erases the data
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar, Final

from msgspec import field

from steersman import quantity
from steersman.types import Namespace, Node
from steersman.types.meta import KubeObject, ObjectMeta, View
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman_common.cluster import versions
from steersman_common.text.durations import human_duration, parse_duration
from steersman_common.text.shell import shell_command
from steersman_common.volumes.data import State, volume_state
from steersman_common.volumes.local import (
    DISK_FULL,
    DISK_UNAVAILABLE,
    FINALIZER,
    LOW_ON_SPACE,
    PROBLEM,
    PROBLEM_REASON,
    PROVISIONED_BY,
    is_local,
    node_of,
)

if TYPE_CHECKING:
    from steersman.client import AsyncClient

GROUP: Final = "storage.steersman.io"
PERIOD: Final = "steersman.io/trash-period"  # annotation of a PersistentVolume, a StorageClass or SETTINGS_NAMESPACE
SETTINGS_NAMESPACE: Final = "kube-system"
RESTORE_ADVICE: Final = "To get it in a second claim, run"
# Part of the event of a pod whose volume cannot be reserved yet, by which `steer why` recognizes it.
IN_THE_WAY: Final = "but the trash holds that disk space"
DEFAULT_PERIOD: Final = "72h"
# Annotation of a PersistentVolume: the UID of its claim's namespace.
NAMESPACE_UID: Final = "steersman.io/namespace-uid"
RESTORED_FROM: Final = "steersman.io/restored-from"  # annotation of a PersistentVolume: the UIDs of its predecessors
# Annotation of a PersistentVolume: its class's period, because the volume may outlive the class.
CLASS_PERIOD: Final = "steersman.io/class-trash-period"
AGE: Final = "steersman.io/trash-age"  # annotation of a TrashedVolume: for how many seconds leaders have seen it
GONE_HINT: Final = "It may have expired, or been erased by a user or to free disk space; see `steer volume list`"

TRASHED, ERASING, RESTORING = "Trashed", "Erasing", "Restoring"


class TrashedVolumeSpec(View, frozen=True):
    """The fields are described in the kind's schema."""

    namespace: str = ""
    namespace_uid: str = field(default="", name="namespaceUID")
    volume_uid: str = field(default="", name="volumeUID")
    node: str = ""
    expiration_time: str = ""
    volume: dict[str, Any] = field(default_factory=dict)


class TrashedVolume(KubeObject, frozen=True):
    """The data of a deleted local or shared volume."""

    API_VERSION: ClassVar[str] = f"{GROUP}/v1"
    KIND: ClassVar[str] = "TrashedVolume"
    PLURAL: ClassVar[str] = "trashedvolumes"
    NAMESPACED: ClassVar[bool] = False

    spec: TrashedVolumeSpec = field(default_factory=TrashedVolumeSpec)

    @property
    def state(self) -> str:
        if FINALIZER not in self.metadata.finalizers:
            return RESTORING
        return ERASING if self.deleting else TRASHED

    @property
    def volume(self) -> PersistentVolume:
        return PersistentVolume.from_dict(self.spec.volume)

    @property
    def is_shared(self) -> bool:
        return "hostPath" in self.spec.volume["spec"]

    @property
    def path(self) -> str:
        return str(self.spec.volume["spec"]["hostPath" if self.is_shared else "local"]["path"])

    @property
    def claim(self) -> str:
        """The deleted claim as "namespace/name"; "" if the volume had none."""
        reference = self.volume.spec.claim_ref
        return f"{reference.namespace}/{reference.name}" if reference is not None else ""

    @property
    def deletion_order(self) -> tuple[int, str, int]:
        """A key that sorts by the time of deletion. Only records without the volume's last revision need a clock."""
        revision = str(self.spec.volume.get("metadata", {}).get("resourceVersion", ""))
        return int(revision) if revision.isdecimal() else 0, self.metadata.creation_timestamp, self.metadata.revision

    @property
    def volume_uids(self) -> list[str]:
        """The UIDs of the PersistentVolumes that have had this data, oldest first."""
        return [*self.volume.metadata.annotations.get(RESTORED_FROM, "").split(), self.spec.volume_uid]


def period_of(volume: PersistentVolume, storage_class: KubeObject | None, settings: KubeObject | None) -> float:
    """How many seconds a volume stays in the trash; 0 if it does not go there. `settings` is SETTINGS_NAMESPACE."""
    if not is_local(volume) or volume.spec.persistent_volume_reclaim_policy != "Delete":
        return 0.0
    return _configured_period(volume, storage_class, settings)


def has_provisioner(volume: PersistentVolume) -> bool:
    """Whether a provisioner or a driver acts on the volume's reclaim policy. Nothing erases a hand-made volume."""
    return volume.spec.csi is not None or PROVISIONED_BY in volume.metadata.annotations


def keeps_data(volume: PersistentVolume) -> bool:
    """Whether a volume's data stays where it is when its claim is deleted."""
    return volume.spec.persistent_volume_reclaim_policy != "Delete" or not has_provisioner(volume)


def fate_of(volume: PersistentVolume, period_s: float, node: Node | None) -> str:
    """Say what happens to a claim's data when the claim is deleted. Promise only what the volume's node has confirmed.

    `node` is the Node that `node_of(volume)` names, or None if there is none in the cluster.
    """
    is_retained = keeps_data(volume)
    if not (is_retained or period_s):
        return "its data is erased"
    state, period = volume_state(volume.to_dict()), human_duration(period_s)
    if obstacle := _obstacle(volume, node):
        if is_retained:
            return f"the volume {volume.name} is released, but its data is out of reach: {obstacle}"
        return f"its data is lost unless its disk is back within {period}: {obstacle}. Keep your backups of this claim"
    if state == State.LOST:
        return "nothing is kept, because its data is already missing. Keep your backups of this claim"
    if is_retained:
        return f"its data stays in the released volume {volume.name}"
    if _is_low_on_space(volume, node):
        return (
            "its disk is nearly full, so its data may be erased at once if running pods need the space. "
            f"Otherwise the trash keeps it for {period}"
        )
    if state == State.EMPTY:
        return (
            f"there may be nothing to restore: no node has reported any data. The trash keeps the volume for {period}"
        )
    return f"its data goes to the trash for up to {period}"


def is_restorable(volume: PersistentVolume, node: Node | None) -> bool:
    """Whether a node that can be reached has reported a volume's data."""
    return not _obstacle(volume, node) and volume_state(volume.to_dict()) not in (State.LOST, State.EMPTY)


def _obstacle(volume: PersistentVolume, node: Node | None) -> str:
    """Return why nobody can tell whether a volume's data exists, or "". A shared volume depends on no single node."""
    if is_local(volume) and volume.spec.local is not None and (name := node_of(volume)):
        if node is None:
            return f"its node {name} has left the cluster"
        if not node.ready:
            return f"its node {name} is not Ready"
    if volume.metadata.annotations.get(PROBLEM_REASON) == DISK_UNAVAILABLE:
        return "the disk is not mounted, or cannot be read"
    return ""


def _is_low_on_space(volume: PersistentVolume, node: Node | None) -> bool:
    annotations = volume.metadata.annotations
    if annotations.get(PROBLEM_REASON) == LOW_ON_SPACE or annotations.get(PROBLEM) == DISK_FULL:
        return True
    # The condition changes sooner than the volume's report.
    pressure = node.condition("DiskPressure") if node is not None and volume.spec.local is not None else None
    return pressure is not None and pressure.status == "True"


def restore_advice(volume: str, claim: str, namespace: str | None) -> str:
    """Say how to get a trashed volume's data while its claim's name is taken."""
    return f"{RESTORE_ADVICE} `{restore_command(volume, claim, namespace)}`"


def restore_command(volume: str, claim: str, namespace: str | None) -> str:
    return shell_command("steer volume restore {} --claim {}-{}", volume, claim, volume[-6:], namespace=namespace)


async def read_settings(client: AsyncClient) -> KubeObject:
    """Return the cluster's own trash period, as the `settings` of `period_of`. Raises ApiError."""
    period = (await client.get(Namespace, SETTINGS_NAMESPACE)).metadata.annotations.get(PERIOD)
    # Serves 0.9.0: it has no trash without the annotation, and `steer` must not promise one.
    if period is None and versions.parse((await client.cluster_status()).version) <= (0, 9, 0):
        period = "0"
    return KubeObject(metadata=ObjectMeta(annotations={PERIOD: period or DEFAULT_PERIOD}))


async def period_of_replaced(client: AsyncClient, volume: PersistentVolume) -> float:
    """How many seconds the trash keeps data that a restore replaces. Raises ApiError."""
    classes = {storage_class.name: storage_class for storage_class in await client.list(StorageClass)}
    settings = await client.get(Namespace, SETTINGS_NAMESPACE)
    return _configured_period(volume, classes.get(volume.spec.storage_class_name), settings)


def _configured_period(
    volume: PersistentVolume, storage_class: KubeObject | None, settings: KubeObject | None
) -> float:
    class_setting = (storage_class, PERIOD) if storage_class is not None else (volume, CLASS_PERIOD)
    for source, key in ((volume, PERIOD), class_setting, (settings, PERIOD)):
        if source is not None and key in source.metadata.annotations:
            try:
                return parse_duration(source.metadata.annotations[key])
            except ValueError:  # an earlier release stored the invalid value, and a typo must not erase data
                break
    return parse_duration(DEFAULT_PERIOD)


def restore_problem(trashed: TrashedVolume | None, claim: PersistentVolumeClaim, namespace_uid: str) -> str:
    """Return why a claim cannot restore a trashed volume, or "". The text reveals nothing about other namespaces."""
    name, requested = claim.spec.volume_name, claim.spec
    if trashed is None or not namespace_uid or trashed.spec.namespace_uid != namespace_uid:
        return f"volume {name} does not exist, and is not in the trash of this namespace. {GONE_HINT}"
    if trashed.deleting:
        return f"volume {name} is being erased from the trash"
    spec = trashed.volume.spec
    capacity = str(spec.capacity["storage"])
    if (
        (requested.storage_class_name, requested.volume_mode) != (spec.storage_class_name, spec.volume_mode)
        or not set(requested.access_modes) <= set(spec.access_modes)
        # A smaller request would evade the namespace's quota.
        or quantity.units(str(requested.resources.requests["storage"])) < quantity.units(capacity)
    ):
        return (
            f'volume {name} is in the trash, but needs a claim with the class "{spec.storage_class_name}", volumeMode '
            f"{spec.volume_mode}, access mode {' or '.join(spec.access_modes)} and at least {capacity}"
        )
    return ""

"""Matches claims to volumes and nodes. These pure functions are shared by the scheduler, which chooses the node, and
the binder, which chooses the volume.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Final

from control.scheduler.pod import PodInfo
from steersman import quantity
from steersman.selectors import from_label_selector
from steersman.types.storage import (
    CSIDriver,
    CSINode,
    CSIStorageCapacity,
    PersistentVolume,
    PersistentVolumeClaim,
    StorageClass,
    VolumeAttachment,
)
from steersman_common.localvolumes import PROVISIONER

WAIT: Final = "WaitForFirstConsumer"
NO_PROVISIONER: Final = "kubernetes.io/no-provisioner"  # its volumes are made by hand
SHARED_MODES: Final = frozenset(("ReadWriteMany", "ReadOnlyMany"))


@dataclass(frozen=True, slots=True)
class VolumeLookup:
    """Where claims (by namespace and name), volumes and classes are found."""

    claim: Callable[[str, str], PersistentVolumeClaim | None] = lambda _namespace, _name: None
    volume: Callable[[str], PersistentVolume | None] = lambda _name: None
    volumes: Callable[[], Iterable[PersistentVolume]] = tuple
    storage_class: Callable[[str], StorageClass | None] = lambda _name: None
    driver: Callable[[str], CSIDriver | None] = lambda _name: None
    csi_nodes: Callable[[], Iterable[CSINode]] = tuple
    capacities: Callable[[], Iterable[CSIStorageCapacity]] = tuple
    attachments: Callable[[], Iterable[VolumeAttachment]] = tuple

    def waits(self, claim: PersistentVolumeClaim) -> bool:
        """Whether a claim gets its volume only when its pod has got a node."""
        found = self.storage_class(claim.spec.storage_class_name) if claim.spec.storage_class_name else None
        return found is not None and waits(claim, found)

    def volume_of(self, claim: PersistentVolumeClaim) -> PersistentVolume | None:
        """The volume that a claim has; None: it has none yet, or lost it."""
        volume = self.volume(claim.spec.volume_name) if claim.spec.volume_name else None
        held = volume.spec.claim_ref if volume is not None else None
        return volume if held is not None and held.uid == claim.uid else None

    def unbound(self, pod: PodInfo) -> Iterator[PersistentVolumeClaim]:
        """The pod's claims that have no volume yet."""
        for one in pod.claims:
            claim = self.claim(pod.namespace, one.name)
            if claim is not None and self.volume_of(claim) is None:
                yield claim


def waits(claim: PersistentVolumeClaim, storage_class: StorageClass) -> bool:
    """Whether a claim of this class gets its volume only when its pod has got a node."""
    return storage_class.volume_binding_mode == WAIT and not is_copied_here(claim, storage_class)


def is_copied_here(claim: PersistentVolumeClaim, storage_class: StorageClass) -> bool:
    """Whether a claim begins with data that a node copies: it gets its volume at once, where the original is."""
    return claim.spec.data_source is not None and storage_class.provisioner == PROVISIONER


def is_exclusive(claim: PersistentVolumeClaim | None) -> bool:
    """Whether only one node at a time may use a claim's volume; one that is not known counts as such."""
    return claim is None or SHARED_MODES.isdisjoint(claim.spec.access_modes)


def unfit(volume: PersistentVolume, claim: PersistentVolumeClaim) -> str | None:
    """Why a volume is not for a claim; None: it is."""
    spec, wanted = volume.spec, claim.spec
    if volume.deleting:
        return "it is being deleted"
    if spec.storage_class_name != wanted.storage_class_name:
        return f"its storage class is {spec.storage_class_name!r}, not {wanted.storage_class_name!r}"
    if spec.volume_mode != wanted.volume_mode:
        return f"its volumeMode is {spec.volume_mode}, not {wanted.volume_mode}"
    if spec.volume_attributes_class_name != wanted.volume_attributes_class_name:
        return (
            f"its VolumeAttributesClass is {spec.volume_attributes_class_name!r}, not "
            f"{wanted.volume_attributes_class_name!r}"
        )
    missing = set(wanted.access_modes) - set(spec.access_modes)
    if missing:
        return f"it lacks the access mode {', '.join(sorted(missing))}"
    if size(volume) < requested_size(claim):
        return (
            f"its capacity is {spec.capacity.get('storage', '0')}, less than {wanted.resources.requests.get('storage')}"
        )
    if wanted.selector is not None and not from_label_selector(wanted.selector).matches(volume.metadata.labels):
        return "its labels do not match the claim's selector"
    return None


def size(volume: PersistentVolume) -> Any:
    """What a volume holds."""
    return quantity.parse(str(volume.spec.capacity.get("storage", "0")))


def requested_size(claim: PersistentVolumeClaim) -> Any:
    """What a claim asks for."""
    return quantity.parse(str(claim.spec.resources.requests.get("storage", "0")))

"""Matches claims to volumes and nodes.

These pure functions are shared by the scheduler, which chooses the node, and the PersistentVolume controller, which
chooses the volume.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Final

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
from steersman_common.volumes.classes import OLD_CLASS
from steersman_common.volumes.local import PROVISIONER
from steersman_control.scheduler.pod import PodInfo

WAIT: Final = "WaitForFirstConsumer"
SHARED_MODES: Final = frozenset(("ReadWriteMany", "ReadOnlyMany"))


@dataclass(frozen=True, slots=True)
class VolumeLookup:
    """Functions that look up storage objects. Claims are looked up by namespace and name."""

    claim: Callable[[str, str], PersistentVolumeClaim | None] = lambda _namespace, _name: None
    volume: Callable[[str], PersistentVolume | None] = lambda _name: None
    volumes: Callable[[], Iterable[PersistentVolume]] = tuple
    storage_class: Callable[[str], StorageClass | None] = lambda _name: None
    driver: Callable[[str], CSIDriver | None] = lambda _name: None
    csi_nodes: Callable[[], Iterable[CSINode]] = tuple
    capacities: Callable[[], Iterable[CSIStorageCapacity]] = tuple
    attachments: Callable[[], Iterable[VolumeAttachment]] = tuple

    def waits(self, claim: PersistentVolumeClaim) -> bool:
        """Return whether a claim's binding waits for its first consumer. A claim that names its volume does not."""
        storage_class = self.storage_class(class_of(claim))
        return storage_class is not None and not claim.spec.volume_name and waits(claim, storage_class)

    def volume_of(self, claim: PersistentVolumeClaim) -> PersistentVolume | None:
        """Return a claim's bound volume, or None if it is unbound or its volume is lost."""
        volume = self.volume(claim.spec.volume_name) if claim.spec.volume_name else None
        claim_ref = volume.spec.claim_ref if volume is not None else None
        return volume if claim_ref is not None and claim_ref.uid == claim.uid else None

    def unbound(self, pod: PodInfo) -> Iterator[PersistentVolumeClaim]:
        """The pod's claims that have no volume yet."""
        for pod_claim in pod.claims:
            claim = self.claim(pod.namespace, pod_claim.name)
            if claim is not None and self.volume_of(claim) is None:
                yield claim


def class_of(obj: PersistentVolume | PersistentVolumeClaim) -> str:
    """Return the name of a volume's or claim's StorageClass, or ""."""
    return obj.metadata.annotations.get(OLD_CLASS, obj.spec.storage_class_name)


def waits(claim: PersistentVolumeClaim, storage_class: StorageClass) -> bool:
    """Return whether a claim of this class waits for its first consumer before binding."""
    return storage_class.volume_binding_mode == WAIT and not is_local_clone(claim, storage_class)


def is_local_clone(claim: PersistentVolumeClaim, storage_class: StorageClass) -> bool:
    """Return whether the built-in provisioner clones a claim. A clone is provisioned at once, on its source's node."""
    return claim.spec.data_source is not None and storage_class.provisioner == PROVISIONER


def is_exclusive(claim: PersistentVolumeClaim | None) -> bool:
    """Return whether only one node at a time may use a claim. An unknown claim is assumed to be exclusive."""
    return claim is None or SHARED_MODES.isdisjoint(claim.spec.access_modes)


def requires_attaching(driver: CSIDriver | None) -> bool:
    """Whether a driver's volumes are attached. Without a CSIDriver object, they are."""
    return driver is None or driver.spec.attach_required


def unfit(volume: PersistentVolume, claim: PersistentVolumeClaim) -> str | None:
    """Return why a volume does not satisfy a claim, or None if it does."""
    if problem := other_class(volume, claim) or incompatible(volume, claim):
        return problem
    selector = claim.spec.selector
    if selector is not None and not from_label_selector(selector).matches(volume.metadata.labels):
        return "its labels do not match the claim's selector"
    return None


def other_class(volume: PersistentVolume, claim: PersistentVolumeClaim) -> str | None:
    """Describe the difference between a volume's and a claim's class, or return None."""
    if class_of(volume) == class_of(claim):
        return None
    return f"its storage class is {class_of(volume)!r}, not {class_of(claim)!r}"


def incompatible(volume: PersistentVolume, claim: PersistentVolumeClaim) -> str | None:
    """Return why a claim could not use a volume even if it were reserved for the claim, or None."""
    spec, request = volume.spec, claim.spec
    if volume.deleting:
        return "it is being deleted"
    if spec.volume_mode != request.volume_mode:
        return f"its volumeMode is {spec.volume_mode}, not {request.volume_mode}"
    if spec.volume_attributes_class_name != request.volume_attributes_class_name:
        return (
            f"its VolumeAttributesClass is {spec.volume_attributes_class_name!r}, not "
            f"{request.volume_attributes_class_name!r}"
        )
    missing = set(request.access_modes) - set(spec.access_modes)
    if missing:
        return f"it lacks the access mode {', '.join(sorted(missing))}"
    if size(volume) < requested_size(claim):
        return f"its capacity is {spec.capacity.get('storage', '0')}, less than {request.resources.requests.get('storage')}"
    return None


def size(volume: PersistentVolume) -> Any:
    """Return a volume's capacity in bytes."""
    return quantity.parse(str(volume.spec.capacity.get("storage", "0")))


def requested_size(claim: PersistentVolumeClaim) -> Any:
    """Return a claim's requested storage in bytes."""
    return quantity.parse(str(claim.spec.resources.requests.get("storage", "0")))

"""Builds the PersistentVolumes of the provisioner `steersman.io/local`. Pure.

Provisioning, clones, restores, moves and migrations all call `build_volume`, so a class means the same to each of them.

`settings_for` takes the settings from the claim's class. A copy that stays in the class of its original also keeps what
protected that volume: the policy Retain, its trash period, and the lack of a size limit. If that class cannot provide
the volume any more, the copy is built like the original, so that a backup can always be restored. A claim of any other
class gets what its class says, or is refused.

A move keeps all settings of the volume, because the copies of its data are found by their path.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from typing import Any, Final

from steersman import quantity
from steersman.document import Document, annotations_of
from steersman.types import Node
from steersman_common.volumes import failover, local
from steersman_common.volumes.classes import class_name
from steersman_common.volumes.trash import CLASS_PERIOD, PERIOD
from steersman_common.wellknown import HOSTNAME

UNSET: Final = ""  # a setting for which the volume gets no annotation, so that the default applies
NO_TRASH: Final = "0"  # a trash period: the data is erased at once
SINGLE_NODE_MODES: Final = frozenset(("ReadWriteOnce", "ReadWriteOncePod"))
HEADROOM: Final = 1.25  # a volume for existing data is at least this much larger than the data
CLONE_ADVICE: Final = (
    "To repair it, stop its pods, clone the claim into a new claim of its class (dataSource), and use the new claim"
)
# Annotations that describe the data on one node, and do not apply after a move.
NODE_STATE: Final = (
    local.IN_PLACE,
    local.COPY_OF,
    local.LAYOUT,
    local.ACTUAL_CAPACITY,
    local.PROBLEM,
    local.PROBLEM_MESSAGE,
    local.PROBLEM_REASON,
    local.MOVING_TO,
    local.COPIED_TO,
    local.MOVED_FROM,
    local.UNPROTECTED,
    local.LOSS_ACCEPTED,
    local.OTHER_COPY,
    local.LEFT_ON,
    failover.EPOCH,
    failover.PROBLEM,
    failover.PROMOTE,
)


class UnsuitableClassError(ValueError):
    """A claim's class cannot provide its volume. The message says why."""


@dataclass(frozen=True, slots=True)
class Settings:
    """What a class decides about a volume.

    Attributes:
        parent: the directory that contains the volume.
        size_mode: how the capacity is enforced, such as "watched" or "reserved". It is the class's parameter `size`.
        class_period: the class's trash period. The volume records it, because it may outlive the class.
        own_period: the trash period that was set on the volume itself. It overrides the class's, and follows the data.
        is_unlimited: the claim wants no limit. Only a directory can do without one.
    """

    parent: str = local.DEFAULT_PARENT
    is_shared: bool = False
    size_mode: str = UNSET
    reclaim_policy: str = "Delete"
    mount_options: tuple[str, ...] = ()
    class_period: str = UNSET
    own_period: str = UNSET
    is_replicated: bool = False
    is_unlimited: bool = False

    @property
    def has_nominal_size(self) -> bool:
        return self.is_unlimited and not self.is_replicated and self.size_mode != local.RESERVED

    @property
    def has_size_limit(self) -> bool:
        return not self.is_shared and self.effective_size_mode != local.WATCHED

    @property
    def effective_size_mode(self) -> str:
        """A replicated volume is always a disk image, so it cannot be merely watched."""
        if self.has_nominal_size:
            return local.WATCHED
        return UNSET if self.is_replicated and self.size_mode == local.WATCHED else self.size_mode

    @property
    def size_annotations(self) -> dict[str, str]:
        """The annotations that tell a node how to treat the volume's size. Some values may be UNSET."""
        return {local.SIZE: self.effective_size_mode, local.UNLIMITED: "true" if self.has_nominal_size else UNSET}


def needs_image(settings: Settings, claim_or_volume: Mapping[str, Any]) -> bool:
    """Whether new data is stored in a disk image, which cannot take more than its size."""
    is_block = claim_or_volume["spec"].get("volumeMode") == "Block"
    return not settings.is_shared and (is_block or settings.is_replicated or settings.size_mode == local.RESERVED)


def settings_of_class(storage_class: Mapping[str, Any]) -> Settings:
    parameters = storage_class.get("parameters") or {}
    return Settings(
        is_replicated=failover.is_replicated_class(storage_class),
        parent=parameters.get("path", local.DEFAULT_PARENT),
        is_shared=parameters.get("shared") == "true",
        size_mode=parameters.get("size", UNSET),
        reclaim_policy=storage_class.get("reclaimPolicy") or "Delete",
        mount_options=tuple(storage_class.get("mountOptions") or ()),
        class_period=annotations_of(storage_class).get(PERIOD, UNSET),
    )


def settings_of_volume(volume: Mapping[str, Any]) -> Settings:
    spec, annotations = volume["spec"], annotations_of(volume)
    return Settings(
        parent=str(path_of(volume).parent),
        is_shared="hostPath" in spec,
        size_mode=annotations.get(local.SIZE, UNSET),
        reclaim_policy=spec.get("persistentVolumeReclaimPolicy") or "Retain",
        mount_options=tuple(spec.get("mountOptions") or ()),
        class_period=annotations.get(CLASS_PERIOD, UNSET),
        own_period=annotations.get(PERIOD, UNSET),
        is_replicated=annotations.get(failover.REPLICATED) == "true",
        is_unlimited=annotations.get(local.UNLIMITED) == "true",
    )


def wants_directory(volume: Mapping[str, Any]) -> bool:
    """Whether a local volume's settings ask for a plain directory. Its data may still be in a disk image."""
    settings = settings_of_volume(volume)
    return not settings.is_shared and not needs_image(settings, volume)


def is_convertible(volume: Mapping[str, Any]) -> bool:
    """Whether a volume was last reported as an ext4 image that a move would turn into a directory."""
    return annotations_of(volume).get(local.LAYOUT) == local.IMAGE and wants_directory(volume)


def path_of(volume: Mapping[str, Any]) -> PurePosixPath:
    return PurePosixPath((volume["spec"].get("local") or volume["spec"]["hostPath"])["path"])


def class_problem(claim: Mapping[str, Any], storage_class: Mapping[str, Any] | None) -> str:
    """Return why a class cannot provide a claim's volume, or ""."""
    spec = claim["spec"]
    if storage_class is None:
        return "the class does not exist"
    if storage_class["provisioner"] != local.PROVISIONER:
        return f"its provisioner is {storage_class['provisioner']}, and not {local.PROVISIONER}"
    settings = settings_of_class(storage_class)
    if settings.is_replicated and settings.is_shared:
        return "a class cannot have both of the parameters shared and replicated"
    if settings.is_replicated and spec.get("volumeMode") == "Block":
        return "replicated volumes do not support volumeMode Block: use volumeMode Filesystem, or the class local"
    if settings.is_shared:
        return "shared volumes do not support volumeMode Block" if spec.get("volumeMode") == "Block" else ""
    if not SINGLE_NODE_MODES.issuperset(spec["accessModes"]):
        return "local volumes only support the access modes ReadWriteOnce and ReadWriteOncePod"
    return ""


def settings_for(
    claim: Mapping[str, Any], storage_class: Mapping[str, Any] | None, saved: Mapping[str, Any] | None = None
) -> Settings:
    """Return the settings of a claim's volume. `saved` is the volume whose backup it gets. Raises UnsuitableClassError."""
    problem = class_problem(claim, storage_class)
    of_class = None if storage_class is None or problem else settings_of_class(storage_class)
    if saved is not None and (class_name(claim) in ("", class_name(saved)) or local.IN_PLACE in annotations_of(saved)):
        original = _settings_of_original(saved, claim)
        settings = original if of_class is None else inheriting(of_class, original)
    elif of_class is None:
        raise UnsuitableClassError(problem)
    else:
        settings = of_class
    if annotations_of(claim).get(local.UNLIMITED) == "true" and claim["spec"].get("volumeMode") != "Block":
        settings = replace(settings, is_unlimited=True)
    if _is_ephemeral(claim):
        return replace(settings, own_period=NO_TRASH)  # it would push real data out of the trash
    return settings


def _settings_of_original(saved: Mapping[str, Any], claim: Mapping[str, Any]) -> Settings:
    """Return the settings of a saved volume. NO_TRASH was meant for its own claim, and does not pass to another."""
    settings = settings_of_volume(saved)
    if local.IN_PLACE in annotations_of(saved):  # its parent is the user's directory
        return replace(settings, parent=local.DEFAULT_PARENT)
    saved_claim = (saved["spec"].get("claimRef") or {}).get("name")
    if settings.own_period == NO_TRASH and saved_claim != claim["metadata"]["name"]:
        return replace(settings, own_period=UNSET)
    return settings


def _is_ephemeral(claim: Mapping[str, Any]) -> bool:
    owners = claim["metadata"].get("ownerReferences") or ()
    return any(owner.get("controller") and owner.get("kind") == "Pod" for owner in owners)


def inheriting(of_class: Settings, original: Settings) -> Settings:
    """Return a class's settings for a volume that takes the place of another, and must protect its data as well.

    The original's size mode counts only if the class has none. The class's trash period is always the current one.
    """
    return replace(
        of_class,
        size_mode=of_class.size_mode or original.size_mode,
        reclaim_policy=of_class.reclaim_policy if original.reclaim_policy == "Delete" else "Retain",
        own_period=original.own_period,
        is_unlimited=original.is_unlimited,
    )


def request_of(claim: Mapping[str, Any], capacity: str = "") -> Document:
    """Return the part of a volume's spec that its claim decides. By default, the capacity is the requested one."""
    spec, metadata = claim["spec"], claim["metadata"]
    reference = {key: metadata[key] for key in ("namespace", "name", "uid") if key in metadata}
    return {
        "accessModes": list(spec["accessModes"]),
        "capacity": {"storage": capacity or spec["resources"]["requests"]["storage"]},
        "claimRef": {"apiVersion": "v1", "kind": "PersistentVolumeClaim", **reference},
        "storageClassName": class_name(claim),
        "volumeMode": spec.get("volumeMode", "Filesystem"),
    }


def build_volume(name: str, request: Document, settings: Settings, node: Node, directory: str = "") -> Document:
    """Build a PersistentVolume. By default, its directory has its name. A shared volume's `node` creates and erases it."""
    path = str(PurePosixPath(settings.parent, directory or name))
    annotations = {
        local.PROVISIONED_BY: local.PROVISIONER,
        local.SELECTED_NODE: node.name,
        **settings.size_annotations,
        CLASS_PERIOD: settings.class_period,
        PERIOD: settings.own_period,
        failover.REPLICATED: "true" if settings.is_replicated else "",
    }
    spec = {**request, "persistentVolumeReclaimPolicy": settings.reclaim_policy}
    if settings.is_shared:
        spec["hostPath"] = {"path": path, "type": ""}
    else:
        spec["local"] = {"path": path}
        spec["nodeAffinity"] = affinity(node)
    if settings.mount_options:
        spec["mountOptions"] = list(settings.mount_options)
    metadata = {
        "name": name,
        "annotations": {key: value for key, value in annotations.items() if value},
        "finalizers": [local.FINALIZER],
    }
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}


def moved_volume(old: Document, node: Node) -> Document:
    """Build the PersistentVolume that replaces `old` on another node. It has no data there yet."""
    new = build_volume(old["metadata"]["name"], old["spec"], settings_of_volume(old), node, path_of(old).name)
    kept = {key: value for key, value in annotations_of(old).items() if key not in NODE_STATE}
    new["metadata"]["annotations"] = kept | new["metadata"]["annotations"]
    new["metadata"]["labels"] = old["metadata"].get("labels", {})
    return new


def affinity(node: Node) -> Document:
    expression = {"key": HOSTNAME, "operator": "In", "values": [node.metadata.labels.get(HOSTNAME, node.name)]}
    return {"required": {"nodeSelectorTerms": [{"matchExpressions": [expression]}]}}


def attainable_capacity(volume: Mapping[str, Any]) -> str:
    """Return a volume's capacity. After a failed expansion, that is the earlier one."""
    annotations = annotations_of(volume)
    if annotations.get(local.PROBLEM_REASON) == local.RESIZE_FAILED and local.ACTUAL_CAPACITY in annotations:
        return annotations[local.ACTUAL_CAPACITY]
    return str(volume["spec"]["capacity"]["storage"])


def restored_capacity(claim: Mapping[str, Any], saved: Mapping[str, Any]) -> str:
    """Return the capacity of a volume that gets a saved volume's data. An expansion that had failed is left for later."""
    requested, attained = str(claim["spec"]["resources"]["requests"]["storage"]), attainable_capacity(saved)
    if quantity.units(requested) == quantity.units(str(saved["spec"]["capacity"]["storage"])):
        return attained
    return max(attained, requested, key=quantity.units)


def enlarged_capacity(capacity: str, data_bytes: int) -> str:
    """Return the capacity that existing data needs, or "" if `capacity` is enough."""
    needed = int(data_bytes * HEADROOM)
    return f"{(needed >> 20) + 1}Mi" if needed > quantity.units(capacity) else ""


def mismatch(volume: Mapping[str, Any], storage_class: Mapping[str, Any] | None) -> str:
    """Return why a volume lacks the protection that its shared or replicated class promises, or ""."""
    annotations, name = annotations_of(volume), volume["metadata"]["name"]
    node = annotations.get(local.SELECTED_NODE, "its node")
    if "hostPath" in volume["spec"]:
        return shared_image_message(name, node) if annotations.get(local.LAYOUT) == local.IMAGE else ""
    is_built_in = storage_class is not None and storage_class["provisioner"] == local.PROVISIONER
    if storage_class is None or not is_built_in:
        return ""
    settings = settings_of_class(storage_class)
    if not (settings.is_shared or (settings.is_replicated and failover.REPLICATED not in annotations)):
        return ""
    kind = "shared" if settings.is_shared else "replicated"
    return (
        f"The class {storage_class['metadata']['name']} is {kind}, but the volume {name} is on the disk of {node}, and "
        f"would be lost with that node. {CLONE_ADVICE}"
    )


def shared_image_message(volume: str, node: str) -> str:
    """Explain a clone that an earlier version has stored as a disk image on shared storage."""
    return (
        f"The data of the shared volume {volume} is in a disk image, which only {node} can mount. {CLONE_ADVICE}. "
        "Files that pods on other nodes have written are not in the image: copy them from the volume's directory on "
        "such a node before you delete the claim"
    )

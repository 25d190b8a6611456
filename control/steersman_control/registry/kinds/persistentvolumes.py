"""The core group's storage: PersistentVolume and PersistentVolumeClaim.

New objects get a finalizer that protects them while in use. `steersman_control.controllers.storage.persistentvolumes` removes it.
Source: Kubernetes' core defaulting and validation.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from typing import Any, Final

from steersman import quantity
from steersman.document import Document
from steersman_common.volumes import classes
from steersman_common.wellknown import CLAIM_FINALIZER, VOLUME_FINALIZER
from steersman_control.registry import formats
from steersman_control.registry.codec import copy
from steersman_control.registry.documents import copy_fields, value_at
from steersman_control.registry.fielderrors import ErrorList, keyed
from steersman_control.registry.kinds.claims import (
    default_claim_spec,
    modes_text,
    validate_claim_spec,
    validate_modes,
    without_empty_groups,
)
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.pods.placement import validate_node_selector
from steersman_control.registry.kinds.pods.volumes import validate_source
from steersman_control.registry.kinds.pods.warnings import of_claim, of_volume
from steersman_control.registry.kinds.storage import protect
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.tables import UNSET, created

RECLAIM_POLICIES: Final = ("Delete", "Recycle", "Retain")
CLAIM_IS_IMMUTABLE: Final = (
    "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims"
)
RESIZE_STATUSES: Final = (
    "ControllerResizeInProgress",
    "ControllerResizeInfeasible",
    "NodeResizeInProgress",
    "NodeResizeInfeasible",
    "NodeResizePending",
)
# The fields of a PersistentVolume's spec that are not volume sources.
_NOT_SOURCES: Final = frozenset(
    (
        "accessModes",
        "capacity",
        "claimRef",
        "mountOptions",
        "nodeAffinity",
        "persistentVolumeReclaimPolicy",
        "storageClassName",
        "volumeAttributesClassName",
        "volumeMode",
    )
)
_CSI_SECRETS: Final = (
    "controllerExpandSecretRef",
    "controllerPublishSecretRef",
    "nodeExpandSecretRef",
    "nodePublishSecretRef",
)
_REQUIRED_SOURCE_FIELDS: Final[Mapping[str, tuple[str, ...]]] = {
    "awsElasticBlockStore": ("volumeID",),
    "azureDisk": ("diskName", "diskURI"),
    "azureFile": ("secretName", "shareName"),
    "cephfs": ("monitors",),
    "cinder": ("volumeID",),
    "csi": ("driver", "volumeHandle"),
    "fc": (),
    "flexVolume": ("driver",),
    "gcePersistentDisk": ("pdName",),
    "glusterfs": ("endpoints", "path"),
    "hostPath": ("path",),
    "iscsi": ("targetPortal", "iqn"),
    "local": ("path",),
    "nfs": ("server", "path"),
    "rbd": ("monitors", "image"),
    "vsphereVolume": ("volumePath",),
}


def _phase(document: Mapping[str, Any]) -> str:
    if document["metadata"].get("deletionTimestamp"):
        return "Terminating"
    return str(document.get("status", {}).get("phase", ""))


# --- PersistentVolume -----------------------------------------------------------------------------------------------


def _default_volume(document: Document) -> None:
    spec = document.setdefault("spec", {})
    if not spec.get("persistentVolumeReclaimPolicy"):
        spec["persistentVolumeReclaimPolicy"] = "Retain"
    spec.setdefault("volumeMode", "Filesystem")
    if "hostPath" in spec:
        spec["hostPath"].setdefault("type", "")
    if "iscsi" in spec:
        spec["iscsi"].setdefault("iscsiInterface", "default")


def _validate_volume(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    validate_modes(spec, "spec", errors)
    _validate_capacity(spec.get("capacity", {}), errors)
    policy = spec["persistentVolumeReclaimPolicy"]
    errors.one_of("spec.persistentVolumeReclaimPolicy", policy, RECLAIM_POLICIES)
    sources = [kind for kind in spec if kind not in _NOT_SOURCES]
    if not sources:
        errors.required("spec", "must specify a volume type")
    for kind in sources[1:]:
        errors.forbidden(f"spec.{kind}", "may not specify more than 1 volume type")
    for kind in sources[:1]:
        error_count = len(errors.causes)
        _validate_source(kind, spec, errors)
        if len(errors.causes) == error_count:
            with errors.stricter():
                _validate_source_details(kind, spec[kind], errors)
    if spec.get("storageClassName"):
        name = spec["storageClassName"]
        errors.format("spec.storageClassName", name, formats.dns_subdomain(name))
    _validate_affinity(spec.get("nodeAffinity"), errors)


def _validate_capacity(capacity: Mapping[str, Any], errors: ErrorList) -> None:
    if not capacity:
        errors.required("spec.capacity")
    elif set(capacity) != {"storage"}:
        errors.unsupported("spec.capacity", sorted(capacity), ("storage",))
    for name, amount in capacity.items():
        if quantity.parse(amount) <= 0:
            errors.invalid(keyed("spec.capacity", name), amount, "must be greater than zero")


def _validate_source(kind: str, spec: Mapping[str, Any], errors: ErrorList) -> None:
    source, path = spec[kind], f"spec.{kind}"
    errors.required_fields(path, source, _REQUIRED_SOURCE_FIELDS.get(kind, ()))
    volume_path = source.get("path", "")
    if kind in ("hostPath", "local") and ".." in volume_path.split("/"):
        errors.invalid(f"{path}.path", volume_path, "must not contain '..'")
    if kind == "nfs" and volume_path and not volume_path.startswith("/"):
        errors.invalid(f"{path}.path", volume_path, "must be an absolute path")
    if kind == "local" and "nodeAffinity" not in spec:
        errors.required("spec.nodeAffinity", "Local volume requires node affinity")
    if kind == "hostPath" and volume_path == "/" and spec["persistentVolumeReclaimPolicy"] == "Recycle":
        errors.forbidden("spec.persistentVolumeReclaimPolicy", "may not be 'recycle' for a hostPath mount of '/'")
    if kind == "csi" and source.get("driver"):
        errors.format(f"{path}.driver", source["driver"], formats.dns_subdomain(source["driver"].lower()))


def _validate_source_details(kind: str, source: Mapping[str, Any], errors: ErrorList) -> None:
    """Check a CSI source's references to Secrets. Any other source follows the rules for a pod's volume."""
    if kind != "csi":
        validate_source(kind, source, f"spec.{kind}", errors)
        return
    for name in _CSI_SECRETS:
        if (secret := source.get(name)) is not None:
            errors.required_format(f"spec.csi.{name}.name", secret.get("name"), formats.dns_subdomain)
            errors.required_format(f"spec.csi.{name}.namespace", secret.get("namespace"), formats.dns_label)


def _validate_affinity(affinity: Mapping[str, Any] | None, errors: ErrorList) -> None:
    if affinity is None:
        return
    if "required" not in affinity:
        errors.required("spec.nodeAffinity.required", "must specify required node constraints")
    else:
        validate_node_selector(affinity["required"], "spec.nodeAffinity.required", errors)


def _validate_volume_update(new: Document, old: Document, errors: ErrorList) -> None:
    before, after = old["spec"], copy({"spec": new["spec"]})["spec"]
    if "csi" in after and "controllerExpandSecretRef" not in before.get("csi", {}):
        after["csi"].pop("controllerExpandSecretRef", None)  # it may be added, to make an old volume expandable
    for kind in sorted({*before, *after} - _NOT_SOURCES):
        if before.get(kind) != after.get(kind):
            errors.forbidden(
                "spec.persistentvolumesource", f"spec.{kind} may not change: the source is immutable after creation"
            )
            break
    errors.immutable("volumeMode", after.get("volumeMode"), before.get("volumeMode"))
    if before.get("nodeAffinity") is not None:
        errors.immutable("nodeAffinity", after.get("nodeAffinity"), before["nodeAffinity"])
    if "volumeAttributesClassName" in before and "volumeAttributesClassName" not in after:
        with errors.stricter():
            errors.forbidden("spec.volumeAttributesClassName", "update from non-nil value to nil is forbidden")


def _volume_row(document: Document, now: dt.datetime) -> list[Any]:
    spec, status = document["spec"], document.get("status", {})
    claim = spec.get("claimRef")
    return [
        document["metadata"]["name"],
        spec.get("capacity", {}).get("storage", ""),
        modes_text(spec.get("accessModes", ())),
        spec["persistentVolumeReclaimPolicy"],
        _phase(document),
        f"{claim.get('namespace', '')}/{claim.get('name', '')}" if claim else "",
        classes.class_name(document),
        spec.get("volumeAttributesClassName") or UNSET,
        status.get("reason", ""),
        created(document, now),
        spec.get("volumeMode", UNSET),
    ]


def _prepare_volume_status(new: Document, old: Document, now: str) -> None:
    """Record when the phase changed, unless the update sets that time itself."""
    status, old_status = new["status"], old.get("status", {})
    old_time = old_status.get("lastPhaseTransitionTime")
    if status.setdefault("phase", "Pending") != old_status.get("phase"):
        if status.get("lastPhaseTransitionTime") in (None, old_time):
            status["lastPhaseTransitionTime"] = now
    elif old_time:
        status.setdefault("lastPhaseTransitionTime", old_time)


def _initial_volume_status(document: Document) -> Document:
    return {"phase": "Pending", "lastPhaseTransitionTime": document["metadata"]["creationTimestamp"]}


PERSISTENT_VOLUMES = Resource(
    group="",
    version="v1",
    kind="PersistentVolume",
    plural="persistentvolumes",
    short_names=("pv",),
    namespaced=False,
    subresources=("status",),
    default=_default_volume,
    prepare_for_create=lambda document: protect(document, VOLUME_FINALIZER),
    validate=_validate_volume,
    warn=of_volume,
    validate_update=_validate_volume_update,
    prepare_status=_prepare_volume_status,
    initial_status=_initial_volume_status,
    columns=(
        NAME,
        Column("Capacity", description="Capacity of the volume"),
        Column("Access Modes", description="The ways in which the volume can be mounted"),
        Column("Reclaim Policy", description="What happens to the volume when its claim is deleted"),
        Column("Status", description="Phase of the volume"),
        Column("Claim", description="The claim that the volume is bound to"),
        Column("StorageClass", description="StorageClass of the volume"),
        Column("VolumeAttributesClass", description="VolumeAttributesClass of the volume"),
        Column("Reason", description="Reason for the current phase"),
        AGE,
        Column("VolumeMode", priority=1, description="Filesystem or Block"),
    ),
    row=_volume_row,
)

# --- PersistentVolumeClaim ------------------------------------------------------------------------------------------


def _default_claim(document: Document) -> None:
    spec = document.setdefault("spec", {})
    default_claim_spec(spec)
    spec.setdefault("resources", {})
    _sync_data_sources(spec)


def _sync_data_sources(spec: Document) -> None:
    """Copy dataSource to dataSourceRef, or the reverse, if only one is set."""
    source, reference = spec.get("dataSource"), spec.get("dataSourceRef")
    if source and not reference:
        spec["dataSourceRef"] = dict(source)
    elif reference and not source and not reference.get("namespace"):
        spec["dataSource"] = {name: value for name, value in reference.items() if name != "namespace"}


def _validate_claim_update(new: Document, old: Document, errors: ErrorList) -> None:
    """Reject changes to a claim's immutable fields.

    The allowed changes are cancelled out in copies of the two specs, which must then be equal.
    """
    before, after = copy({"spec": old["spec"]})["spec"], copy({"spec": new["spec"]})["spec"]
    status = old.get("status", {})
    _sync_data_sources(before)
    if not before.get("volumeName"):
        copy_fields(after, before, "volumeName")
    if _validate_class_change(new, old, errors):
        del after["storageClassName"]
    requested, old_request = (value_at(spec, ("resources", "requests", "storage")) for spec in (after, before))
    size = quantity.parse(requested or "0")
    if size < quantity.parse(old_request or "0") and size <= quantity.parse(
        value_at(status, ("capacity", "storage")) or "0"
    ):
        errors.forbidden("spec.resources.requests.storage", "field can not be less than status.capacity")
    if requested and (status.get("phase") == "Bound" or size == quantity.parse(old_request or "0")):
        after["resources"]["requests"]["storage"] = old_request
    _validate_attributes_change(after, before, status, errors)
    copy_fields(after, before, "volumeAttributesClassName")
    if without_empty_groups(after) != without_empty_groups(before):
        errors.forbidden("spec", CLAIM_IS_IMMUTABLE)
    errors.immutable("volumeMode", after.get("volumeMode"), before.get("volumeMode"))


def _validate_class_change(new: Document, old: Document, errors: ErrorList) -> bool:
    """Check the legacy class annotation. Return whether the update validly gives a claim its first storageClassName."""
    annotated, old_annotated = (claim["metadata"].get("annotations", {}).get(classes.OLD_CLASS) for claim in (new, old))
    name = new["spec"].get("storageClassName")
    sets_name = name is not None and "storageClassName" not in old["spec"] and old_annotated in (None, name)
    if not (sets_name and annotated is None):  # the field may replace the annotation
        with errors.stricter():
            errors.immutable(f"metadata.annotations.{classes.OLD_CLASS}", annotated or "", old_annotated or "")
    return sets_name


def _validate_attributes_change(spec: Document, old_spec: Document, status: Document, errors: ErrorList) -> None:
    name = spec.get("volumeAttributesClassName")
    if name == old_spec.get("volumeAttributesClassName"):
        return
    with errors.stricter():
        if status.get("phase") != "Bound":
            errors.forbidden("spec", CLAIM_IS_IMMUTABLE)
        if not name and "currentVolumeAttributesClassName" in status:
            errors.forbidden(
                "spec.volumeAttributesClassName",
                "may not be removed while status.currentVolumeAttributesClassName is set",
            )


def _claim_row(document: Document, now: dt.datetime) -> list[Any]:
    spec, status = document["spec"], document.get("status", {})
    bound = bool(spec.get("volumeName"))
    return [
        document["metadata"]["name"],
        _phase(document),
        spec.get("volumeName", ""),
        status.get("capacity", {}).get("storage", "0") if bound else "",
        modes_text(status.get("accessModes", ())) if bound else "",
        classes.class_name(document),
        spec.get("volumeAttributesClassName") or UNSET,
        created(document, now),
        spec.get("volumeMode", UNSET),
    ]


def _prepare_claim_status(new: Document, _old: Document, _now: str) -> None:
    new["status"].setdefault("phase", "Pending")


def _validate_claim_status(new: Document, _old: Document, errors: ErrorList) -> None:
    status = new["status"]
    _refuse_negative(status, "capacity", errors)
    with errors.stricter():
        _refuse_negative(status, "allocatedResources", errors)
        for field in ("allocatedResources", "allocatedResourceStatuses"):
            for name in status.get(field, ()):
                errors.format(f"status.{field}", name, formats.qualified_name(name))
                if "/" not in name or "kubernetes.io/" in name:
                    errors.one_of(f"status.{field}", name, ("storage",))
        for resize_status in status.get("allocatedResourceStatuses", {}).values():
            errors.one_of("status.allocatedResourceStatuses", resize_status, RESIZE_STATUSES)


def _refuse_negative(status: Document, field: str, errors: ErrorList) -> None:
    for name, amount in status.get(field, {}).items():
        if quantity.parse(amount) < 0:
            errors.invalid(keyed(f"status.{field}", name), amount, "must be greater than or equal to 0")


PERSISTENT_VOLUME_CLAIMS = Resource(
    group="",
    version="v1",
    kind="PersistentVolumeClaim",
    plural="persistentvolumeclaims",
    short_names=("pvc",),
    subresources=("status",),
    default=_default_claim,
    prepare_for_create=lambda document: protect(document, CLAIM_FINALIZER),
    validate=lambda document, errors: validate_claim_spec(document["spec"], "spec", errors),
    warn=of_claim,
    validate_update=_validate_claim_update,
    prepare_status=_prepare_claim_status,
    validate_status=_validate_claim_status,
    initial_status=lambda _: {"phase": "Pending"},
    columns=(
        NAME,
        Column("Status", description="Phase of the claim"),
        Column("Volume", description="The volume that the claim is bound to"),
        Column("Capacity", description="Capacity of the bound volume"),
        Column("Access Modes", description="The ways in which the volume can be mounted"),
        Column("StorageClass", description="The requested StorageClass"),
        Column("VolumeAttributesClass", description="VolumeAttributesClass of the volume"),
        AGE,
        Column("VolumeMode", priority=1, description="Filesystem or Block"),
    ),
    row=_claim_row,
)

RESOURCES = (PERSISTENT_VOLUMES, PERSISTENT_VOLUME_CLAIMS)

"""The core group's storage: PersistentVolume and PersistentVolumeClaim.

New objects get a finalizer that protects them while in use. `control.controllers.storage.persistentvolumes` removes it.
Source: Kubernetes' core defaulting and validation.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from typing import Any, Final

from control.registry import formats
from control.registry.codec import copy
from control.registry.fielderrors import ErrorList, keyed
from control.registry.kinds.claims import default_claim_spec, modes_text, validate_claim_spec, validate_modes
from control.registry.kinds.core import AGE, NAME
from control.registry.kinds.pods.placement import validate_node_selector
from control.registry.kinds.pods.warnings import of_claim, of_volume
from control.registry.kinds.storage import protect
from control.registry.resources import Column, Resource
from control.registry.tables import UNSET, created
from steersman import quantity
from steersman.document import Document

RECLAIM_POLICIES: Final = ("Delete", "Recycle", "Retain")
VOLUME_FINALIZER: Final = "kubernetes.io/pv-protection"
CLAIM_FINALIZER: Final = "kubernetes.io/pvc-protection"
CLASS_ANNOTATION: Final = "volume.beta.kubernetes.io/storage-class"  # replaced by storageClassName in Kubernetes 1.6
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


def class_of(document: Mapping[str, Any]) -> str:
    """Return the storage class name of a volume or claim, or "" if it has none."""
    annotations = document["metadata"].get("annotations", {})
    return str(annotations.get(CLASS_ANNOTATION) or document.get("spec", {}).get("storageClassName", ""))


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
        _validate_source(kind, spec, errors)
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


def _validate_affinity(affinity: Mapping[str, Any] | None, errors: ErrorList) -> None:
    if affinity is None:
        return
    if "required" not in affinity:
        errors.required("spec.nodeAffinity.required", "must specify required node constraints")
    else:
        validate_node_selector(affinity["required"], "spec.nodeAffinity.required", errors)


def _validate_volume_update(new: Document, old: Document, errors: ErrorList) -> None:
    before, after = old["spec"], new["spec"]
    for kind in sorted({*before, *after} - _NOT_SOURCES):
        if before.get(kind) != after.get(kind):
            errors.forbidden(
                "spec.persistentvolumesource", f"spec.{kind} may not change: the source is immutable after creation"
            )
            break
    errors.immutable("spec.volumeMode", after.get("volumeMode"), before.get("volumeMode"))
    if before.get("nodeAffinity") is not None:
        errors.immutable("spec.nodeAffinity", after.get("nodeAffinity"), before["nodeAffinity"])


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
        class_of(document),
        spec.get("volumeAttributesClassName") or UNSET,
        status.get("reason", ""),
        created(document, now),
        spec.get("volumeMode", UNSET),
    ]


def _validate_volume_status(new: Document, _old: Document, errors: ErrorList) -> None:
    phase = new.get("status", {}).get("phase", "")
    errors.one_of("status.phase", phase, ("", "Pending", "Available", "Bound", "Released", "Failed"))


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
    validate_status=_validate_volume_status,
    initial_status=lambda _: {"phase": "Pending"},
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
    source, reference = spec.get("dataSource"), spec.get("dataSourceRef")
    if source and not reference:  # dataSource and dataSourceRef are kept in sync
        spec["dataSourceRef"] = dict(source)
    elif reference and not source and not reference.get("namespace"):
        group = reference.get("apiGroup") or ""
        if (group, reference.get("kind")) in (
            ("", "PersistentVolumeClaim"),
            ("snapshot.storage.k8s.io", "VolumeSnapshot"),
        ):
            spec["dataSource"] = dict(reference)


def _validate_claim_update(new: Document, old: Document, errors: ErrorList) -> None:
    """Reject changes to a claim's immutable fields.

    The allowed changes are cancelled out in copies of the two specs, which must then be equal.
    """
    before, after = old["spec"], copy({"spec": new["spec"]})["spec"]
    bound = old.get("status", {}).get("phase") == "Bound"
    # a default class may be assigned retroactively
    if not before.get("volumeName") and "storageClassName" not in before:
        after.pop("storageClassName", None)
    if not before.get("volumeName") and after.get("volumeName"):  # this update binds the claim
        after.pop("volumeName")
        if "storageClassName" in after and not before.get("storageClassName"):
            after["storageClassName"] = before.get("storageClassName", after["storageClassName"])
    requested, old_request = (spec.get("resources", {}).get("requests", {}).get("storage") for spec in (after, before))
    if bound and requested != old_request:
        capacity = old.get("status", {}).get("capacity", {}).get("storage", "0")
        shrinks = (
            requested is not None
            and old_request is not None
            and quantity.parse(requested) < quantity.parse(old_request)
        )
        if shrinks and quantity.parse(requested) <= quantity.parse(capacity):
            errors.forbidden("spec.resources.requests.storage", "field can not be less than status.capacity")
        after.setdefault("resources", {}).setdefault("requests", {})["storage"] = old_request
    if "volumeAttributesClassName" in after:
        before = {**before, "volumeAttributesClassName": after["volumeAttributesClassName"]}
    if after != before:
        errors.forbidden(
            "spec",
            "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims",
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
        class_of(document),
        spec.get("volumeAttributesClassName") or UNSET,
        created(document, now),
        spec.get("volumeMode", UNSET),
    ]


def _validate_claim_status(new: Document, _old: Document, errors: ErrorList) -> None:
    status = new.get("status", {})
    errors.one_of("status.phase", status.get("phase", ""), ("", "Pending", "Bound", "Lost"))
    for name, amount in status.get("capacity", {}).items():
        if quantity.parse(amount) < 0:
            errors.invalid(keyed("status.capacity", name), amount, "must be greater than or equal to 0")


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

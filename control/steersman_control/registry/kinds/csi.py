"""The kinds for storage drivers in storage.k8s.io/v1: CSIDriver, CSINode, CSIStorageCapacity, VolumeAttachment.

Source: Kubernetes' storage defaulting and validation.
"""

from __future__ import annotations

import datetime as dt
from typing import Any

from steersman import quantity
from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.pods.warnings import deprecated_node_labels
from steersman_control.registry.kinds.storage import PARAMETERS_LIMIT
from steersman_control.registry.resources import Column, Resource, immutable
from steersman_control.registry.selectors import validate_selector
from steersman_control.registry.tables import UNSET, created

# --- CSIDriver ------------------------------------------------------------------------------------------------------


def _default_driver(document: Document) -> None:
    spec = document.setdefault("spec", {})
    for name, value in (
        ("attachRequired", True),
        ("fsGroupPolicy", "ReadWriteOnceWithFSType"),
        ("podInfoOnMount", False),
        ("requiresRepublish", False),
        ("seLinuxMount", False),
        ("storageCapacity", False),
    ):
        spec.setdefault(name, value)
    if not spec.get("volumeLifecycleModes"):
        spec["volumeLifecycleModes"] = ["Persistent"]


def _validate_driver(document: Document, errors: ErrorList) -> None:
    spec, name = document["spec"], document["metadata"].get("name", "")
    errors.format("metadata.name", name, formats.driver_name(name) if len(name) > formats.LABEL_MAX else None)
    errors.one_of("spec.fsGroupPolicy", spec["fsGroupPolicy"], ("ReadWriteOnceWithFSType", "File", "None"))
    for index, mode in enumerate(spec["volumeLifecycleModes"]):
        errors.one_of(at("spec.volumeLifecycleModes", index), mode, ("Persistent", "Ephemeral"))
    seen: set[str] = set()
    for index, request in enumerate(spec.get("tokenRequests", ())):
        request_path, audience = at("spec.tokenRequests", index), request.get("audience", "")
        errors.unique(f"{request_path}.audience", audience, seen)
        seconds = request.get("expirationSeconds")
        if seconds is not None and not 600 <= seconds <= 1 << 32:
            errors.invalid(
                f"{request_path}.expirationSeconds", seconds, "may not be less than 10 minutes or above 2^32 s"
            )
    period = spec.get("nodeAllocatableUpdatePeriodSeconds")
    if period is not None and period < 10:
        errors.invalid("spec.nodeAllocatableUpdatePeriodSeconds", period, "must be greater than or equal to 10")


def _prepare_driver(document: Document) -> None:
    del document["metadata"]["generation"]  # as in Kubernetes, it first appears when the spec changes


def _driver_warnings(document: Document, old: Document | None) -> list[str]:
    spec = document["spec"]
    old_requests = old["spec"].get("tokenRequests") if old is not None else None
    if spec.get("tokenRequests") in (None, old_requests) or "serviceAccountTokenInSecrets" in spec:
        return []
    advice = "if supported by this CSI driver, set to true to prevent possible logging of tokens in volume attributes"
    return [f"spec.serviceAccountTokenInSecrets is unset; {advice}"]


def _driver_row(document: Document, now: dt.datetime) -> list[Any]:
    spec = document["spec"]
    audiences = [request.get("audience", "") for request in spec.get("tokenRequests", ())]
    return [
        document["metadata"]["name"],
        spec["attachRequired"],
        spec["podInfoOnMount"],
        spec["storageCapacity"],
        ",".join(audiences) or UNSET,
        spec["requiresRepublish"],
        ",".join(spec["volumeLifecycleModes"]),
        created(document, now),
    ]


CSI_DRIVERS = Resource(
    group="storage.k8s.io",
    version="v1",
    kind="CSIDriver",
    plural="csidrivers",
    namespaced=False,
    default=_default_driver,
    prepare_for_create=_prepare_driver,
    validate=_validate_driver,
    warn=_driver_warnings,
    validate_update=immutable("spec.attachRequired", "spec.volumeLifecycleModes"),
    columns=(
        NAME,
        Column("AttachRequired", "boolean", "Whether volumes must be attached before they are mounted"),
        Column("PodInfoOnMount", "boolean", "Whether the driver is given pod information on mount"),
        Column("StorageCapacity", "boolean", "Whether the driver reports storage capacity"),
        Column("TokenRequests", description="Audiences of the service account tokens passed to the driver"),
        Column("RequiresRepublish", "boolean", "Whether NodePublishVolume is called periodically"),
        Column("Modes", description="Supported volume lifecycle modes"),
        AGE,
    ),
    row=_driver_row,
    has_generation=True,
    unconditional_update=False,
)

# --- CSINode --------------------------------------------------------------------------------------------------------


def _default_csi_node(document: Document) -> None:
    document.setdefault("spec", {}).setdefault("drivers", [])


def _validate_csi_node(document: Document, errors: ErrorList) -> None:
    seen: set[str] = set()
    for index, driver in enumerate(document["spec"]["drivers"]):
        driver_path, name = at("spec.drivers", index), driver.get("name", "")
        errors.required_format(f"{driver_path}.name", name, formats.driver_name)
        errors.unique(f"{driver_path}.name", name, seen)
        if not driver.get("nodeID"):
            errors.required(f"{driver_path}.nodeID")
        errors.at_least(f"{driver_path}.allocatable.count", driver.get("allocatable", {}).get("count"), 0)
        for key_index, key in enumerate(driver.get("topologyKeys") or ()):
            errors.format(at(f"{driver_path}.topologyKeys", key_index), key, formats.qualified_name(key))


def _validate_csi_node_update(new: Document, old: Document, errors: ErrorList) -> None:
    old_drivers = {driver.get("name"): driver for driver in old["spec"]["drivers"]}
    for index, driver in enumerate(new["spec"]["drivers"]):
        old_driver = old_drivers.get(driver.get("name"))
        if old_driver is not None and {**driver, "allocatable": None} != {**old_driver, "allocatable": None}:
            errors.invalid(at("spec.drivers", index), driver, "field is immutable")


CSI_NODES = Resource(
    group="storage.k8s.io",
    version="v1",
    kind="CSINode",
    plural="csinodes",
    namespaced=False,
    default=_default_csi_node,
    validate=_validate_csi_node,
    validate_update=_validate_csi_node_update,
    columns=(NAME, Column("Drivers", "integer", "Number of CSI drivers on the node"), AGE),
    row=lambda document, now: [
        document["metadata"]["name"],
        len(document["spec"].get("drivers", ())),
        created(document, now),
    ],
    unconditional_update=False,
)

# --- CSIStorageCapacity ---------------------------------------------------------------------------------------------


def _validate_capacity(document: Document, errors: ErrorList) -> None:
    name = document.get("storageClassName", "")
    errors.required_format("storageClassName", name, formats.dns_subdomain)
    if "nodeTopology" in document:
        validate_selector(document["nodeTopology"], "nodeTopology", errors)
    for field in ("capacity", "maximumVolumeSize"):
        if field in document and quantity.parse(document[field]) < 0:
            errors.invalid(field, document[field], "must be greater than or equal to 0")


CSI_CAPACITIES = Resource(
    group="storage.k8s.io",
    version="v1",
    kind="CSIStorageCapacity",
    plural="csistoragecapacities",
    validate=_validate_capacity,
    warn=lambda document, _old: list(deprecated_node_labels(document.get("nodeTopology", {}), "nodeTopology")),
    validate_update=immutable("nodeTopology", "storageClassName"),
    columns=(
        NAME,
        Column("StorageClassName", description="The StorageClass that the capacity applies to"),
        Column("Capacity", description="Available capacity"),
    ),
    row=lambda document, _now: [
        document["metadata"]["name"],
        document.get("storageClassName", ""),
        str(document.get("capacity", UNSET)),
    ],
    unconditional_update=False,
)

# --- VolumeAttachment -----------------------------------------------------------------------------------------------


def _default_attachment(document: Document) -> None:
    document.setdefault("spec", {}).setdefault("source", {})


def _validate_attachment(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    attacher, node, source = spec.get("attacher", ""), spec.get("nodeName", ""), spec["source"]
    errors.required_format("spec.attacher", attacher, formats.driver_name)
    errors.required_format("spec.nodeName", node, formats.dns_subdomain)
    if len(source) > 1:
        errors.forbidden("spec.source", "may not specify both inlineVolumeSpec and persistentVolumeName")
    elif not source.get("persistentVolumeName") and "inlineVolumeSpec" not in source:
        errors.required("spec.source", "must specify one of inlineVolumeSpec and persistentVolumeName")


def _validate_attachment_status(new: Document, _old: Document, errors: ErrorList) -> None:
    status = new["status"]
    with errors.stricter():
        size = sum(
            len(key.encode()) + len(value.encode()) for key, value in status.get("attachmentMetadata", {}).items()
        )
        if size > PARAMETERS_LIMIT:
            errors.too_long("status.attachmentMetadata", PARAMETERS_LIMIT)
        for name in ("attachError", "detachError"):
            errors.at_least(f"status.{name}.errorCode", status.get(name, {}).get("errorCode"), 0)


VOLUME_ATTACHMENTS = Resource(
    group="storage.k8s.io",
    version="v1",
    kind="VolumeAttachment",
    plural="volumeattachments",
    namespaced=False,
    subresources=("status",),
    default=_default_attachment,
    validate=_validate_attachment,
    validate_update=immutable("spec"),
    validate_status=_validate_attachment_status,
    initial_status=lambda _: {"attached": False},
    columns=(
        NAME,
        Column("Attacher", description="The driver that attaches the volume", format="name"),
        Column("PV", description="The PersistentVolume to attach"),
        Column("Node", description="The node that the volume is attached to"),
        Column("Attached", "boolean", "Whether the volume is attached"),
        AGE,
    ),
    row=lambda document, now: [
        document["metadata"]["name"],
        document["spec"].get("attacher", ""),
        document["spec"].get("source", {}).get("persistentVolumeName", ""),
        document["spec"].get("nodeName", ""),
        bool(document.get("status", {}).get("attached")),
        created(document, now),
    ],
    unconditional_update=False,
    status_metadata=(),
    selectable={"spec.nodeName": ""},
)

RESOURCES = (CSI_DRIVERS, CSI_NODES, CSI_CAPACITIES, VOLUME_ATTACHMENTS)

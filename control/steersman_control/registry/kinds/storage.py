"""Classes of storage.k8s.io/v1: StorageClass, VolumeAttributesClass.

Source: Kubernetes' storage defaulting and validation.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_common.volumes import standardclass
from steersman_common.wellknown import ATTRIBUTES_FINALIZER, BETA_DEFAULT_CLASS_ANNOTATION, DEFAULT_CLASS_ANNOTATION
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.pods.warnings import NODE_LABELS
from steersman_control.registry.resources import Column, Resource, immutable
from steersman_control.registry.tables import created

PARAMETERS_MAX: Final = 512  # per class
PARAMETERS_LIMIT: Final = 256 << 10  # bytes of all keys and values together


def is_default(document: Mapping[str, Any]) -> bool:
    """Whether this StorageClass is marked as the default."""
    annotations = document["metadata"].get("annotations", {})
    return "true" in (annotations.get(DEFAULT_CLASS_ANNOTATION), annotations.get(BETA_DEFAULT_CLASS_ANNOTATION))


def protect(document: Document, finalizer: str) -> None:
    """Give a new object the finalizer that keeps it while it is in use."""
    finalizers = document["metadata"].setdefault("finalizers", [])
    if finalizer not in finalizers:
        finalizers.append(finalizer)


def _validate_parameters(parameters: Mapping[str, str], errors: ErrorList) -> None:
    if len(parameters) > PARAMETERS_MAX:
        errors.too_long("parameters", PARAMETERS_MAX)
    if "" in parameters:
        errors.invalid("parameters", "", "field can not be empty")
    if sum(len(key.encode()) + len(value.encode()) for key, value in parameters.items()) > PARAMETERS_LIMIT:
        errors.too_long("parameters", PARAMETERS_LIMIT)


# --- StorageClass ---------------------------------------------------------------------------------------------------


def _default_class(document: Document) -> None:
    document.setdefault("reclaimPolicy", "Delete")
    document.setdefault("volumeBindingMode", "Immediate")


def _validate_class(document: Document, errors: ErrorList) -> None:
    provisioner = document.get("provisioner", "")
    if not provisioner:
        errors.required("provisioner", provisioner)
    else:
        errors.format("provisioner", provisioner, formats.qualified_name(provisioner.lower()))
    _validate_parameters(document.get("parameters", {}), errors)
    errors.one_of("reclaimPolicy", document["reclaimPolicy"], ("Delete", "Retain"))
    errors.one_of("volumeBindingMode", document["volumeBindingMode"], ("Immediate", "WaitForFirstConsumer"))
    _validate_topologies(document.get("allowedTopologies", ()), errors)


def _validate_class_update(document: Document, old: Document, errors: ErrorList) -> None:
    if standardclass.replaces(document, old) or standardclass.replaces(old, document):  # the second is an undo
        return
    immutable("parameters", "provisioner", "reclaimPolicy", "volumeBindingMode")(document, old, errors)


def _validate_topologies(terms: Any, errors: ErrorList) -> None:
    seen = set()
    for index, term in enumerate(terms):
        path, labels = f"{at('allowedTopologies', index)}.matchLabelExpressions", {}
        for position, requirement in enumerate(term.get("matchLabelExpressions", ())):
            requirement_path = at(path, position)
            key, values = requirement.get("key", ""), requirement.get("values", ())
            errors.format(f"{requirement_path}.key", key, formats.qualified_name(key))
            if not values:
                errors.required(f"{requirement_path}.values")
            for value_index, value in enumerate(values):
                if value in values[:value_index]:
                    errors.duplicate(at(f"{requirement_path}.values", value_index), value)
            if key in labels:
                with errors.stricter():
                    errors.duplicate(f"{requirement_path}.key", key)
            labels[key] = frozenset(values)
        topology = frozenset(labels.items())
        if not topology or topology in seen:  # Kubernetes counts a term without expressions as a duplicate
            with errors.stricter():
                errors.duplicate(path, "")
        seen.add(topology)


def _class_warnings(document: Document, _old: Document | None) -> list[str]:
    warnings = []
    for index, term in enumerate(document.get("allowedTopologies", ())):
        for position, requirement in enumerate(term.get("matchLabelExpressions", ())):
            if advice := NODE_LABELS.get(requirement.get("key")):
                warnings.append(f"allowedTopologies[{index}].matchLabelExpressions[{position}].key: {advice}")
    return warnings


STORAGE_CLASSES = Resource(
    group="storage.k8s.io",
    version="v1",
    kind="StorageClass",
    plural="storageclasses",
    short_names=("sc",),
    namespaced=False,
    default=_default_class,
    validate=_validate_class,
    validate_update=_validate_class_update,
    warn=_class_warnings,
    columns=(
        NAME,
        Column("Provisioner", description="The provisioner that creates the volumes"),
        Column("ReclaimPolicy", description="What happens to a volume when its claim is deleted"),
        Column("VolumeBindingMode", description="When volumes are provisioned and bound"),
        Column("AllowVolumeExpansion", "string", "Whether volumes can be expanded"),
        AGE,
    ),
    row=lambda document, now: [
        document["metadata"]["name"] + (" (default)" if is_default(document) else ""),
        document.get("provisioner", ""),
        document["reclaimPolicy"],
        document["volumeBindingMode"],
        bool(document.get("allowVolumeExpansion")),
        created(document, now),
    ],
)

# --- VolumeAttributesClass ------------------------------------------------------------------------------------------


def _validate_attributes(document: Document, errors: ErrorList) -> None:
    errors.required_format("driverName", document.get("driverName"), formats.driver_name)
    if not document.get("parameters"):
        errors.required("parameters", "must contain at least one key/value pair")
    _validate_parameters(document.get("parameters", {}), errors)


VOLUME_ATTRIBUTES_CLASSES = Resource(
    group="storage.k8s.io",
    version="v1",
    kind="VolumeAttributesClass",
    plural="volumeattributesclasses",
    short_names=("vac",),
    namespaced=False,
    prepare_for_create=lambda document: protect(document, ATTRIBUTES_FINALIZER),
    validate=_validate_attributes,
    validate_update=immutable("driverName", "parameters"),
    columns=(NAME, Column("DriverName", description="The CSI driver that the class applies to"), AGE),
    row=lambda document, now: [
        document["metadata"]["name"],
        document.get("driverName", ""),
        created(document, now),
    ],
)

RESOURCES = (STORAGE_CLASSES, VOLUME_ATTRIBUTES_CLASSES)

"""The group resource.k8s.io/v1: dynamic resource allocation.

Drivers publish devices in ResourceSlices, and pods request them with ResourceClaims. Steersman validates and stores
these objects, but does not allocate devices. Source: Kubernetes' validation of the group, KEP-4381.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.deviceclaims import (
    EFFECTS,
    validate_claim_status,
    validate_config,
    validate_devices,
    validate_name,
    validate_selectors,
)
from steersman_control.registry.metadata import validate_template_metadata
from steersman_control.registry.resources import Column, Resource, immutable
from steersman_control.registry.tables import age, created

GROUP: Final = "resource.k8s.io"
DEVICES_MAX: Final = 128  # per slice

# --- DeviceClass --------------------------------------------------------------------------------------------------------


def _validate_class(document: Document, errors: ErrorList) -> None:
    spec = document.get("spec", {})
    validate_selectors(spec.get("selectors") or (), "spec.selectors", errors)
    validate_config(spec.get("config") or (), "spec.config", errors)
    if name := spec.get("extendedResourceName"):
        errors.format("spec.extendedResourceName", name, formats.qualified_name(name))


DEVICE_CLASSES = Resource(
    group=GROUP,
    version="v1",
    kind="DeviceClass",
    plural="deviceclasses",
    namespaced=False,
    validate=_validate_class,
    columns=(NAME, AGE),
    row=lambda document, now: [document["metadata"]["name"], created(document, now)],
    has_generation=True,
)

# --- ResourceClaim, ResourceClaimTemplate -------------------------------------------------------------------------------


def _default_devices(spec: Mapping[str, Any]) -> None:
    for request in (spec.get("devices") or {}).get("requests") or ():
        for subrequest in (request.get("exactly"), *(request.get("firstAvailable") or ())):
            if subrequest is not None and subrequest.setdefault("allocationMode", "ExactCount") == "ExactCount":
                subrequest.setdefault("count", 1)


def _default_claim(document: Document) -> None:
    _default_devices(document.setdefault("spec", {}))


def _validate_claim(document: Document, errors: ErrorList) -> None:
    validate_devices(document["spec"], "spec", errors)


def _claim_row(document: Document, now: dt.datetime) -> list[Any]:
    status = document.get("status", {})
    states = [
        *(["deleted"] if "deletionTimestamp" in document["metadata"] else []),
        *(["allocated"] if status.get("allocation") is not None else []),
        *(["reserved"] if status.get("reservedFor") else []),
    ]
    return [document["metadata"]["name"], ",".join(states) or "pending", created(document, now)]


RESOURCE_CLAIMS = Resource(
    group=GROUP,
    version="v1",
    kind="ResourceClaim",
    plural="resourceclaims",
    subresources=("status",),
    default=_default_claim,
    validate=_validate_claim,
    validate_update=immutable("spec"),
    validate_status=validate_claim_status,
    columns=(NAME, Column("State", description="State of the claim: pending, allocated or reserved"), AGE),
    row=_claim_row,
    status_metadata=(),
)


def _default_template(document: Document) -> None:
    _default_devices(document.setdefault("spec", {}).setdefault("spec", {}))


def _validate_template(document: Document, errors: ErrorList) -> None:
    validate_devices(document["spec"]["spec"], "spec.spec", errors)
    with errors.stricter():
        validate_template_metadata(document["spec"].get("metadata", {}), "spec.metadata", errors)


RESOURCE_CLAIM_TEMPLATES = Resource(
    group=GROUP,
    version="v1",
    kind="ResourceClaimTemplate",
    plural="resourceclaimtemplates",
    default=_default_template,
    validate=_validate_template,
    validate_update=immutable("spec"),
    columns=(NAME, AGE),
    row=lambda document, now: [document["metadata"]["name"], created(document, now)],
)

# --- ResourceSlice ------------------------------------------------------------------------------------------------------


def _default_slice(document: Document) -> None:
    spec = document.setdefault("spec", {})
    spec.setdefault("driver", "")
    pool = spec.setdefault("pool", {})
    for name, value in (("name", ""), ("generation", 0), ("resourceSliceCount", 0)):
        pool.setdefault(name, value)


def _validate_slice(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    errors.required_format("spec.driver", spec["driver"], formats.driver_name)
    pool = spec["pool"]
    if not pool["name"]:
        errors.required("spec.pool.name")
    errors.at_least("spec.pool.generation", pool["generation"], 0)
    errors.at_least("spec.pool.resourceSliceCount", pool["resourceSliceCount"], 1)
    node_fields = [
        name for name in ("nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection") if spec.get(name)
    ]
    if len(node_fields) != 1:
        errors.invalid(
            "spec",
            node_fields,
            "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required",
        )
    devices = spec.get("devices") or ()
    errors.max_items("spec.devices", devices, DEVICES_MAX)
    names: set[str] = set()
    for index, device in enumerate(devices):
        item_path = at("spec.devices", index)
        validate_name(device.get("name", ""), names, f"{item_path}.name", errors)
        for position, taint in enumerate(device.get("taints") or ()):
            _validate_taint(taint, at(f"{item_path}.taints", position), errors)


def _validate_taint(taint: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    errors.format(f"{path}.key", taint.get("key", ""), formats.qualified_name(taint.get("key", "")))
    if value := taint.get("value"):
        errors.format(f"{path}.value", value, formats.label_value(value))
    errors.one_of(f"{path}.effect", taint.get("effect"), EFFECTS)


RESOURCE_SLICES = Resource(
    group=GROUP,
    version="v1",
    kind="ResourceSlice",
    plural="resourceslices",
    namespaced=False,
    default=_default_slice,
    validate=_validate_slice,
    validate_update=immutable("spec.driver", "spec.nodeName", "spec.pool.name"),
    columns=(
        NAME,
        Column("Node", description="The node that has the devices"),
        Column("Driver", description="The driver that publishes the devices"),
        Column("Pool", description="The pool that the devices belong to"),
        AGE,
    ),
    row=lambda document, now: [
        document["metadata"]["name"],
        document["spec"].get("nodeName", ""),
        document["spec"]["driver"],
        document["spec"]["pool"]["name"],
        created(document, now),
    ],
    selectable={"spec.nodeName": "", "spec.driver": "", "spec.pool.name": ""},
    has_generation=True,
)

# --- DeviceTaintRule ----------------------------------------------------------------------------------------------------


def _default_rule(document: Document) -> None:
    document.setdefault("spec", {}).setdefault("taint", {})


def _validate_rule(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    _validate_taint(spec["taint"], "spec.taint", errors)
    if driver := (spec.get("deviceSelector") or {}).get("driver"):
        errors.format("spec.deviceSelector.driver", driver, formats.driver_name(driver))


def _rule_row(document: Document, now: dt.datetime) -> list[Any]:
    taint = document["spec"]["taint"]
    return [
        document["metadata"]["name"],
        taint.get("key", ""),
        taint.get("value", ""),
        taint.get("effect", ""),
        age(taint["timeAdded"], now) if taint.get("timeAdded") else "",
        created(document, now),
    ]


DEVICE_TAINT_RULES = Resource(
    group=GROUP,
    version="v1",
    kind="DeviceTaintRule",
    plural="devicetaintrules",
    namespaced=False,
    subresources=("status",),
    default=_default_rule,
    validate=_validate_rule,
    columns=(
        NAME,
        Column("Key", description="The key of the taint"),
        Column("Value", description="The value of the taint"),
        Column("Effect", description="The effect of the taint"),
        Column("TimeAdded", description="Time since the taint was added"),
        AGE,
    ),
    row=_rule_row,
    has_generation=True,
    status_metadata=(),
)

RESOURCES = (DEVICE_CLASSES, RESOURCE_CLAIMS, RESOURCE_CLAIM_TEMPLATES, RESOURCE_SLICES, DEVICE_TAINT_RULES)

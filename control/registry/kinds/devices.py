"""The group resource.k8s.io/v1: dynamic resource allocation.

Drivers publish devices in ResourceSlices, and pods request them with ResourceClaims. Steersman validates and stores
these objects, but does not allocate devices. Source: Kubernetes' validation of the group, KEP-4381.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any, Final

from control import cel
from control.cel import types
from control.registry import formats
from control.registry.fielderrors import ErrorList, at
from control.registry.kinds.core import AGE, NAME
from control.registry.resources import Column, Resource, immutable
from control.registry.tables import age, created
from steersman.document import Document

GROUP: Final = "resource.k8s.io"
REQUESTS_MAX: Final = 32  # per claim
ALTERNATIVES_MAX: Final = 8  # per request
SELECTORS_MAX: Final = 32
DEVICES_MAX: Final = 128  # per slice
EFFECTS: Final = ("NoExecute", "NoSchedule", "None")

_BY_DOMAIN: Final = types.map_of(types.STRING, types.map_of(types.STRING, types.DYN))
_DEVICE: Final = types.Type(
    "object",
    name="kubernetes.DRADevice",
    fields={
        "driver": types.STRING,
        "attributes": _BY_DOMAIN,
        "capacity": _BY_DOMAIN,
        "allowMultipleAllocations": types.BOOL,
    },
)


@lru_cache(256)
def _selector_problem(expression: str) -> str | None:
    try:
        cel.compile_expression(expression, {"device": _DEVICE}, types.BOOL)
    except cel.ResultTypeError as error:
        return str(error)
    except cel.CompileError as error:
        return f"compilation failed: {error}"
    return None


def _validate_selectors(selectors: Iterable[Mapping[str, Any]], path: str, errors: ErrorList) -> None:
    for index, selector in enumerate(selectors):
        item_path = at(path, index)
        if index == SELECTORS_MAX:
            errors.too_many(path, index + 1, SELECTORS_MAX)
            return  # compiling each selector takes milliseconds
        if selector.get("cel") is None:
            errors.required(f"{item_path}.cel")
        elif problem := _selector_problem(selector["cel"].get("expression", "")):
            errors.invalid(f"{item_path}.cel.expression", selector["cel"].get("expression", ""), problem)


def _validate_config(config: Iterable[Mapping[str, Any]], path: str, errors: ErrorList) -> None:
    for index, entry in enumerate(config):
        item_path, opaque = at(path, index), entry.get("opaque")
        if opaque is None:
            errors.required(f"{item_path}.opaque")
        else:
            errors.required_format(f"{item_path}.opaque.driver", opaque.get("driver", ""), formats.driver_name)


# --- DeviceClass --------------------------------------------------------------------------------------------------------


def _validate_class(document: Document, errors: ErrorList) -> None:
    spec = document.get("spec", {})
    _validate_selectors(spec.get("selectors") or (), "spec.selectors", errors)
    _validate_config(spec.get("config") or (), "spec.config", errors)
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


def _validate_devices(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    devices = spec.get("devices") or {}
    requests = devices.get("requests") or ()
    errors.max_items(f"{path}.devices.requests", requests, REQUESTS_MAX)
    names: set[str] = set()
    for index, request in enumerate(requests):
        item_path = at(f"{path}.devices.requests", index)
        _validate_name(request.get("name", ""), names, f"{item_path}.name", errors)
        exactly, alternatives = request.get("exactly"), request.get("firstAvailable") or ()
        if (exactly is None) == (not alternatives):
            errors.invalid(item_path, request, "exactly one of `exactly` or `firstAvailable` is required")
        errors.max_items(f"{item_path}.firstAvailable", alternatives, ALTERNATIVES_MAX)
        if exactly is not None:
            _validate_request(exactly, f"{item_path}.exactly", errors)
        subrequest_names: set[str] = set()
        for position, subrequest in enumerate(alternatives):
            subrequest_path = at(f"{item_path}.firstAvailable", position)
            _validate_name(subrequest.get("name", ""), subrequest_names, f"{subrequest_path}.name", errors)
            _validate_request(subrequest, subrequest_path, errors)
        names |= {f"{request.get('name', '')}/{name}" for name in subrequest_names}
    for field in ("constraints", "config"):
        for index, entry in enumerate(devices.get(field) or ()):
            for position, name in enumerate(entry.get("requests") or ()):
                if name not in names:
                    item_path = at(f"{path}.devices.{field}", index)
                    errors.invalid(
                        at(f"{item_path}.requests", position), name, "must be the name of a request in the claim"
                    )
    _validate_config(devices.get("config") or (), f"{path}.devices.config", errors)


def _validate_name(name: str, seen: set[str], path: str, errors: ErrorList) -> None:
    errors.format(path, name, formats.dns_label(name))
    errors.unique(path, name, seen)


def _validate_request(request: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    name, mode = request.get("deviceClassName", ""), request["allocationMode"]
    errors.required_format(f"{path}.deviceClassName", name, formats.dns_subdomain)
    errors.one_of(f"{path}.allocationMode", mode, ("All", "ExactCount"))
    if mode == "ExactCount":
        errors.at_least(f"{path}.count", request["count"], 1)
    elif request.get("count"):
        errors.invalid(f"{path}.count", request["count"], f"must not be specified when allocationMode is '{mode}'")
    _validate_selectors(request.get("selectors") or (), f"{path}.selectors", errors)


def _default_claim(document: Document) -> None:
    _default_devices(document.setdefault("spec", {}))


def _validate_claim(document: Document, errors: ErrorList) -> None:
    _validate_devices(document["spec"], "spec", errors)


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
    columns=(NAME, Column("State", description="State of the claim: pending, allocated or reserved"), AGE),
    row=_claim_row,
    status_metadata=(),
)


def _default_template(document: Document) -> None:
    _default_devices(document.setdefault("spec", {}).setdefault("spec", {}))


def _validate_template(document: Document, errors: ErrorList) -> None:
    _validate_devices(document["spec"]["spec"], "spec.spec", errors)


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
        _validate_name(device.get("name", ""), names, f"{item_path}.name", errors)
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

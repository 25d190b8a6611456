"""Validates what a ResourceClaim requests, and the allocation in its status. `devices` defines the kinds.

Source: Kubernetes' validation of the group resource.k8s.io.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping, Sequence, Set
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry import codec, formats
from steersman_control.registry.documents import value_at
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.deviceselectors import validate_expression
from steersman_control.registry.kinds.pods.placement import validate_node_selector
from steersman_control.registry.kinds.statuses import validate_conditions

Part = Mapping[str, Any]

REQUESTS_MAX: Final = 32  # per claim
ALTERNATIVES_MAX: Final = 8  # per request
SELECTORS_MAX: Final = 32
CONSTRAINTS_MAX: Final = 32
CONFIGS_MAX: Final = 32  # per claim or class
CONSUMERS_MAX: Final = 256
CONDITIONS_MAX: Final = 8  # per device
ATTRIBUTE_NAME_MAX: Final = 32  # characters after the domain
PARAMETERS_MAX: Final = 10 << 10  # bytes of JSON
EFFECTS: Final = ("NoExecute", "NoSchedule", "None")


def validate_selectors(selectors: Iterable[Part], path: str, errors: ErrorList) -> None:
    """Check the CEL selectors of a class or a request."""
    for index, selector in enumerate(selectors):
        item_path = at(path, index)
        if index == SELECTORS_MAX:
            errors.too_many(path, index + 1, SELECTORS_MAX)
            return  # compiling each selector takes milliseconds
        if selector.get("cel") is None:
            errors.required(f"{item_path}.cel")
        else:
            validate_expression(selector["cel"].get("expression", ""), f"{item_path}.cel.expression", errors)


def validate_config(config: Iterable[Part], path: str, errors: ErrorList) -> None:
    """Check the drivers' parameters in a class, a claim or an allocation."""
    for index, entry in enumerate(config):
        item_path, opaque = at(path, index), entry.get("opaque")
        if opaque is None:
            errors.required(f"{item_path}.opaque")
            continue
        errors.required_format(f"{item_path}.opaque.driver", opaque.get("driver", ""), formats.driver_name)
        with errors.stricter():
            _validate_parameters(opaque.get("parameters"), f"{item_path}.opaque.parameters", errors)


def _validate_parameters(parameters: Any, path: str, errors: ErrorList) -> None:
    if parameters is None:
        errors.required(path)
    elif not isinstance(parameters, dict):
        errors.invalid(path, parameters, "must be a valid JSON object")
    elif len(codec.text(parameters).encode()) > PARAMETERS_MAX:
        errors.too_long(path, PARAMETERS_MAX)


def validate_devices(spec: Part, path: str, errors: ErrorList) -> None:
    """Check the spec of a claim or of a claim template."""
    devices = spec.get("devices") or {}
    requests = devices.get("requests") or ()
    errors.max_items(f"{path}.devices.requests", requests, REQUESTS_MAX)
    names: set[str] = set()
    for index, request in enumerate(requests):
        item_path = at(f"{path}.devices.requests", index)
        validate_name(request.get("name", ""), names, f"{item_path}.name", errors)
        exactly, alternatives = request.get("exactly"), request.get("firstAvailable") or ()
        if (exactly is None) == (not alternatives):
            errors.invalid(item_path, request, "exactly one of `exactly` or `firstAvailable` is required")
        errors.max_items(f"{item_path}.firstAvailable", alternatives, ALTERNATIVES_MAX)
        if exactly is not None:
            _validate_request(exactly, f"{item_path}.exactly", errors)
        subrequest_names: set[str] = set()
        for position, subrequest in enumerate(alternatives):
            subrequest_path = at(f"{item_path}.firstAvailable", position)
            validate_name(subrequest.get("name", ""), subrequest_names, f"{subrequest_path}.name", errors)
            _validate_request(subrequest, subrequest_path, errors)
    for field in ("constraints", "config"):
        _validate_references(devices.get(field) or (), _request_names(spec), f"{path}.devices.{field}", errors)
    validate_config(devices.get("config") or (), f"{path}.devices.config", errors)
    with errors.stricter():
        errors.max_items(f"{path}.devices.config", devices.get("config") or (), CONFIGS_MAX)
        _validate_constraints(devices.get("constraints") or (), f"{path}.devices.constraints", errors)


def _request_names(spec: Part) -> set[str]:
    """Return the names of a claim's requests, and those of their alternatives as REQUEST/ALTERNATIVE."""
    names = set()
    for request in value_at(spec, ("devices", "requests")) or ():
        name = request.get("name", "")
        names.add(name)
        for alternative in request.get("firstAvailable") or ():
            names.add(f"{name}/{alternative.get('name', '')}")
    return names


def _validate_references(entries: Iterable[Part], requests: Set[str], path: str, errors: ErrorList) -> None:
    """Check the requests that each constraint or configuration applies to."""
    for index, entry in enumerate(entries):
        seen: set[str] = set()
        for position, name in enumerate(entry.get("requests") or ()):
            item_path = at(f"{at(path, index)}.requests", position)
            _validate_reference(name, requests, item_path, errors)
            with errors.stricter():
                errors.unique(item_path, name, seen)


def _validate_reference(name: str, requests: Set[str], path: str, errors: ErrorList) -> None:
    if name not in requests:
        errors.invalid(path, name, "must be the name of a request in the claim")


def _validate_constraints(constraints: Sequence[Part], path: str, errors: ErrorList) -> None:
    errors.max_items(path, constraints, CONSTRAINTS_MAX)
    for index, constraint in enumerate(constraints):
        field = next((name for name in ("matchAttribute", "distinctAttribute") if name in constraint), None)
        if field is None:
            errors.required(at(path, index), 'exactly one of "matchAttribute" or "distinctAttribute" is required')
        else:
            errors.format(f"{at(path, index)}.{field}", constraint[field], _attribute_problem(constraint[field]))


def _attribute_problem(attribute: str) -> str | None:
    domain, slash, name = attribute.partition("/")
    if not slash:
        return "a fully qualified name must be a domain and a name separated by a slash"
    if not (name.isascii() and name.isidentifier()) or len(name) > ATTRIBUTE_NAME_MAX:
        return f"the name must be a C identifier of at most {ATTRIBUTE_NAME_MAX} characters"
    return formats.driver_name(domain)


def validate_name(name: str, seen: set[str], path: str, errors: ErrorList) -> None:
    """Check the name of a request or a device, and add it to `seen`."""
    errors.format(path, name, formats.dns_label(name))
    errors.unique(path, name, seen)


def _validate_request(request: Part, path: str, errors: ErrorList) -> None:
    name, mode = request.get("deviceClassName", ""), request["allocationMode"]
    errors.required_format(f"{path}.deviceClassName", name, formats.dns_subdomain)
    errors.one_of(f"{path}.allocationMode", mode, ("All", "ExactCount"))
    if mode == "ExactCount":
        errors.at_least(f"{path}.count", request["count"], 1)
    elif mode == "All" and request.get("count"):
        errors.invalid(f"{path}.count", request["count"], f"must not be specified when allocationMode is '{mode}'")
    validate_selectors(request.get("selectors") or (), f"{path}.selectors", errors)
    with errors.stricter():
        for index, toleration in enumerate(request.get("tolerations") or ()):
            _validate_toleration(toleration, at(f"{path}.tolerations", index), errors)


def _validate_toleration(toleration: Part, path: str, errors: ErrorList) -> None:
    operator, value = toleration.get("operator", "Equal"), toleration.get("value", "")
    if key := toleration.get("key"):
        errors.format(f"{path}.key", key, formats.qualified_name(key))
    errors.one_of(f"{path}.operator", operator, ("Equal", "Exists"))
    if operator == "Exists" and value:
        errors.invalid(f"{path}.value", value, "must be empty for operator `Exists`")
    elif operator == "Equal":
        errors.format(f"{path}.value", value, formats.label_value(value))
    if effect := toleration.get("effect"):
        errors.one_of(f"{path}.effect", effect, EFFECTS)


# --- status ---


def validate_claim_status(new: Document, old: Document, errors: ErrorList) -> None:
    """Check a ResourceClaim's allocation, its consumers, and what the drivers report about its devices."""
    status = new["status"]
    allocation, old_allocation = status.get("allocation"), value_at(old, ("status", "allocation"))
    with errors.stricter():
        _validate_consumers(new, old, errors)
        if allocation is not None and old_allocation is not None:
            errors.immutable("status.allocation", allocation, old_allocation)
        elif allocation is not None:
            _validate_allocation(allocation, _request_names(new["spec"]), errors)
        allocated = {_device_id(result) for result in value_at(status, ("allocation", "devices", "results")) or ()}
        reported: set[str] = set()
        for index, device in enumerate(status.get("devices", ())):
            path = at("status.devices", index)
            errors.unique(path, _device_id(device), reported)
            if _device_id(device) not in allocated:
                errors.invalid(path, _device_id(device), "must be an allocated device in the claim")
            _validate_device_status(device, path, errors)


def _validate_consumers(new: Document, old: Document, errors: ErrorList) -> None:
    path, consumers = "status.reservedFor", new["status"].get("reservedFor", ())
    errors.max_items(path, consumers, CONSUMERS_MAX)
    uids: set[str] = set()
    for index, consumer in enumerate(consumers):
        errors.required_fields(at(path, index), consumer, ("resource", "name", "uid"))
        errors.unique(at(path, index), consumer.get("uid", ""), uids)
    if consumers and "allocation" not in new["status"]:
        errors.forbidden(path, "may not be specified when `allocation` is not set")
    elif "deletionTimestamp" in new["metadata"]:
        old_uids = {consumer.get("uid", "") for consumer in value_at(old, ("status", "reservedFor")) or ()}
        if not uids <= old_uids:
            errors.forbidden(path, "new entries may not be added while `deletionTimestamp` is set")


def _validate_allocation(allocation: Part, requests: Set[str], errors: ErrorList) -> None:
    path, devices = "status.allocation.devices", allocation.get("devices", {})
    errors.max_items(f"{path}.results", devices.get("results", ()), REQUESTS_MAX)
    for index, result in enumerate(devices.get("results", ())):
        item_path = at(f"{path}.results", index)
        _validate_reference(result.get("request", ""), requests, f"{item_path}.request", errors)
        errors.required_format(f"{item_path}.driver", result.get("driver"), formats.driver_name)
        errors.required_format(f"{item_path}.pool", result.get("pool"), _pool_problem)
        errors.required_format(f"{item_path}.device", result.get("device"), formats.dns_label)
    configs = devices.get("config", ())
    errors.max_items(f"{path}.config", configs, 2 * CONFIGS_MAX)
    validate_config(configs, f"{path}.config", errors)
    _validate_references(configs, requests, f"{path}.config", errors)
    for index, config in enumerate(configs):
        source_path = f"{at(f'{path}.config', index)}.source"
        errors.required_one_of(source_path, config.get("source"), ("FromClaim", "FromClass"))
    if "nodeSelector" in allocation:
        validate_node_selector(allocation["nodeSelector"], "status.allocation.nodeSelector", errors)


def _pool_problem(name: str) -> str | None:
    return next(filter(None, map(formats.dns_subdomain, name.split("/"))), None)


def _device_id(device: Part) -> str:
    return "/".join(device[name] for name in ("driver", "pool", "device", "shareID") if name in device)


def _validate_device_status(device: Part, path: str, errors: ErrorList) -> None:
    conditions = device.get("conditions") or ()
    errors.max_items(f"{path}.conditions", conditions, CONDITIONS_MAX)
    validate_conditions(conditions, f"{path}.conditions", errors)
    if "data" in device:
        _validate_parameters(device["data"], f"{path}.data", errors)
    addresses: set[str] = set()
    for index, address in enumerate(value_at(device, ("networkData", "ips")) or ()):
        item_path = at(f"{path}.networkData.ips", index)
        errors.unique(item_path, address, addresses)
        errors.format(item_path, address, _interface_address_problem(address))


def _interface_address_problem(address: str) -> str | None:
    try:
        is_canonical = str(ipaddress.ip_interface(address)) == address
    except ValueError:
        is_canonical = False
    return None if is_canonical else "must be an address with its prefix length, in canonical form (e.g. 10.9.8.7/24)"

"""Rules for updates of a pod's status. Source: Kubernetes' pod strategy and core validation."""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping, Sequence
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.pods.lifecycle import FINISHED
from steersman_control.registry.kinds.pods.updates import validate_annotation_changes

Part = Mapping[str, Any]

ID_MAX: Final = (1 << 31) - 1  # of a user or group
HEALTH: Final = ("Healthy", "Unhealthy", "Unknown")
# Each list of container statuses, and the list of the spec that it describes.
CONTAINER_STATUSES: Final = {
    "containerStatuses": "containers",
    "initContainerStatuses": "initContainers",
    "ephemeralContainerStatuses": "ephemeralContainers",
}
# Condition types that are known to be valid. Agents write them all the time.
_STANDARD_CONDITIONS: Final = frozenset(
    ("PodScheduled", "PodReadyToStartContainers", "Initialized", "ContainersReady", "Ready")
)


def prepare(new: Document, old: Document, _now: str) -> None:
    """Keep the fields that older clients omit, and make podIP agree with podIPs."""
    status, old_status = new["status"], old.get("status", {})
    for name in ("qosClass", "observedGeneration"):
        if name in old_status:
            status.setdefault(name, old_status[name])
    generations = {
        condition.get("type"): condition.get("observedGeneration") for condition in old_status.get("conditions", ())
    }
    for condition in status.get("conditions", ()):
        if generation := generations.get(condition.get("type")):
            condition.setdefault("observedGeneration", generation)
    address, addresses = status.get("podIP"), status.get("podIPs")
    first = addresses[0].get("ip") if addresses else None
    if address and address != first:
        status["podIPs"] = [{"ip": address}]
    elif first:
        status["podIP"] = first


def validate(new: Document, old: Document, errors: ErrorList) -> None:
    status, old_status, spec = new["status"], old.get("status", {}), old["spec"]
    old_phase, phase = old_status.get("phase"), status.get("phase")
    if old_phase in FINISHED and phase != old_phase:
        errors.forbidden("status.phase", f"the phase of a {old_phase.lower()} pod cannot change to {phase}")
    if "qosClass" in old_status:
        errors.immutable("status.qosClass", status["qosClass"], old_status["qosClass"])
    with errors.stricter():
        validate_annotation_changes(new, old, errors)
        errors.at_least("status.observedGeneration", status.get("observedGeneration"), 0)
        _validate_conditions(status.get("conditions", ()), errors)
        _validate_nomination(status, old_status, spec, errors)
        _validate_addresses(status, old_status, errors)
        for name in CONTAINER_STATUSES:
            if name in status:
                _validate_containers(name, status[name], old_status.get(name, ()), spec, errors)
        _validate_claims(status.get("resourceClaimStatuses", ()), spec, errors)
        if "extendedResourceClaimStatus" in status:
            _validate_extended_claim(status["extendedResourceClaimStatus"], spec, errors)


def _validate_conditions(conditions: Sequence[Part], errors: ErrorList) -> None:
    for index, condition in enumerate(conditions):
        path, condition_type = at("status.conditions", index), condition.get("type", "")
        errors.at_least(f"{path}.observedGeneration", condition.get("observedGeneration"), 0)
        if condition_type not in _STANDARD_CONDITIONS:
            errors.format(
                f"{path}.Type", condition_type, formats.qualified_name(condition_type)
            )  # Kubernetes' spelling


def _validate_nomination(status: Part, old_status: Part, spec: Part, errors: ErrorList) -> None:
    node = status.get("nominatedNodeName")
    if not node or node == old_status.get("nominatedNodeName"):
        return
    errors.format("status.nominatedNodeName", node, formats.dns_subdomain(node))
    if spec.get("nodeName"):
        errors.forbidden("status.nominatedNodeName", "may not be set on pods that are already bound to a node")


def _validate_addresses(status: Part, old_status: Part, errors: ErrorList) -> None:
    host_ips = status.get("hostIPs")
    if host_ips and host_ips[0].get("ip", "") != status.get("hostIP", ""):
        errors.invalid("status.hostIPs[0].ip", host_ips[0].get("ip", ""), "must be equal to `hostIP`")
    for name in ("podIPs", "hostIPs"):
        entries = status.get(name, [])
        if entries == old_status.get(name):
            continue
        families = set()
        for index, entry in enumerate(entries):
            address = entry.get("ip", "")
            if problem := formats.ip_address(address):
                errors.invalid(at(f"status.{name}", index), address, problem)
            else:
                families.add(ipaddress.ip_address(address).version)
        if len(entries) > max(len(families), 1):
            errors.invalid(f"status.{name}", entries, "may specify no more than one IP for each IP family")


def _validate_containers(
    name: str, statuses: Sequence[Part], old_statuses: Sequence[Part], spec: Part, errors: ErrorList
) -> None:
    """Check one list of container statuses."""
    is_ephemeral = name == "ephemeralContainerStatuses"
    containers = {container.get("name"): container for container in spec.get(CONTAINER_STATUSES[name], ())}
    unfinished = {status.get("name") for status in statuses if "terminated" not in status.get("state", {})}
    for index, old_status in enumerate(old_statuses):
        terminated = old_status.get("state", {}).get("terminated")
        if terminated is None or old_status.get("name") not in unfinished:
            continue
        container = containers.get(old_status.get("name"))
        if is_ephemeral or container is None or not _may_restart(container, spec, terminated.get("exitCode", 0)):
            errors.forbidden(f"status.{name}[{index}].state", "may not be transitioned to non-terminated state")
    for index, status in enumerate(statuses):
        path = f"status.{name}[{index}]"
        if "linux" in status.get("user", ()):
            _validate_user(status["user"]["linux"], spec, f"{path}.user.linux", errors)
        devices_path = f"{path}.allocatedResourcesStatus"
        if devices := status.get("allocatedResourcesStatus"):
            if is_ephemeral:
                errors.forbidden(devices_path, "must not be specified in container status")
            else:
                _validate_devices(devices, containers.get(status.get("name")), devices_path, errors)


def _may_restart(container: Part, spec: Part, exit_code: int) -> bool:
    """Whether a container that has exited with this code can run again."""
    for other in (*spec.get("initContainers", ()), *spec.get("containers", ())):
        if any(rule.get("action") == "RestartAllContainers" for rule in other.get("restartPolicyRules", ())):
            return True
    for rule in container.get("restartPolicyRules", ()):
        codes = rule.get("exitCodes", {})
        if (exit_code in codes.get("values", ())) == (codes.get("operator") == "In"):
            return True
    policy = container.get("restartPolicy") or spec.get("restartPolicy")
    return policy == "Always" or (policy == "OnFailure" and exit_code != 0)


def _validate_user(user: Part, spec: Part, path: str, errors: ErrorList) -> None:
    if spec.get("os", {}).get("name") == "windows":
        errors.forbidden(path, "cannot be set for a windows pod")
        return
    for name in ("uid", "gid"):
        errors.between(f"{path}.{name}", user.get(name), 0, ID_MAX)
    for index, group in enumerate(user.get("supplementalGroups", ())):
        errors.between(at(f"{path}.supplementalGroups", index), group, 0, ID_MAX)


def _validate_devices(resources: Sequence[Part], container: Part | None, path: str, errors: ErrorList) -> None:
    """Check the health that a container's status reports for its devices."""
    requirements = container.get("resources", {}) if container is not None else {}
    names = set(requirements.get("requests", ()))
    for claim in requirements.get("claims", ()):
        names.add(f"claim:{claim.get('name')}/{claim.get('request', '')}".removesuffix("/"))
    for index, resource in enumerate(resources):
        item_path, name = at(path, index), resource.get("name", "")
        if container is not None and name not in names:
            errors.invalid(f"{item_path}.name", name, "must match one of the container's resource requests or claims")
        identifiers: set[str] = set()
        for position, device in enumerate(resource.get("resources", ())):
            device_path = at(f"{item_path}.resources", position)
            errors.one_of(f"{device_path}.health", device.get("health", ""), HEALTH)
            errors.unique(f"{device_path}.resourceID", device.get("resourceID", ""), identifiers)


def _validate_claims(statuses: Sequence[Part], spec: Part, errors: ErrorList) -> None:
    declared = {claim.get("name") for claim in spec.get("resourceClaims", ())}
    seen: set[str] = set()
    for index, status in enumerate(statuses):
        path, name = at("status.resourceClaimStatuses", index), status.get("name", "")
        if name not in declared:
            errors.invalid(f"{path}.name", name, "must match the name of an entry in `spec.resourceClaims`")
        errors.unique(f"{path}.name", name, seen)
        if (claim := status.get("resourceClaimName")) is not None:
            errors.format(f"{path}.resourceClaimName", claim, formats.dns_subdomain(claim))


def _validate_extended_claim(status: Part, spec: Part, errors: ErrorList) -> None:
    path = "status.extendedResourceClaimStatus"
    containers = {
        container.get("name"): container for container in (*spec.get("initContainers", ()), *spec["containers"])
    }
    mappings = status.get("requestMappings") or ()
    if not mappings:
        errors.required(f"{path}.requestMappings", "at least one request mapping is required")
    for index, mapping in enumerate(mappings):
        item_path = at(f"{path}.requestMappings", index)
        name, resource, request = (mapping.get(key, "") for key in ("containerName", "resourceName", "requestName"))
        if name not in containers:
            errors.invalid(f"{item_path}.containerName", name, "must match the name of a container or init container")
        elif resource not in containers[name].get("resources", {}).get("requests", ()):
            errors.invalid(f"{item_path}.resourceName", resource, "must match one of the container's resource requests")
        errors.format(f"{path}.requestName", request, formats.dns_label(request))
    errors.required_format(f"{path}.resourceClaimName", status.get("resourceClaimName"), formats.dns_subdomain)

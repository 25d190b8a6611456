"""Validates a pod's containers. The rules and field paths are those of Kubernetes' core validation."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.pods.environment import validate_env, validate_env_from
from steersman_control.registry.kinds.pods.handlers import PROBES, validate_lifecycle, validate_probe
from steersman_control.registry.kinds.pods.resources import validate_resources
from steersman_control.registry.kinds.pods.security import validate_container_security
from steersman_control.registry.kinds.pods.volumes import PULL_POLICIES, validate_relative_path

MESSAGE_POLICIES: Final = ("FallbackToLogsOnError", "File")
RESTART_POLICIES: Final = ("Always", "OnFailure", "Never")
PROTOCOLS: Final = ("SCTP", "TCP", "UDP")
RULES_MAX: Final = 20  # restart rules of a container
CODES_MAX: Final = 255  # exit codes that a rule names

Container = Mapping[str, Any]


@dataclass(slots=True)
class PodContext:
    """The pod-level settings that container validation depends on."""

    volumes: Mapping[str, Any]
    grace: int = 30  # terminationGracePeriodSeconds
    os_name: str | None = None  # spec.os.name
    restart_policy: str = "Always"
    host_users: bool = True
    claims: frozenset[str] = frozenset()
    names: set[str] = field(default_factory=set)  # the names of the containers validated so far

    @classmethod
    def of(cls, spec: Mapping[str, Any]) -> PodContext:
        return cls(
            {volume.get("name", ""): volume for volume in spec.get("volumes", ())},
            spec.get("terminationGracePeriodSeconds", 30),
            spec.get("os", {}).get("name", "") if "os" in spec else None,
            spec.get("restartPolicy", "Always"),
            spec.get("hostUsers") is not False,
            frozenset(claim.get("name", "") for claim in spec.get("resourceClaims", ())),
        )


def validate_containers(spec: Mapping[str, Any], path: str, errors: ErrorList, *, is_pod: bool) -> None:
    """Validate the regular and init containers of a pod spec. `is_pod` is false for a template."""
    pod, containers = PodContext.of(spec), spec.get("containers", ())
    if not containers:
        errors.required(f"{path}.containers")
    for index, container in enumerate(containers):
        item_path = at(f"{path}.containers", index)
        validate_container(container, item_path, pod, errors)
        _validate_hooks_and_probes(container, item_path, pod, errors)
        _validate_restart_policy(container, item_path, errors)
    _validate_host_ports(containers, f"{path}.containers", errors)
    if spec.get("hostNetwork"):
        _validate_host_network(containers, f"{path}.containers", errors, is_pod=is_pod)
    for index, container in enumerate(spec.get("initContainers", ())):
        _validate_init_container(container, at(f"{path}.initContainers", index), pod, errors)
        _validate_host_ports([container], f"{path}.initContainers", errors)
    if is_pod:
        for kind in ("containers", "initContainers"):
            for index, container in enumerate(spec.get(kind, ())):
                validate_image(container, at(f"{path}.{kind}", index), errors)


def validate_image(container: Container, path: str, errors: ErrorList) -> None:
    """Reject whitespace around an image name. This applies only to pods, not to templates."""
    image = container.get("image", "")
    if image != image.strip():
        errors.invalid(f"{path}.image", image, "must not have leading or trailing whitespace")


def _validate_init_container(container: Container, path: str, pod: PodContext, errors: ErrorList) -> None:
    validate_container(container, path, pod, errors)
    _validate_restart_policy(container, path, errors)
    if container.get("restartPolicy") == "Always":
        _validate_hooks_and_probes(container, path, pod, errors)
        return
    for name in ("lifecycle", *PROBES):
        if name in container:
            errors.forbidden(f"{path}.{name}", "may not be set for init containers without restartPolicy=Always")
    for index, policy in enumerate(container.get("resizePolicy", ())):
        if policy.get("restartPolicy") == "RestartContainer":
            errors.invalid(
                f"{at(f'{path}.resizePolicy', index)}.restartPolicy",
                "RestartContainer",
                "must not be set to 'RestartContainer' for non-sidecar initContainers",
            )


def _validate_hooks_and_probes(container: Container, path: str, pod: PodContext, errors: ErrorList) -> None:
    if "lifecycle" in container:
        validate_lifecycle(container["lifecycle"], f"{path}.lifecycle", pod.grace, pod.os_name, errors)
    for kind in PROBES:
        if kind in container:
            validate_probe(container[kind], f"{path}.{kind}", kind, pod.grace, errors)


def _validate_restart_policy(container: Container, path: str, errors: ErrorList) -> None:
    policy, rules = container.get("restartPolicy"), container.get("restartPolicyRules", ())
    if policy is not None:
        errors.one_of(f"{path}.restartPolicy", policy, ("Always", "Never", "OnFailure"))
    elif rules:
        errors.required(f"{path}.restartPolicy", "must specify restartPolicy when restart rules are used")
    errors.max_items(f"{path}.restartPolicyRules", rules, RULES_MAX)
    for index, rule in enumerate(rules):
        item_path, codes = at(f"{path}.restartPolicyRules", index), rule.get("exitCodes")
        errors.one_of(f"{item_path}.action", rule.get("action", ""), ("Restart", "RestartAllContainers"))
        if codes is None:
            errors.required(f"{item_path}.exitCodes", "must be specified")
            continue
        errors.one_of(f"{item_path}.exitCodes.operator", codes.get("operator", ""), ("In", "NotIn"))
        if len(codes.get("values", ())) > CODES_MAX:
            errors.too_many(f"{item_path}.exitCodes.values", len(codes["values"]), CODES_MAX)


def validate_container(container: Container, path: str, pod: PodContext, errors: ErrorList) -> None:
    """Validate the fields that regular, init and ephemeral containers share, and add the name to `pod.names`."""
    name = container.get("name", "")
    if not name:
        errors.required(f"{path}.name")
    else:
        errors.format(f"{path}.name", name, formats.dns_label(name))
        errors.unique(f"{path}.name", name, pod.names)
    if not container.get("image"):
        errors.required(f"{path}.image")
    errors.one_of(f"{path}.terminationMessagePolicy", container.get("terminationMessagePolicy"), MESSAGE_POLICIES)
    _validate_ports(container.get("ports", ()), f"{path}.ports", errors)
    validate_env(container.get("env", ()), f"{path}.env", errors)
    validate_env_from(container.get("envFrom", ()), f"{path}.envFrom", errors)
    _validate_mounts(container, path, pod, errors)
    _validate_devices(container, path, pod, errors)
    errors.one_of(f"{path}.imagePullPolicy", container.get("imagePullPolicy"), PULL_POLICIES)
    validate_resources(container.get("resources", {}), f"{path}.resources", errors, claims=pod.claims)
    _validate_resize_policy(container.get("resizePolicy", ()), f"{path}.resizePolicy", pod, errors)
    if "securityContext" in container:
        validate_container_security(
            container["securityContext"], f"{path}.securityContext", errors, host_users=pod.host_users
        )


# --- ports ------------------------------------------------------------------------------------------------------------


def _validate_ports(ports: Any, path: str, errors: ErrorList) -> None:
    names: set[str] = set()
    for index, port in enumerate(ports):
        item_path, name, number = at(path, index), port.get("name"), port.get("containerPort", 0)
        if name:
            if problem := formats.port_name(name):
                errors.invalid(f"{item_path}.name", name, problem)
            elif name in names:
                errors.duplicate(f"{item_path}.name", name)
            names.add(name)
        errors.required_format(f"{item_path}.containerPort", number, formats.port_number)
        if port.get("hostPort"):
            errors.format(f"{item_path}.hostPort", port["hostPort"], formats.port_number(port["hostPort"]))
        errors.one_of(f"{item_path}.protocol", port.get("protocol"), PROTOCOLS)


def _host_ports(containers: Any, path: str) -> Iterator[tuple[str, Mapping[str, Any]]]:
    for index, container in enumerate(containers):
        for number, port in enumerate(container.get("ports", ())):
            yield f"{at(f'{at(path, index)}.ports', number)}.hostPort", port


def _validate_host_ports(containers: Any, path: str, errors: ErrorList) -> None:
    """Reject duplicate host ports among containers that run at the same time."""
    seen: set[str] = set()
    for item_path, port in _host_ports(containers, path):
        if port.get("hostPort"):
            host_port = f"{port.get('protocol')}/{port.get('hostIP', '')}/{port['hostPort']}"
            errors.unique(item_path, host_port, seen)


def _validate_host_network(containers: Any, path: str, errors: ErrorList, *, is_pod: bool) -> None:
    for item_path, port in _host_ports(containers, path):
        host_port = port.get("hostPort", 0)
        if (is_pod or host_port) and host_port != port.get("containerPort", 0):
            errors.invalid(item_path, host_port, "must match `containerPort` when `hostNetwork` is true")


# --- volumes ----------------------------------------------------------------------------------------------------------


def _validate_mounts(container: Container, path: str, pod: PodContext, errors: ErrorList) -> None:
    devices = {device.get("name"): device.get("devicePath") for device in container.get("volumeDevices", ())}
    privileged, mount_paths = bool(container.get("securityContext", {}).get("privileged")), set()
    mounts_path = f"{path}.volumeMounts"  # some of Kubernetes' error paths omit the mount's index
    for index, mount in enumerate(container.get("volumeMounts", ())):
        item_path, name, mount_path = at(mounts_path, index), mount.get("name", ""), mount.get("mountPath", "")
        if not name:
            errors.required(f"{item_path}.name")
        if name not in pod.volumes:
            errors.not_found(f"{item_path}.name", name)
        if not mount_path:
            errors.required(f"{item_path}.mountPath")
        if mount_path in mount_paths:
            errors.invalid(f"{item_path}.mountPath", mount_path, "must be unique")
        mount_paths.add(mount_path)
        if name in devices:
            errors.invalid(f"{item_path}.name", name, "must not already exist in volumeDevices")
        if mount_path in devices.values():
            errors.invalid(f"{item_path}.mountPath", mount_path, "must not already exist as a path in volumeDevices")
        if mount.get("subPath") and mount.get("subPathExpr"):
            errors.invalid(
                f"{item_path}.subPathExpr", mount["subPathExpr"], "subPathExpr and subPath are mutually exclusive"
            )
        for key in ("subPath", "subPathExpr"):
            if mount.get(key):
                validate_relative_path(mount[key], f"{mounts_path}.{key}", errors)
        _validate_propagation(mount, mounts_path, errors, privileged=privileged)


def _validate_propagation(mount: Mapping[str, Any], path: str, errors: ErrorList, *, privileged: bool) -> None:
    propagation, recursive = mount.get("mountPropagation"), mount.get("recursiveReadOnly", "Disabled")
    if propagation is not None:
        errors.one_of(f"{path}.mountPropagation", propagation, ("Bidirectional", "HostToContainer", "None"))
        if propagation == "Bidirectional" and not privileged:
            errors.forbidden(
                f"{path}.mountPropagation", "Bidirectional mount propagation is available only to privileged containers"
            )
    errors.one_of(f"{path}.recursiveReadOnly", recursive, ("Disabled", "Enabled", "IfPossible"))
    if recursive in ("Enabled", "IfPossible"):
        if not mount.get("readOnly"):
            errors.forbidden(f"{path}.recursiveReadOnly", "may only be specified when readOnly is true")
        if propagation not in (None, "None"):
            errors.forbidden(
                f"{path}.recursiveReadOnly", "may only be specified when mountPropagation is None or not specified"
            )


def _validate_devices(container: Container, path: str, pod: PodContext, errors: ErrorList) -> None:
    """Validate volumeDevices. Each must use a claim, and its name and path must be unique among devices and mounts."""
    mounts = {mount.get("name"): mount.get("mountPath") for mount in container.get("volumeMounts", ())}
    names: set[str] = set()
    device_paths: set[str] = set()
    for index, device in enumerate(container.get("volumeDevices", ())):
        item_path = at(f"{path}.volumeDevices", index)
        name, device_path = device.get("name", ""), device.get("devicePath", "")
        if not name:
            errors.required(f"{item_path}.name")
        if name in names:
            errors.invalid(f"{item_path}.name", name, "must be unique")
        if name not in pod.volumes:
            errors.not_found(f"{item_path}.name", name)
        elif not {"persistentVolumeClaim", "ephemeral"} & pod.volumes[name].keys():
            errors.invalid(
                f"{item_path}.name",
                name,
                "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode",
            )
        if not device_path:
            errors.required(f"{item_path}.devicePath")
        if device_path in device_paths:
            errors.invalid(f"{item_path}.devicePath", device_path, "must be unique")
        if ".." in device_path.split("/"):
            errors.invalid(f"{item_path}.devicePath", device_path, "can not contain backsteps ('..')")
        if name in mounts:
            errors.invalid(f"{item_path}.name", name, "must not already exist in volumeMounts")
        if device_path in mounts.values():
            errors.invalid(f"{item_path}.devicePath", device_path, "must not already exist as a path in volumeMounts")
        names.add(name or "-")
        device_paths.add(device_path)


def _validate_resize_policy(policies: Any, path: str, pod: PodContext, errors: ErrorList) -> None:
    seen: set[str] = set()
    for index, policy in enumerate(policies):
        name, restart = policy.get("resourceName", ""), policy.get("restartPolicy", "")
        errors.unique(at(path, index), name, seen)
        for value, supported in ((name, ("cpu", "memory")), (restart, ("NotRequired", "RestartContainer"))):
            errors.required_one_of(path, value, supported)
        if pod.restart_policy == "Never" and restart != "NotRequired":
            errors.invalid(path, restart, "must be 'NotRequired' when pod `restartPolicy` is 'Never'")

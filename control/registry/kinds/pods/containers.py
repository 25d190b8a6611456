"""Rules for the containers of a pod. Source: Kubernetes' core validation, whose field paths these are.

Every function reports to `errors` under the path it is given.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from control.registry import formats
from control.registry.fielderrors import ErrorList, at
from control.registry.kinds.pods.environment import validate_env, validate_env_from
from control.registry.kinds.pods.handlers import PROBES, validate_lifecycle, validate_probe
from control.registry.kinds.pods.resources import validate_resources
from control.registry.kinds.pods.security import validate_of_container
from control.registry.kinds.pods.volumes import PULL_POLICIES, validate_inner_path

MESSAGE_POLICIES: Final = ("FallbackToLogsOnError", "File")
RESTART_POLICIES: Final = ("Always", "OnFailure", "Never")
PROTOCOLS: Final = ("SCTP", "TCP", "UDP")
RULES_MAX: Final = 20  # restart rules of a container
CODES_MAX: Final = 255  # exit codes that a rule names

Container = Mapping[str, Any]


@dataclass(slots=True)
class Pod:
    """What the rules of one container need to know of its pod."""

    volumes: Mapping[str, Any]
    grace: int = 30
    system: str | None = None  # spec.os.name
    restart_policy: str = "Always"
    host_users: bool = True
    claims: frozenset[str] = frozenset()
    names: set[str] = field(default_factory=set)  # of containers seen so far

    @classmethod
    def of(cls, spec: Mapping[str, Any]) -> Pod:
        """What a pod's spec says."""
        return cls(
            {volume.get("name", ""): volume for volume in spec.get("volumes", ())},
            spec.get("terminationGracePeriodSeconds", 30),
            spec.get("os", {}).get("name", "") if "os" in spec else None,
            spec.get("restartPolicy", "Always"),
            spec.get("hostUsers") is not False,
            frozenset(claim.get("name", "") for claim in spec.get("resourceClaims", ())),
        )


def validate_containers(spec: Mapping[str, Any], path: str, errors: ErrorList, *, is_pod: bool) -> None:
    """Check all containers of a pod spec; `is_pod`: it is not a template."""
    pod, containers = Pod.of(spec), spec.get("containers", ())
    if not containers:
        errors.required(f"{path}.containers")
    for index, container in enumerate(containers):
        where = at(f"{path}.containers", index)
        validate_container(container, where, pod, errors)
        _validate_running(container, where, pod, errors)
        _validate_restart_policy(container, where, errors)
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
    """Check the rule that applies only to pods, not to templates."""
    image = container.get("image", "")
    if image != image.strip():
        errors.invalid(f"{path}.image", image, "must not have leading or trailing whitespace")


def _validate_init_container(container: Container, path: str, pod: Pod, errors: ErrorList) -> None:
    validate_container(container, path, pod, errors)
    _validate_restart_policy(container, path, errors)
    if container.get("restartPolicy") == "Always":
        _validate_running(container, path, pod, errors)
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


def _validate_running(container: Container, path: str, pod: Pod, errors: ErrorList) -> None:
    """Check the hooks and probes of a container that goes on running."""
    if "lifecycle" in container:
        validate_lifecycle(container["lifecycle"], f"{path}.lifecycle", pod.grace, pod.system, errors)
    for kind in PROBES:
        if kind in container:
            validate_probe(container[kind], f"{path}.{kind}", kind, pod.grace, errors)


def _validate_restart_policy(container: Container, path: str, errors: ErrorList) -> None:
    policy, rules = container.get("restartPolicy"), container.get("restartPolicyRules", ())
    if policy is not None:
        errors.one_of(f"{path}.restartPolicy", policy, ("Always", "Never", "OnFailure"))
    elif rules:
        errors.required(f"{path}.restartPolicy", "must specify restartPolicy when restart rules are used")
    if len(rules) > RULES_MAX:
        errors.too_many(f"{path}.restartPolicyRules", len(rules), RULES_MAX)
    for index, rule in enumerate(rules):
        where, codes = at(f"{path}.restartPolicyRules", index), rule.get("exitCodes")
        errors.one_of(f"{where}.action", rule.get("action", ""), ("Restart", "RestartAllContainers"))
        if codes is None:
            errors.required(f"{where}.exitCodes", "must be specified")
            continue
        errors.one_of(f"{where}.exitCodes.operator", codes.get("operator", ""), ("In", "NotIn"))
        if len(codes.get("values", ())) > CODES_MAX:
            errors.too_many(f"{where}.exitCodes.values", len(codes["values"]), CODES_MAX)


def validate_container(container: Container, path: str, pod: Pod, errors: ErrorList) -> None:
    """Check what every sort of container has; `pod` remembers its name."""
    name = container.get("name", "")
    if not name:
        errors.required(f"{path}.name")
    else:
        errors.format(f"{path}.name", name, formats.dns_label(name))
        if name in pod.names:
            errors.duplicate(f"{path}.name", name)
        pod.names.add(name)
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
        validate_of_container(
            container["securityContext"], f"{path}.securityContext", errors, host_users=pod.host_users
        )


# --- ports ------------------------------------------------------------------------------------------------------------


def _validate_ports(ports: Any, path: str, errors: ErrorList) -> None:
    names: set[str] = set()
    for index, port in enumerate(ports):
        where, name, number = at(path, index), port.get("name"), port.get("containerPort", 0)
        if name:
            if why := formats.port_name(name):
                errors.invalid(f"{where}.name", name, why)
            elif name in names:
                errors.duplicate(f"{where}.name", name)
            names.add(name)
        if not number:
            errors.required(f"{where}.containerPort")
        else:
            errors.format(f"{where}.containerPort", number, formats.port_number(number))
        if port.get("hostPort"):
            errors.format(f"{where}.hostPort", port["hostPort"], formats.port_number(port["hostPort"]))
        errors.one_of(f"{where}.protocol", port.get("protocol"), PROTOCOLS)


def _host_ports(containers: Any, path: str) -> Iterator[tuple[str, Mapping[str, Any]]]:
    for index, container in enumerate(containers):
        for number, port in enumerate(container.get("ports", ())):
            yield f"{at(f'{at(path, index)}.ports', number)}.hostPort", port


def _validate_host_ports(containers: Any, path: str, errors: ErrorList) -> None:
    """Containers that run side by side can't have one port of their host."""
    taken: set[str] = set()
    for where, port in _host_ports(containers, path):
        if port.get("hostPort"):
            place = f"{port.get('protocol')}/{port.get('hostIP', '')}/{port['hostPort']}"
            if place in taken:
                errors.duplicate(where, place)
            taken.add(place)


def _validate_host_network(containers: Any, path: str, errors: ErrorList, *, is_pod: bool) -> None:
    for where, port in _host_ports(containers, path):
        host_port = port.get("hostPort", 0)
        if (is_pod or host_port) and host_port != port.get("containerPort", 0):
            errors.invalid(where, host_port, "must match `containerPort` when `hostNetwork` is true")


# --- volumes ----------------------------------------------------------------------------------------------------------


def _validate_mounts(container: Container, path: str, pod: Pod, errors: ErrorList) -> None:
    devices = {one.get("name"): one.get("devicePath") for one in container.get("volumeDevices", ())}
    privileged, places = bool(container.get("securityContext", {}).get("privileged")), set()
    every = f"{path}.volumeMounts"  # some of Kubernetes' paths have no index
    for index, mount in enumerate(container.get("volumeMounts", ())):
        where, name, place = at(every, index), mount.get("name", ""), mount.get("mountPath", "")
        if not name:
            errors.required(f"{where}.name")
        if name not in pod.volumes:
            errors.not_found(f"{where}.name", name)
        if not place:
            errors.required(f"{where}.mountPath")
        if place in places:
            errors.invalid(f"{where}.mountPath", place, "must be unique")
        places.add(place)
        if name in devices:
            errors.invalid(f"{where}.name", name, "must not already exist in volumeDevices")
        if place in devices.values():
            errors.invalid(f"{where}.mountPath", place, "must not already exist as a path in volumeDevices")
        if mount.get("subPath") and mount.get("subPathExpr"):
            errors.invalid(
                f"{where}.subPathExpr", mount["subPathExpr"], "subPathExpr and subPath are mutually exclusive"
            )
        for key in ("subPath", "subPathExpr"):
            if mount.get(key):
                validate_inner_path(mount[key], f"{every}.{key}", errors)
        _validate_propagation(mount, every, errors, privileged=privileged)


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


def _validate_devices(container: Container, path: str, pod: Pod, errors: ErrorList) -> None:
    """Check what a container has as block devices: claims' volumes, each at one place, none of them mounted too."""
    mounts = {mount.get("name"): mount.get("mountPath") for mount in container.get("volumeMounts", ())}
    names: set[str] = set()
    places: set[str] = set()
    for index, device in enumerate(container.get("volumeDevices", ())):
        where = at(f"{path}.volumeDevices", index)
        name, place = device.get("name", ""), device.get("devicePath", "")
        if not name:
            errors.required(f"{where}.name")
        if name in names:
            errors.invalid(f"{where}.name", name, "must be unique")
        if name not in pod.volumes:
            errors.not_found(f"{where}.name", name)
        elif not {"persistentVolumeClaim", "ephemeral"} & pod.volumes[name].keys():
            errors.invalid(
                f"{where}.name",
                name,
                "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode",
            )
        if not place:
            errors.required(f"{where}.devicePath")
        if place in places:
            errors.invalid(f"{where}.devicePath", place, "must be unique")
        if ".." in place.split("/"):
            errors.invalid(f"{where}.devicePath", place, "can not contain backsteps ('..')")
        if name in mounts:
            errors.invalid(f"{where}.name", name, "must not already exist in volumeMounts")
        if place in mounts.values():
            errors.invalid(f"{where}.devicePath", place, "must not already exist as a path in volumeMounts")
        names.add(name or "-")
        places.add(place)


def _validate_resize_policy(policies: Any, path: str, pod: Pod, errors: ErrorList) -> None:
    seen: set[str] = set()
    for index, policy in enumerate(policies):
        name, restart = policy.get("resourceName", ""), policy.get("restartPolicy", "")
        if name in seen:
            errors.duplicate(at(path, index), name)
        seen.add(name)
        for value, supported in ((name, ("cpu", "memory")), (restart, ("NotRequired", "RestartContainer"))):
            if not value:
                errors.required(path)
            else:
                errors.one_of(path, value, supported)
        if pod.restart_policy == "Never" and restart != "NotRequired":
            errors.invalid(path, restart, "must be 'NotRequired' when pod `restartPolicy` is 'Never'")

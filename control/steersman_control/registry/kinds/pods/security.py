"""Rules for security contexts, of pods and of containers. Source: Kubernetes' core validation."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from steersman_common.pods.sysctls import IPC_PREFIXES
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at

Context = Mapping[str, Any]

PROFILE_TYPES: Final = ("Localhost", "RuntimeDefault", "Unconfined")
ID_MAX: Final = (1 << 31) - 1  # the highest user or group ID
SYSCTL_MAX: Final = 253  # characters
LISTS: Final = ("initContainers", "containers", "ephemeralContainers")
_sysctl = re.compile(r"([a-z0-9]([-_a-z0-9]*[a-z0-9])?[./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?").fullmatch
_windows_user = re.compile(r'(?![. ]*$)[^"/:;|=,+*?<>@\[\]\x00-\x1f\x7f]+').fullmatch

# Fields that exist on one operating system only.
_NOT_WINDOWS_POD: Final = (
    "appArmorProfile", "seLinuxOptions", "seccompProfile", "fsGroup", "fsGroupChangePolicy", "sysctls", "runAsUser",
    "runAsGroup", "supplementalGroups", "supplementalGroupsPolicy", "seLinuxChangePolicy",
)  # fmt: skip
_NOT_WINDOWS_SPEC: Final = ("hostUsers", "hostPID", "hostIPC", "shareProcessNamespace")
_NOT_WINDOWS_CONTAINER: Final = (
    "appArmorProfile", "seLinuxOptions", "seccompProfile", "capabilities", "readOnlyRootFilesystem", "privileged",
    "allowPrivilegeEscalation", "procMount", "runAsUser", "runAsGroup",
)  # fmt: skip


def validate_container_security(context: Context, path: str, errors: ErrorList, *, host_users: bool = True) -> None:
    """Check a container's security context."""
    _validate_ids(context, ("runAsUser", "runAsGroup"), path, errors)
    if "procMount" in context:
        errors.one_of(f"{path}.procMount", context["procMount"], ("Default", "Unmasked"))
        if context["procMount"] == "Unmasked" and host_users:
            errors.invalid(f"{path}.procMount", "Unmasked", "`hostUsers` must be false to use `Unmasked`")
    if context.get("allowPrivilegeEscalation") is False:
        detail = "cannot set `allowPrivilegeEscalation` to false and"
        if context.get("privileged"):
            errors.invalid(path, context, f"{detail} `privileged` to true")
        if "CAP_SYS_ADMIN" in context.get("capabilities", {}).get("add", ()):
            errors.invalid(path, context, f"{detail} `capabilities.Add` CAP_SYS_ADMIN")
    _validate_profiles(context, path, errors)
    _validate_windows(context, path, errors)


def validate_pod_security(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Validate a pod's security context and its use of host namespaces."""
    context, field_path = spec.get("securityContext", {}), f"{path}.securityContext"
    _validate_ids(context, ("fsGroup", "runAsUser", "runAsGroup"), field_path, errors)
    for index, group in enumerate(context.get("supplementalGroups", ())):
        errors.between(at(f"{field_path}.supplementalGroups", index), group, 0, ID_MAX)
    for name, supported in (
        ("fsGroupChangePolicy", ("Always", "OnRootMismatch")),
        ("supplementalGroupsPolicy", ("Merge", "Strict")),
        ("seLinuxChangePolicy", ("MountOption", "Recursive")),
    ):
        if name in context:
            errors.one_of(f"{field_path}.{name}", context[name], supported)
    if spec.get("shareProcessNamespace") and spec.get("hostPID"):
        errors.invalid(
            f"{field_path}.shareProcessNamespace", True, "ShareProcessNamespace and HostPID cannot both be enabled"
        )
    _validate_sysctls(context.get("sysctls", ()), f"{field_path}.sysctls", spec, errors)
    _validate_profiles(context, field_path, errors)
    _validate_windows(context, field_path, errors)
    if spec.get("hostUsers") is False:
        for name, error_name in (("hostNetwork", "hostNetwork"), ("hostPID", "HostPID"), ("hostIPC", "HostIPC")):
            if spec.get(name):
                errors.forbidden(f"{path}.{error_name}", "when `hostUsers` is false")
        for container_path, container in containers_of(spec, path):
            if container.get("volumeDevices"):
                with errors.stricter():
                    errors.forbidden(f"{container_path}.volumeDevices", "when `hostUsers` is false")
    _validate_host_process(spec, path, errors)


def validate_os(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Check that a pod that names its operating system uses no fields that the system lacks."""
    name, context = spec["os"].get("name", ""), spec.get("securityContext", {})
    if not name:
        errors.required(f"{path}.os.name")
    elif name == "linux":
        for field_path, security_context in (
            (f"{path}.securityContext", context),
            *((f"{container_path}.securityContext", security) for container_path, security in _contexts(spec, path)),
        ):
            if "windowsOptions" in security_context:
                errors.forbidden(f"{field_path}.windowsOptions", "windows options cannot be set for a linux pod")
    elif name == "windows":
        detail = "cannot be set for a windows pod"
        forbidden_paths = [f"{path}.securityContext.{field}" for field in _NOT_WINDOWS_POD if field in context]
        forbidden_paths += [f"{path}.{field}" for field in _NOT_WINDOWS_SPEC if field in spec]
        for container_path, security in _contexts(spec, path):
            forbidden_paths += [
                f"{container_path}.securityContext.{field}" for field in _NOT_WINDOWS_CONTAINER if field in security
            ]
        for field_path in forbidden_paths:
            errors.forbidden(field_path, detail)
    else:
        errors.unsupported(f"{path}.os", name, ("linux", "windows"))


def containers_of(spec: Mapping[str, Any], path: str) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield the path and the fields of every container in a pod spec."""
    for kind in LISTS:
        for index, container in enumerate(spec.get(kind, ())):
            yield at(f"{path}.{kind}", index), container


def _contexts(spec: Mapping[str, Any], path: str) -> Iterator[tuple[str, Context]]:
    for container_path, container in containers_of(spec, path):
        yield container_path, container.get("securityContext", {})


def _validate_ids(context: Context, names: tuple[str, ...], path: str, errors: ErrorList) -> None:
    for name in names:
        errors.between(f"{path}.{name}", context.get(name), 0, ID_MAX)


def _validate_profiles(context: Context, path: str, errors: ErrorList) -> None:
    for name, title in (("seccompProfile", "seccomp"), ("appArmorProfile", "AppArmor")):
        if name not in context:
            continue
        profile, field_path = context[name], f"{path}.{name}"
        kind, file = profile.get("type", ""), profile.get("localhostProfile")
        errors.required_one_of(f"{field_path}.type", kind, PROFILE_TYPES, f"type is required when {name} is set")
        if kind == "Localhost":
            if file is None or (name == "appArmorProfile" and not file.strip()):
                errors.required(f"{field_path}.localhostProfile", f"must be set when {title} type is Localhost")
            elif name == "appArmorProfile":
                if file != file.strip():
                    errors.invalid(f"{field_path}.localhostProfile", file, "must not be padded with whitespace")
            elif file.startswith("/"):
                errors.invalid(f"{field_path}.localhostProfile", file, "must be a relative path")
            elif ".." in file.split("/"):
                errors.invalid(f"{field_path}.localhostProfile", file, "must not contain '..'")
        elif file is not None and (name == "seccompProfile" or kind in PROFILE_TYPES):
            errors.invalid(f"{field_path}.localhostProfile", file, f"can only be set when {title} type is Localhost")


def _validate_windows(context: Context, path: str, errors: ErrorList) -> None:
    options, field_path = context.get("windowsOptions", {}), f"{path}.windowsOptions"
    if "gmsaCredentialSpecName" in options:
        name = options["gmsaCredentialSpecName"]
        errors.format(f"{field_path}.gmsaCredentialSpecName", name, formats.dns_subdomain(name))
    for name in ("gmsaCredentialSpec", "runAsUserName"):
        if options.get(name) == "":
            errors.invalid(f"{field_path}.{name}", "", f"{name} cannot be an empty string")
    if options.get("runAsUserName", "").count("\\") > 1:
        errors.invalid(
            f"{field_path}.runAsUserName",
            options["runAsUserName"],
            "runAsUserName cannot contain more than one backslash",
        )
    elif (user := options.get("runAsUserName")) and not _windows_user(user.rpartition("\\")[2]):
        with errors.stricter():
            detail = 'must name a user, not only periods or spaces, and without the characters "/:;|=,+*?<>@[]'
            errors.invalid(f"{field_path}.runAsUserName", user, detail)


def _validate_host_process(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Check that either all containers or none are Windows HostProcess containers, which also require hostNetwork."""
    pod_setting = spec.get("securityContext", {}).get("windowsOptions", {}).get("hostProcess")
    per_container = [
        context.get("windowsOptions", {}).get("hostProcess", pod_setting) for _, context in _contexts(spec, path)
    ]
    if not any(per_container):
        return
    if not all(per_container):
        errors.invalid(
            path, "", "If pod contains any hostProcess containers then all containers must be HostProcess containers"
        )
    if not spec.get("hostNetwork"):
        errors.invalid(
            f"{path}.hostNetwork", False, "hostNetwork must be true if pod contains any hostProcess containers"
        )


def _validate_sysctls(sysctls: Any, path: str, spec: Mapping[str, Any], errors: ErrorList) -> None:
    names = set()
    for index, sysctl in enumerate(sysctls):
        field_path, name = f"{at(path, index)}.name", sysctl.get("name", "")
        dotted = name.replace("/", ".")
        if not name:
            errors.required(field_path)
        elif len(name) > SYSCTL_MAX or not _sysctl(name):
            errors.invalid(
                field_path, name, f"must have at most {SYSCTL_MAX} characters: lower-case names joined by '.' or '/'"
            )
        elif name in names:
            errors.duplicate(field_path, name)
        if spec.get("hostNetwork") and dotted.startswith("net."):
            errors.invalid(field_path, name, "may not be specified when 'hostNetwork' is true")
        elif spec.get("hostIPC") and dotted.startswith(IPC_PREFIXES):
            errors.invalid(field_path, name, "may not be specified when 'hostIPC' is true")
        names.add(name)

"""Rules for security contexts, of pods and of containers. Source: Kubernetes' core validation."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from control.registry import formats
from control.registry.fielderrors import ErrorList, at

Context = Mapping[str, Any]

PROFILE_TYPES: Final = ("Localhost", "RuntimeDefault", "Unconfined")
ID_MAX: Final = (1 << 31) - 1  # of users and groups
SYSCTL_MAX: Final = 253  # characters
LISTS: Final = ("initContainers", "containers", "ephemeralContainers")
_sysctl = re.compile(r"([a-z0-9]([-_a-z0-9]*[a-z0-9])?[./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?").fullmatch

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


def validate_of_container(context: Context, path: str, errors: ErrorList, *, host_users: bool = True) -> None:
    """Check a container's security context."""
    _validate_ids(context, ("runAsUser", "runAsGroup"), path, errors)
    if "procMount" in context:
        errors.one_of(f"{path}.procMount", context["procMount"], ("Default", "Unmasked"))
        if context["procMount"] == "Unmasked" and host_users:
            errors.invalid(f"{path}.procMount", "Unmasked", "`hostUsers` must be false to use `Unmasked`")
    if context.get("allowPrivilegeEscalation") is False:
        why = "cannot set `allowPrivilegeEscalation` to false and"
        if context.get("privileged"):
            errors.invalid(path, context, f"{why} `privileged` to true")
        if "CAP_SYS_ADMIN" in context.get("capabilities", {}).get("add", ()):
            errors.invalid(path, context, f"{why} `capabilities.Add` CAP_SYS_ADMIN")
    _validate_profiles(context, path, errors)
    _validate_windows(context, path, errors)


def validate_of_pod(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Check a pod's security context, and what else of its spec is about what it shares with its host."""
    context, where = spec.get("securityContext", {}), f"{path}.securityContext"
    _validate_ids(context, ("fsGroup", "runAsUser", "runAsGroup"), where, errors)
    for index, group in enumerate(context.get("supplementalGroups", ())):
        errors.between(at(f"{where}.supplementalGroups", index), group, 0, ID_MAX)
    for name, supported in (
        ("fsGroupChangePolicy", ("Always", "OnRootMismatch")),
        ("supplementalGroupsPolicy", ("Merge", "Strict")),
        ("seLinuxChangePolicy", ("MountOption", "Recursive")),
    ):
        if name in context:
            errors.one_of(f"{where}.{name}", context[name], supported)
    if spec.get("shareProcessNamespace") and spec.get("hostPID"):
        errors.invalid(
            f"{where}.shareProcessNamespace", True, "ShareProcessNamespace and HostPID cannot both be enabled"
        )
    _validate_sysctls(context.get("sysctls", ()), f"{where}.sysctls", spec, errors)
    _validate_profiles(context, where, errors)
    _validate_windows(context, where, errors)
    if spec.get("hostUsers") is False:
        for name, shown in (("hostNetwork", "hostNetwork"), ("hostPID", "HostPID"), ("hostIPC", "HostIPC")):
            if spec.get(name):
                errors.forbidden(f"{path}.{shown}", "when `hostUsers` is false")
    _validate_host_process(spec, path, errors)


def validate_system(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Check that a pod that names its operating system uses no fields that the system lacks."""
    name, context = spec["os"].get("name", ""), spec.get("securityContext", {})
    if not name:
        errors.required(f"{path}.os.name")
    elif name == "linux":
        for where, one in (
            (f"{path}.securityContext", context),
            *((f"{place}.securityContext", security) for place, security in _contexts(spec, path)),
        ):
            if "windowsOptions" in one:
                errors.forbidden(f"{where}.windowsOptions", "windows options cannot be set for a linux pod")
    elif name == "windows":
        why = "cannot be set for a windows pod"
        found = [f"{path}.securityContext.{one}" for one in _NOT_WINDOWS_POD if one in context]
        found += [f"{path}.{one}" for one in _NOT_WINDOWS_SPEC if one in spec]
        for place, security in _contexts(spec, path):
            found += [f"{place}.securityContext.{one}" for one in _NOT_WINDOWS_CONTAINER if one in security]
        for where in found:
            errors.forbidden(where, why)
    else:
        errors.unsupported(f"{path}.os", name, ("linux", "windows"))


def _contexts(spec: Mapping[str, Any], path: str) -> Iterator[tuple[str, Context]]:
    for kind in LISTS:
        for index, container in enumerate(spec.get(kind, ())):
            yield at(f"{path}.{kind}", index), container.get("securityContext", {})


def _validate_ids(context: Context, names: tuple[str, ...], path: str, errors: ErrorList) -> None:
    for name in names:
        errors.between(f"{path}.{name}", context.get(name), 0, ID_MAX)


def _validate_profiles(context: Context, path: str, errors: ErrorList) -> None:
    for name, title in (("seccompProfile", "seccomp"), ("appArmorProfile", "AppArmor")):
        if name not in context:
            continue
        profile, where = context[name], f"{path}.{name}"
        kind, file = profile.get("type", ""), profile.get("localhostProfile")
        if not kind:
            errors.required(f"{where}.type", f"type is required when {name} is set")
        else:
            errors.one_of(f"{where}.type", kind, PROFILE_TYPES)
        if kind == "Localhost":
            if file is None or (name == "appArmorProfile" and not file.strip()):
                errors.required(f"{where}.localhostProfile", f"must be set when {title} type is Localhost")
            elif name == "appArmorProfile":
                if file != file.strip():
                    errors.invalid(f"{where}.localhostProfile", file, "must not be padded with whitespace")
            elif file.startswith("/"):
                errors.invalid(f"{where}.localhostProfile", file, "must be a relative path")
            elif ".." in file.split("/"):
                errors.invalid(f"{where}.localhostProfile", file, "must not contain '..'")
        elif file is not None and (name == "seccompProfile" or kind in PROFILE_TYPES):
            errors.invalid(f"{where}.localhostProfile", file, f"can only be set when {title} type is Localhost")


def _validate_windows(context: Context, path: str, errors: ErrorList) -> None:
    options, where = context.get("windowsOptions", {}), f"{path}.windowsOptions"
    if "gmsaCredentialSpecName" in options:
        name = options["gmsaCredentialSpecName"]
        errors.format(f"{where}.gmsaCredentialSpecName", name, formats.dns_subdomain(name))
    for name in ("gmsaCredentialSpec", "runAsUserName"):
        if options.get(name) == "":
            errors.invalid(f"{where}.{name}", "", f"{name} cannot be an empty string")
    if options.get("runAsUserName", "").count("\\") > 1:
        errors.invalid(
            f"{where}.runAsUserName", options["runAsUserName"], "runAsUserName cannot contain more than one backslash"
        )


def _validate_host_process(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Check that all containers run as processes of their (Windows) host, or none."""
    whole = spec.get("securityContext", {}).get("windowsOptions", {}).get("hostProcess")
    single = [context.get("windowsOptions", {}).get("hostProcess", whole) for _, context in _contexts(spec, path)]
    if not any(single):
        return
    if not all(single):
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
        where, name = f"{at(path, index)}.name", sysctl.get("name", "")
        plain = name.replace("/", ".")
        if not name:
            errors.required(where)
        elif len(name) > SYSCTL_MAX or not _sysctl(name):
            errors.invalid(
                where, name, f"must have at most {SYSCTL_MAX} characters: lower-case names joined by '.' or '/'"
            )
        elif name in names:
            errors.duplicate(where, name)
        if spec.get("hostNetwork") and plain.startswith("net."):
            errors.invalid(where, name, "may not be specified when 'hostNetwork' is true")
        elif spec.get("hostIPC") and plain.startswith(("kernel.sem", "kernel.msg", "kernel.shm", "fs.mqueue.")):
            errors.invalid(where, name, "may not be specified when 'hostIPC' is true")
        names.add(name)

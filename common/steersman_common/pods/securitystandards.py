"""The checks of the Pod Security Standards. Each takes a pod's metadata and spec and returns its violation.

A check returns None, or its reason and the detail ("privileged", 'container "c" must not set …'). Each check belongs to
a level. `restricted` also runs the baseline checks, except those that a stricter check overrides.

A namespace may pin a minor version of Kubernetes (`LATEST` is the newest). Checks introduced after that version are
skipped (`since`), and the others behave as they did then (`version`).

Containers are checked in this order: init, regular, ephemeral. Root in a pod's own user namespace (hostUsers: false) has
no privileges on the host, so some checks do not apply to such a pod (`relaxed`).

Source: Kubernetes' Pod Security Standards and Pod Security Admission (KEP-2579), messages included. Only the check
of the container options is ours.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from steersman_common.pods.containeroptions import CONTAINER_OPTIONS, decoded
from steersman_common.pods.sysctls import SAFE_SINCE
from steersman_common.wellknown import SECCOMP_OF_POD

PRIVILEGED, BASELINE, RESTRICTED = "privileged", "baseline", "restricted"
LATEST: Final = 1_000  # stands for "latest": higher than any real minor version
USER_NAMESPACES_SINCE: Final = 35  # the minor version that relaxed checks for pods with hostUsers: false

CheckResult = tuple[str, str] | None
Metadata = Mapping[str, Any]
Spec = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Check:
    """One check.

    Attributes:
        since: the minor version that introduced it.
        overrides: the baseline check that it replaces.
        relaxed: whether pods with a user namespace are exempt.
    """

    name: str
    level: str
    run: Callable[[Metadata, Spec, int], CheckResult]
    since: int = 0
    overrides: str = ""
    relaxed: bool = False


# --- messages -------------------------------------------------------------------------------------------------------


def _join(names: Iterable[str]) -> str:
    return ", ".join(msgspec.json.encode(name).decode() for name in names)


def _pluralize(singular: str, plural: str, count: int) -> str:
    return singular if count == 1 else plural


def _noun_with_names(noun: str, names: Sequence[str]) -> str:
    return f"{_pluralize(noun, noun + 's', len(names))} {_join(names)}"


# --- parts of a pod -------------------------------------------------------------------------------------------------


def _containers(spec: Spec) -> Iterable[Mapping[str, Any]]:
    for kind in ("initContainers", "containers", "ephemeralContainers"):
        yield from spec.get(kind) or ()


def _security(part: Mapping[str, Any]) -> Mapping[str, Any]:
    return part.get("securityContext") or {}


def _is_windows(spec: Spec) -> bool:
    return bool((spec.get("os") or {}).get("name") == "windows")


def _setters(
    spec: Spec, is_forbidden: Callable[[Mapping[str, Any]], bool], *, pod_too: bool = True
) -> tuple[list[str], list[str]]:
    """Return where a forbidden value is set: as phrases for a message ("pod", 'container "a"'), and as container names."""
    containers = [
        str(container.get("name", "")) for container in _containers(spec) if is_forbidden(_security(container))
    ]
    setters = ["pod"] if pod_too and is_forbidden(_security(spec)) else []
    if containers:
        setters.append(_noun_with_names("container", containers))
    return setters, containers


# --- baseline -------------------------------------------------------------------------------------------------------

_APPARMOR: Final = "container.apparmor.security.beta.kubernetes.io/"


def _app_armor(metadata: Metadata, spec: Spec, _version: int) -> CheckResult:
    values: set[str] = set()

    def is_forbidden(security: Mapping[str, Any]) -> bool:
        kind = (security.get("appArmorProfile") or {}).get("type", "RuntimeDefault")
        if kind in ("RuntimeDefault", "Localhost"):
            return False
        values.add(str(kind))
        return True

    setters, _ = _setters(spec, is_forbidden)
    annotations = sorted(
        f"{key}={_join((value,))}"
        for key, value in (metadata.get("annotations") or {}).items()
        if key.startswith(_APPARMOR) and value not in ("", "runtime/default") and not value.startswith("localhost/")
    )
    if annotations:
        setters.append(_pluralize("annotation", "annotations", len(annotations)))
    if not setters:
        return None
    details = [*sorted(values), *annotations]
    reason = _pluralize("forbidden AppArmor profile", "forbidden AppArmor profiles", len(details))
    return reason, f"{' and '.join(setters)} must not set AppArmor profile type to {_join(details)}"


_DEFAULT_CAPABILITIES: Final = frozenset(
    (
        "AUDIT_WRITE",
        "CHOWN",
        "DAC_OVERRIDE",
        "FOWNER",
        "FSETID",
        "KILL",
        "MKNOD",
        "NET_BIND_SERVICE",
        "SETFCAP",
        "SETGID",
        "SETPCAP",
        "SETUID",
        "SYS_CHROOT",
    )
)


def _added_capabilities(spec: Spec, allowed: frozenset[str]) -> tuple[list[str], list[str]]:
    """Return the containers that add capabilities beyond `allowed`, and those capabilities."""
    names, extra = [], set()
    for container in _containers(spec):
        disallowed = set((_security(container).get("capabilities") or {}).get("add") or ()) - allowed
        if disallowed:
            names.append(str(container.get("name", "")))
            extra |= disallowed
    return names, sorted(extra)


def _capabilities_baseline(_metadata: Metadata, spec: Spec, _version: int) -> CheckResult:
    names, extra = _added_capabilities(spec, _DEFAULT_CAPABILITIES)
    if not names:
        return None
    message = (
        f"{_noun_with_names('container', names)} must not include {_join(extra)} in securityContext.capabilities.add"
    )
    return "non-default capabilities", message


def _host_namespaces(_metadata: Metadata, spec: Spec, _version: int) -> CheckResult:
    used = [name for name in ("hostNetwork", "hostPID", "hostIPC") if spec.get(name)]
    return ("host namespaces", ", ".join(f"{name}=true" for name in used)) if used else None


def _host_path(_metadata: Metadata, spec: Spec, _version: int) -> CheckResult:
    names = [str(volume.get("name", "")) for volume in spec.get("volumes") or () if volume.get("hostPath") is not None]
    return ("hostPath volumes", _noun_with_names("volume", names)) if names else None


def host_devices(metadata: Metadata) -> CheckResult:
    """Check the container options. If they cannot be read, their devices are unknown."""
    try:
        options = decoded((metadata.get("annotations") or {}).get(CONTAINER_OPTIONS) or "{}")
    except ValueError as error:
        return "invalid container options", str(error)
    paths = [device.source for device in options.devices if device.is_privileged]
    return ("host devices", _noun_with_names("device", paths)) if paths else None


def _host_ports(_metadata: Metadata, spec: Spec, _version: int) -> CheckResult:
    names, ports = [], set()
    for container in _containers(spec):
        used = {str(port["hostPort"]) for port in container.get("ports") or () if port.get("hostPort")}
        if used:
            names.append(str(container.get("name", "")))
            ports |= used
    if not names:
        return None
    verb, noun = _pluralize("uses", "use", len(names)), _pluralize("hostPort", "hostPorts", len(ports))
    return "hostPort", f"{_noun_with_names('container', names)} {verb} {noun} {', '.join(sorted(ports))}"


def _host_handlers(_metadata: Metadata, spec: Spec, _version: int) -> CheckResult:
    names: set[str] = set()
    hosts: set[str] = set()
    for container in _containers(spec):
        lifecycle = container.get("lifecycle") or {}
        handlers = [container.get(probe) for probe in ("livenessProbe", "readinessProbe", "startupProbe")]
        handlers += [lifecycle.get(hook) for hook in ("postStart", "preStop")]
        for handler in filter(None, handlers):
            used = {str((handler.get(kind) or {}).get("host") or "") for kind in ("httpGet", "tcpSocket")} - {""}
            if used:
                names.add(str(container.get("name", "")))
                hosts |= used
    if not names:
        return None
    verb = _pluralize("uses", "use", len(names))
    noun = _pluralize("probe or lifecycle host", "probe or lifecycle hosts", len(hosts))
    return (
        "probe or lifecycle host",
        f"{_noun_with_names('container', sorted(names))} {verb} {noun} {_join(sorted(hosts))}",
    )


def _privileged(_metadata: Metadata, spec: Spec, _version: int) -> CheckResult:
    _, names = _setters(spec, lambda security: bool(security.get("privileged")), pod_too=False)
    message = f"{_noun_with_names('container', names)} must not set securityContext.privileged=true"
    return ("privileged", message) if names else None


def _proc_mount(_metadata: Metadata, spec: Spec, _version: int) -> CheckResult:
    values: set[str] = set()

    def is_forbidden(security: Mapping[str, Any]) -> bool:
        value = security.get("procMount")
        if value in (None, "", "Default"):
            return False
        values.add(str(value))
        return True

    _, names = _setters(spec, is_forbidden, pod_too=False)
    message = (
        f"{_noun_with_names('container', names)} must not set securityContext.procMount to {_join(sorted(values))}"
    )
    return ("procMount", message) if names else None


_SELINUX_TYPES: Final = frozenset(("", "container_t", "container_init_t", "container_kvm_t"))


def _selinux(_metadata: Metadata, spec: Spec, version: int) -> CheckResult:
    allowed = _SELINUX_TYPES | {"container_engine_t"} if version >= 31 else _SELINUX_TYPES
    types: set[str] = set()
    others: set[str] = set()

    def is_forbidden(security: Mapping[str, Any]) -> bool:
        options = security.get("seLinuxOptions") or {}
        bad = set()
        if (kind := options.get("type") or "") not in allowed:
            types.add(kind)
            bad.add("type")
        for name in ("user", "role"):
            if options.get(name):
                others.add(name)
                bad.add(name)
        return bool(bad)

    setters, _ = _setters(spec, is_forbidden)
    if not setters:
        return None
    details = [_noun_with_names("type", sorted(types))] if types else []
    details += [f"{name} may not be set" for name in ("user", "role") if name in others]
    return (
        "seLinuxOptions",
        f"{' and '.join(setters)} set forbidden securityContext.seLinuxOptions: {'; '.join(details)}",
    )


_SECCOMP_CONTAINER: Final = "container.seccomp.security.alpha.kubernetes.io/"
_GOOD_SECCOMP: Final = ("RuntimeDefault", "Localhost")


def _seccomp_baseline(metadata: Metadata, spec: Spec, version: int) -> CheckResult:
    return _seccomp_fields(spec) if version >= 19 else _seccomp_annotations(metadata, spec)


def _seccomp_annotations(metadata: Metadata, spec: Spec) -> CheckResult:
    annotations = metadata.get("annotations") or {}
    keys = [SECCOMP_OF_POD, *(f"{_SECCOMP_CONTAINER}{container.get('name', '')}" for container in _containers(spec))]
    bad = sorted(
        {
            f"{key}={_join((annotations[key],))}"
            for key in keys
            if key in annotations
            and annotations[key] not in ("runtime/default", "docker/default")
            and not annotations[key].startswith("localhost/")
        }
    )
    message = f"forbidden {_pluralize('annotation', 'annotations', len(bad))} {', '.join(bad)}"
    return ("seccompProfile", message) if bad else None


def _seccomp_fields(spec: Spec) -> CheckResult:
    values: set[str] = set()

    def is_forbidden(security: Mapping[str, Any]) -> bool:
        profile = security.get("seccompProfile")
        if profile is None or profile.get("type") in _GOOD_SECCOMP:
            return False
        values.add(str(profile.get("type", "")))
        return True

    setters, _ = _setters(spec, is_forbidden)
    if not setters:
        return None
    message = f"{' and '.join(setters)} must not set securityContext.seccompProfile.type to {_join(sorted(values))}"
    return "seccompProfile", message


def _sysctls(_metadata: Metadata, spec: Spec, version: int) -> CheckResult:
    allowed = {name for name, since in SAFE_SINCE.items() if version >= since}
    bad = [
        sysctl.get("name", "") for sysctl in _security(spec).get("sysctls") or () if sysctl.get("name") not in allowed
    ]
    return ("forbidden sysctls", ", ".join(bad)) if bad else None


def _host_process(_metadata: Metadata, spec: Spec, _version: int) -> CheckResult:
    setters, _ = _setters(spec, lambda security: bool((security.get("windowsOptions") or {}).get("hostProcess")))
    message = f"{' and '.join(setters)} must not set securityContext.windowsOptions.hostProcess=true"
    return ("hostProcess", message) if setters else None


# --- restricted -----------------------------------------------------------------------------------------------------


def _escalation(_metadata: Metadata, spec: Spec, version: int) -> CheckResult:
    if version >= 25 and _is_windows(spec):
        return None
    _, names = _setters(spec, lambda security: security.get("allowPrivilegeEscalation") is not False, pod_too=False)
    message = f"{_noun_with_names('container', names)} must set securityContext.allowPrivilegeEscalation=false"
    return ("allowPrivilegeEscalation != false", message) if names else None


def _capabilities_restricted(_metadata: Metadata, spec: Spec, version: int) -> CheckResult:
    if version >= 25 and _is_windows(spec):
        return None
    not_dropping_all = [
        str(container.get("name", ""))
        for container in _containers(spec)
        if "ALL" not in ((_security(container).get("capabilities") or {}).get("drop") or ())
    ]
    adding, extra = _added_capabilities(spec, frozenset(("NET_BIND_SERVICE",)))
    messages = []
    if not_dropping_all:
        messages.append(
            f'{_noun_with_names("container", not_dropping_all)} must set securityContext.capabilities.drop=["ALL"]'
        )
    if adding:
        messages.append(
            f"{_noun_with_names('container', adding)} must not include {_join(extra)} in securityContext.capabilities.add"
        )
    return ("unrestricted capabilities", "; ".join(messages)) if messages else None


_VOLUMES: Final = (
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
)


def _volumes(_metadata: Metadata, spec: Spec, _version: int) -> CheckResult:
    names, kinds = [], set()
    for volume in spec.get("volumes") or ():
        used = [key for key, value in volume.items() if key != "name" and value is not None]
        if not any(kind in _VOLUMES for kind in used):
            names.append(str(volume.get("name", "")))
            kinds.update(used or ["unknown"])
    if not names:
        return None
    verb = _pluralize("uses", "use", len(names))
    return "restricted volume types", (
        f"{_noun_with_names('volume', names)} {verb} restricted volume "
        f"{_pluralize('type', 'types', len(kinds))} {_join(sorted(kinds))}"
    )


def _non_root(_metadata: Metadata, spec: Spec, _version: int) -> CheckResult:
    setters, _ = _setters(spec, lambda security: security.get("runAsNonRoot") is False)
    if setters:
        return "runAsNonRoot != true", f"{' and '.join(setters)} must not set securityContext.runAsNonRoot=false"
    if _security(spec).get("runAsNonRoot"):
        return None
    names = [
        str(container.get("name", ""))
        for container in _containers(spec)
        if _security(container).get("runAsNonRoot") is None
    ]
    message = f"pod or {_noun_with_names('container', names)} must set securityContext.runAsNonRoot=true"
    return ("runAsNonRoot != true", message) if names else None


def _user(_metadata: Metadata, spec: Spec, _version: int) -> CheckResult:
    setters, _ = _setters(spec, lambda security: security.get("runAsUser") == 0)
    return ("runAsUser=0", f"{' and '.join(setters)} must not set runAsUser=0") if setters else None


def _seccomp_restricted(_metadata: Metadata, spec: Spec, version: int) -> CheckResult:
    if version >= 25 and _is_windows(spec):
        return None
    explicit = _seccomp_fields(spec)
    if explicit is not None or _security(spec).get("seccompProfile") is not None:
        return explicit
    names = [
        str(container.get("name", ""))
        for container in _containers(spec)
        if _security(container).get("seccompProfile") is None
    ]
    message = (
        f"pod or {_noun_with_names('container', names)} must set securityContext.seccompProfile.type to "
        '"RuntimeDefault" or "Localhost"'
    )
    return ("seccompProfile", message) if names else None


CHECKS: Final = (  # within a level, messages list the checks in this order
    Check("appArmorProfile", BASELINE, _app_armor),
    Check("capabilities_baseline", BASELINE, _capabilities_baseline),
    Check("hostDevices", BASELINE, lambda metadata, _spec, _version: host_devices(metadata)),
    Check("hostNamespaces", BASELINE, _host_namespaces),
    Check("hostPathVolumes", BASELINE, _host_path),
    Check("hostPorts", BASELINE, _host_ports),
    Check("hostProbesAndHostLifecycle", BASELINE, _host_handlers, since=34),
    Check("privileged", BASELINE, _privileged),
    Check("procMount", BASELINE, _proc_mount, relaxed=True),
    Check("seLinuxOptions", BASELINE, _selinux),
    Check("seccompProfile_baseline", BASELINE, _seccomp_baseline),
    Check("sysctls", BASELINE, _sysctls),
    Check("windowsHostProcess", BASELINE, _host_process),
    Check("allowPrivilegeEscalation", RESTRICTED, _escalation, since=8),
    Check("capabilities_restricted", RESTRICTED, _capabilities_restricted, since=22, overrides="capabilities_baseline"),
    Check("procMount_restricted", RESTRICTED, _proc_mount, since=USER_NAMESPACES_SINCE, overrides="procMount"),
    Check("restrictedVolumes", RESTRICTED, _volumes, overrides="hostPathVolumes"),
    Check("runAsNonRoot", RESTRICTED, _non_root, relaxed=True),
    Check("runAsUser", RESTRICTED, _user, since=23, relaxed=True),
    Check("seccompProfile_restricted", RESTRICTED, _seccomp_restricted, since=19, overrides="seccompProfile_baseline"),
)


def violations(level: str, version: int, metadata: Metadata, spec: Spec) -> list[tuple[str, str]]:
    """Return the reason and detail of each violation of a level, as defined at a minor version."""
    if level == PRIVILEGED:
        return []
    checks = [check for check in CHECKS if check.since <= version and (level == RESTRICTED or check.level == BASELINE)]
    if version >= USER_NAMESPACES_SINCE and spec.get("hostUsers") is False:
        checks = [check for check in checks if not check.relaxed]
    overridden = {check.overrides for check in checks}
    results = (check.run(metadata, spec, version) for check in checks if check.name not in overridden)
    return [result for result in results if result is not None]

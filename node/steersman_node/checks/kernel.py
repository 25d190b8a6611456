"""Kernel features that containers and the pod network need.

Nothing is tried out, because that would load modules and need root. The evidence is the kernel's build configuration
and the list of installed modules. A module that is installed but not loaded is fine: the kernel loads it on first use.
"""

from __future__ import annotations

import gzip
import re
import zlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from pathlib import Path
from typing import Final, NamedTuple

from steersman_common.checks.findings import Finding, Status, ok, skipped, warning
from steersman_node.checks.system import System, exists, read_text

CHECK: Final = "kernel"
OLDEST_KERNEL: Final = (5, 10)
MODPROBE_DIRECTORIES: Final = ("/etc/modprobe.d", "/run/modprobe.d", "/usr/lib/modprobe.d")


class Feature(NamedTuple):
    option: str  # in the kernel's configuration, without CONFIG_
    module: str  # "" if it cannot be a module
    needed_for: str
    severity: Status = Status.ERROR


FEATURES: Final = (
    Feature("NET_NS", "", "containers"),
    Feature("PID_NS", "", "containers"),
    Feature("IPC_NS", "", "containers"),
    Feature("UTS_NS", "", "containers"),
    Feature("POSIX_MQUEUE", "", "containers"),
    Feature("OVERLAY_FS", "overlay", "containers"),
    Feature("VETH", "veth", "the pod network"),
    Feature("BRIDGE", "bridge", "the pod network"),
    Feature("VXLAN", "vxlan", "the pod network"),
    Feature("NF_CONNTRACK", "nf_conntrack", "Services"),
    Feature("NF_TABLES", "nf_tables", "Services"),
    Feature("NFT_CT", "nft_ct", "Services"),
    Feature("NFT_NAT", "nft_nat", "Services"),
    Feature("NFT_MASQ", "nft_masq", "Services"),
    Feature("NFT_REJECT", "nft_reject", "Services"),
    Feature("NFT_FIB_IPV4", "nft_fib_ipv4", "Services"),
    Feature("NFT_NUMGEN", "nft_numgen", "Services in the proxy mode nftables", Status.WARNING),
    Feature("NF_TABLES_BRIDGE", "nf_tables", "NetworkPolicies for pods with CAP_NET_RAW", Status.WARNING),
    Feature("CFS_BANDWIDTH", "", "CPU limits", Status.WARNING),
    Feature("SECCOMP_FILTER", "", "seccomp profiles", Status.WARNING),
)
WIREGUARD: Final = Feature("WIREGUARD", "wireguard", "--encrypt-pod-traffic")


@dataclass(frozen=True, slots=True)
class Kernel:
    """What is known about the `FEATURES`. None means that the source could not be read."""

    config: Mapping[str, str] | None = None  # option -> "y" or "m"
    loaded: frozenset[str] = frozenset()  # modules that are loaded or built in
    installed: frozenset[str] | None = None  # modules in /lib/modules/RELEASE
    other_releases: bool = False  # whether /lib/modules has the modules of another kernel
    blocked: Mapping[str, str] = field(default_factory=dict)  # module -> the file of modprobe.d that disables it
    loading_disabled: bool = False  # kernel.modules_disabled


class _State(Enum):
    AVAILABLE = auto()
    UNKNOWN = auto()
    NOT_BUILT = auto()
    NOT_INSTALLED = auto()
    KERNEL_REPLACED = auto()
    BLOCKED = auto()
    LOADING_DISABLED = auto()


def read(release: str) -> Kernel:
    directory = Path("/lib/modules", release)
    modules = [feature.module for feature in (*FEATURES, WIREGUARD) if feature.module]
    builtin, dependencies = read_text(directory / "modules.builtin"), read_text(directory / "modules.dep")
    return Kernel(
        config=_read_config(release),
        loaded=frozenset(name for name in modules if exists(f"/sys/module/{name}") or f"/{name}.ko" in builtin),
        installed=frozenset(name for name in modules if f"/{name}.ko" in dependencies) if dependencies else None,
        other_releases=any(path.parent != directory for path in directory.parent.glob("*/modules.dep")),
        blocked={
            module: str(path)
            for parent in MODPROBE_DIRECTORIES
            for path in Path(parent).glob("*.conf")
            for module in re.findall(r"^[ \t]*install\s+(\w+)\s+\S*/(?:true|false)\s*$", read_text(path), re.MULTILINE)
        },
        loading_disabled=read_text("/proc/sys/kernel/modules_disabled").strip() == "1",
    )


def _read_config(release: str) -> dict[str, str] | None:
    try:
        text = gzip.decompress(Path("/proc/config.gz").read_bytes()).decode(errors="replace")
    except (OSError, EOFError, zlib.error):
        text = ""
    text = text or read_text(f"/boot/config-{release}") or read_text(f"/lib/modules/{release}/config")
    if "CONFIG_" not in text:
        return None
    options = [feature.option for feature in (*FEATURES, WIREGUARD)]
    return dict(re.findall(rf"\nCONFIG_({'|'.join(map(re.escape, options))})=([ym])", f"\n{text}"))


def judge(kernel: Kernel, system: System) -> list[Finding]:
    if system.wsl == 1:
        return []  # `system.judge` reports the cause
    by_state: dict[_State, list[Feature]] = {}
    for feature in FEATURES:
        by_state.setdefault(_state(feature, kernel, system), []).append(feature)
    by_state.pop(_State.AVAILABLE, None)
    unknown = by_state.pop(_State.UNKNOWN, [])
    findings = [_missing(state, features, kernel, system) for state, features in by_state.items()]
    version = tuple(map(int, re.findall(r"\d+", system.kernel)[:2]))
    if version < OLDEST_KERNEL:
        oldest = ".".join(map(str, OLDEST_KERNEL))
        message = f"Linux {system.kernel} is older than {oldest}, the oldest supported version"
        findings.append(warning(CHECK, message, _other_kernel(system)))
    if not findings and unknown:
        names = ", ".join(feature.module or feature.option for feature in unknown)
        source = "configuration is" if kernel.config is None else "modules are"
        return [skipped(CHECK, f"Linux {system.kernel}: its {source} not visible here. Not checked: {names}")]
    summary = f"Linux {system.kernel} has namespaces, overlayfs, VXLAN and nftables"
    if _state(WIREGUARD, kernel, system) == _State.AVAILABLE:
        summary += f", and WireGuard for {WIREGUARD.needed_for}"
    elif require_wireguard(kernel, system):
        summary += f", but no WireGuard, which only {WIREGUARD.needed_for} needs"
    return findings or [ok(CHECK, summary)]


def require_wireguard(kernel: Kernel, system: System) -> list[Finding]:
    """An error if this kernel is known to lack WireGuard."""
    state = _state(WIREGUARD, kernel, system)
    return [] if state in (_State.AVAILABLE, _State.UNKNOWN) else [_missing(state, [WIREGUARD], kernel, system)]


def _state(feature: Feature, kernel: Kernel, system: System) -> _State:
    built_as = None if kernel.config is None else kernel.config.get(feature.option, "")
    if built_as == "y" or feature.module in kernel.loaded:
        return _State.AVAILABLE
    if built_as == "":
        return _State.NOT_BUILT
    if not feature.module or system.in_container:  # the host loads modules, from files that a container does not see
        return _State.UNKNOWN
    if kernel.installed is None:
        return _State.KERNEL_REPLACED if built_as == "m" and kernel.other_releases else _State.UNKNOWN
    if feature.module not in kernel.installed:
        return _State.NOT_INSTALLED
    if feature.module in kernel.blocked:
        return _State.BLOCKED
    return _State.LOADING_DISABLED if kernel.loading_disabled else _State.AVAILABLE


def _missing(state: _State, features: list[Feature], kernel: Kernel, system: System) -> Finding:
    modules = [feature.module for feature in features]
    subject = (
        f"the kernel module {modules[0]} is" if len(modules) == 1 else f"the kernel modules {', '.join(modules)} are"
    )
    match state:
        case _State.NOT_BUILT:
            options = ", ".join(f"CONFIG_{feature.option}" for feature in features)
            cause, fix = f"Linux {system.kernel} was built without {options}", _other_kernel(system)
        case _State.NOT_INSTALLED:
            cause, fix = f"{subject} not installed", _install_modules(system)
        case _State.KERNEL_REPLACED:
            cause = f"{subject} missing, because the running kernel {system.kernel} was upgraded or removed"
            fix = _other_kernel(system) if system.wsl else "sudo reboot"
        case _State.BLOCKED:
            files = " ".join(sorted({kernel.blocked[module] for module in modules}))
            cause = f"{subject} disabled in {files}"
            fix = rf"sudo sed -i -E '/^[ \t]*install\s+({'|'.join(modules)})\s/d' {files}"
        case _:
            cause = f"{subject} not loaded, and kernel.modules_disabled forbids loading modules"
            fix = rf"printf '%s\n' {' '.join(modules)} | sudo tee /etc/modules-load.d/steersman.conf && sudo reboot"
    affected = " and ".join(dict.fromkeys(feature.needed_for for feature in features))
    severity = Status.ERROR if any(feature.severity == Status.ERROR for feature in features) else Status.WARNING
    return Finding(CHECK, severity, f"{affected} cannot work: {cause}", fix)


def _install_modules(system: System) -> str:
    if system.wsl:
        return _other_kernel(system)
    if "ubuntu" in system.distributions:
        return f"sudo apt-get install linux-modules-extra-{system.kernel}"
    if system.uses_apt:
        return f"sudo apt-get install --reinstall linux-image-{system.kernel}"
    if system.uses_dnf:
        return f"sudo dnf install kernel-modules-{system.kernel} kernel-modules-extra-{system.kernel}"
    return f"install the package with the modules of Linux {system.kernel}"


def _other_kernel(system: System) -> str:
    if system.wsl:
        return "wsl.exe --update && wsl.exe --shutdown"
    if system.in_container:
        return "boot the container's host with its distribution's standard kernel"
    if "ubuntu" in system.distributions:
        return f"sudo apt-get install {'linux-raspi' if system.cmdline_file else 'linux-generic'} && sudo reboot"
    if system.uses_apt and system.cmdline_file:
        return "sudo apt-get update && sudo apt-get full-upgrade && sudo reboot"
    if system.uses_apt:
        return "sudo apt-get install linux-image-$(dpkg --print-architecture) && sudo reboot"
    return "sudo dnf install kernel && sudo reboot" if system.uses_dnf else "boot your distribution's standard kernel"

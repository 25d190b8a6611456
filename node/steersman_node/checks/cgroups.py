"""The cgroup controllers that containers need. Raspberry Pi OS boots without the memory controller."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman_common.checks.findings import Finding, error, ok, warning
from steersman_node.checks.system import PRIVILEGED_CONTAINER, System, exists, read_text
from steersman_node.runtime.oci.cgroups import ROOT, Cgroups

CHECK: Final = "cgroups"
REQUIRED: Final = {1: ("cpu", "cpuacct", "devices", "freezer", "pids"), 2: ("cpu",)}  # by cgroup version
ENABLE_MEMORY: Final = "cgroup_enable=memory"  # Raspberry Pi's kernels; overrides the firmware's cgroup_disable=memory


@dataclass(frozen=True, slots=True)
class Hierarchy:
    """The mounted cgroup hierarchy, and the boot settings that explain a missing controller."""

    version: int
    controllers: frozenset[str]
    read_only: bool = False
    cmdline: str = ""  # the running kernel's command line
    next_cmdline: str = ""  # the command line for the next boot, from `System.cmdline_file`


def read(system: System, root: Path = ROOT) -> Hierarchy:
    trees = Cgroups(root)
    version = trees.version
    tree = root if version == 2 else root / "cpu"  # on cgroup v1, systemd mounts the root itself read-only
    return Hierarchy(
        version=version,
        controllers=frozenset(filter(trees.has, (*REQUIRED[version], "memory"))),
        read_only=exists(tree) and bool(os.statvfs(tree).f_flag & os.ST_RDONLY),
        cmdline=read_text("/proc/cmdline"),
        next_cmdline=read_text(system.cmdline_file) if system.cmdline_file else "",
    )


def judge(hierarchy: Hierarchy, system: System) -> list[Finding]:
    if hierarchy.version == 1 and not hierarchy.controllers:
        return [error(CHECK, f"no cgroup file system is mounted at {ROOT}", f"sudo mount -t cgroup2 none {ROOT}")]
    findings = []
    if hierarchy.read_only:
        fix = PRIVILEGED_CONTAINER if system.in_container else f"sudo mount -o remount,rw {ROOT}"
        findings.append(error(CHECK, f"{ROOT} is read-only, so no container can start", fix))
    for controller in REQUIRED[hierarchy.version]:
        if controller not in hierarchy.controllers:
            message = f"the {controller} cgroup controller is not enabled, so no container can start"
            findings.append(error(CHECK, message, enable_command(controller, hierarchy, system)))
    if "memory" not in hierarchy.controllers:
        message = (
            "the memory cgroup controller is not enabled: containers with a memory limit cannot start, "
            "and the memory use of pods is reported as 0"
        )
        findings.append(warning(CHECK, message, enable_command("memory", hierarchy, system)))
    return findings or [ok(CHECK, f"cgroup v{hierarchy.version} with the cpu and memory controllers")]


def enable_command(controller: str, hierarchy: Hierarchy, system: System) -> str:
    """How to get a missing controller on this host."""
    if system.in_container:
        return f"enable the {controller} controller on the container's host and delegate it to the container"
    if system.wsl:
        return r"set kernelCommandLine=cgroup_no_v1=all under [wsl2] in %UserProfile%\.wslconfig, then run wsl.exe --shutdown"
    if system.cmdline_file and controller == "memory":
        if ENABLE_MEMORY in hierarchy.next_cmdline.partition("\n")[0].split():
            if ENABLE_MEMORY not in hierarchy.cmdline.split():
                return "sudo reboot"
            return "sudo apt-get update && sudo apt-get full-upgrade && sudo reboot"  # this kernel ignores the option
        # The firmware reads the first line only.
        return rf"sudo sed -i '1 s/\s*$/ {ENABLE_MEMORY}/' {system.cmdline_file} && sudo reboot"
    for argument in hierarchy.cmdline.split():
        name, _, values = argument.partition("=")
        if name == "cgroup_disable" and controller in values.split(","):
            if system.uses_dnf:
                return f"sudo grubby --update-kernel=ALL --remove-args={argument} && sudo reboot"
            if system.uses_apt and not system.cmdline_file:
                return f"sudo sed -i 's/{argument}//' /etc/default/grub && sudo update-grub && sudo reboot"
            return f"remove {argument} from the kernel command line and reboot"
    return f"add cgroup_enable={controller} systemd.unified_cgroup_hierarchy=1 to the kernel command line and reboot"

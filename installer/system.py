"""Prepares the operating system: packages, kernel settings, the clock and containerd.

Packages are only ever added. containerd keeps its configuration, because the agent works with any, including Docker's.
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from installer import services
from installer.host import FILES, Host, InstallError, run
from steersman_cli.machine import debian, packages

MODULES: Final = ("br_netfilter", "nf_conntrack", "nft_chain_nat", "overlay", "vxlan")
SYSCTLS: Final[Mapping[str, object]] = {
    "net.ipv4.ip_forward": 1,
    "net.ipv4.conf.all.rp_filter": 0,  # a Service's reply may arrive on another interface than the request left on
    "-net.netfilter.nf_conntrack_max": 262144,  # "-": it exists only once its module is loaded
    "fs.inotify.max_user_instances": 8192,
    "fs.inotify.max_user_watches": 524288,
}
MODULES_FILE: Final = Path("/etc/modules-load.d/steersman.conf")
SYSCTL_FILE: Final = Path("/etc/sysctl.d/90-steersman.conf")
CHRONY_FILE: Final = Path("/etc/chrony/conf.d/steersman.conf")
CLOCK: Final = "steersman-clock"
KERNEL: Final = "kernel-settings"  # marked like a unit that needs a restart
SYSTEMD_PROGRAMS: Final = "/usr/lib/systemd:/lib/systemd"
CA_BUNDLES: Final = (Path("/etc/ssl/certs/ca-certificates.crt"), Path("/etc/pki/tls/certs/ca-bundle.crt"))
OPTIONAL_ON_NODES: Final = {"catatonit": "catatonit", "crun": "crun", "mkfs.ext4": "e2fsprogs", "unpigz": "pigz"}
TIME_DAEMONS: Final = ("chronyd", "ntpd", "openntpd", "ntp-daemon")


def missing_programs(*, runs_pods: bool) -> list[str]:
    needed = ("ip", "containerd", "runc", "nft") if runs_pods else ("ip",)
    return [program for program in needed if packages.find(program) is None]


def _missing_optional_packages(*, runs_pods: bool, runs_member: bool) -> list[str]:
    missing = [package for program, package in OPTIONAL_ON_NODES.items() if runs_pods and not packages.find(program)]
    if runs_member and not packages.find("restic"):  # for scheduled backups
        missing.append("restic")
    if not any(map(Path.exists, CA_BUNDLES)):
        missing.append("ca-certificates")
    if not any(map(packages.find, TIME_DAEMONS)) and not shutil.which("systemd-timesyncd", path=SYSTEMD_PROGRAMS):
        missing.append("chrony")
    return missing


def prepare(
    host: Host,
    cluster: str,
    *,
    runs_pods: bool,
    runs_member: bool,
    modules: Sequence[str] = MODULES,
    sysctls: Mapping[str, object] = SYSCTLS,
) -> None:
    """Prepare the host, and record that it belongs to `cluster`. Raises InstallError."""
    # Optional packages are tried only once, so that a host that cannot get them does not ask its mirrors at every run.
    optional = (
        []
        if host.layout.cluster_file.exists()
        else _missing_optional_packages(runs_pods=runs_pods, runs_member=runs_member)
    )
    _install(host, packages.packages_of(missing_programs(runs_pods=runs_pods)), optional)
    for directory in (host.layout.etc, host.layout.data):
        host.directory(directory)
    host.write(host.layout.cluster_file, f"{cluster}\n")
    _configure_kernel(host, modules, sysctls)
    _configure_clock(host)
    if runs_pods:
        services.start(host, "containerd")


def _install(host: Host, required: list[str], optional: list[str]) -> None:
    names = ", ".join(required + optional)
    if not names or not host.change(f"install {names}"):
        return
    host.progress(f"installing {names}")
    if problem := debian.install(*required, "--optional", *optional):
        if required:
            raise InstallError(problem)
        host.warn(f"the optional packages {names} were not installed: {problem}")


def _configure_kernel(host: Host, modules: Sequence[str], sysctls: Mapping[str, object]) -> None:
    settings = [f"{name} = {value}" for name, value in sysctls.items()]
    for path, lines in (
        (MODULES_FILE, ["# Kernel modules of Steersman's pod network.", *modules]),
        (SYSCTL_FILE, ["# Kernel parameters of Steersman's hosts.", *settings]),
    ):
        host.directory(path.parent)
        host.write(path, "\n".join(lines) + "\n", restart=[KERNEL])
    if host.needs_restart(KERNEL) and not host.dry_run:
        # Only our own files: the others would undo settings that were changed at run time. The checks of the agent
        # report a module that is really missing.
        run("modprobe", "--all", *modules, check=False)
        run(shutil.which("systemd-sysctl", path=SYSTEMD_PROGRAMS) or "systemd-sysctl", SYSCTL_FILE)
        host.restarted(KERNEL)


def _configure_clock(host: Host) -> None:
    for name in (f"{CLOCK}.service", f"{CLOCK}.timer"):
        host.write(host.layout.units / name, (FILES / name).read_text(), restart=[CLOCK])
    if host.needs_restart(CLOCK) and not host.dry_run:
        run("systemctl", "enable", "--quiet", "--now", f"{CLOCK}.timer")  # it runs only on virtual machines
        host.restarted(CLOCK)
    if packages.find("chronyd") is None or any(map(packages.find, TIME_DAEMONS[1:])):
        return
    unit = "chrony" if CHRONY_FILE.parent.is_dir() else "chronyd"  # Debian's, or Fedora's
    if services.properties(unit)["LoadState"] != "loaded" or services.is_active("systemd-timesyncd"):
        return
    if CHRONY_FILE.parent.is_dir():
        host.write(CHRONY_FILE, (FILES / "chrony.conf").read_text(), restart=[unit])
    try:
        services.start(host, unit)
        if host.needs_restart(unit):
            services.restart(host, unit)
    except InstallError as error:  # a container may not set the clock
        host.warn(f"the clock is not synchronized: {error}")

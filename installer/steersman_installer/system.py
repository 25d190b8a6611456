"""Prepares the operating system: packages, kernel settings, the clock, network managers and containerd.

Packages are only ever added. containerd keeps its configuration, because the agent works with any, including Docker's.

Envoy and all Python packages are part of a release. Other programs come from the host. An update takes effect at the
program's next run, and for a library at the server's next start. A node keeps its first copy of catatonit. A container
needs the runtime that started it until it ends. After pigz or igzip is removed, containerd needs a restart.
"""

from __future__ import annotations

import re
import shlex
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from string import Template
from typing import Final

from steersman._cabundles import SYSTEM_BUNDLES
from steersman.clock import SystemClock
from steersman_cli.machine import debian, packages
from steersman_common import strictpath
from steersman_common.transport import http2library
from steersman_installer import services
from steersman_installer.host import FILES, Host, InstallError, run

MODULES: Final = ("br_netfilter", "nf_conntrack", "nft_chain_nat", "overlay", "vxlan")
SYSCTLS: Final[Mapping[str, object]] = {
    "net.ipv4.ip_forward": 1,
    "net.ipv4.conf.all.rp_filter": 0,  # a Service's reply may arrive on another interface than the request left on
    "-net.netfilter.nf_conntrack_max": 262144,  # "-" ignores errors: the sysctl exists only once its module is loaded
    "fs.inotify.max_user_instances": 8192,
    "fs.inotify.max_user_watches": 524288,
}
MODULES_FILE: Final = Path("/etc/modules-load.d/steersman.conf")
SYSCTL_FILE: Final = Path("/etc/sysctl.d/90-steersman.conf")
CHRONY_FILE: Final = Path("/etc/chrony/conf.d/steersman.conf")  # of earlier installers
CLOCK: Final = "steersman-clock"
HARDWARE_CLOCK: Final = Path("/sys/class/rtc/rtc0/since_epoch")
MAX_HARDWARE_CLOCK_OFFSET_S: Final = 600  # less than any time zone's
VAGRANT_HOME: Final = Path("/home/vagrant")
# Relative to /etc.
NETWORKD_FILE: Final = "systemd/networkd.conf.d/steersman.conf"
NETWORKD_LINKS_FILE: Final = "systemd/network/00-steersman.network"
NETWORK_MANAGER_FILE: Final = "NetworkManager/conf.d/steersman.conf"
NEEDRESTART_FILE: Final = "needrestart/conf.d/steersman.conf"
NEEDRESTART_HOOK: Final = "needrestart/restart.d/steersman-node.service"
KERNEL: Final = "kernel-settings"  # marked like a unit that needs a restart
SYSTEMD_PROGRAMS: Final = "/usr/lib/systemd:/lib/systemd"
OPTIONAL_ON_NODES: Final = {
    "catatonit": "catatonit",
    "mkfs.btrfs": "btrfs-progs",  # RHEL and Rocky Linux have no such package
    "mkfs.ext4": "e2fsprogs",
    "unpigz": "pigz",
}
USED_PACKAGES: Final = ("ca-certificates", "iproute2", "restic", http2library.APT_PACKAGE)
USED_ON_NODES: Final = (
    "apparmor",
    "containerd",
    "containerd.io",
    "crun",  # not installed for users, but they can choose it, and earlier versions started containers with it
    "nftables",
    "runc",
    *OPTIONAL_ON_NODES.values(),
)
TIME_DAEMONS: Final = ("chronyd", "ntpd", "openntpd", "ntp-daemon")


def missing_programs(*, runs_pods: bool) -> list[str]:
    needed = ("ip", "containerd", "runc", "nft") if runs_pods else ("ip",)
    return [program for program in needed if packages.find(program) is None]


def _missing_optional_packages(*, runs_pods: bool, runs_member: bool) -> list[str]:
    missing = [package for program, package in OPTIONAL_ON_NODES.items() if runs_pods and not packages.find(program)]
    if runs_member and not packages.find("restic"):  # for scheduled backups
        missing.append("restic")
    if runs_member:
        missing += _missing_http2_library()
    if not any(strictpath.exists(Path(bundle)) for bundle in SYSTEM_BUNDLES):
        missing.append("ca-certificates")
    if not any(map(packages.find, TIME_DAEMONS)) and not shutil.which("systemd-timesyncd", path=SYSTEMD_PROGRAMS):
        missing.append("chrony")
    return missing


def _missing_http2_library() -> list[str]:
    if http2library.find() is not None:
        return []
    return [http2library.DNF_PACKAGE if packages.package_manager() == "dnf" else http2library.APT_PACKAGE]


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
    is_new = not strictpath.exists(host.layout.cluster_file)
    optional = _missing_optional_packages(runs_pods=runs_pods, runs_member=runs_member) if is_new else []
    install_required(host, runs_pods=runs_pods, optional=optional)
    if is_new and runs_pods:
        _install_igzip(host)
    for directory in (host.layout.etc, host.layout.data):
        host.directory(directory)
    host.write(host.layout.cluster_file, f"{cluster}\n")
    _configure_kernel(host, modules, sysctls)
    _configure_chrony(host)
    update(host, runs_pods=runs_pods)
    if runs_pods:
        services.start(host, "containerd")


def install_required(host: Host, *, runs_pods: bool, optional: Sequence[str] = ()) -> None:
    """Install the programs that the servers cannot do without. Raises InstallError.

    This must be the first change, because only an attempt shows whether the host can get them.
    """
    _install(host, packages.packages_of(missing_programs(runs_pods=runs_pods)), list(optional))


def update(host: Host, *, runs_pods: bool) -> None:
    """Apply the settings that need no options, also during an upgrade. Raises InstallError."""
    _configure_clock_timer(host)
    if strictpath.exists(CHRONY_FILE) and services.is_active("chrony"):
        _configure_chrony(host)
    if runs_pods:
        _configure_network_managers(host)
        _configure_needrestart(host)
    _keep_packages(host, runs_pods=runs_pods)


def files(host: Host) -> list[Path]:
    """The files that a rollback restores. The clock timer of earlier releases is left out, because it is unsafe."""
    etc = host.layout.units.parent.parent
    network_files = (etc / name for name in (NETWORKD_FILE, NETWORKD_LINKS_FILE, NETWORK_MANAGER_FILE))
    return [MODULES_FILE, SYSCTL_FILE, CHRONY_FILE, *network_files]


def _install(host: Host, required: list[str], optional: list[str]) -> None:
    names = ", ".join(required + optional)
    if not names or not host.change(f"install {names}"):
        return
    host.progress(f"installing {names}")
    if problem := debian.install(*required, "--optional", *optional):
        if required:
            raise InstallError(problem)
        host.warn(f"the optional packages {names} were not installed: {problem}")


def _keep_packages(host: Host, *, runs_pods: bool) -> None:
    """Protect packages from `apt autoremove` if they came as dependencies, as containerd does with Docker."""
    used = [*USED_PACKAGES, *(USED_ON_NODES if runs_pods else ())]
    automatic = sorted(set(run("apt-mark", "showauto", check=False).split()).intersection(used))
    if automatic and host.change(f"keep {', '.join(automatic)}"):
        try:
            run("apt-mark", "manual", *automatic)
        except InstallError as error:
            host.warn(f"`apt autoremove` may remove packages that Steersman uses: {error}")


def _install_igzip(host: Host) -> None:
    """Install ISA-L's igzip if containerd would unpack images with it, which it does from version 2.0 on."""
    major = re.search(r"\sv?(\d+)\.\d", run("containerd", "--version", check=False))
    if major and int(major[1]) >= 2 and not packages.find("igzip"):
        _install(host, [], ["isa-l-tools" if packages.package_manager() == "dnf" else "isal"])


def _configure_kernel(host: Host, modules: Sequence[str], sysctls: Mapping[str, object]) -> None:
    settings = [f"{name} = {value}" for name, value in sysctls.items()]
    for path, lines in (
        (MODULES_FILE, ["# Kernel modules of Steersman's pod network.", *modules]),
        (SYSCTL_FILE, ["# Kernel parameters of Steersman's hosts.", *settings]),
    ):
        host.directory(path.parent)
        host.write(path, "\n".join(lines) + "\n", restart=[KERNEL])
    if host.needs_restart(KERNEL) and not host.dry_run:
        # Apply only our own files, because the others would undo settings that were changed at run time. The agent's
        # checks report a module that is really missing.
        run("modprobe", "--all", *modules, check=False)
        run(shutil.which("systemd-sysctl", path=SYSTEMD_PROGRAMS) or "systemd-sysctl", SYSCTL_FILE)
        host.restarted(KERNEL)


def _configure_network_managers(host: Host) -> None:
    """Tell the installed network managers to ignore the agent's interfaces and routes."""
    etc = host.layout.units.parent.parent
    if strictpath.is_dir(etc / "systemd/network"):  # networkd reads this file when it next starts
        host.directory((etc / NETWORKD_FILE).parent)
        host.write(etc / NETWORKD_FILE, (FILES / "networkd.conf").read_text())
    for unit, source, target, reload in (
        ("NetworkManager", "networkmanager.conf", NETWORK_MANAGER_FILE, "nmcli general reload conf"),
        ("systemd-networkd", "networkd.network", NETWORKD_LINKS_FILE, "networkctl reload"),
    ):
        if strictpath.is_dir((etc / target).parent):
            host.write(etc / target, (FILES / source).read_text(), restart=[unit])
        if host.needs_restart(unit) and not host.dry_run:
            try:
                if services.is_active(unit):
                    run(*reload.split())
                host.restarted(unit)
            except InstallError as error:
                host.warn(f"{unit} may change the pods' interfaces until you restart it: {error}")


def _configure_needrestart(host: Host) -> None:
    """Keep library updates from restarting or evicting the pods, also if needrestart is installed later."""
    path = host.layout.units.parent.parent / NEEDRESTART_FILE
    host.directory(path.parent)
    host.write(path, (FILES / "needrestart.conf").read_text())
    hook = host.layout.units.parent.parent / NEEDRESTART_HOOK
    python = shlex.quote(str(host.layout.current / "bin" / "python3"))
    host.directory(hook.parent)
    host.write(hook, Template((FILES / "needrestart-agent.sh").read_text()).substitute(python=python), mode=0o755)


def _needs_clock_timer() -> bool:
    """Whether this is a Vagrant machine under libvirt, with a hardware clock in UTC.

    Such machines are often suspended, and may have no time server. Elsewhere, the hardware clock may be in local time.
    """
    if not strictpath.is_dir(VAGRANT_HOME) or run("systemd-detect-virt", check=False).strip() not in ("kvm", "qemu"):
        return False
    try:
        return abs(int(HARDWARE_CLOCK.read_text()) - SystemClock().now().timestamp()) < MAX_HARDWARE_CLOCK_OFFSET_S
    except OSError:
        return False


def _configure_clock_timer(host: Host) -> None:
    """Install the clock timer if the host needs it, or else remove it. Earlier releases installed it on every host."""
    service, timer = host.layout.unit(CLOCK), host.layout.units / f"{CLOCK}.timer"
    if timer.is_symlink():  # masked by the administrator
        return
    if needed := _needs_clock_timer():
        for path in (service, timer):
            host.write(path, (FILES / path.name).read_text(), restart=[CLOCK])
    else:
        if strictpath.exists(timer) and host.change(f"disable {timer.name}"):
            run("systemctl", "disable", "--quiet", "--now", timer.name)
        for path in (timer, service):
            host.remove(path, restart=[CLOCK])
    if host.needs_restart(CLOCK) and not host.dry_run:
        run("systemctl", *(("enable", "--quiet", "--now", timer.name) if needed else ("daemon-reload",)))
        host.restarted(CLOCK)


def _configure_chrony(host: Host) -> None:
    if packages.find("chronyd") is None or any(map(packages.find, TIME_DAEMONS[1:])):
        return
    unit = "chrony" if strictpath.is_dir(CHRONY_FILE.parent) else "chronyd"  # Debian's, or Fedora's
    if services.properties(unit)["LoadState"] != "loaded" or services.is_active("systemd-timesyncd"):
        return
    host.directory(drop_ins := host.layout.units / f"{unit}.service.d")
    host.write(drop_ins / "steersman.conf", (FILES / "chrony.conf").read_text(), restart=[unit])
    host.remove(CHRONY_FILE, restart=[unit])
    try:
        services.start(host, unit)
        if host.needs_restart(unit):
            services.restart(host, unit)
    except InstallError as error:  # a container may not set the clock
        host.warn(f"the clock is not synchronized: {error}")

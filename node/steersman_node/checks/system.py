"""What kind of Linux this is. The other checks use it to choose the command that fixes a problem."""

from __future__ import annotations

import os
import platform
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman_common.checks.findings import Finding, error, ok

CHECK: Final = "system"
CAPABILITIES: Final = {"CAP_NET_ADMIN": 12, "CAP_SYS_ADMIN": 21}  # name -> bit
# Raspberry Pi OS moved the file with Debian 12 and left a note in the old place, so the order matters.
CMDLINE_FILES: Final = ("/boot/firmware/current/cmdline.txt", "/boot/firmware/cmdline.txt", "/boot/cmdline.txt")
CONTAINER_MARKERS: Final = ("/.dockerenv", "/run/.containerenv", "/run/systemd/container")
INITIAL_PID_NAMESPACE: Final = 0xEFFFFFFC  # its inode number, the same in every kernel
PRIVILEGED_CONTAINER: Final = "run Steersman on the host or in a VM, or start the container with --privileged"


@dataclass(frozen=True, slots=True)
class System:
    """The distribution, the kernel and what they run in."""

    name: str = "Linux"
    distributions: tuple[str, ...] = ()  # ID and ID_LIKE of os-release
    kernel: str = ""
    architecture: str = "x86_64"
    in_container: bool = False
    cmdline_file: str = ""  # the Raspberry Pi firmware's file with the kernel command line
    missing_capabilities: tuple[str, ...] = ()  # capabilities that even root lacks on this host

    @property
    def wsl(self) -> int:
        """The version of the Windows Subsystem for Linux, or 0."""
        return 1 if self.kernel.endswith("-Microsoft") else 2 if "microsoft" in self.kernel else 0

    def hides_from_browser(self, address: str) -> bool:
        """Whether the user's browser cannot reach a loopback address. WSL passes only 127.0.0.1 on to Windows."""
        return bool(self.wsl) and address.startswith("127.") and address != "127.0.0.1"

    @property
    def uses_dnf(self) -> bool:
        return bool({"fedora", "rhel"} & set(self.distributions))

    @property
    def uses_apt(self) -> bool:
        return bool({"debian", "ubuntu"} & set(self.distributions))

    def upgrade_command(self, package: str) -> str:
        if self.uses_apt:
            return f"sudo apt-get update && sudo apt-get install --only-upgrade {package}"
        return f"sudo dnf upgrade {package}" if self.uses_dnf else f"upgrade the package {package}"


def read_text(path: str | Path) -> str:
    """A file's text, or "" if it cannot be read."""
    try:
        return Path(path).read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""


def exists(path: str | Path) -> bool:
    """Return whether a path exists. Unlike `Path.exists`, this does not raise if permission is denied."""
    return os.access(path, os.F_OK)


def read() -> System:
    try:
        release = platform.freedesktop_os_release()
    except OSError:
        release = {}
    _, _, after = read_text("/proc/self/status").partition("CapBnd:")
    bounding_set = int(after.split()[0], 16) if after else -1
    kernel = os.uname()
    return System(
        name=release.get("PRETTY_NAME", "Linux"),
        distributions=(*release.get("ID", "").split(), *release.get("ID_LIKE", "").split()),
        kernel=kernel.release,
        architecture=kernel.machine,
        in_container=_in_container(),
        cmdline_file=next(filter(exists, CMDLINE_FILES), ""),
        missing_capabilities=tuple(name for name, bit in CAPABILITIES.items() if not bounding_set >> bit & 1),
    )


def _in_container() -> bool:
    """Return whether this process has both a container's marker file and a separate PID namespace.

    The markers alone are not enough: a VM built from a container image keeps them, and systemd creates one in WSL.
    """
    has_own_pids = exists("/proc/self/ns/pid") and Path("/proc/self/ns/pid").stat().st_ino != INITIAL_PID_NAMESPACE
    return has_own_pids and any(map(exists, CONTAINER_MARKERS)) and read_text(CONTAINER_MARKERS[-1]).strip() != "wsl"


def judge(system: System) -> list[Finding]:
    if system.wsl == 1:
        message = "this is WSL 1, which has no Linux kernel and cannot run containers"
        return [error(CHECK, message, "wsl.exe --set-version $WSL_DISTRO_NAME 2")]
    if system.missing_capabilities:
        message = (
            f"root lacks {' and '.join(system.missing_capabilities)} here, so namespaces and mounts cannot be created"
        )
        return [error(CHECK, message, PRIVILEGED_CONTAINER)]
    where = ", in WSL 2" if system.wsl else ", in a container" if system.in_container else ""
    return [ok(CHECK, f"{system.name} on {system.architecture}{where}")]

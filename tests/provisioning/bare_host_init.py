"""Boots a bare host, as a boot loader and an initial RAM disk boot a real machine.

A lab host (`steersman_lab.host_init`) runs only what the lab starts on it. A *bare* one boots Debian's own systemd instead, so
that it can be provisioned as real machines are: by SSH, with packages, users and units. Its disk is this machine's own
root file system, seen through a layer that keeps what the host writes; private directories (homes,
projects) are empty there.

Runs as process 1 of the host's namespaces, builds its root, moves there and becomes systemd. It gives up the right to
set the clock, to load kernel modules and to reboot first: those are shared with the machine that the lab runs on.

    python -m tests.provisioning.bare_host_init DESCRIPTION

DESCRIPTION is a JSON file:

    {"hostname": …, "disk": path, "binds": [[source, target], …], "empty": [path, …], "devices": [name, …]}
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import uuid
from pathlib import Path
from typing import Any

from steersman_lab.host_init import MS_BIND, MS_NODEV, MS_NOSUID, MS_PRIVATE, MS_REC, mount

DEVICES = ("full", "fuse", "kmsg", "null", "random", "tty", "urandom", "zero")
DROPPED_CAPABILITIES = "-sys_time,-sys_module,-sys_boot"
SYSTEMD = "/lib/systemd/systemd"
CGROUPS = Path("/sys/fs/cgroup")


def _mount_cgroups(root: Path) -> None:
    """The host's part of the hierarchies: in its own namespace each begins where the host was put."""
    target = root / "sys/fs/cgroup"
    if (CGROUPS / "cgroup.controllers").exists():
        mount("cgroup2", str(target), "cgroup2")
        return
    mount("tmpfs", str(target), "tmpfs", MS_NOSUID | MS_NODEV, "mode=755")
    for hierarchy in sorted(path.name for path in CGROUPS.iterdir() if path.is_dir() and not path.is_symlink()):
        if hierarchy == "unified":
            continue  # without controllers, and systemd needs only one hierarchy of its own
        (target / hierarchy).mkdir()
        which = "none,name=systemd" if hierarchy == "systemd" else hierarchy
        mount("cgroup", str(target / hierarchy), "cgroup", data=which)


def _devices(root: Path, extra: list[str]) -> None:
    dev = root / "dev"
    mount("tmpfs", str(dev), "tmpfs", MS_NOSUID, "mode=755")
    for name in (*DEVICES, *extra):
        if (device := Path("/dev", name)).exists():
            (dev / name).touch()
            mount(str(device), str(dev / name), flags=MS_BIND)
    for name in ("pts", "shm"):
        (dev / name).mkdir()
    mount("devpts", str(dev / "pts"), "devpts", data="newinstance,ptmxmode=0666,mode=620,gid=5")
    for name, to in (
        ("ptmx", "pts/ptmx"),
        ("fd", "/proc/self/fd"),
        ("stdin", "fd/0"),
        ("stdout", "fd/1"),
        ("stderr", "fd/2"),
    ):
        (dev / name).symlink_to(to)


def prepare(description: dict[str, Any]) -> Path:
    """Build the host's root; returns its path."""
    mount("none", "/", flags=MS_REC | MS_PRIVATE)
    socket.sethostname(description["hostname"])
    disk = Path(description["disk"])
    root = disk / "root"
    layers = f"lowerdir=/,upperdir={disk / 'written'},workdir={disk / 'work'}"
    mount("overlay", str(root), "overlay", data=layers)
    mount("proc", str(root / "proc"), "proc")
    mount("sysfs", str(root / "sys"), "sysfs")
    _mount_cgroups(root)
    _devices(root, description["devices"])
    for path in ("run", "tmp", *(path.strip("/") for path in description["empty"])):
        mount("tmpfs", str(root / path), "tmpfs", MS_NOSUID | MS_NODEV, "mode=1777" if path == "tmp" else "mode=755")
    (disk / "boot_id").write_text(f"{uuid.uuid4()}\n")
    mount(str(disk / "boot_id"), str(root / "proc/sys/kernel/random/boot_id"), flags=MS_BIND)
    for source, target in description["binds"]:
        inside = root / target.strip("/")
        inside.mkdir(parents=True, exist_ok=True)
        mount(source, str(inside), flags=MS_BIND)
    return root


def main() -> None:
    root = prepare(json.loads(Path(sys.argv[1]).read_text()))
    (root / "run/before").mkdir()
    os.chdir(root)
    subprocess.run(["pivot_root", ".", "run/before"], check=True)
    subprocess.run(["umount", "--lazy", "/run/before"], check=True)
    Path("/run/before").rmdir()
    os.execve(
        "/usr/bin/setpriv",
        ["setpriv", f"--bounding-set={DROPPED_CAPABILITIES}", SYSTEMD, "systemd.unit=multi-user.target"],
        {"container": "steersman-lab", "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"},
    )


if __name__ == "__main__":
    main()

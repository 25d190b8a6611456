"""Empty hosts for testing provisioning: like a lab's hosts, but with only Debian's systemd and an SSH server.

They are on a lab's segment (`steersman_lab.topology`), beside its registry, and are set up over SSH: by Ansible, in the
tests of `ansible/`. They boot within two seconds. Packages that this machine lacks (a server for SSH, chrony) are
installed once into a layer of their own, kept in `LAYERS`; this machine's own packages stay as they are.

They differ from real hosts, and from the guests of `tests/vm`, in these ways:

- They use this machine's kernel, without AppArmor, udev, loading of modules or setting of the clock.
- In a reboot, systemd stops its units, and the test boots the host again with a new boot ID.
- Packages are installed beforehand, with all of this machine's, because the hosts have no package source.
- SSH uses cheap algorithms, to save CPU time.
- They have no internet. So `steersman_registry_mirrors` names a registry with the labs' images, except in `archive`,
  and `monitoring_grafana_repository` is empty.
- The release is built for their own Python, and often unpacked beforehand, except in `archive`.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from steersman._files import write_atomically
from steersman_lab import cgroups, cluster, hosts, network, registry_images
from steersman_lab.topology import REGISTRY_PORT, Host, LabError, Topology

LAYERS = Path("/var/cache/steersman/bare")
DPKG_LOCK = Path("/var/lib/dpkg/lock-frontend")  # apt's and dpkg's own
PACKAGES = (
    "btrfs-progs", "ca-certificates", "catatonit", "chrony", "conntrack", "containerd", "crun", "curl", "dbus",
    "iproute2", "kmod", "libfaketime", "libnftables1", "libnghttp2-14", "nftables", "pigz",
    "openssh-server", "prometheus", "prometheus-alertmanager", "python3-apt", "runc", "systemd-sysv",
)  # fmt: skip
PRIVATE_DIRECTORIES = {  # outside the overlay, because some programs need a real file system
    "/opt": "opt",
    "/root": "home",
    "/srv": "srv",
    "/var/lib/containerd": "containerd",
    "/var/lib/steersman": "steersman",
}
SHARED_DIRECTORY = "/mnt"  # the same on all hosts, like a network file system
SYSTEM = {"bin", "boot", "dev", "etc", "opt", "proc", "root", "run", "sbin", "sys", "tmp", "usr", "var"}
BOOT_TIMEOUT_S = 300.0  # until a host lets one log in; two seconds when there is nothing else to do
# The default algorithms take several times as much CPU time, for each login and for each copy of a release.
CHEAP_SSH = "KexAlgorithms curve25519-sha256\nCiphers aes128-gcm@openssh.com\n"
INSTALL = r"""
set -e
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/written,workdir=$1/work" "$1/root"
mount -t proc proc "$1/root/proc"
mount --rbind /dev "$1/root/dev"
printf '#!/bin/sh\nexit 101\n' >"$1/root/usr/sbin/policy-rc.d"
chmod +x "$1/root/usr/sbin/policy-rc.d"
rm -f "$1/root/var/lib/man-db/auto-update" # indexing manual pages would take longer than all the rest
layer=$1; shift
chroot "$layer/root" dpkg --configure -a # what an installation that was killed on this machine left to be done
install() { chroot "$layer/root" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
  -o Dpkg::Options::=--force-unsafe-io "$@"; }
install "$@" || { chroot "$layer/root" apt-get update -qq; install "$@"; }
rm "$layer/root/usr/sbin/policy-rc.d"
"""


def packages_layer(extra: Sequence[str] = ()) -> Path:
    """What `PACKAGES` and `extra` add to this machine's root; installed again when this machine's packages change.

    Raises:
        LabError: with the end of what apt said.
    """
    LAYERS.parent.mkdir(parents=True, exist_ok=True)
    with LAYERS.with_suffix(".lock").open("w") as lock, DPKG_LOCK.open("w") as packages:
        fcntl.flock(lock, fcntl.LOCK_EX)  # of two labs raised at the same time one installs, and the other waits for it
        fcntl.lockf(packages, fcntl.LOCK_EX)  # the layers below must not change: others install before or after
        state = Path("/var/lib/dpkg/status").read_bytes() + " ".join(PACKAGES).encode()
        layer = LAYERS.with_name("-".join((LAYERS.name, *extra))) / hashlib.sha256(state).hexdigest()[:16]
        if not layer.exists():
            shutil.rmtree(layer.parent, ignore_errors=True)
            _install(layer, (*PACKAGES, *extra))
    return layer


def _install(layer: Path, packages: Sequence[str]) -> None:
    """Make the layer; it appears when it is complete. Raises LabError."""
    making = layer.parent / f"making-{os.getpid()}"
    for name in ("written", "work", "root"):
        (making / name).mkdir(parents=True)
    argv = ["unshare", "--mount", "--propagation", "private", "sh", "-c", INSTALL, "sh", str(making), *packages]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise LabError(f"packages for bare hosts could not be installed: {(done.stdout + done.stderr)[-2000:]}")
    wants = making / "written/etc/systemd/system/multi-user.target.wants"
    shutil.rmtree(wants, ignore_errors=True)
    wants.mkdir(parents=True)
    _hide_lower_files(wants)  # what is enabled on this machine is not on that one
    (wants / "ssh.service").symlink_to("/lib/systemd/system/ssh.service")
    for unit in ("systemd-udevd", "systemd-udev-trigger"):  # the devices in /sys are this machine's
        (wants.parent / f"{unit}.service").symlink_to("/dev/null")
    (making / "written").rename(layer)
    shutil.rmtree(making)


def _hide_lower_files(directory: Path) -> None:
    os.setxattr(directory, "trusted.overlay.opaque", b"y")


class BareLab:
    """All bare hosts of one topology, its segment and its registry. `devices` names further files of /dev for them."""

    def __init__(self, topology: Topology, devices: Sequence[str] = ()) -> None:
        self.topology = topology
        self._devices = devices
        self.key = topology.directory / "ssh" / "key"
        self.shared = topology.directory / "shared"
        self.mirror = f"http://{topology.registry.at(REGISTRY_PORT)}"

    def up(self, extra_packages: Sequence[str] = ()) -> None:
        """Make the segment, fill the registry and boot every host. Raises LabError."""
        layer = packages_layer(extra_packages)
        topology = self.topology
        self.key.parent.mkdir(parents=True, mode=0o700)
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(self.key)], check=True)
        self.shared.mkdir()
        network.make_switch(topology)
        hosts.boot(topology, topology.registry, {})
        registry_images.in_thread(lambda: registry_images.push_all(topology, registry_images.catalogue())).result()
        for host in (*topology.controls, *topology.workers):
            self._disk(host, layer)
            self.boot(host)
        for host in (*topology.controls, *topology.workers):
            self.wait(host)

    def _disk(self, host: Host, layer: Path) -> None:
        disk = self.topology.host_directory(host)
        disk.mkdir(parents=True)
        subprocess.run(["cp", "--archive", str(layer), str(disk / "written")], check=True)
        for name in ("work", "root", *PRIVATE_DIRECTORIES.values()):
            (disk / name).mkdir()
        (disk / "home/.ssh").mkdir(mode=0o700)
        write_atomically(disk / "home/.ssh/authorized_keys", self.key.with_suffix(".pub").read_text(), 0o600)
        etc = disk / "written/etc"
        (etc / "hostname").write_text(f"{host.name}\n")
        (etc / "hosts").write_text(f"127.0.0.1 localhost\n{host.address} {host.name}\n")
        (etc / "machine-id").write_text("")
        # chrony runs, but must not set this machine's clock; by default it would not start without that right.
        (etc / "default/chrony").write_text('DAEMON_OPTS="-x -F 0"\n')
        unit = etc / "systemd/system/chrony.service.d"
        unit.mkdir(parents=True)
        (unit / "lab.conf").write_text("[Unit]\nConditionCapability=\n")
        (etc / "ssh/sshd_config.d").mkdir(parents=True, exist_ok=True)
        (etc / "ssh/sshd_config.d/lab.conf").write_text(CHEAP_SSH)
        # The host cannot reach this machine's package sources, and each apt command would take a second to read their lists.
        (etc / "apt/sources.list.d").mkdir(parents=True, exist_ok=True)
        _hide_lower_files(etc / "apt/sources.list.d")
        (etc / "apt/sources.list").write_text("")

    def boot(self, host: Host) -> None:
        """Switch a host on, with the disk that it has. Raises LabError when it runs."""
        topology = self.topology
        disk = topology.host_directory(host)
        group = f"{topology.cgroup}/{host.name}"
        if cgroups.processes(group):
            raise LabError(f"{host.name} is already running")
        network.plug(topology, host)
        binds = [[str(disk / name), path] for path, name in PRIVATE_DIRECTORIES.items()]
        description = {
            "hostname": host.name,
            "disk": str(disk),
            "devices": list(self._devices),
            "binds": [*binds, [str(self.shared), SHARED_DIRECTORY]],
            "empty": [
                path.name
                for path in Path("/").iterdir()
                if path.is_dir()
                and not path.is_symlink()
                and path.name not in SYSTEM
                and not path.name.startswith("lib")
            ],
        }
        (disk / "host.json").write_text(json.dumps(description))
        argv = [
            "nsenter",
            f"--net=/run/netns/{topology.namespace(host)}",
            "unshare",
            "--mount",
            "--uts",
            "--ipc",
            "--pid",
            "--cgroup",
            "--fork",
            sys.executable,
            "-P",
            str(Path(__file__).with_name("bare_host_init.py")),
            str(disk / "host.json"),
        ]
        hosts.start(argv, group, disk / "console.log", everywhere=True)

    def wait(self, host: Host) -> None:
        """Until one can log in. Raises LabError."""
        deadline = time.monotonic() + BOOT_TIMEOUT_S
        while True:
            done = subprocess.run(self.ssh(host, "true"), capture_output=True, text=True, check=False)
            if done.returncode == 0:
                self._vacate_cgroup(host)
                return
            if time.monotonic() > deadline:
                log = self.topology.host_directory(host) / "console.log"
                raise LabError(
                    f"cannot log in to {host.name} over SSH: {done.stderr.strip()}; {log.read_text()[-2000:]}"
                )
            time.sleep(0.1)

    def _vacate_cgroup(self, host: Host) -> None:
        """Move `unshare` out of the host's root cgroup. With cgroup v2, a process there keeps pods from getting controllers."""
        if (cgroups.ROOT / "cgroup.controllers").exists():
            (target,) = cgroups.create(f"{self.topology.cgroup}/launchers")
            for pid in (cgroups.ROOT / self.topology.cgroup / host.name / "cgroup.procs").read_text().split():
                target.write_text(pid)

    def inside(self, *command: str) -> list[str]:
        """The command line that runs a command on the segment, from where all hosts can be reached."""
        return ["nsenter", f"--net=/run/netns/{self.topology.switch}", "--", *command]

    def ssh(self, host: Host, command: str, user: str = "root", *, terminal: bool = False) -> list[str]:
        """The command line that runs a shell's command on a host."""
        options = ("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=ERROR", "ConnectTimeout=5")
        flags = [part for option in options for part in ("-o", option)]
        if terminal:
            flags.append("-tt")
        return self.inside("ssh", *flags, "-i", str(self.key), f"{user}@{host.address}", command)

    def inventory(self) -> dict[str, object]:
        """The hosts as an Ansible inventory."""

        def group(members: tuple[Host, ...]) -> dict[str, object]:
            return {"hosts": {h.name: {"ansible_host": h.address, "steersman_address": h.address} for h in members}}

        settings = {
            "ansible_user": "root",
            "ansible_ssh_private_key_file": str(self.key),
            "steersman_cluster": self.topology.name,
            "steersman_registry_mirrors": {"docker.io": self.mirror, "registry.lab": self.mirror},
            "monitoring_grafana_repository": "",  # these hosts have no internet
        }
        watching: dict[str, object] = {"hosts": {self.topology.controls[0].name: {}}}
        children = {
            "control": group(self.topology.controls),
            "nodes": group(self.topology.workers),
            "monitoring": watching,
        }
        return {"all": {"vars": settings, "children": children}}

    def down(self) -> None:
        """Remove all of it."""
        cluster.down(self.topology.name, lambda _: None)

"""The least that a workstation has: Vagrant, a provider, and a checkout in which nothing was built."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

from tests.vm import box
from tests.vm.cache import ROOT, run
from tests.vm.guest import PATIENCE_S, SSH, running_pid, stream, wait_for

PACKAGES = (
    "dbus",
    "dnsmasq-base",
    "docker-registry",
    "iptables",
    "libvirt-clients",
    "libvirt-daemon",
    "libvirt-daemon-driver-qemu",
    "vagrant",
    "vagrant-libvirt",
    "zstd",
)
PROGRAMS = ("vagrant", "ruby", "bsdtar", "curl", "ssh", "qemu-img", "virsh")
NETWORK = "192.168.63"  # the default of a new cluster
REGISTRY, DEBIAN_MIRROR, PYTHON_INDEX = (f"{NETWORK}.1:{port}" for port in (5000, 8001, 8002))  # see libvirt-host
# The Vagrantfile's environment variables, such as STEERSMAN_NODES, take precedence.
SETTINGS = {
    "cluster": "vm",
    "control": 1,
    "node_memory": 1024,
    "node_cpus": 1,
    "registry_mirrors": f"docker.io=http://{REGISTRY}",
    "ansible_variables": {"monitoring_grafana_repository": ""},
}


class Workstation:
    """Runs commands in the namespaces of `libvirt-host`. A later run can attach to a workstation that was kept."""

    def __init__(self, directory: Path = ROOT / "build" / "vagrant") -> None:
        self.directory = directory
        self.home = directory / "home"
        self.checkout = self.home / "Projets été" / "steersman"
        self.credentials = self.home / ".steersman/clusters/vm"
        self._machines = self.home / ".vagrant/machines"
        self._pid_file = directory / "pid"

    def create(self, disk: Callable[[], Path]) -> None:
        """Replace any earlier workstation with one that takes this disk for Debian's cloud image."""
        self.destroy()
        run("bash", ROOT / "cli/steersman_cli/machine/install-packages.sh", "--start-services", *PACKAGES)
        settings = {**SETTINGS, "image_directory": box.image_directory(disk()).as_uri()}
        self.update_checkout()
        (self.checkout / "lab.yaml").write_text(json.dumps(settings))
        (self.home / "bin").mkdir()
        run("ln", "-s", *run("which", *PROGRAMS).split(), self.home / "bin")
        log, ready = self.directory / "servers.log", self.directory / "ready"
        with log.open("w") as output:
            command = [Path(__file__).with_name("libvirt-host"), self.directory, *box.mirrors()]
            servers = subprocess.Popen(command, stdout=output, stderr=output, start_new_session=True)
        self._pid_file.write_text(str(servers.pid))
        wait_for(lambda: ready.exists() or servers.poll() is not None, "libvirt starts")
        assert ready.exists(), log.read_text()

    def update_checkout(self) -> None:
        windows_checkout(self.checkout)

    def destroy(self) -> None:
        if pid := self.pid():
            os.kill(pid, signal.SIGKILL)
        shutil.rmtree(self.directory, ignore_errors=True)

    def pid(self) -> int:
        return running_pid(self._pid_file)

    def shell(self) -> list[str]:
        return self.command("bash")

    def command(self, *argv: str | Path) -> list[str]:
        """The command line that runs `argv`, which may start with variables, in the checkout."""
        pid = self.pid()
        return [
            "nsenter",
            f"--target={pid}",
            "--net",
            "--mount",
            "--uts",
            f"--pid=/proc/{pid}/ns/pid_for_children",
            "env",
            f"--chdir={self.checkout}",
            *(f"HOME={self.home}", "LIBVIRT_DEFAULT_URI=qemu:///system"),
            *(f"VAGRANT_HOME={self.home}/.vagrant.d", f"VAGRANT_DOTFILE_PATH={self._machines.parent}"),
            *(f"STEERSMAN_CONFIG={self.credentials}/config.yaml", f"KUBECONFIG={self.credentials}/kubeconfig"),
            "VAGRANT_CHECKPOINT_DISABLE=1",
            *map(str, argv),
        ]

    def run(self, *argv: str | Path, stdin: str = "") -> str:
        command = self.command("timeout", "--foreground", str(PATIENCE_S), *argv)
        result = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
        assert result.returncode == 0, f"{stdin or argv}: {result.stdout}{result.stderr}"
        return result.stdout.strip()

    def vagrant(self, *arguments: str) -> str:
        """Run Vagrant with a PATH that has no shell, Python, Ansible, apt or GNU tool."""
        status, output = stream(self.command(f"PATH={self.home}/bin", "vagrant", "--no-tty", *arguments))
        assert status == 0, f"`vagrant {' '.join(arguments)}` exited with code {status}"
        return output

    def machines(self, role: str = "*") -> dict[str, str]:
        """The names and addresses of the machines that Vagrant has created."""
        names = sorted(file.parents[1].name for file in self._machines.glob(f"{role}-*/libvirt/id"))
        assert names, "there are no machines: run the step `up`"
        return {name: f"{NETWORK}.{(100 if 'node' in name else 10) + int(name.partition('-')[2])}" for name in names}

    def on(self, machine: str, script: str) -> str:
        """Run a script as root on a machine."""
        key, address = self._machines / machine / "libvirt/private_key", self.machines()[machine]
        return self.run(*SSH, "-oServerAliveInterval=30", "-i", key, f"vagrant@{address}", "sudo sh", stdin=script)


def windows_checkout(directory: Path) -> Path:
    """Copy the project as Git for Windows checks it out: with CRLF, without executable bits, and with links as files."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    for name in subprocess.run(listing, cwd=ROOT, text=True, capture_output=True, check=True).stdout.split("\0"):
        source = ROOT / name
        if source.is_file() or source.is_symlink():
            content = bytes(source.readlink()) if source.is_symlink() else source.read_bytes()
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_bytes(content if b"\0" in content else content.replace(b"\n", b"\r\n"))
    return directory

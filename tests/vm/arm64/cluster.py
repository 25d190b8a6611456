"""An arm64 guest and an x86-64 bare host on a lab's segment, which has no route out. The workstation is on it too."""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import subprocess
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from steersman_lab import network
from steersman_lab.topology import FIRST_CONTROL, SEGMENT, Host
from tests.provisioning.bare_hosts import BareLab
from tests.provisioning.plays import Site
from tests.vm.arm64 import disk
from tests.vm.cache import ROOT, run
from tests.vm.guest import PATIENCE_S, SSH, running_pid, stream, wait_for

ARM = Host(disk.HOSTNAME, "control", str(SEGMENT[FIRST_CONTROL]))
MEMORY_MIB = 2048
# The guest's clock must agree with the other host's, so it cannot count instructions as other guests' clocks do.
NICENESS = -10
TAP = "p-arm"
# With random addresses, QEMU translates the same libraries again for every process.
KERNEL_OPTIONS = (
    "console=ttyAMA0 loglevel=4 panic=-1 net.ifnames=0 systemd.default_timeout_start_sec=900"
    " norandmaps nokaslr mitigations=off init_on_alloc=0 nowatchdog cryptomgr.notests"
)


class MixedCluster:
    """All state is in one directory and in the lab, so a later run can attach to hosts that were kept."""

    def __init__(self, directory: Path = ROOT / "build" / "arm64") -> None:
        self.directory = directory
        self.home = directory / "home"
        self.site = Site(1, 1, self.home, "arm64")
        self.site.topology = replace(self.site.topology, removed=("control-1",))  # the guest has its address
        self.site.lab = BareLab(self.site.topology)
        (self.x86,) = self.site.topology.workers
        self._console = directory / "console.log"
        self._disk = directory / "disk.qcow2"
        self._pid_file = directory / "qemu.pid"

    def create(self, base_disk: Callable[[], Path]) -> None:
        """Replace any earlier hosts with fresh ones, and boot them."""
        self.destroy()
        self.home.mkdir(parents=True)
        run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", base_disk(), self._disk)
        self.site.lab.up()
        network.shell(self.site.topology.switch, f"ip tuntap add {TAP} mode tap; ip link set {TAP} master br0 up")
        self._switch_on()

    def update_checkout(self) -> None:
        """Do nothing, because the hosts get this working tree only through an upgrade."""

    def destroy(self) -> None:
        if pid := self.pid():
            os.kill(pid, signal.SIGKILL)
        self.site.lab.down()
        shutil.rmtree(self.directory, ignore_errors=True)

    def pid(self) -> int:
        """QEMU's process ID, or 0 if the guest is off."""
        return running_pid(self._pid_file)

    def _switch_on(self) -> None:
        system = disk.system()
        login_key = self.site.lab.key.with_suffix(".pub").read_text().split()[1]
        run(
            *self.site.lab.inside(),
            *("nice", "-n", str(NICENESS)),
            "qemu-system-aarch64",
            "-nodefaults",
            *("-display", "none"),
            "-no-reboot",
            "-daemonize",
            *("-machine", "virt"),
            *("-accel", "tcg"),
            *("-cpu", "cortex-a76"),  # as in a Raspberry Pi 5
            *("-m", str(MEMORY_MIB)),
            *("-pidfile", self._pid_file),
            *("-serial", f"file:{self._console}"),
            *("-kernel", system / "kernel"),
            *("-initrd", system / "initrd"),
            *("-append", f"{KERNEL_OPTIONS} address={ARM.address}/{SEGMENT.prefixlen} login_key={login_key}"),
            *("-drive", f"file={self._disk},if=virtio,cache=unsafe"),
            *("-netdev", f"tap,id=segment,ifname={TAP},script=no,downscript=no"),
            *("-device", "virtio-net-pci,netdev=segment,romfile="),
        )
        with suppress(FileNotFoundError):  # with autogroups, a process's niceness counts only within its session
            Path(f"/proc/{self.pid()}/autogroup").write_text(str(NICENESS))

        def booted() -> bool:
            assert self.pid(), f"the guest stopped:\n{self._console.read_text(errors='replace')[-3000:]}"
            login = self.site.lab.inside(*self.ssh(ARM.address), "true")
            return subprocess.run(login, capture_output=True, check=False).returncode == 0

        wait_for(booted, f"the guest boots; see {self._console}")

    def reboot(self) -> None:
        self.on(ARM, "systemd-run --on-active=1 --timer-property=AccuracySec=1s systemctl reboot")
        wait_for(lambda: not self.pid(), f"the guest shuts down; see {self._console}")
        self._switch_on()

    def ssh(self, address: str) -> list[str]:
        """The workstation's command that logs in to a host."""
        return [*SSH, "-i", str(self.site.lab.key), f"root@{address}"]

    def shell(self) -> list[str]:
        return self.site.lab.inside(*self.ssh(ARM.address))

    def on(self, host: Host, script: str, *, check: bool = True) -> str:
        """Run a script as root on a host, and return its standard output. Both streams are also printed."""
        print(f"{host.name}# {script.strip()}", flush=True)
        return self._run([*self.ssh(host.address), f"bash -e -o pipefail -c {shlex.quote(script)}"], check=check)

    def workstation(self, script: str, *, stdin: str = "", check: bool = True) -> str:
        """Run a script on the workstation, which has this checkout's `steer` and the guest's credentials."""
        print(f"workstation$ {script.strip()}", flush=True)
        variables = [
            f"HOME={self.home}",
            f"PATH={ROOT}/.venv/bin:{os.environ['PATH']}",
            f"STEERSMAN_CONFIG={self.home}/.steersman/config.yaml",
            "STEERSMAN_BUILDER=buildah",
        ]
        command = ["env", f"--chdir={self.home}", *variables, "bash", "-e", "-o", "pipefail", "-c", script]
        return self._run(command, stdin, check=check)

    def _run(self, command: list[str], stdin: str = "", *, check: bool) -> str:
        limited = self.site.lab.inside("timeout", "--foreground", str(PATIENCE_S), *command)
        status, output = stream(limited, stdin.encode())
        assert not check or status == 0, f"the script exited with code {status}"
        return output

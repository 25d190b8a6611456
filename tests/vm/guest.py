"""A QEMU guest whose only network is a test world. QEMU and ssh run on the world's workstation."""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar

from tests.vm import image, mirror
from tests.vm.cache import ROOT, cached, run
from tests.world import World, names

T = TypeVar("T")
USER, HOSTNAME, ADDRESS = "alice", "node-1", "10.0.2.15"
CLONE = f"/home/{USER}/steersman"
MEMORY_MIB = 4096
SSH = (
    "ssh",
    "-Fnone",
    "-oStrictHostKeyChecking=no",
    "-oUserKnownHostsFile=/dev/null",
    "-oLogLevel=ERROR",
    "-oBatchMode=yes",
)
SSH_PORT = 2222
FORWARDED_PORTS = {SSH_PORT: 22, 6443: 6443, 7443: 7443}  # from the workstation's loopback address
PATIENCE_S = 3600.0  # for one command or one wait, on an emulated CPU of a busy machine
PYTHON_VERSIONS = {"bookworm": "3.11", "trixie": "3.13"}
# These files and CONFIGURE do the work of cloud-init, which would take an emulated CPU a minute at each boot.
FILES = {
    **mirror.CLIENT_FILES,
    "etc/cloud/cloud-init.disabled": "",
    "etc/hostname": f"{HOSTNAME}\n",
    "etc/hosts": f"127.0.0.1 localhost\n127.0.1.1 {HOSTNAME}\n",
    "etc/sudoers.d/user": f"{USER} ALL=(ALL) NOPASSWD: ALL\n",
    "etc/systemd/network/wired.network": "[Match]\nName=en*\n[Network]\nDHCP=ipv4\nIPv6AcceptRA=no\n",
    "etc/systemd/system.conf.d/emulation.conf": "[Manager]\nDefaultTimeoutStartSec=900\n",
}
CONFIGURE = f"""
useradd --create-home --shell /bin/bash --groups sudo {USER}
for user in root {USER}; do
  eval home=~$user; install -d -o $user -m 700 $home/.ssh; install -o $user /mnt/1/key.pub $home/.ssh/authorized_keys
done
ssh-keygen -A
systemctl mask {{apt-daily,apt-daily-upgrade,apt-listchanges,dpkg-db-backup,e2scrub_all,fstrim,man-db}}.timer
systemctl mask getty@tty1 serial-getty@ttyS0 getty-static
[ ! -e /lib/systemd/systemd-update-done ] || /lib/systemd/systemd-update-done
"""
PREPARE = f"""
cp /mnt/0/ca.crt /usr/local/share/ca-certificates/world.crt; cat /mnt/0/ca.crt >>/etc/ssl/certs/ca-certificates.crt
as_user() {{ runuser -u {USER} -- "$@"; }}
as_user mkdir {CLONE}; cd {CLONE}; as_user tar --extract </mnt/0/tree.tar
export PIP_INDEX_URL=file:///mnt/1/simple
"""
PACK_TREE = """
git ls-files -z --cached --others --exclude-standard -- . ':!tests' ':!bench' |
  tar --create --null --ignore-failed-read --files-from -
"""


@dataclass(frozen=True, slots=True)
class Machine:
    """What a guest has besides Debian's cloud image, a user with sudo, and a copy of this working tree.

    Attributes:
        packages, files, script: see `image.customized`. The resulting disk is cached.
        offered: further packages on the guest's mirror.
        prepare: a script that runs in `CLONE` before the first boot, at native speed. It can use pip and `as_user`.
    """

    suite: str
    packages: Sequence[str] = ()
    files: Mapping[str, str | Path] = field(default_factory=dict)
    script: str = ""
    offered: Sequence[str] = ()
    prepare: str = ""


def working_tree() -> bytes:
    """A tar archive of this working tree, without tests and build results."""
    return subprocess.run(["sh", "-c", PACK_TREE], cwd=ROOT, capture_output=True, check=True).stdout


def wait_for(condition: Callable[[], T], what: str) -> T:
    deadline = time.monotonic() + PATIENCE_S
    while not (answer := condition()):
        assert time.monotonic() < deadline, f"not within {PATIENCE_S:g} s: {what}"
        time.sleep(3)
    return answer


def stream(command: Sequence[str], stdin: bytes = b"") -> tuple[int, str]:
    """Run a command, and return its exit code and standard output. Both output streams are also printed."""
    lines = []
    with tempfile.TemporaryFile() as file:
        file.write(stdin)
        file.seek(0)
        with subprocess.Popen(command, stdin=file, stdout=subprocess.PIPE, errors="replace") as process:
            for line in process.stdout or ():
                print(line.rstrip("\n"), flush=True)
                lines.append(line)
    return process.returncode, "".join(lines).strip()


def running_pid(pid_file: Path) -> int:
    """The ID in the file, if that process's command line names the file's directory. Otherwise 0."""
    try:
        pid = int(pid_file.read_text())
        return pid if bytes(pid_file.parent) in Path(f"/proc/{pid}/cmdline").read_bytes() else 0
    except (OSError, ValueError):
        return 0


class Guest:
    """All state is in one directory, so a later run can attach to a guest that was kept."""

    def __init__(self, directory: Path = ROOT / "build" / "host") -> None:
        self.directory = directory
        self.world = World(directory / "world")
        self.console = directory / "console.log"
        self._disk = directory / "disk.qcow2"
        self._seed = directory / "seed.iso"
        self._pid_file = directory / "qemu.pid"
        self._monitor = directory / "monitor"
        self._keys = cached("ssh", lambda keys: run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", keys / "key"))

    def create(self, machine: Machine) -> None:
        """Replace any earlier guest with a fresh one, and boot it."""
        self.destroy()
        files, script = {**FILES, **machine.files}, CONFIGURE + machine.script
        base = image.customized(machine.suite, machine.packages, files, script, [self._keys])
        self.world = World.create(self.world.directory, detached=True)
        self.offer(machine.suite, [*machine.packages, *machine.offered])
        prepared, index = self.directory / "disk.raw", mirror.python_index(PYTHON_VERSIONS[machine.suite])
        run("cp", "--sparse=always", base, prepared)
        with tempfile.TemporaryDirectory() as inputs:
            shutil.copy(self.world.ca_file, inputs)
            Path(inputs, "tree.tar").write_bytes(working_tree())
            run(image.ENTER_DISK, prepared, PREPARE + machine.prepare, inputs, index)
        run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", prepared, self._disk)  # qcow2 can hold snapshots
        image.seed(self._seed, HOSTNAME, {})  # should cloud-init ever run, it looks for no metadata service
        self.switch_on()

    def update_checkout(self) -> None:
        self.run(f"tar --extract --directory {CLONE}", stdin=working_tree())

    def shell(self) -> list[str]:
        return self.ssh()

    def offer(self, suite: str, packages: Sequence[str]) -> None:
        """Serve a Debian release with these packages, and the wheels for its Python, instead of any earlier ones."""
        self.world.publish(names.DEBIAN_MIRROR, mirror.debian(suite, packages))
        self.world.publish(names.PYTHON_INDEX, mirror.python_index(PYTHON_VERSIONS[suite]))

    def destroy(self) -> None:
        if pid := self.pid():
            os.kill(pid, signal.SIGKILL)
        self.world.close()
        shutil.rmtree(self.directory, ignore_errors=True)

    def pid(self) -> int:
        """QEMU's process ID, or 0 if the guest is off."""
        return running_pid(self._pid_file)

    def switch_on(self) -> None:
        forwards = [f"hostfwd=tcp:127.0.0.1:{outer}-:{inner}" for outer, inner in FORWARDED_PORTS.items()]
        self.world.run(
            *("nice", "-n", "-10"),  # the guest is one thread, and would starve beside the many processes of a lab
            "qemu-system-x86_64",
            "-nodefaults",
            *("-display", "none"),
            "-no-reboot",
            "-daemonize",
            *("-accel", "tcg"),
            *("-cpu", "Nehalem"),  # x86-64-v2: what NumPy needs, and quick to emulate
            # A busy guest's clock counts instructions, 4 ns each. Its timeouts then do not depend on this machine's load.
            *("-icount", "shift=2"),
            *("-smp", "1"),  # emulating two CPUs costs more than it gains on a busy machine
            *("-m", str(MEMORY_MIB)),
            *("-pidfile", self._pid_file),
            *("-serial", f"file:{self.console}"),
            *("-vga", "std"),
            *("-device", "virtio-rng-pci"),
            *("-monitor", f"unix:{self._monitor},server,nowait"),
            *("-drive", f"file={self._disk},if=virtio,cache=unsafe"),
            *("-drive", f"file={self._seed},if=virtio,format=raw,readonly=on"),
            *("-net", "nic,model=virtio-net-pci"),
            *("-net", f"user,ipv6=off,{','.join(forwards)}"),  # on hub 0
        )

        def booted() -> bool:
            assert self.pid(), f"the guest stopped:\n{self.console.read_text(errors='replace')[-3000:]}"
            return "multi-user.target" in self.console.read_text(errors="replace")

        wait_for(booted, f"the guest boots; see {self.console}")

    def reboot(self) -> str:
        """Reboot, and return the console's output up to the end of the shutdown."""
        self.run("systemd-run --on-active=1 --timer-property=AccuracySec=1s systemctl reboot", user="root")
        wait_for(lambda: not self.pid(), f"the guest shuts down; see {self.console}")
        log = self.console.rename(self.directory / "console-before-reboot.log")
        self.switch_on()
        return log.read_text(errors="replace")

    def monitor(self, command: str) -> str:
        """Run a command of QEMU's monitor, such as `stop`, `cont`, `savevm NAME` or `loadvm NAME`."""
        if command.startswith("loadvm"):
            for user in (USER, "root"):
                self.log_out(user)
        output = b""
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(self._monitor))
            connection.sendall(f"{command}\n".encode())
            while output.count(b"(qemu) ") < 2 and (received := connection.recv(4096)):
                output += received
        return "\n".join(output.decode().splitlines()[2:-1])

    def put(self, path: Path, directory: str) -> None:
        """Copy a file into a directory of the guest."""
        self.run(f"mkdir -p {directory}; cat >{directory}/{path.name}", user="root", stdin=path.read_bytes())

    def ssh(self, *arguments: str, user: str = USER) -> list[str]:
        """The command line of ssh. All commands of a user share one login, because logging in is slow."""
        shared = ("-oControlMaster=auto", "-oControlPersist=yes", "-oControlPath=/run/ssh-%r")  # the workstation's /run
        login = ["-i", str(self._keys / "key"), "-p", str(SSH_PORT), "-l", user]
        return self.world.command([*SSH, *shared, *login, "127.0.0.1", *arguments])

    def run(self, script: str, *, user: str = USER, stdin: bytes = b"", check: bool = True) -> str:
        """Run a script in the user's shell, and return its standard output. Both streams are also printed."""
        print(f"{user}$ {script.strip()}", flush=True)
        command = self.ssh(f"bash -e -o pipefail -c {shlex.quote(script)}", user=user)
        status, output = stream(["timeout", "--foreground", str(PATIENCE_S), *command], stdin)
        assert not check or status == 0, f"`{script.strip()}` exited with code {status}"
        return output

    def log_out(self, user: str = USER) -> None:
        subprocess.run(self.ssh("-O", "exit", user=user), capture_output=True, check=False)

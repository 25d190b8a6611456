"""An isolated host for one benchmarked system, with its own namespaces and cgroups and no route to the outside.

The host shares the machine's programs. It has its own /run, /var/lib and /var/log, and overlays on /etc and /opt. It
cannot change the machine's kernel settings. Its first process exits with the caller, which kills all its other processes.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple, TypeVar

from bench.harness import CLOCK
from steersman_lab import cgroups
from steersman_net.kernel import netns

T = TypeVar("T")

ADDRESS: Final = "192.0.2.1"  # reserved for documentation
NAME: Final = "node-1"
TIMEOUT_S: Final = 600.0  # for any one step
POLL_S: Final = 0.05
BOOT: Final = f"""
mount --make-rshared /
mkdir etc etc-work opt opt-work lib logs
for top in etc opt; do mount -t overlay overlay -o lowerdir=/$top,upperdir=$top,workdir=$top-work /$top; done
mount -t tmpfs tmpfs /run
mount --bind lib /var/lib
mount --bind logs /var/log
for settings in fs kernel vm; do mount --bind -o ro /proc/sys/$settings /proc/sys/$settings; done
# The kubelet refuses to start unless it can write these, so it gets ordinary files.
for setting in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys \\
    kernel/keys/root_maxbytes; do
  [ -e /proc/sys/$setting ] || continue
  cat /proc/sys/$setting >/run/${{setting##*/}}
  mount --bind /run/${{setting##*/}} /proc/sys/$setting
done
hostname {NAME}
rm -f /etc/hosts /etc/resolv.conf
printf '127.0.0.1 localhost\\n{ADDRESS} {NAME}\\n' >/etc/hosts
echo 'nameserver {ADDRESS}' >/etc/resolv.conf
ip link set lo up
ip link add eth0 type veth peer name unplugged
ip address add {ADDRESS}/24 dev eth0
ip link set unplugged up
ip link set eth0 up
ip route add default dev eth0
ip route add unreachable 169.254.0.0/16
echo ready
cat  # until the benchmark closes the pipe; meanwhile this shell reaps orphans
"""


class BenchError(Exception):
    """A step failed; the message says which, and why."""


def run(*command: str | Path, stdin: str = "") -> str:
    """Run a client, and return its output. Raises BenchError."""
    try:
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    except subprocess.TimeoutExpired as error:
        raise BenchError(str(error)) from None
    if done.returncode:
        problem = (done.stderr or done.stdout).strip()[-500:]
        raise BenchError(f"`{shlex.join(map(str, command))}` exited with {done.returncode}: {problem}")
    return done.stdout


@contextmanager
def network_of(process: Path) -> Iterator[None]:
    """Move this thread into the network namespace of a process, given as its directory in /proc."""
    with Path("/proc/thread-self/ns/net").open("rb") as home, (process / "ns/net").open("rb") as target:
        netns.enter(target.fileno())
        try:
            yield
        finally:
            netns.enter(home.fileno())


class _Hierarchy(NamedTuple):
    """A mounted cgroup hierarchy, and the host's group in it."""

    mount_point: Path
    kind: str
    options: str
    group: Path


def _own_cpu_group() -> str:
    """Return this process's group in the CPU hierarchy of cgroup v1."""
    memberships = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    return next((path for _, controllers, path in memberships if "cpu" in controllers.split(",")), "/")


def _hierarchies(name: str, cpu_group: str) -> list[_Hierarchy]:
    """Return the mounted cgroup hierarchies, each with the host's group."""
    hierarchies = []
    for line in Path("/proc/self/mounts").read_text().splitlines():
        _, place, kind, options, *_ = line.split()
        if kind in ("cgroup", "cgroup2") and Path(place).is_relative_to(cgroups.ROOT):
            parent = cpu_group.lstrip("/") if "cpu" in options.split(",") else ""
            hierarchies.append(_Hierarchy(Path(place), kind, options, Path(place, parent, name)))
    return hierarchies


def _create_group(group: Path) -> None:
    group.mkdir(exist_ok=True)
    for name in ("cpuset.cpus", "cpuset.mems"):  # empty at first in cgroup v1, which then accepts no process
        if (group / name).exists() and (group.parent / name).exists():
            (group / name).write_text((group.parent / name).read_text())


def _join(groups: list[Path]) -> str:
    """Return a script that moves its shell into these cgroups."""
    return "".join(f"echo 0 >{shlex.quote(str(group))}/cgroup.procs\n" for group in groups)


def _mount_cgroups(hierarchies: list[_Hierarchy]) -> str:
    """Return a script that mounts the host's cgroups as the root cgroups, and then joins their `programs` children."""
    script = f"umount --lazy {cgroups.ROOT}\n"
    if hierarchies[0].mount_point != cgroups.ROOT:
        script += f"mount -t tmpfs tmpfs {cgroups.ROOT}\n"
    for mount_point, kind, options, _ in hierarchies:
        script += f"mkdir -p {mount_point}; mount -t {kind} -o {options} {kind} {mount_point}\n"
    return script + _join([hierarchy.mount_point / "programs" for hierarchy in hierarchies])


@dataclass(slots=True)
class Host:
    """A running host. `directory` has its files and its programs' logs, and the same path inside the host."""

    directory: Path
    first_pid: int
    groups: list[Path]
    programs: dict[str, subprocess.Popen[bytes]]

    @property
    def _enter(self) -> tuple[str, ...]:
        return "nsenter", f"--target={self.first_pid}", "--all", f"--wdns={self.directory}", "--"

    def run(self, *command: str | Path) -> str:
        """Run a client in the host's namespaces, and return its output. Raises BenchError."""
        return run(*self._enter, *command)

    def start(self, name: str, *command: str | Path) -> None:
        """Start a server on the host."""
        with (self.directory / f"{name}.log").open("wb") as log:
            self.programs[name] = subprocess.Popen(
                ("sh", "-ec", _join(self.groups) + 'exec "$@"', "sh", *self._enter, *command),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def network(self) -> AbstractContextManager[None]:
        """Move this thread into the host's network. Threads and processes that it starts meanwhile stay there."""
        return network_of(Path(f"/proc/{self.first_pid}"))

    def write(self, name: str, text: str) -> Path:
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def path(self, inside: str) -> Path:
        """Translate a path on the host to a path that this process can open."""
        return Path(f"/proc/{self.first_pid}/root{inside}")

    def wait_for(self, condition: Callable[[], T], description: str) -> T:
        """Poll until the condition is true; its errors count as false. Raises BenchError, at once if a server exits."""
        deadline, problem = CLOCK.monotonic() + TIMEOUT_S, ""
        while CLOCK.monotonic() < deadline:
            try:
                if result := condition():
                    return result
            except (OSError, BenchError) as error:
                problem = f": {error}"
            self.check_servers()
            time.sleep(POLL_S)
        raise BenchError(f"timed out after {TIMEOUT_S:g} s waiting until {description}{problem}")

    def check_servers(self) -> None:
        """Raise BenchError if a server has exited."""
        for name, process in self.programs.items():
            if process.poll() is not None:
                last_lines = (self.directory / f"{name}.log").read_text().splitlines()[-1:]
                raise BenchError(f"{name} exited: {''.join(last_lines).strip()[-500:]}")

    def processes(self) -> list[Path]:
        """The directories in /proc of all processes on the host, including those in containers."""
        return [path for path in self.path("/proc").iterdir() if path.name.isdecimal()]

    def memory_mb(self) -> float:
        """The proportional set size of all processes, which counts shared pages once."""
        kilobytes = 0
        for process in self.processes():
            with suppress(OSError, IndexError):  # the process has exited
                kilobytes += int((process / "smaps_rollup").read_text().partition("\nPss:")[2].split()[0])
        return kilobytes * 1024 / 1e6

    def written_mb(self) -> float:
        """The data that all processes have written to files on a disk. A parent's count includes its exited children."""
        written = 0
        for process in self.processes():
            with suppress(OSError, IndexError):  # the process has exited
                written += int((process / "io").read_text().partition("\nwrite_bytes:")[2].split()[0])
        return written / 1e6


@contextmanager
def booted(directory: Path) -> Iterator[Host]:
    """Run a host with its files in a new directory. This thread and its children use the host's network meanwhile.

    With cgroup v1, the host stays below the caller's CPU group, so that it gets no larger share than its clients.
    """
    cgroup = f"steersman-peers-{os.getpid()}-{directory.name}"
    with running(directory, cgroup, _own_cpu_group()) as host, host.network():
        yield host


@contextmanager
def running(directory: Path, cgroup: str, cpu_group: str = "/") -> Iterator[Host]:
    """Run a host with its files in a new directory, and its processes in `cgroup`."""
    directory.mkdir()
    hierarchies = _hierarchies(cgroup, cpu_group)
    roots = [hierarchy.group for hierarchy in hierarchies]
    leaves = [root / "programs" for root in roots]
    for group in (*roots, *leaves):
        _create_group(group)
    command = (
        "unshare",
        "--net",
        "--mount",
        "--uts",
        "--ipc",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
        "sh",
        *("-ec", _join(roots) + 'exec unshare --cgroup sh -ec "$0"'),
        _mount_cgroups(hierarchies) + BOOT,
    )
    programs: dict[str, subprocess.Popen[bytes]] = {}
    try:
        with subprocess.Popen(
            command, cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
        ) as boot:
            assert boot.stdout is not None
            if boot.stdout.readline() != b"ready\n":
                raise BenchError("cannot create the host's namespaces and mounts")
            first_pid = int(Path(f"/proc/{boot.pid}/task/{boot.pid}/children").read_text())
            yield Host(directory, first_pid, leaves, programs)
    finally:
        for process in programs.values():
            process.wait()
        for root in roots:
            for path, _, _ in os.walk(root, topdown=False):
                with suppress(OSError):
                    Path(path).rmdir()

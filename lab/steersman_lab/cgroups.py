"""The cgroups of lab hosts: finds, freezes and kills all processes of a host.

A host's processes and containers are in the subtree `steersman/LAB/HOST`. With cgroup v2, the subtree is in the unified
hierarchy. On v1 and hybrid machines, it exists in every v1 hierarchy, and processes are listed from the freezer
hierarchy. A lab's processes are identified only by their cgroup, and are never killed by name.

The subtree is outside all of systemd's units. A logout therefore does not end a lab, a reload of systemd does not reset
its limits, and a container that runs out of memory stops no unit.
"""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from pathlib import Path

from steersman_lab.topology import LabError
from steersman_node.runtime.oci.cgroups import create_v2

ROOT = Path("/sys/fs/cgroup")
ACCOUNTING_CONTROLLERS = ("cpuacct", "memory")  # the cgroup v1 controllers that measure usage
MACHINE_SHARES = 10240  # CPU weight of a group: as much as ten ordinary processes (1024 each)


def _v1() -> bool:
    return (ROOT / "freezer").is_dir()


def _base() -> Path:
    return ROOT / "freezer" if _v1() else ROOT


def create(group: str, *, everywhere: bool = False) -> list[Path]:
    """Create a cgroup, and return the `cgroup.procs` files through which a process joins it.

    On cgroup v1, this uses the freezer and the accounting hierarchies. With `everywhere`, it uses all hierarchies, for
    a host that manages its own cgroups. Raises LabError.
    """
    if not _v1():
        try:  # systemd disables the controllers that no unit needs, unless a cgroup below the root has enabled them
            create_v2(ROOT, group)
        except OSError as error:
            raise LabError(f"cannot create the cgroup {ROOT / group}: {error.strerror}") from error
        return [ROOT / group / "cgroup.procs"]
    roots = [_base()]
    if everywhere:
        roots = sorted(path for path in ROOT.iterdir() if path.is_dir() and not path.is_symlink())
    else:
        roots += [ROOT / name for name in ACCOUNTING_CONTROLLERS if (ROOT / name).is_dir()]
    for root in roots:
        (root / group).mkdir(parents=True, exist_ok=True)
        if root.name == "cpuset":
            _allow_all_processors(root, group)
        elif root.name == "cpu":
            for part in (Path(group), *Path(group).parents[:-1]):
                (root / part / "cpu.shares").write_text(str(MACHINE_SHARES))
    return [root / group / "cgroup.procs" for root in roots]


def _allow_all_processors(root: Path, group: str) -> None:
    """Give new cgroup v1 cpusets the CPUs and memory nodes of their parents. An empty cpuset accepts no process."""
    parent = root
    for part in Path(group).parts:
        for name in ("cpuset.cpus", "cpuset.mems"):
            if not (parent / part / name).read_text().strip():
                (parent / part / name).write_text((parent / name).read_text())
        parent /= part


def processes(group: str) -> list[int]:
    """Return the PIDs of all processes in the cgroup and its descendants, in the machine's PID namespace."""
    pids: list[int] = []
    for directory, _, files in os.walk(_base() / group):
        if "cgroup.procs" in files:
            try:
                pids += map(int, (Path(directory) / "cgroup.procs").read_text().split())
            except OSError:
                continue  # the cgroup was removed meanwhile
    return [pid for pid in pids if pid]  # 0 stands for a process of another PID namespace


def freeze(group: str, *, frozen: bool) -> None:
    """Freeze or thaw every process of the group at once."""
    path = _base() / group
    if not path.is_dir():
        return
    if _v1():
        (path / "freezer.state").write_text("FROZEN" if frozen else "THAWED")
    else:
        (path / "cgroup.freeze").write_text("1" if frozen else "0")


def thaw_all(group: str) -> None:
    """Thaw the group, and the descendants that were frozen on their own, such as a lab's paused hosts."""
    for directory, _, _ in os.walk(_base() / group):
        with suppress(OSError):  # the cgroup was removed meanwhile
            freeze(str(Path(directory).relative_to(_base())), frozen=False)


def is_frozen(group: str) -> bool:
    path = _base() / group
    try:
        if _v1():
            return (path / "freezer.state").read_text().strip() != "THAWED"
        return (path / "cgroup.freeze").read_text().strip() == "1"
    except OSError:
        return False


def signal_all(group: str, number: int = signal.SIGKILL) -> int:
    """Send a signal to every process of the group, thaw them all, and return their number."""
    pids = processes(group)
    for pid in pids:
        try:
            os.kill(pid, number)
        except ProcessLookupError:
            continue
    thaw_all(group)  # with cgroup v1, a frozen process does not even die
    return len(pids)


def remove(group: str) -> None:
    """Remove the cgroup and its descendants from every hierarchy, except those that still have processes."""
    roots = [path for path in ROOT.iterdir() if path.is_dir()] if _v1() else [ROOT]
    for root in roots:
        for directory, _, _ in os.walk(root / group, topdown=False):
            try:
                Path(directory).rmdir()
            except OSError:
                continue

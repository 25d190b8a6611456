"""Creates the cgroups of pods and containers, sets their limits and reads their usage, for cgroup v1 and v2.

    /<parent>/pod<uid>/<container id>

The agent creates and removes a pod's cgroup, and runc creates the containers' cgroups below it. Version 1 has one tree
per controller, and version 2 has a single tree. A "hybrid" host, which mounts both, counts as version 1.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import signal
from collections.abc import Mapping
from functools import cached_property
from pathlib import Path
from typing import Any

from steersman.clock import Clock
from steersman_node.runtime.interface import Resources

NEAR_LIMIT = 0.9  # a refused allocation does not count, so the peak of a cgroup can stay a little below its limit
ROOT = Path("/sys/fs/cgroup")
CPU_PERIOD_US = 100_000  # the kernel's default quota period; a shorter one throttles more evenly but costs more
# The controllers that limit pods. A cgroup with processes refuses memory, so that comes first. The cgroup would accept
# the other two, and become a threaded subtree that no container can enter.
CONTROLLERS = ("memory", "cpu", "pids")
ROOT_PROCESSES = "init"  # the cgroup for the processes of a container's root cgroup, as in Docker-in-Docker
MOVE_ATTEMPTS = 100  # processes may fork, or enter with `docker exec`, while others are moved
POLL_S = 0.01  # the polling interval while waiting for a cgroup to become empty
MIN_SHARES, MAX_SHARES = 2, 262_144  # the kernel's bounds
MIN_QUOTA_US = 1_000  # the kernel's minimum
NO_MEMORY_CONTROLLER = (
    "a memory limit needs the memory cgroup controller, which is disabled on this node: remove the limit, or add "
    "cgroup_enable=memory to the node's kernel command line (/boot/firmware/cmdline.txt on a Raspberry Pi) and reboot"
)


def pod_path(parent: str, pod_uid: str) -> str:
    """Return the cgroup of a pod, from the root of the tree: "/steersman/pod1234"."""
    return f"/{parent.strip('/')}/pod{pod_uid}"


def container_path(parent: str, pod_uid: str, container_id: str) -> str:
    return f"{pod_path(parent, pod_uid)}/{container_id}"


def memory_limit_file(path: str, version: int, root: Path = ROOT) -> Path:
    """Return the file that holds a cgroup's memory limit."""
    if version == 2:
        return root / path.lstrip("/") / "memory.max"
    return root / "memory" / path.lstrip("/") / "memory.limit_in_bytes"


def shares(resources: Resources) -> int:
    """Return the CPU shares for the request or, without a request, for the limit, as Kubernetes does.

    With neither, the result is the minimum, so that best-effort pods yield to all others.
    """
    request = resources.cpu_request if resources.cpu_request is not None else resources.cpu_limit
    return min(MAX_SHARES, max(MIN_SHARES, (request or 0) * 1024 // 1000))


def quota(resources: Resources) -> int:
    """Return the CFS quota in microseconds per period, or 0 without a CPU limit."""
    return max(MIN_QUOTA_US, resources.cpu_limit * CPU_PERIOD_US // 1000) if resources.cpu_limit else 0


def oci_resources(resources: Resources, version: int = 1, *, swap: bool = False, memory: bool = True) -> dict[str, Any]:
    """Return the resources in the OCI spec's form; runc converts to version 2's weights.

    Containers do not swap, as on a default Kubernetes node. `swap` says whether the host can limit swap. With cgroup
    v2, an OOM kill takes all of a container's processes, because a partly killed container is useless. `memory` says
    whether the host has that controller: without it, runc fails on any memory setting.
    """
    cpu = {"shares": shares(resources)}
    if quota_us := quota(resources):
        cpu |= {"period": CPU_PERIOD_US, "quota": quota_us}
    out: dict[str, Any] = {"cpu": cpu}
    if not memory:
        return out
    if resources.memory_limit:
        out["memory"] = {"limit": resources.memory_limit}
    if version == 2:
        out["unified"] = {"memory.oom.group": "1"} | ({"memory.swap.max": "0"} if swap else {})
    elif swap and resources.memory_limit:
        out["memory"]["swap"] = resources.memory_limit  # memory and swap together
    return out


def create_v2(root: Path, path: str) -> None:
    """Create a cgroup of version 2 with all of `CONTROLLERS` that the host has. Raises OSError."""
    directory = root
    for name in path.strip("/").split("/"):
        for _ in range(MOVE_ATTEMPTS):
            if directory == root:
                _vacate_root(root)
            if _enable_controllers(directory):
                break
        else:
            raise OSError(errno.EBUSY, f"the cgroup {directory} cannot hold pods: move its processes to a child cgroup")
        directory /= name
        directory.mkdir(exist_ok=True)


def _vacate_root(root: Path) -> None:
    """Move the processes of a container's root cgroup to a child.

    Only the machine's real root may have both processes and controllers for its children. It has no `cgroup.type`.
    """
    if not (root / "cgroup.type").exists():
        return
    for pid in (root / "cgroup.procs").read_text().split():
        (root / ROOT_PROCESSES).mkdir(exist_ok=True)
        with contextlib.suppress(ProcessLookupError):
            (root / ROOT_PROCESSES / "cgroup.procs").write_text(pid)


def _enable_controllers(cgroup: Path) -> bool:
    """Enable the controllers for a cgroup's children. Return False if the cgroup's own processes prevent that."""
    for controller in CONTROLLERS:
        try:
            (cgroup / "cgroup.subtree_control").write_text(f"+{controller}")
        except OSError as error:  # the host checks report a controller that the kernel lacks
            if error.errno == errno.EBUSY:
                return False
    return True


class Cgroups:
    """The cgroup hierarchies of this host."""

    def __init__(self, root: Path = ROOT) -> None:
        self.version = 2 if (root / "cgroup.controllers").exists() else 1
        # Controllers that share a tree ("cpu,cpuacct") are symbolic links to one directory.
        self._trees = (
            [root]
            if self.version == 2
            else sorted({path.resolve() for path in root.iterdir() if path.is_dir()} if root.is_dir() else set())
        )
        self._root = root
        self.memory = self.has("memory")  # Raspberry Pi OS boots without this controller
        self._processes = root if self.version == 2 else root / "pids"  # a tree that contains every process

    def has(self, controller: str) -> bool:
        """Whether a controller is usable.

        /proc/cgroups is not consulted, because since Linux 6.12 it may omit controllers.
        """
        if self.version == 2:
            return controller in self._file("", "", "cgroup.controllers").split()
        return any((self._root / controller).glob("*"))  # an empty directory is a mount point that is not used

    @cached_property
    def _has_pids(self) -> bool:
        return self.has("pids")

    @property
    def swap(self) -> bool:
        """Whether the kernel can bound how much a cgroup swaps."""
        if self.version == 1:
            return (self._root / "memory" / "memory.memsw.limit_in_bytes").exists()
        return next(self._root.glob("*/memory.swap.max"), None) is not None

    def create(self, path: str, resources: Resources) -> None:
        """Create a cgroup if necessary, and set its limits. Raises OSError."""
        if resources.memory_limit and not self.memory:
            raise OSError(NO_MEMORY_CONTROLLER)
        if self.version == 1:
            for controller in ("cpu", "memory") if self.memory else ("cpu",):
                (self._root / controller / path.lstrip("/")).mkdir(parents=True, exist_ok=True)
            self._set_limits(path, resources)
            return
        create_v2(self._root, path)
        self._set_limits(path, resources)

    def limit_pids(self, path: str, limit: int) -> None:
        """Limit the processes and threads of a new cgroup. A cgroup that is in use keeps its limit. Raises OSError."""
        if limit <= 0 or not self._has_pids or int(self._file("pids", path, "pids.current") or 0):
            return
        cgroup = self._processes / path.lstrip("/")
        cgroup.mkdir(parents=True, exist_ok=True)
        _set(cgroup, {"pids.max": limit})

    def change(self, path: str, resources: Resources, *, swap: bool = False) -> None:
        """Change the limits of a cgroup that is in use. `swap` also limits memory plus swap (version 1).

        Raises:
            OSError: the cgroup is gone, or its usage exceeds the new memory limit, which would cause an OOM kill on
                version 2.
        """
        used = self.working_set(path)
        if used is None:
            raise FileNotFoundError(errno.ENOENT, "the container's cgroup does not exist")
        limit = resources.memory_limit
        if limit and not self.memory:
            raise OSError(errno.ENOTSUP, NO_MEMORY_CONTROLLER)
        if limit and used > limit:
            raise OSError(errno.EBUSY, f"memory limit ({limit}) below current usage ({used})")
        self._set_limits(path, resources, swap=swap)

    def _set_limits(self, path: str, resources: Resources, *, swap: bool = False) -> None:
        quota_us, memory = quota(resources), resources.memory_limit
        if self.version == 1:
            relative = path.lstrip("/")
            _set(self._root / "cpu" / relative, {"cpu.shares": shares(resources), "cpu.cfs_quota_us": quota_us or -1})
            directory, names = self._root / "memory" / relative, ["memory.limit_in_bytes"]
            if swap and (memsw := directory / "memory.memsw.limit_in_bytes").exists():
                # The memory limit must never exceed the memory+swap limit, so the order of the writes matters.
                grows = not memory or memory > int(memsw.read_text())
                names.insert(0 if grows else 1, memsw.name)
            _set(directory, dict.fromkeys(names, memory or -1))
            return
        weight = 1 + (shares(resources) - MIN_SHARES) * 9999 // (MAX_SHARES - MIN_SHARES)  # as runc converts them
        _set(
            self._root / path.lstrip("/"),
            {"cpu.weight": weight, "cpu.max": f"{quota_us or 'max'} {CPU_PERIOD_US}", "memory.max": memory or "max"},
        )

    def _file(self, controller: str, path: str, name: str) -> str:
        base = self._root if self.version == 2 else self._root / controller
        try:
            return (base / path.lstrip("/") / name).read_text()
        except OSError:
            return ""

    def working_set(self, path: str) -> int | None:
        """Return a cgroup's memory usage without inactive file pages, in bytes, or None if the cgroup is gone."""
        if not self.memory:
            return 0 if self._file("cpu", path, "cpu.stat") else None
        if self.version == 2:
            usage, inactive = self._file("", path, "memory.current"), "inactive_file"
        else:
            usage, inactive = self._file("memory", path, "memory.usage_in_bytes"), "total_inactive_file"
        return max(0, int(usage) - _keyed(self._file("memory", path, "memory.stat"), inactive)) if usage else None

    def oom_kills(self, path: str) -> int:
        """How many processes the kernel killed in a cgroup, at a memory limit or because the node had no memory."""
        name = "memory.events" if self.version == 2 else "memory.oom_control"
        return _keyed(self._file("memory", path, name), "oom_kill")

    def stayed_below_limits(self, path: str) -> bool:
        """Whether it is certain that neither a container's cgroup nor its pod's has run out of its own memory."""
        pod = path.rpartition("/")[0]
        if self.version == 2:  # a pod's events include those of its containers
            events = self._file("memory", pod, "memory.events")
            return bool(events) and not _keyed(events, "oom")
        return self._peak_is_below_limit(path) and self._peak_is_below_limit(pod)

    def _peak_is_below_limit(self, path: str) -> bool:
        peak = self._file("memory", path, "memory.max_usage_in_bytes")
        limit = self._file("memory", path, "memory.limit_in_bytes")
        return bool(peak and limit) and int(peak) < NEAR_LIMIT * int(limit)

    def remove(self, path: str) -> None:
        """Remove a cgroup and its descendants from every tree. Cgroups that contain processes cannot be removed.

        Raises:
            OSError: EBUSY, a process is still in there.
        """
        for tree in self._trees:
            top = tree / path.lstrip("/")
            for directory, _, _ in os.walk(top, topdown=False):
                with contextlib.suppress(FileNotFoundError):
                    os.rmdir(directory)  # noqa: PTH106

    def kill(self, path: str) -> None:
        """Kill every process in the cgroup or below it."""
        top = self._processes / path.lstrip("/")
        for directory, _, _ in os.walk(top):
            with contextlib.suppress(OSError):  # the cgroup is gone
                for pid in (Path(directory) / "cgroup.procs").read_text().split():
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(int(pid), signal.SIGKILL)
        for directory, _, _ in os.walk(self._root / "freezer" / path.lstrip("/")):
            with contextlib.suppress(OSError):  # with cgroup v1, a frozen process ends only when it is thawed
                (Path(directory) / "freezer.state").write_text("THAWED")

    async def empty(self, path: str, seconds: float, clock: Clock) -> None:
        """Kill a cgroup's processes and remove it, retrying for up to `seconds`. Raises OSError."""
        deadline = clock.monotonic() + seconds
        while True:
            try:
                self.remove(path)
            except OSError as error:
                if error.errno != errno.EBUSY or clock.monotonic() > deadline:
                    raise
                self.kill(path)
                await asyncio.sleep(POLL_S)
            else:
                return

    def pods(self, parent: str) -> list[str]:
        """Return the uids of the pods that have a cgroup below the parent, in any tree."""
        tops = (tree / parent.strip("/") for tree in self._trees)
        return sorted({path.name.removeprefix("pod") for top in tops for path in top.glob("pod*") if path.is_dir()})


def _set(cgroup: Path, settings: Mapping[str, object]) -> None:
    """Write settings to a cgroup, skipping those that the kernel lacks. Raises OSError."""
    for name, value in settings.items():
        if (file := cgroup / name).exists():
            file.write_bytes(str(value).encode())


def _keyed(text: str, key: str) -> int:
    """Return the number after `key` in a file of "key number" lines, or 0."""
    for line in text.splitlines():
        name, _, value = line.partition(" ")
        if name == key:
            return int(value)
    return 0

"""Converts a ContainerSpec to an OCI runtime spec, without I/O.

Defaults are containerd's for Linux (mounts, masked and read-only paths), so that an image
behaves as it does elsewhere. `oom_score_adj` is raised to the lowest value that containerd may set, because runc fails
on a lower one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from steersman_common.kubelet.capabilities import ALL_CAPABILITIES
from steersman_common.kubelet.mounts import absolute, depth
from steersman_node.runtime.interface import (
    CREATE_CONTAINER_CONFIG_ERROR,
    ContainerSpec,
    Mount,
    RuntimeFailure,
    Sandbox,
    Security,
)
from steersman_node.runtime.oci import cgroups
from steersman_node.runtime.oci.selinux import Labels
from steersman_node.runtime.oci.userns import IDS
from steersman_node.runtime.oci.users import OWN_HOME, User

OCI_VERSION = "1.0.2"
DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

# The kubelet's defaults. It also masks the thermal throttling counters of each CPU, which are a side channel.
MASKED_PATHS = (
    "/proc/acpi", "/proc/asound", "/proc/interrupts", "/proc/kcore", "/proc/keys", "/proc/latency_stats",
    "/proc/sched_debug", "/proc/scsi", "/proc/timer_list", "/proc/timer_stats",
    "/sys/devices/virtual/powercap", "/sys/firmware",
)  # fmt: skip
CPU_DIRECTORY = Path("/sys/devices/system/cpu")
READ_ONLY_PATHS = ("/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")

_UNLIMITED = 2**64 - 1  # RLIM_INFINITY
# The rows of /proc/PID/limits, by the names of their ulimits.
_LIMIT_ROWS = {
    "as": "Max address space",
    "core": "Max core file size",
    "cpu": "Max cpu time",
    "data": "Max data size",
    "fsize": "Max file size",
    "locks": "Max file locks",
    "nofile": "Max open files",
    "nproc": "Max processes",
    "rss": "Max resident set",
    "stack": "Max stack size",
}
_SHM = "/dev/shm"  # noqa: S108 - inside the container
_PROPAGATION = {"None": "rprivate", "HostToContainer": "rslave", "Bidirectional": "rshared"}


@dataclass(frozen=True, slots=True)
class HostLimits:
    """The host's limits on container settings. See `read_host_limits`."""

    cgroup_parent: str = "steersman"
    capabilities: frozenset[str] = frozenset(ALL_CAPABILITIES)  # containerd can grant only the capabilities that it has
    lowest_oom_score_adj: int = -1000
    cgroup_version: int = 1
    swap: bool = False  # whether the kernel can bound how much containers swap
    memory_controller: bool = True
    thermal_paths: tuple[str, ...] = ()  # masked in addition to MASKED_PATHS
    open_files: int = 1 << 30  # containerd's hard limit
    hard_limits: tuple[tuple[str, int], ...] = ()  # containerd's other hard limits that are not unlimited


def read_host_limits(cgroup_parent: str, containerd: int | None = None) -> HostLimits:
    """Read the limits of containerd's process, or of this process if containerd's pid is unknown.

    runc inherits these limits from containerd. It cannot grant a capability that containerd lacks. Without
    CAP_SYS_RESOURCE, it cannot set an oom_score_adj below containerd's, or raise a hard limit.
    """
    process = Path("/proc") / str(containerd or "self")
    status = (process / "status").read_text(encoding="utf-8")
    bits = next(int(line.split()[1], 16) for line in status.split("\n") if line.startswith("CapEff:"))
    effective = frozenset(name for number, name in enumerate(ALL_CAPABILITIES) if bits & (1 << number))
    lowest = -1000 if "CAP_SYS_RESOURCE" in effective else int((process / "oom_score_adj").read_text())
    trees = cgroups.Cgroups()
    thermal_paths = tuple(sorted(map(str, CPU_DIRECTORY.glob("cpu[0-9]*/thermal_throttle"))))
    table = (process / "limits").read_text(encoding="utf-8")
    hard = {name: table.partition(row)[2].split()[1] for name, row in _LIMIT_ROWS.items()}
    open_files = int(hard.pop("nofile"))
    others = tuple((name, int(limit)) for name, limit in hard.items() if limit != "unlimited")
    return HostLimits(
        cgroup_parent, effective, lowest, trees.version, trees.swap, trees.memory, thermal_paths, open_files, others
    )


def build(
    spec: ContainerSpec,
    container_id: str,
    user: User,
    host: HostLimits,
    *,
    pid_namespace_of: int = 0,
    seccomp: dict[str, Any] | None = None,
    devices: Sequence[dict[str, Any]] = (),
    allowed: Sequence[dict[str, Any]] = (),
    apparmor: str = "",
    labels: Labels | None = None,
) -> dict[str, Any]:
    """Return the OCI runtime spec of a container, ready to be written as JSON.

    Args:
        spec: the container to run.
        container_id: the runtime's name for it.
        user: the user that its process runs as.
        host: what this host allows.
        pid_namespace_of: a process whose PID namespace it joins; 0: it has its own.
        seccomp: the filter of its system calls.
        devices: the devices that the pod names and, for a privileged container, all of the host's.
        allowed: the cgroup access rules for the named devices.
        apparmor: the name of its AppArmor profile; empty: it has none.
        labels: its SELinux labels.

    Raises:
        RuntimeFailure: CreateContainerConfigError: the pod asks for something impossible.
    """
    security = spec.security
    linux = _linux(spec, container_id, host, pid_namespace_of)
    if seccomp is not None:
        linux["seccomp"] = seccomp
    if devices:
        # The last device with a given path wins.
        linux["devices"] = list({device["path"]: device for device in devices}.values())
        linux["resources"]["devices"] += allowed
    first_process = process(spec, user, host)
    if apparmor:
        first_process["apparmorProfile"] = apparmor
    if labels is not None:
        first_process["selinuxLabel"], linux["mountLabel"] = labels.process, labels.file
    return {
        "ociVersion": OCI_VERSION,
        "hostname": "" if not spec.sandbox.utsns else spec.hostname,
        "process": first_process,
        "root": {"path": "rootfs", "readonly": security.read_only_root},
        "mounts": _mounts(spec),
        "linux": linux,
        "annotations": {
            **dict(spec.annotations),
            **({OWN_HOME: "true"} if "HOME" in dict(spec.env) else {}),
            # containerd's shim for runc keeps containers with the same group in one shim process.
            "io.containerd.runc.v2.group": spec.sandbox.pod_uid,
        },
    }


def process(spec: ContainerSpec, user: User, host: HostLimits) -> dict[str, Any]:
    """Return the `process` section of the OCI spec. Exec processes are based on the same section."""
    granted = sorted(capabilities(spec.security, host))
    rlimits = _rlimits(spec, host)
    return {
        "terminal": spec.tty,
        "user": {"uid": user.uid, "gid": user.gid, "additionalGids": list(user.groups)},
        "args": list(spec.argv),
        "env": [f"{name}={value}" for name, value in _environment(spec, user).items()],
        "cwd": spec.working_dir,
        # Without inheritable and ambient sets, execve leaves a non-root user only its program's file capabilities.
        # Under noNewPrivileges, those must have been permitted before.
        "capabilities": {"bounding": granted, "effective": granted, "permitted": granted},
        "noNewPrivileges": not (spec.security.allow_privilege_escalation or spec.security.privileged),
        "oomScoreAdj": max(spec.resources.oom_score_adj, host.lowest_oom_score_adj),
        **({"rlimits": rlimits} if rlimits else {}),
    }


def _rlimits(spec: ContainerSpec, host: HostLimits) -> list[dict[str, Any]]:
    """Return the container's ulimits, each lowered to containerd's hard limit."""
    wanted = {"nofile": (spec.open_files, spec.open_files)} if spec.open_files else {}
    wanted |= {name: (soft, hard) for name, soft, hard in spec.ulimits}
    ceilings = dict(host.hard_limits) | {"nofile": host.open_files}
    rlimits = []
    for name, limits in wanted.items():
        ceiling = ceilings.get(name, _UNLIMITED)
        soft, hard = (ceiling if limit < 0 else min(limit, ceiling) for limit in limits)
        rlimits.append({"type": f"RLIMIT_{name.upper()}", "soft": soft, "hard": hard})
    return rlimits


def _environment(spec: ContainerSpec, user: User) -> Mapping[str, str]:
    environment = {"PATH": DEFAULT_PATH, "HOSTNAME": spec.hostname, "HOME": user.home}
    if spec.tty:
        environment["TERM"] = "xterm"
    environment.update(spec.env)
    return environment


def capabilities(security: Security, host: HostLimits) -> frozenset[str]:
    """Return those of a container's capabilities that the host can grant."""
    return host.capabilities if security.privileged else security.capabilities & host.capabilities


def _mounts(spec: ContainerSpec) -> list[dict[str, Any]]:
    privileged = spec.security.privileged
    access = "rw" if privileged else "ro"
    mounts: list[dict[str, Any]] = [
        _mount("/proc", "proc", "proc", "nosuid", "noexec", "nodev"),
        _mount("/dev", "tmpfs", "tmpfs", "nosuid", "strictatime", "mode=755", "size=65536k"),
        _mount(
            "/dev/pts", "devpts", "devpts", "nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"
        ),
        _mount("/dev/mqueue", "mqueue", "mqueue", "nosuid", "noexec", "nodev"),
        _mount("/sys", "sysfs", "sysfs", "nosuid", "noexec", "nodev", access),
        _mount("/sys/fs/cgroup", "cgroup", "cgroup", "nosuid", "noexec", "nodev", "relatime", access),
    ]
    pod_mounts = [*map(_bind, spec.mounts), *(_mount(path, "tmpfs", "tmpfs", *options) for path, options in spec.tmpfs)]
    replaced = {absolute(mount["destination"]) for mount in pod_mounts}
    if "/dev" in replaced:
        replaced |= {"/dev/pts", "/dev/mqueue"}
    if spec.sandbox.shm and _SHM not in replaced:
        pod_mounts.insert(0, _mount(_SHM, "bind", spec.sandbox.shm, "rbind", "rprivate", "rw"))
    defaults = [mount for mount in mounts if mount["destination"] not in replaced]
    return defaults + sorted(pod_mounts, key=lambda mount: depth(mount["destination"]))


def _mount(destination: str, kind: str, source: str, *options: str) -> dict[str, Any]:
    return {"destination": destination, "type": kind, "source": source, "options": list(options)}


def _bind(mount: Mount) -> dict[str, Any]:
    access = "rro" if mount.recursive_read_only else "ro" if mount.read_only else "rw"
    return _mount(
        mount.destination, "bind", mount.source, "rbind", _PROPAGATION[mount.propagation], *mount.flags, access
    )


def _linux(spec: ContainerSpec, container_id: str, host: HostLimits, target_pid: int) -> dict[str, Any]:
    privileged = spec.security.privileged
    if spec.resources.memory_limit and not host.memory_controller:
        raise RuntimeFailure(CREATE_CONTAINER_CONFIG_ERROR, cgroups.NO_MEMORY_CONTROLLER, retryable=False)
    resources = cgroups.oci_resources(
        spec.resources, host.cgroup_version, swap=host.swap, memory=host.memory_controller
    )
    resources["devices"] = [{"allow": privileged, "access": "rwm"}]
    if spec.pids_limit:
        resources["pids"] = {"limit": spec.pids_limit}
    linux: dict[str, Any] = {
        "cgroupsPath": cgroups.container_path(host.cgroup_parent, spec.key.pod_uid, container_id),
        "namespaces": _namespaces(spec.sandbox, target_pid, own_cgroups=host.cgroup_version == 2 and not privileged),
        "resources": resources,
    }
    if any(mount.propagation == "Bidirectional" for mount in spec.mounts):
        linux["rootfsPropagation"] = "rshared"
    elif any(mount.propagation == "HostToContainer" for mount in spec.mounts):
        linux["rootfsPropagation"] = "rslave"
    if spec.sandbox.userns:
        linux["uidMappings"] = linux["gidMappings"] = [{"containerID": 0, "hostID": spec.sandbox.host_id, "size": IDS}]
    if not privileged and not spec.security.unmasked_proc:
        linux["maskedPaths"] = [*MASKED_PATHS, *host.thermal_paths]
        linux["readonlyPaths"] = list(READ_ONLY_PATHS)
    return linux


def _namespaces(sandbox: Sandbox, target_pid: int, *, own_cgroups: bool) -> list[dict[str, str]]:
    namespaces = [{"type": "mount"}]
    if own_cgroups:  # with version 2 a container sees its own cgroup as the root; version 1 hides the rest by mounts
        namespaces.append({"type": "cgroup"})
    if target_pid:
        namespaces.append({"type": "pid", "path": f"/proc/{target_pid}/ns/pid"})
    elif not sandbox.host_pid:
        namespaces.append({"type": "pid"})
    for kind, path in (
        ("user", sandbox.userns),
        ("network", sandbox.netns),
        ("ipc", sandbox.ipcns),
        ("uts", sandbox.utsns),
    ):
        if path:
            namespaces.append({"type": kind, "path": path})
    return namespaces

"""Boot, kill, pause and enter lab hosts.

A host has its own network, PID, mount, IPC and UTS namespaces. Its init process (`steersman_lab.host_init`) is found through its
cgroup, so nothing depends on a PID file, which could be stale.
"""

from __future__ import annotations

import json
import os
import resource
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from steersman._children import module_command
from steersman._files import write_atomically
from steersman_cli.machine.invoker import PROXY_VARIABLES
from steersman_common.process.names import program_name
from steersman_common.volumes.room import BOOT_ID, LAB_MACHINE_BOOT_ID
from steersman_lab import (
    cgroups,
    etcd,
    frozendisks,
    gluster,
    host_init,
    hostpaths,
    imagedisk,
    monitoring,
    network,
    restrictions,
)
from steersman_lab.topology import (
    GRPC_PORT,
    PROFILES,
    PROMETHEUS_PORT,
    RAFT_PORT,
    REGISTRY_PORT,
    REST_PORT,
    SWITCH_ADDRESS,
    Host,
    LabError,
    Topology,
)
from steersman_lab.uplink import nodes
from steersman_net.dns.resolvconf import DEFAULT_PATH, ResolvConf
from steersman_node.checks import ports
from steersman_node.volumes.labpaths.labdisk import MACHINE_MOUNTS

OPEN_FILES = 65536
TRIES_PER_THAW = 50  # about once a second, because a thaw reads the mounts of every process
PKI = "/etc/steersman/pki"
JOIN_TOKEN = "/etc/steersman/join-token"  # noqa: S105 - a path, not a secret
# Nodes share the user's disk, so their thresholds are small and absolute. These are environment variables so that
# `--node-flag` overrides them, and an older agent ignores them.
EVICTION = {
    "STEERSMAN_EVICTION_HARD": "memory.available<50Mi,nodefs.available<50Mi,nodefs.inodesFree<1000,"
    "imagefs.available<50Mi,imagefs.inodesFree<1000,pid.available<100",
    "STEERSMAN_EVICTION_PRESSURE_TRANSITION_PERIOD": "10s",
}
CONTAINERD_CONFIG = """\
version = 2
root = "/var/lib/containerd"
state = "/run/containerd"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt", "io.containerd.internal.v1.tracing",
  "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.devmapper",
  "io.containerd.snapshotter.v1.zfs"]
[grpc]
  address = "/run/containerd/containerd.sock"
[debug]
  level = "warn"
"""
REGISTRY_CONFIG = f"""\
version: 0.1
log: {{level: error, accesslog: {{disabled: true}}}}
storage:
  filesystem: {{rootdirectory: /var/lib/registry}}
  delete: {{enabled: true}}
http: {{addr: ":{REGISTRY_PORT}", secret: lab}}
"""
# A shell joins the cgroups before the exec. Python's preexec_fn would be unsafe while other threads run.
ENTER = 'until [ "$1" = -- ]; do echo $$ >"$1" || exit 1; shift; done; shift; exec "$@"'


def _services(topology: Topology, host: Host, secrets: dict[str, str]) -> list[dict[str, Any]]:
    """Return the services that the host's init process runs, according to the host's role."""

    def service(name: str, program: str, /, *arguments: str, **env: str) -> dict[str, Any]:
        argv = [shutil.which(program) or program, *arguments]
        return {"name": name, "argv": argv, "log": f"/var/log/steersman/{name}.log", "env": env}

    if host.role == "registry":
        return [
            service(
                "registry",
                "docker-registry",
                "serve",
                "/etc/steersman/registry.yml",
                OTEL_TRACES_EXPORTER="none",
            )
        ]
    if host.role == "monitoring":
        return [
            *(
                service(name, *argv) | monitoring.SUPERVISION.get(name, {})
                for name, argv in monitoring.servers(topology, host).items()
            ),
            service("gateway", *module_command("steersman_monitoring.gateway")),
        ]
    if host.role == "storage":
        return [service("glusterd", *gluster.SERVER)]
    if host.role == "control":
        founders = topology.founders
        others = [c for c in topology.controls if c != host]
        if host in founders or topology.store == "etcd":
            # The flag is read only at the first start. Afterwards, the membership is in the Raft log.
            # With etcd, the flag lists the members to display.
            members = dict.fromkeys((*founders, host))
            membership_flags = ("--initial-cluster", ",".join(f"{c.name}={c.at(RAFT_PORT)}" for c in members))
        else:
            membership_flags = ("--join", ",".join(c.at(GRPC_PORT) for c in others))
        argv = [
            *module_command("steersman_control.main", "run", "--name", host.name),
            *("--data-dir", "/var/lib/steersman"),
            *("--pki-dir", PKI),
            *("--raft-listen", host.at(RAFT_PORT)),
            *membership_flags,
            *("--grpc-listen", f"0.0.0.0:{GRPC_PORT}"),
            *("--rest-listen", f"0.0.0.0:{REST_PORT}"),
            *("--initial-join-token-file", f"{PKI}/join-token"),
            *("--load-balancer-addresses", topology.balancer_addresses),
            *(
                "--pod-network-allowed-sources",
                ",".join(topology.addresses(SWITCH_ADDRESS)),
            ),  # `steersman_lab.services` connects to pods from there
        ]
        if topology.profile != PROFILES[0]:
            argv += ["--profile", topology.profile]
        if topology.ip_family != "ipv4":
            argv += ["--ip-family", topology.ip_family]
        if topology.disable:
            argv += ["--disable", ",".join(topology.disable)]
        if topology.encrypt_pod_traffic:
            argv.append("--encrypt-pod-traffic")
        if topology.monitoring and (topology.host_directory(host) / "etc" / Path(monitoring.METRICS).name).exists():
            argv += ["--autoscaler-metrics", monitoring.METRICS]
        if topology.store == "etcd":
            argv += etcd.member_flags(topology, host)
        control = service(
            "control",
            *argv,
            *topology.control_flags,
            STEERSMAN_IN_LAB="1",  # a variable, which an older member ignores
            HOME=restrictions.DATA_DIRECTORY,
        )
        if not restrictions.obstacle(topology.control_flags):
            control["restrictions"] = restrictions.for_member(PKI)
        if topology.store == "etcd" and host in founders:
            return [service("etcd", *etcd.server(topology, host)), control]
        return [control]
    servers = [part for c in topology.controls for part in ("--server", c.at(GRPC_PORT))]
    argv = [
        *module_command("steersman_node.main", "run", "--name", host.name, "--address", host.address, *servers),
        *("--token-file", JOIN_TOKEN),
        *("--ca-hash", secrets["ca_hash"]),
        *("--data-dir", "/var/lib/steersman"),
        *(["--offline"] if topology.offline else nodes.FLAGS),
        *("--cgroup-parent", f"{topology.cgroup}/{host.name}/pods"),
        *(
            "--node-cgroup",
            f"{topology.cgroup}/{host.name}",
        ),  # all hosts share the machine, so this cgroup stands for the node
    ]
    return [
        service("containerd", "containerd", "--config", "/etc/steersman/containerd.toml"),
        service(
            "node",
            *argv,
            *topology.node_flags,
            STEERSMAN_LOOPBACK_BALANCER_CIDR=topology.routed_loopback,
            **EVICTION,
            **{hostpaths.VARIABLE: f"/etc/steersman/{hostpaths.FILE}"},
            **({} if topology.offline else nodes.environment(topology)),
        ),
        *([service("shared", *gluster.CLIENT)] if topology.storage else []),
    ]


def _description(topology: Topology, host: Host, secrets: dict[str, str]) -> dict[str, Any]:
    """Return the JSON description that `steersman_lab.host_init` reads."""
    directory = topology.host_directory(host)
    names = "".join(f"{h.address} {h.name}\n" for h in topology.hosts)
    if host.role == "monitoring":
        names += f"{SWITCH_ADDRESS} kubernetes\n"  # the balancer
    binds = [
        [str(directory / "log"), "/var/log/steersman"],
        [str(directory / "etc"), "/etc/steersman"],
        [str(directory / "state"), "/var/lib/steersman"],
    ]
    if host.role == "node":
        binds.append([str(directory / "containerd"), "/var/lib/containerd"])
        # CSI drivers expect this path. It is mounted first, because the `state` mount hides its source.
        binds.insert(0, [str(directory / "kubelet"), "/var/lib/kubelet"])
        if not topology.offline:
            binds.insert(0, [str(topology.login_socket.parent), nodes.SOCKET_DIRECTORY])
    if host.role == "storage":
        binds += [[str(directory / "glusterd"), "/var/lib/glusterd"], [str(directory / "log"), "/var/log/glusterfs"]]
    if host.role == "registry":
        binds.append([str(directory / "images"), "/var/lib/registry"])
    return {
        "hostname": host.name,
        # Empty, so that the agent mounts its logs there even if the machine has pods of its own.
        "tmpfs": ["/run", *(["/var/log/pods", "/var/log/containers"] if host.role == "node" else [])],
        "binds": binds,
        "machine_mounts": str(MACHINE_MOUNTS),
        "files": {
            "/etc/hosts": f"127.0.0.1 localhost\n{names}",
            "/etc/resolv.conf": _resolv_conf(topology),
            "/etc/hostname": f"{host.name}\n",
            str(BOOT_ID): BOOT_ID.with_name("uuid").read_text(),  # the kernel generates one for each read
            str(LAB_MACHINE_BOOT_ID): BOOT_ID.read_text(),
            **({"/etc/passwd": restrictions.accounts()} if host.role == "control" else {}),
        },
        "services": _services(topology, host, secrets),
        "other_logs": ["/var/log/steersman/host.log"],
    }


def _resolv_conf(topology: Topology) -> str:
    if topology.offline:
        return "# an offline lab has no nameserver\n"
    searches = ResolvConf(DEFAULT_PATH).read().searches
    return f"nameserver {SWITCH_ADDRESS}\n" + (f"search {' '.join(searches)}\n" if searches else "")


def _configure(topology: Topology, host: Host, secrets: dict[str, str]) -> None:
    etc = topology.host_directory(host) / "etc"
    etc.mkdir(parents=True, exist_ok=True)
    if host.role == "node":
        (etc / "containerd.toml").write_text(CONTAINERD_CONFIG)
        write_atomically(etc / Path(JOIN_TOKEN).name, secrets["join_token"] + "\n", 0o600)
        hostpaths.configure(topology, host)
        if not topology.offline:
            nodes.configure(topology, etc)
    elif host.role == "registry":
        (etc / "registry.yml").write_text(REGISTRY_CONFIG)
    elif host.role == "monitoring":
        monitoring.configure(etc)


def boot(topology: Topology, host: Host, secrets: dict[str, str]) -> None:
    """Power on a host. Raises LabError if it is already running."""
    group = f"{topology.cgroup}/{host.name}"
    if cgroups.processes(group):
        raise LabError(f"{host.name} is already running")
    network.plug(topology, host)
    if host.role == "monitoring":
        network.shield(topology, host, PROMETHEUS_PORT, topology.monitors)
    _configure(topology, host, secrets)
    directory = topology.host_directory(host)
    (directory / "log").mkdir(parents=True, exist_ok=True)
    path = directory / "host.json"
    description = _description(topology, host, secrets)
    if host.role == "node" and (device := imagedisk.attach(directory)):
        description["disks"] = {device: "/var/lib/containerd"}
    write_atomically(path, json.dumps(description), 0o600)
    script = host_init.__file__
    argv = [
        "nsenter",
        f"--net=/run/netns/{topology.namespace(host)}",
        "unshare",
        "--mount",
        "--uts",
        "--ipc",
        "--pid",
        "--fork",
        "--mount-proc",
        sys.executable,
        "-S",
        "-B",
        "-E",
        "-s",
        str(script),
        str(path),
    ]
    # The host's processes use a leaf cgroup. In cgroup v2, a cgroup with children (the pods) cannot have processes.
    start(argv, f"{group}/host", directory / "log" / "host.log")


def supervise(topology: Topology, name: str, programs: dict[str, list[str]], env: dict[str, str] | None = None) -> None:
    """Run programs on the machine itself as one of the lab's `helpers`, and restart each when it exits.

    `env` can have the user's cloud keys, so the programs inherit it from their supervisor, and it is in no file.
    """
    log, description = (topology.directory / f"{name}.{suffix}" for suffix in ("log", "json"))
    services = [{"name": program, "argv": argv, "log": str(log)} for program, argv in programs.items()]
    # The balancer has no supervisor of its own to rotate its log.
    other_logs = [str(topology.directory / "balancer.log")] if name == "services" else []
    write_atomically(description, json.dumps({"services": services, "other_logs": other_logs}), 0o600)
    supervisor = [sys.executable, "-S", "-B", "-E", "-s", host_init.__file__, str(description)]
    start(supervisor, f"{topology.cgroup}/{name}", log, env=env)


def start(
    argv: list[str], group: str, log: Path, *, everywhere: bool = False, env: dict[str, str] | None = None
) -> int:
    """Start a detached process in a cgroup, and return its PID. For `everywhere`, see `cgroups.create`."""
    inherited = {name: value for name, value in os.environ.items() if name not in PROXY_VARIABLES}
    _raise_file_limit()
    procs_files = map(str, cgroups.create(group, everywhere=everywhere))
    with log.open("ab") as out:
        process = subprocess.Popen(
            ["/bin/sh", "-c", ENTER, "sh", *procs_files, "--", *argv],
            stdin=subprocess.DEVNULL,
            stdout=out,
            stderr=out,
            start_new_session=True,
            cwd="/",
            env=inherited | (env or {}),
        )
    while process.poll() is None and process.pid not in cgroups.processes(group):
        time.sleep(0.001)  # callers find the process through its cgroup
    process.returncode = 0  # suppresses the "still running" warning: the process is meant to outlive this one
    return process.pid


def _raise_file_limit() -> None:
    """Raise the limit on open files, often 1,024. The balancer and the uplink need one or two per connection."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, OPEN_FILES)), hard))


def first_process(topology: Topology, host: Host) -> int:
    """Return the PID of the host's init process in the machine's PID namespace, or 0 if the host is off."""
    for pid in cgroups.processes(f"{topology.cgroup}/{host.name}"):
        try:
            status = Path(f"/proc/{pid}/status").read_text()
        except OSError:
            continue
        namespace_pids = next((line for line in status.splitlines() if line.startswith("NSpid:")), "").split()[1:]
        if len(namespace_pids) == 2 and namespace_pids[1] == "1":
            return pid
    return 0


def listens(topology: Topology, host: Host, port: int) -> bool:
    """Whether a program on the host listens on this TCP port."""
    pid = first_process(topology, host)
    listeners = ports.read([port], owners=False, network_of=pid) if pid else []
    return any(listener.protocol == "tcp" for listener in listeners)


def state(topology: Topology, host: Host) -> str:
    """Return "running", "paused" or "off"."""
    if not first_process(topology, host):
        return "off"
    return "paused" if cgroups.is_frozen(f"{topology.cgroup}/{host.name}") else "running"


def services(topology: Topology, host: Host) -> dict[str, int]:
    """Return the PID of each running service of the host, in the machine's PID namespace."""
    init_pid = first_process(topology, host)
    if not init_pid:
        return {}
    children = Path(f"/proc/{init_pid}/task/{init_pid}/children").read_text().split()
    pids: dict[str, int] = {}
    for pid in map(int, children):
        try:
            words = os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).split("\0")
        except OSError:
            continue
        for name, program in SERVICE_PROGRAMS.items():
            if program in map(program_name, words[:4]):
                pids[name] = pid
    return pids


# A service is recognized by the program that one of the first words of its command line names.
SERVICE_PROGRAMS = {
    "control": "steer-control",
    "node": "steer-node",
    "dns": "steer-dns",
    "standby": "steer-standby",
    "containerd": "containerd",
    "registry": "docker-registry",
    "etcd": "etcd",
    "prometheus": "prometheus",
    "alertmanager": "prometheus-alertmanager",
    "glusterd": "glusterd",
    "shared": "glusterfs",
}


def kill(topology: Topology, host: Host) -> None:
    """Simulate a power cut: disconnect the host, kill its processes, and delete its network namespace."""
    group = f"{topology.cgroup}/{host.name}"
    if not cgroups.processes(group):
        raise LabError(f"{host.name} is already off")
    network.pull_plug(topology, host)
    wait_empty(group)
    network.unplug(topology, host)


def wait_empty(group: str, *, tries: int = 3000) -> None:
    """Kill the processes of a cgroup, and wait until they have exited. Raises LabError after a minute."""
    for attempt in range(tries):
        pids = cgroups.processes(group)
        if not pids:
            return
        if attempt % TRIES_PER_THAW == 0:  # a backup can freeze a volume until it is killed
            frozendisks.thaw(pids)
        cgroups.signal_all(group)
        time.sleep(0.02)
    raise LabError(f"some processes in {group} did not exit: {cgroups.processes(group)}")


def pause(topology: Topology, host: Host, *, paused: bool) -> None:
    """Freeze or thaw all processes of the host."""
    if not first_process(topology, host):
        raise LabError(f"{host.name} is off; start it with `steer lab start {host.name}`")
    cgroups.freeze(f"{topology.cgroup}/{host.name}", frozen=paused)


def enter_argv(topology: Topology, host: Host, command: list[str]) -> list[str]:
    """The command line that runs `command` on the host."""
    init_pid = first_process(topology, host)
    if not init_pid:
        raise LabError(f"{host.name} is off; start it with `steer lab start {host.name}`")
    return ["nsenter", "--target", str(init_pid), "--mount", "--uts", "--ipc", "--net", "--pid", "--", *command]

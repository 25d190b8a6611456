"""A lab's saved state and locks, its status, and deleting it.

A lab exists if its directory exists, and is running if its cgroup has processes. Its namespaces and cgroups are looked
up in the kernel by name, not in a file, so `release` and `down` also clean up after a crash.
"""

from __future__ import annotations

import fcntl
import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from steersman import config as configuration
from steersman._files import write_atomically
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.transport import GrpcTransport
from steersman_cli.machine import invoker, sudo
from steersman_cli.machine.progress import Progress
from steersman_common.text.shell import shell_command
from steersman_lab import balancer, cgroups, contexts, hosts, network, pki
from steersman_lab.topology import (
    GRPC_PORT,
    PROMETHEUS_PORT,
    REST_PORT,
    STATE_ROOT,
    SWITCH_ADDRESS,
    Host,
    LabError,
    Topology,
)
from steersman_node.host import mounts
from steersman_node.volumes.diskimages import loopdevices
from steersman_node.volumes.labpaths import labdisk

# On a slow machine, the starting servers share the CPU and a TLS handshake takes seconds. Repeating it adds to the load.
CONNECT_TIMEOUT_S: Final = 20.0


def check_root() -> None:
    """Raise NeedsRootError unless this process runs as root."""
    sudo.require_root("a lab uses network namespaces and containers")


def machine_lock() -> AbstractContextManager[None]:
    """Return the machine-wide lock. Hold it briefly, to reserve ports or to write files that all labs share."""
    return _locked(STATE_ROOT / ".lock", lambda _: None)


def lab_lock(name: str, progress: Progress) -> AbstractContextManager[None]:
    """Return the lock that is held while this lab starts or stops."""
    return _locked(STATE_ROOT / f".{name}.lock", progress)


@contextmanager
def _locked(path: Path, progress: Progress) -> Iterator[None]:
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(path, "wb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            progress("waiting for another command that is starting or stopping this lab; if it is suspended, end it")
            fcntl.flock(file, fcntl.LOCK_EX)
        yield


def load(name: str) -> Topology:
    """The lab of this name, running or stopped. Raises LabError."""
    try:
        return Topology.from_dict(json.loads((STATE_ROOT / name / "lab.json").read_text()))
    except FileNotFoundError:
        labs = names()
        message = (
            f"existing labs: {', '.join(labs)}; select one with `--name {labs[0]}`"
            if labs
            else "create one with `steer lab up`"
        )
        raise LabError(f"there is no lab {name!r} ({message})") from None
    except (OSError, ValueError, TypeError, KeyError) as error:
        raise LabError(
            f"{STATE_ROOT / name / 'lab.json'} cannot be read ({error}): correct it, or delete the lab and its data "
            f"with `steer lab down --name {name}`"
        ) from error


def names() -> list[str]:
    """The names of all labs, running or stopped."""
    return sorted(path.parent.name for path in STATE_ROOT.glob("*/lab.json"))


def all_labs() -> Iterator[Topology]:
    """Every lab whose description can be read."""
    for name in names():
        with suppress(LabError):
            yield load(name)


def is_complete(name: str) -> bool:
    """Return whether the lab has the files that it needs to start."""
    return all((STATE_ROOT / name / file).exists() for file in ("lab.json", "secrets.json"))


def is_running(topology: Topology) -> bool:
    """Whether any process of the lab runs."""
    return bool(cgroups.processes(topology.cgroup))


def load_running(name: str) -> Topology:
    """Load a running lab, to act on it as root. Raises LabError, NeedsRootError."""
    topology = load(name)
    if not is_running(topology):
        raise LabError(stopped_message(name))
    check_root()
    return topology


def stopped_message(name: str) -> str:
    return f"the lab {name!r} is stopped; `{shell_command('steer lab start --name {}', name)}` resumes it with its data"


def secrets(topology: Topology) -> dict[str, str]:
    """Return the credentials for joining nodes: `join_token` and `ca_hash`."""
    stored: dict[str, str] = json.loads((topology.directory / "secrets.json").read_text())
    return stored | {"ca_hash": pki.ca_hash(topology)}


def save(topology: Topology) -> None:
    """Write lab.json and the balancer's routes, which the running balancer reloads."""
    write_atomically(topology.directory / "lab.json", json.dumps(topology.to_dict(), indent=1))
    ports = {f"127.0.0.1:{topology.grpc_port}": GRPC_PORT, f"127.0.0.1:{topology.rest_port}": REST_PORT}
    if topology.monitoring:
        ports[f"{SWITCH_ADDRESS}:{REST_PORT}"] = REST_PORT
    routes = {address: [control.at(port) for control in topology.controls] for address, port in ports.items()}
    if topology.monitoring:
        routes[f"127.0.0.1:{topology.prometheus_port}"] = [f"{topology.monitoring.address}:{PROMETHEUS_PORT}"]
    balancer.write_routes(topology.routes_file, routes)


def access(topology: Topology) -> configuration.ClusterConfig:
    """Return the connection settings of the lab's administrator."""
    directory = topology.directory / "pki"
    return configuration.ClusterConfig(
        name=topology.name,
        members=(f"127.0.0.1:{topology.grpc_port}",),
        ca=directory / "ca.crt",
        certificate=directory / "admin.crt",
        key=directory / "admin.key",
        server=f"https://127.0.0.1:{topology.rest_port}",
    )


def connect(topology: Topology) -> AsyncClient:
    """Connect as the lab's administrator, without using the configuration of `steer`."""
    return AsyncClient(GrpcTransport.from_config(access(topology), connect_timeout_s=CONNECT_TIMEOUT_S))


def volumes(name: str) -> list[str]:
    """The persistent volumes on the lab's disks, as HOST/VOLUME, and the host paths that pods write, as HOST:PATH."""
    root = STATE_ROOT / name / "hosts"
    paths = [
        *root.glob("*/state/volumes/[!.]*"),
        *root.glob("*/state/*/pvc-*"),
        *root.glob("storage/state/shared/[!.]*"),
    ]
    found = {f"{path.relative_to(root).parts[0]}/{path.name.removesuffix('.img')}" for path in paths}
    for state in root.glob("*/state"):
        with suppress(OSError):  # a damaged lab can still be deleted
            found.update(f"{state.parent.name}:{path}" for path in labdisk.written_paths(state))
    return sorted(found)


def release(name: str) -> None:
    """Kill the lab's processes, and free its cgroups, namespaces, mounts and loop devices. Its files stay."""
    topology = Topology(name)
    hosts.wait_empty(topology.cgroup)
    cgroups.remove(topology.cgroup)
    for namespace in network.namespaces(name):
        network.delete(namespace)
    _unmount_below(topology.directory)
    _detach_below(topology.directory)


def down(name: str, progress: Progress) -> bool:
    """Delete the lab with all its data; returns whether there was anything to delete."""
    check_root()
    topology = Topology(name)
    running = cgroups.processes(topology.cgroup)
    existed = bool(running or network.namespaces(name) or topology.directory.exists())
    if running:
        progress(f"stopping {len(running)} processes")
    release(name)  # a command that is still starting the lab notices, and gives up its lock
    with lab_lock(name, progress):
        release(name)
        _delete_data(topology.directory)
        with machine_lock():
            contexts.remove(name, invoker.current(), progress)
        if topology.directory.exists():
            shutil.rmtree(topology.directory)
        (STATE_ROOT / f".{name}.lock").unlink(missing_ok=True)
    return existed


def _delete_data(directory: Path) -> None:
    """Delete the disks of a lab's hosts. If this is interrupted, the lab keeps its name, but cannot be resumed."""
    (directory / "secrets.json").unlink(missing_ok=True)
    if (directory / "hosts").exists():
        shutil.rmtree(directory / "hosts")


def _unmount_below(directory: Path) -> None:
    """Unmount anything that a crash left below the directory. Normally, mounts vanish with the hosts' namespaces."""
    for target in mounts.mounts_below(directory):
        subprocess.run(["umount", "--lazy", target], capture_output=True, check=False)


def _detach_below(directory: Path) -> None:
    """Detach the loop devices of disk images. Loop devices belong to the machine, so they outlive the hosts."""
    for image in (*directory.glob("hosts/*/state/volumes/*.img"), *directory.glob("hosts/*/*.img")):
        loopdevices.detach(image)


async def status(topology: Topology) -> dict[str, Any]:
    """Return the status of the lab and its hosts, as a JSON document."""
    document: dict[str, Any] = {
        "name": topology.name,
        "state": "running" if is_running(topology) else "stopped",
        "offline": topology.offline,
        "grpc": f"127.0.0.1:{topology.grpc_port}",
        "rest": f"127.0.0.1:{topology.rest_port}",
        **({"prometheus": f"127.0.0.1:{topology.prometheus_port}"} if topology.monitoring else {}),
        "nodePorts": topology.node_port_address,
        "loadBalancers": topology.balancer_pool,
        "directory": str(topology.directory),
        "kubeconfig": str(topology.kubeconfig),
        "hosts": [_host_status(topology, host) for host in topology.hosts],
        "cuts": [{"from": sender, "to": receiver} for sender, receiver in network.cuts(topology)],
    }
    if document["state"] == "stopped":
        return document | {"problem": stopped_message(topology.name)}
    try:
        async with connect(topology) as client:
            cluster = await client.cluster_status(timeout=3.0)
            document["leader"] = cluster.leader
            document["term"] = cluster.term
            document["revision"] = cluster.revision
    except (ApiError, configuration.ConfigError) as error:
        document["problem"] = str(error)
    return document


def _host_status(topology: Topology, host: Host) -> dict[str, Any]:
    return {
        "name": host.name,
        "role": host.role,
        "address": host.address,
        "state": hosts.state(topology, host),
        "services": hosts.services(topology, host),
    }


def start(topology: Topology, host: Host) -> None:
    """Power on a host with its existing disk. Raises LabError."""
    if hosts.state(topology, host) == "off":
        pki.renew_host(topology, host)
    hosts.boot(topology, host, secrets(topology))

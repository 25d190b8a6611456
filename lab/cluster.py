"""Raise a lab, report its status, and take it down without a trace.

Raising starts everything at once and then waits for what users see: the API answers, every node is Ready. Taking down
asks the kernel, not a file, what belongs to the lab (namespaces and cgroups by name), so it also clears up after a
crash.
"""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import steersman_servers
from control.ca import certificates, files
from lab import (
    balancer,
    cgroups,
    etcd,
    gluster,
    host_init,
    hosts,
    monitoring,
    network,
    packages,
    registry_images,
    sharedstorage,
)
from lab.output import Progress
from lab.patience import patience
from lab.topology import (
    GRPC_PORT,
    PROMETHEUS_PORT,
    REST_PORT,
    STATE_ROOT,
    SWITCH_ADDRESS,
    Host,
    LabError,
    Topology,
)
from node.volumes import diskimage
from steersman import config as configuration
from steersman import kubeconfig
from steersman.client import AsyncClient
from steersman.clock import SystemClock, SystemEntropy
from steersman.errors import ApiError
from steersman.types import Node
from steersman.v1 import cluster_pb2


def check_root() -> None:
    """Raises LabError when this user cannot touch what labs are made of."""
    if os.geteuid() != 0:
        raise LabError("a lab is made of network namespaces and containers, which belong to root: run this as root")


def _check_machine(topology: Topology) -> None:
    check_root()
    packages.check(topology)
    if topology.directory.exists() or network.namespaces(topology.name) or cgroups.processes(topology.cgroup):
        raise LabError(
            f"a lab {topology.name!r} is up, or was not cleared up: `steer lab down --name {topology.name}` first"
        )


def _check_ports(topology: Topology) -> None:
    for port in filter(None, (topology.grpc_port, topology.rest_port, topology.prometheus_port)):
        problem = _taken(port)
        if problem:
            raise LabError(
                f"127.0.0.1:{port} is taken ({problem}): take the other lab down, or use --grpc-port, --rest-port "
                f"and --prometheus-port"
            )


def _taken(port: int) -> str:
    """Why a port of 127.0.0.1 cannot be listened on now, or ""."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError as error:
            return error.strerror or str(error)
    return ""


def free_ports() -> tuple[int, int]:
    """Where the gRPC and REST APIs of one more lab can be published: the usual ports, else ones with the same last
    digits. Raises LabError.
    """
    for step in range(0, 10_000, 10):
        pair = GRPC_PORT + step, REST_PORT + step
        if not any(map(_taken, pair)):
            return pair
    raise LabError("no port of 127.0.0.1 is free")


def load(name: str) -> Topology:
    """The lab that is up under this name. Raises LabError."""
    try:
        return Topology.from_dict(json.loads((STATE_ROOT / name / "lab.json").read_text()))
    except FileNotFoundError:
        up = names()
        message = (
            f"up: {', '.join(up)}; say which with `--name {up[0]}`" if up else "none is; start one with `steer lab up`"
        )
        raise LabError(f"no lab {name!r} is up ({message})") from None
    except (OSError, ValueError, TypeError, KeyError) as error:
        raise LabError(
            f"the state of lab {name!r} cannot be read ({error}); `steer lab down --name {name}` clears it up"
        ) from error


def names() -> list[str]:
    """Labs that are up."""
    return sorted(path.parent.name for path in STATE_ROOT.glob("*/lab.json"))


def secrets(topology: Topology) -> dict[str, str]:
    """What nodes join with: `join_token` and `ca_hash`."""
    return json.loads((topology.directory / "secrets.json").read_text())


def _make_pki(topology: Topology) -> None:
    """The cluster's CA, a certificate for every member and the admin, and the first join token."""
    clock = SystemClock()
    entropy = SystemEntropy()
    folder = topology.directory / "pki"
    ca = files.create_ca(folder, clock)
    token = f"{entropy.token(6)}.{entropy.token(16)}"
    for host in topology.controls:
        make_member_pki(topology, host, token)
    if topology.store == "etcd":
        etcd.make_pki(topology)
    files.create_user(folder, folder, "admin", ["system:masters"], clock)
    if topology.monitoring:
        monitoring.make_pki(topology, topology.monitoring)
    secrets = {"join_token": token, "ca_hash": certificates.ca_hash(ca.certificate_pem)}
    hosts.write_private(topology.directory / "secrets.json", json.dumps(secrets))


def make_member_pki(topology: Topology, host: Host, token: str) -> None:
    """A member's certificate, and the join token that a new cluster accepts."""
    pki = topology.host_directory(host) / "etc" / "pki"
    files.create_member(pki, topology.directory / "pki", host.name, [host.address], SystemClock())
    hosts.write_private(pki / "join-token", token + "\n")


def save(topology: Topology) -> None:
    """Save the lab's description; the balancer picks it up."""
    file = topology.directory / "lab.json"
    fresh = file.with_suffix(".new")
    fresh.write_text(json.dumps(topology.to_dict(), indent=1))
    fresh.replace(file)
    ports = {f"127.0.0.1:{topology.grpc_port}": GRPC_PORT, f"127.0.0.1:{topology.rest_port}": REST_PORT}
    if topology.monitoring:
        ports[f"{SWITCH_ADDRESS}:{REST_PORT}"] = REST_PORT
    routes = {at: [f"{control.address}:{port}" for control in topology.controls] for at, port in ports.items()}
    if topology.monitoring:
        routes[f"127.0.0.1:{topology.prometheus_port}"] = [f"{topology.monitoring.address}:{PROMETHEUS_PORT}"]
    balancer.write_routes(_routes(topology), routes)


def _routes(topology: Topology) -> Path:
    return topology.directory / "balancer.json"


def _start_balancer(topology: Topology) -> None:
    argv = steersman_servers.command("lab-balancer", topology.switch, str(_routes(topology)))
    hosts.start(argv, f"{topology.cgroup}/balancer", topology.directory / "balancer.log")


def _publish_services(topology: Topology) -> None:
    """Publish Services on this machine from now on, even if the process that does it dies."""
    argv = steersman_servers.command("lab-services", topology.name)
    log = topology.directory / "services.log"
    description = topology.directory / "services.json"
    description.write_text(json.dumps({"services": [{"name": "services", "argv": argv, "log": str(log)}]}))
    keeper = [sys.executable, "-S", "-E", "-s", host_init.__file__, str(description)]
    hosts.start(keeper, f"{topology.cgroup}/services", log)


def access(topology: Topology) -> configuration.ClusterConfig:
    """How a lab's administrator reaches it."""
    pki = topology.directory / "pki"
    return configuration.ClusterConfig(
        name=topology.name,
        members=(f"127.0.0.1:{topology.grpc_port}",),
        ca=pki / "ca.crt",
        certificate=pki / "admin.crt",
        key=pki / "admin.key",
        server=f"https://127.0.0.1:{topology.rest_port}",
    )


def _save_context(topology: Topology) -> None:
    cluster = access(topology)
    configuration.save(cluster)
    kubeconfig.write(topology.kubeconfig, kubeconfig.document(cluster))


async def up(topology: Topology, progress: Progress, *, timeout: float | None = None, images: bool = True) -> None:
    """Raise the lab and wait until it can be used; without `timeout`, as long as this machine may need.

    What was made is kept for inspection when something fails; `down` clears it up.

    Raises:
        LabError: it is up already, the machine lacks something, or it was not Ready in time.
    """
    _check_machine(topology)
    _check_ports(topology)
    if topology.storage:
        gluster.install(progress)
    topology.directory.mkdir(parents=True, mode=0o711)
    save(topology)
    network.make_switch(topology)
    _make_pki(topology)
    known = secrets(topology)
    for host in topology.hosts:
        hosts.boot(topology, host, known)
    _start_balancer(topology)
    _publish_services(topology)
    _save_context(topology)
    timeout = timeout or patience(120.0)
    progress(f"{len(topology.hosts)} hosts booted, the API will answer on 127.0.0.1:{topology.grpc_port}")
    try:
        async with asyncio.timeout(timeout), AsyncClient.connect(topology.name) as client:
            await _ready(topology, client, progress, images=images)
    except TimeoutError:
        raise LabError(_late(topology, timeout)) from None


async def _ready(topology: Topology, client: AsyncClient, progress: Progress, *, images: bool) -> None:
    stock = asyncio.create_task(registry_images.stock(topology, progress)) if images else None
    offered: asyncio.Future[None] | None = None
    try:
        status = await _leader(topology, client)
        progress(
            f"{status.leader} leads {len(status.members)} member{'s' * (len(status.members) != 1)}, term {status.term}"
        )
        if images:
            offered = asyncio.ensure_future(asyncio.to_thread(registry_images.offer_bases, access(topology)))
        if topology.monitoring:
            await monitoring.allow(client)
        await nodes_ready([host.name for host in topology.workers], client, progress)
        if topology.monitoring:
            await monitoring.ready(topology)
            progress(f"Prometheus answers on 127.0.0.1:{topology.prometheus_port}")
        if topology.storage:
            await sharedstorage.ready(topology, client)
            progress("nodes share storage: StorageClass shared")
        if stock is not None:
            await stock
        if offered is not None:
            await offered
    finally:
        if stock is not None:
            stock.cancel()


async def _leader(topology: Topology, client: AsyncClient) -> cluster_pb2.ClusterStatus:
    """Wait for the first answer of a cluster that has a leader."""
    while True:
        try:
            status = await client.cluster_status(timeout=2.0)
            if status.leader:
                return status
        except ApiError as error:
            if error.reason not in ("ServiceUnavailable", "Timeout", "InternalError"):
                raise LabError(f"the API refuses the lab's own administrator: {error}") from error
        for host in topology.controls:
            if not hosts.first_process(topology, host):
                raise LabError(f"{host.name} ended; see {topology.host_directory(host) / 'log'}")
        await asyncio.sleep(0.02)


async def nodes_ready(names: Iterable[str], client: AsyncClient, progress: Progress) -> None:
    """Wait until all these nodes are Ready, and report each."""
    waiting = set(names)
    if not waiting:
        return
    async for event in client.watch(Node):
        if event.object.ready and event.object.name in waiting:
            waiting.remove(event.object.name)
            progress(f"{event.object.name} is Ready")
            if not waiting:
                return


def _late(topology: Topology, timeout: float) -> str:
    lines = [f"the lab was not Ready within {timeout:g} s:"]
    for host in topology.hosts:
        running = hosts.services(topology, host)
        log = topology.host_directory(host) / "log"
        lines.append(
            f"  {host.name}: {hosts.state(topology, host)}, services: {', '.join(running) or 'none'}; logs in {log}"
        )
    return "\n".join(lines)


def down(name: str, progress: Progress) -> bool:
    """Take the lab down; returns whether there was anything to take down."""
    check_root()
    group = f"steersman/{name}"
    directory = STATE_ROOT / name
    found = network.namespaces(name)
    running = cgroups.processes(group)
    was_up = bool(found or running or directory.exists())
    if running:
        progress(f"ending {len(running)} processes")
        cgroups.signal_all(group)
        hosts.wait_empty(group)
    cgroups.remove(group)
    for namespace in found:
        network.delete(namespace)
    if directory.exists():
        _unmount_below(directory)
        _detach_below(directory)
        shutil.rmtree(directory)
    try:
        configuration.forget(name)
    except configuration.ConfigError as error:
        progress(f"the context {name} stays in the configuration: {error}")
    return was_up


def _unmount_below(directory: Path) -> None:
    """Mounts live in the hosts' own namespaces and went with them; this is for what a crash may have left here."""
    mounted = [line.split()[4] for line in Path("/proc/self/mountinfo").read_text().splitlines()]
    for target in sorted((path for path in mounted if path.startswith(f"{directory}/")), reverse=True):
        subprocess.run(["umount", "--lazy", target], capture_output=True, check=False)


def _detach_below(directory: Path) -> None:
    """Free the loop devices of block volumes: they are the machine's, and outlive the hosts."""
    for image in directory.glob("hosts/*/state/volumes/*.img"):
        diskimage.detach(image)


async def status(topology: Topology) -> dict[str, Any]:
    """Hosts and members as they are, for people and for `-o json`."""
    document: dict[str, Any] = {
        "name": topology.name,
        "grpc": f"127.0.0.1:{topology.grpc_port}",
        "rest": f"127.0.0.1:{topology.rest_port}",
        **({"prometheus": f"127.0.0.1:{topology.prometheus_port}"} if topology.monitoring else {}),
        "nodePorts": topology.node_port_address,
        "loadBalancers": topology.balancer_addresses,
        "directory": str(topology.directory),
        "hosts": [_host_status(topology, host) for host in topology.hosts],
        "cuts": [{"from": sender, "to": receiver} for sender, receiver in network.cuts(topology)],
    }
    try:
        async with AsyncClient.connect(topology.name) as client:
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
    """Switch a host on again, with the disk that it had."""
    hosts.boot(topology, host, secrets(topology))

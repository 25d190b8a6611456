"""Adds hosts to a running lab, and removes them.

The steps are those that an operator would take. A new member is added, started with `--join` and promoted. A removed
member leaves the cluster before it is powered off. Every step can be repeated after a failure.
"""

from __future__ import annotations

import asyncio
import shutil

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_cli.machine.progress import Progress
from steersman_common.volumes import failover
from steersman_lab import cgroups, cluster, etcd, hosts, network, pki, readiness
from steersman_lab.patience import patience
from steersman_lab.topology import RAFT_PORT, Host, LabError, Topology
from steersman_storage.volumes import removal
from steersman_storage.volumes.listing import list_volumes

CATCH_UP_S = 0.2  # interval between checks of a member that is catching up


async def add_host(topology: Topology, role: str, progress: Progress, *, timeout: float | None = None) -> Host:
    """Add a host to a running lab. Wait until a new node is Ready, or a new control plane member is a voter.

    After a failure, the partly created host remains. `remove_host` removes it.

    Raises:
        LabError: the lab has the maximum number of hosts, or the host was not ready in time.
    """
    cluster.check_root()
    topology, host = topology.with_another(role)
    timeout = timeout or patience(120.0)
    try:
        async with asyncio.timeout(timeout), cluster.connect(topology) as client:
            if role == "node":
                await _add_node(topology, host, client, progress)
            else:
                await _add_member(topology, host, client, progress)
    except TimeoutError:
        raise LabError(
            f"{host.name} was not ready within {timeout:g} s. {_last_log_line(topology, host)}Its logs are in "
            f"{topology.host_directory(host) / 'log'}. To remove it, run `steer lab remove-host --name "
            f"{topology.name} {host.name}`"
        ) from None
    except ApiError as error:
        raise LabError(f"{host.name} was not added: {error.message}") from None
    return host


def _last_log_line(topology: Topology, host: Host) -> str:
    """The last line that the host's agent or member has logged. It usually says what the host is waiting for."""
    log = topology.host_directory(host) / "log" / f"{host.role}.log"
    lines = log.read_text(errors="replace").splitlines() if log.exists() else []
    return f"It last logged:\n  {lines[-1]}\n" if lines else ""


async def _add_node(topology: Topology, host: Host, client: AsyncClient, progress: Progress) -> None:
    secrets = cluster.secrets(topology)  # the first token is good for a day; this lab may be older
    token = await client.create_join_token(ttl_seconds=3600, uses=1, description=f"steer lab add-host: {host.name}")
    cluster.save(topology)
    hosts.boot(topology, host, {**secrets, "join_token": token.token})
    progress(f"{host.name} booted at {host.address}")
    await readiness.nodes_ready([host.name], client, progress)


async def _add_member(topology: Topology, host: Host, client: AsyncClient, progress: Progress) -> None:
    cluster.save(topology)
    pki.create_member(topology, host, cluster.secrets(topology)["join_token"])
    if topology.store == "etcd":
        etcd.issue(topology, host)
    else:
        await client.add_member(host.name, host.at(RAFT_PORT))
        progress(f"{host.name} was added to the cluster as a non-voting member")
    hosts.boot(topology, host, cluster.secrets(topology))
    progress(f"{host.name} booted at {host.address}")
    while topology.store != "etcd":
        try:
            await client.promote_member(host.name)
            progress(f"{host.name} is now a voting member")
            break
        except ApiError as error:
            if error.reason not in ("BadRequest", "ServiceUnavailable", "Timeout"):
                raise
        await asyncio.sleep(CATCH_UP_S)
    await _wait_until_announced(host, client)


async def _wait_until_announced(host: Host, client: AsyncClient) -> None:
    """Wait until a new member is reachable and has announced its gRPC address."""
    while True:
        status = await client.cluster_status()
        if any(m.name == host.name and m.reachable and m.grpc_address for m in status.members):
            return
        await asyncio.sleep(CATCH_UP_S)


async def check_no_volumes(node: str, client: AsyncClient, *, host_has_no_volumes: bool = False) -> None:
    """Raise LabError if removing the node may delete the data of volumes."""
    listing = await list_volumes(client, node)
    if refusal := removal.refusal(node, listing, "--delete-volumes", host_has_no_volumes=host_has_no_volumes):
        raise LabError(refusal)


def _never_had_volumes(topology: Topology, host: Host) -> bool:
    """Whether a host's disk shows no trace of a volume. Such a host can be removed while it is off."""
    state = topology.host_directory(host) / "state"
    patterns = ("*/pvc-*", f"*/.pvc-*{failover.SUFFIX}.img", "node/claimvolumes/*")
    return not any(any(state.glob(pattern)) for pattern in patterns)


async def remove_host(
    topology: Topology, host: Host, progress: Progress, *, timeout: float | None = None, delete_volumes: bool = False
) -> None:
    """Remove a host from the cluster, power it off, and delete its disk.

    Raises:
        LabError: the node may have volumes and `delete_volumes` is not set, the cluster would lose its quorum, or the
            cluster does not respond.
    """
    cluster.check_root()
    remaining = topology.without(host.name)
    timeout = timeout or patience(60.0)
    try:
        async with asyncio.timeout(timeout), cluster.connect(topology) as client:
            if host.role == "node" and not delete_volumes:
                await check_no_volumes(host.name, client, host_has_no_volumes=_never_had_volumes(topology, host))
            if host.role == "control" and topology.store != "etcd":
                await _remove_member(host, client)
                progress(f"{host.name} is no longer a member")
            cluster.save(remaining)
            if cgroups.processes(f"{topology.cgroup}/{host.name}"):
                hosts.kill(topology, host)
            progress(f"{host.name} is off")
            if host.role == "node":
                await delete_node(host.name, client)
    except TimeoutError:
        raise LabError(f"{host.name} was not removed within {timeout:g} s: the cluster is not responding") from None
    except ApiError as error:
        raise LabError(f"{host.name} was not removed: {error.message}") from None
    network.unplug(topology, host)
    cgroups.remove(f"{topology.cgroup}/{host.name}")
    shutil.rmtree(topology.host_directory(host), ignore_errors=True)


async def _remove_member(host: Host, client: AsyncClient) -> None:
    while True:
        try:
            await client.remove_member(host.name)
            return
        except ApiError as error:
            if error.reason == "NotFound":
                return  # the member never finished joining
            if error.reason not in ("ServiceUnavailable", "Timeout"):
                raise
        await asyncio.sleep(CATCH_UP_S)


async def delete_node(name: str, client: AsyncClient) -> None:
    """Delete a Node object if it exists."""
    try:
        await client.delete("nodes", name)
    except ApiError as error:
        if error.reason != "NotFound":
            raise

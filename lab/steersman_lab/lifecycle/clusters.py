"""The cluster operations that are the same for every provider.

Clusters are discovered through their providers and in the configuration of `steer`. A cluster without a provider was
installed on the user's own machines. It is listed, but its hosts are not managed here.
"""

from __future__ import annotations

import asyncio
from typing import Final

from steersman import config as configuration
from steersman import kubeconfig
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.transport import GrpcTransport
from steersman.types import Node
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.commands.admin.drain import drain_node
from steersman_cli.machine import invoker, userfiles
from steersman_cli.machine.progress import Progress
from steersman_common.network.ipfamilies import host_of
from steersman_lab import contexts, readiness, resizing
from steersman_lab.lifecycle.netns import NetnsProvider
from steersman_lab.lifecycle.provider import Provider, run
from steersman_lab.lifecycle.vagrant import VagrantProvider
from steersman_lab.topology import LabError, check_name

STATUS_TIMEOUT_S: Final = 3.0  # a cluster that takes longer to answer is reported as unreachable
ANSWER_S: Final = 15.0  # how long a reachable cluster may take to report its state; allows for a busy machine
READY_S: Final = 600.0  # how long new nodes may take to become Ready; netns nodes need about a second


def providers() -> dict[str, Provider]:
    """Return all providers by name."""
    return {provider.name: provider for provider in (NetnsProvider(), VagrantProvider())}


def _creating_provider(name: str) -> Provider | None:
    return next((provider for provider in providers().values() if name in provider.names()), None)


def names() -> dict[str, str]:
    """Return the provider of each known cluster, or "" for a cluster that no provider created."""
    provider_names = dict.fromkeys(configuration.read(configuration.default_path())["clusters"], "")
    for provider in providers().values():
        provider_names |= dict.fromkeys(provider.names(), provider.name)
    return dict(sorted(provider_names.items()))


def provider_of(name: str) -> Provider:
    """Return the provider that created a cluster. Raises LabError if the cluster is unknown or has no provider."""
    provider = _creating_provider(name)
    if provider is not None:
        return provider
    known = names()
    if name in known:
        raise LabError(
            f"{name} was not created by `steer cluster create`, so this command cannot manage its hosts. Use the "
            "playbooks in ansible/ to add or remove hosts. The cluster is configured in "
            f"{configuration.default_path()}"
        )
    raise LabError(f"cluster {name!r} not found; known clusters: {', '.join(known) or 'none'}")


def create(name: str, provider: str, control: int, nodes: int, progress: Progress) -> None:
    """Create a cluster, and make it the current cluster of `steer` and kubectl.

    Raises:
        LabError: the name is taken or invalid, a prerequisite is missing, or the cluster did not become ready.
        ConfigError: the kubeconfig cannot be read or written.
    """
    check_name(name)
    provider_names = names()
    configured = name in configuration.read(configuration.default_path())["clusters"]
    if configured or provider_names.get(name, provider) != provider:
        raise LabError(
            f"the cluster {name} already exists: choose another name, or run `steer cluster delete {name}` first"
        )
    path = kubeconfig.default_path()
    kubeconfig.read(path)  # report an invalid kubeconfig before creating the cluster
    providers()[provider].check_privileges()
    progress(f"creating cluster {name} with provider {provider}")
    providers()[provider].create(name, control, nodes, progress)
    created = configuration.load(cluster=name)
    user = invoker.current()
    if user.used_sudo and provider == NetnsProvider.name:
        contexts.add_to_kubectl(created, user, switch=True)
    else:
        kubeconfig.write(path, kubeconfig.merged(kubeconfig.read(path), kubeconfig.document(created)))


def start(name: str, progress: Progress) -> None:
    """Resume a stopped cluster, and wait until its nodes are Ready. Raises LabError."""
    provider = provider_of(name)
    provider.start(name, progress)
    run(_wait_until_ready(name, _nodes(provider, name), progress))


def resize(name: str, nodes: int, progress: Progress, *, delete_volumes: bool = False) -> None:
    """Scale a cluster to `nodes` nodes, draining and removing the newest first. It can be repeated after a failure.

    Raises:
        LabError: a node to remove has volumes and `delete_volumes` is not set, or the cluster cannot be
            resized, or did not answer.
    """
    provider = provider_of(name)
    if provider.is_stopped(name):
        raise LabError(_stopped_message(name))
    current_nodes = _nodes(provider, name)
    if len(current_nodes) < nodes:
        provider.add_nodes(name, nodes - len(current_nodes), progress)
    if current_nodes[nodes:] and not delete_volumes:
        run(_check_no_volumes(name, current_nodes[nodes:]))
    for node in reversed(current_nodes[nodes:]):
        run(_drain(name, node))
        if not delete_volumes:  # the node may have got a volume before it was cordoned
            run(_check_no_volumes(name, [node]))
        provider.remove_node(name, node, progress)
        run(_delete_node(name, node))
    run(_wait_until_ready(name, _nodes(provider, name), progress))


def _stopped_message(name: str) -> str:
    return f"the cluster is stopped; `steer cluster start {name}` resumes it with its data"


def _nodes(provider: Provider, name: str) -> list[str]:
    return [host for host in provider.hosts(name) if host.startswith("node-")]


async def _check_no_volumes(name: str, nodes: list[str]) -> None:
    refusals = []
    async with AsyncClient.connect(name) as client:
        for node in nodes:
            try:
                await resizing.check_no_volumes(node, client)
            except LabError as error:
                refusals.append(str(error))
    if refusals:
        raise LabError("\n".join(refusals))


async def _drain(name: str, node: str) -> None:
    async with AsyncClient.connect(name) as client:
        try:
            await drain_node(client, node)
        except ApiError as error:
            if error.reason != "NotFound":  # the node never joined, or an earlier attempt removed it
                raise


async def _delete_node(name: str, node: str) -> None:
    async with AsyncClient.connect(name) as client:
        await resizing.delete_node(node, client)


async def _wait_until_ready(name: str, nodes: list[str], progress: Progress) -> None:
    try:
        async with asyncio.timeout(READY_S), AsyncClient.connect(name) as client:
            ready = {node.name for node in (await client.list(Node)).items if node.ready}
            await readiness.nodes_ready(set(nodes) - ready, client, progress)
    except TimeoutError:
        raise LabError(
            f"not every node of {name} was Ready within {READY_S:g} s: see `steer cluster describe {name}`"
        ) from None


def delete(name: str, progress: Progress) -> None:
    """Delete a cluster and its configuration entries. Raises LabError."""
    provider_of(name).delete(name, progress)
    path = kubeconfig.default_path()
    current = configuration.read(configuration.default_path()).get("current") or ""  # so that kubectl follows steer
    with userfiles.opened(path, invoker.current()):
        document = kubeconfig.read(path)
        if any(entry.get("name") == name for entry in document.get("clusters") or ()):
            kubeconfig.write(path, kubeconfig.without(document, name, successor=current))


async def described(name: str, provider: str, *, hosts: bool) -> Document:
    """Describe a cluster, using the cloud providers' field names. Its hosts are included only if `hosts` is set.

    `status` is RUNNING, DEGRADED (a member or node is unavailable), STOPPED or ERROR (the API does not answer).
    `statusMessage` says more.
    """
    document: Document = {
        "name": name,
        "provider": provider or None,
        "current": configuration.read(configuration.default_path()).get("current") == name,
        "status": "ERROR",
    }
    states = await asyncio.to_thread(providers()[provider].hosts, name) if hosts and provider else {}
    members: list[pb.Member] = []
    nodes: list[Node] = []
    try:
        entry = access(name, provider)
        document["endpoint"] = kubeconfig.server_of(entry)
        transport = GrpcTransport.from_config(entry, patience_s=STATUS_TIMEOUT_S)
        async with asyncio.timeout(ANSWER_S), AsyncClient(transport) as client:
            status = await client.cluster_status(timeout=ANSWER_S)
            members = list(status.members)
            nodes = list((await client.list(Node)).items)
        document["version"] = status.kubernetes_version
        unavailable = [member.name for member in members if not member.reachable] + [
            node.name for node in nodes if not node.ready
        ]
        document["status"] = "DEGRADED" if unavailable else "RUNNING"
        if unavailable:
            document["statusMessage"] = f"missing or not Ready: {', '.join(unavailable)}"
    except TimeoutError:
        document["statusMessage"] = f"the API did not respond within {ANSWER_S:g} s"
    except ApiError as error:
        document["statusMessage"] = error.message
    except configuration.ConfigError as error:
        document["statusMessage"] = f"only partly created, or created by another user: {error}"
    if document["status"] == "ERROR" and provider and await asyncio.to_thread(providers()[provider].is_stopped, name):
        document |= {"status": "STOPPED", "statusMessage": _stopped_message(name)}
    document["currentNodeCount"] = len(nodes)
    if hosts:
        document["hosts"] = _hosts(states, members, nodes)
    return document


def access(name: str, provider: str) -> configuration.ClusterConfig:
    """Return a cluster's connection settings, from the configuration or else its provider. Raises ConfigError."""
    known = name in configuration.read(configuration.default_path())["clusters"]
    provider_config = providers()[provider].access(name) if provider and not known else None
    return provider_config or configuration.load(cluster=name)


def _hosts(states: dict[str, str], members: list[pb.Member], nodes: list[Node]) -> list[Document]:
    """Combine the provider's machine states with the status of the members and nodes."""
    known = {
        member.name: (
            pb.Member.Role.Name(member.role).lower(),
            host_of(member.grpc_address),
            member.reachable,
        )
        for member in members
    }
    known |= {node.name: ("node", node.internal_ip, node.ready) for node in nodes}
    hosts = []
    for name in dict.fromkeys((*states, *known)):
        role, address, ready = known.get(name, ("", "", False))
        hosts.append({"name": name, "role": role, "address": address, "state": states.get(name, ""), "ready": ready})
    return hosts

"""Runs a container in the network, IPC or PID namespace of another pod, as with Compose's `network_mode: service:vpn`.

The *owner* allows that with the container option `shares`, and the other pod asks for it with `joins`. Both must be in
one Kubernetes namespace and on one node. The owner is often a VPN, so no packet may leave while it does not run:

- A container starts only while its owners run and, if it asks for that, are healthy.
- When an owner's container exits, its network is detached, as with Docker. The containers that joined it keep running
  with only a loopback interface. The owner's next instance gets new namespaces.
- Once that instance is available, those containers are restarted to join it. Docker leaves them disconnected.
- If an owner's pod is missing from the node for a minute, the pods that need it fail. Their replacements follow the
  owner to its new node.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from steersman_common.kubelet import backoff
from steersman_common.kubelet.hostnames import kernel_name
from steersman_common.kubelet.volumemounts import resolve_mounts
from steersman_common.pods.containeroptions import NamespaceKind, valid_options_of
from steersman_node.pods import owners, sandbox
from steersman_node.pods.context import PodContext, Stopping
from steersman_node.pods.owners import Owner
from steersman_node.runtime import interface as rt

log = logging.getLogger(__name__)

MISSING_OWNER_S: Final = 60.0  # longer than the replacement of a pod on the same node takes
_JOINED: Final = "joined-"  # with a kind of namespace, the runtime's label for the ID of the owner's container
_SHM: Final = "/dev/shm"  # noqa: S108 - inside the container

# --- the owner ---


async def disconnect(context: PodContext) -> None:
    """Take the network away from the containers that joined a pod whose container has exited."""
    if "network" in owners.shared_kinds(context.pod):
        await context.host.network.detach(context.pod.uid)


async def abandon_namespaces(context: PodContext) -> None:
    """Leave an exited owner's namespaces to the containers in them, so that nothing can connect them again."""
    if owners.shared_kinds(context.pod):
        await disconnect(context)
        await context.host.runtime.remove_sandbox(context.pod.uid)


async def restore_namespaces(context: PodContext) -> None:
    """Create the namespaces for an owner's next instance."""
    if owners.shared_kinds(context.pod):
        await sandbox.set_up(context)


# --- the containers that join ---


async def wait_for_owners(context: PodContext, report: Callable[[str], None]) -> dict[NamespaceKind, Owner]:
    """Return the owner of each namespace that a pod joins, once all are available. Raises Stopping."""
    joins = valid_options_of(context.pod).joins
    while joins:
        changed = context.host.owners.changed
        available = await _available(context)
        missing = [kind for kind in joins if kind not in available]
        if not missing:
            return available
        join = joins[missing[0]]
        selector = ",".join(f"{key}={value}" for key, value in join.labels.items())
        state = "healthy" if join.healthy else "running"
        report(f"it shares the {missing[0]} namespace of the pod with {selector}, which is not {state} on this node")
        await context.unless_stopping(changed.wait())
    return {}


async def _running(context: PodContext) -> set[str]:
    return {container.id for container in await context.host.runtime.containers() if container.running}


async def _available(context: PodContext) -> dict[NamespaceKind, Owner]:
    running = await _running(context)
    available: dict[NamespaceKind, Owner] = {}
    for kind, join in valid_options_of(context.pod).joins.items():
        for owner in context.host.owners.matching(context.pod.namespace, kind, join):
            if owners.is_available(owner, join, running):
                available.setdefault(kind, owner)
    return available


def joined_spec(context: PodContext, spec: rt.ContainerSpec, joined: Mapping[NamespaceKind, Owner]) -> rt.ContainerSpec:
    """Move a container into its owners' namespaces. Raises RuntimeFailure if an owner has gone meanwhile."""
    host = context.host
    for kind, owner in joined.items():
        container = owners.container_of(owner)
        if owner.sandbox is None or not container.started:
            message = f"the pod {owner.pod.name}, whose {kind} namespace it shares, has stopped"
            raise rt.RuntimeFailure(rt.CREATE_CONTAINER_ERROR, message)
        spec = replace(spec, labels=(*spec.labels, (_JOINED + kind, container.container_id)))
        if kind == "network":
            hostname = kernel_name(owner.pod, host.cluster.cluster_domain, host.node.hostname)
            spec = replace(
                spec,
                sandbox=replace(spec.sandbox, netns=owner.sandbox.netns),
                hostname=hostname,
                mounts=tuple(_owners_file(context, owner, mount) for mount in spec.mounts),
            )
        elif kind == "ipc":
            volume = _owners_volume(context, owner, _SHM)
            shm = volume.source if volume else owner.sandbox.shm
            spec = replace(spec, sandbox=replace(spec.sandbox, ipcns=owner.sandbox.ipcns, shm=shm))
        else:
            spec = replace(spec, pid_namespace_of=container.container_id)
    return spec


def _owners_file(context: PodContext, owner: Owner, mount: rt.Mount) -> rt.Mount:
    """Use the owner's hosts, hostname and resolv.conf. A VPN changes the latter, so that lookups use its tunnel."""
    source = Path(mount.source)
    if source.parent != context.directory():
        return mount
    if volume := _owners_volume(context, owner, mount.destination):
        return rt.Mount(volume.source, mount.destination, read_only=True)
    return replace(mount, source=str(owner.directory() / source.name), relabel=False)


def _owners_volume(context: PodContext, owner: Owner, path: str) -> rt.Mount | None:
    container = owner.pod.spec.containers[0]
    if all(mount.mount_path != path for mount in container.volume_mounts):
        return None
    mount = next(mount for mount in resolve_mounts(owner.pod, container, {}) if mount.destination == path)
    # Preparing a subPath again under the same ID would replace the owner's. Only the source is used.
    own = replace(mount, id=f"{mount.id}-{context.pod.uid}", propagation="None")
    return context.host.volumes.mounts(owner.pod, [own])[0]


async def follow_owners(context: PodContext, renew: Callable[[str, str], None]) -> None:
    """Restart a pod's containers when their owners are replaced, and end the pod if an owner has left the node.

    A command that runs once is never repeated, so it just loses the namespaces.
    """
    failures = 0
    with suppress(Stopping):
        while True:
            changed = context.host.owners.changed
            try:
                await _rejoin(context, renew)
            except rt.RuntimeFailure as error:
                log.warning("cannot check the namespaces of pod %s, will retry: %s", context.pod.key, error)
                failures += 1
                await context.pause(backoff.setup_delay(failures))
                continue
            if _missing_kind(context):
                await _end_unless_owner_returns(context)
            else:
                await context.unless_stopping(changed.wait())


async def _rejoin(context: PodContext, renew: Callable[[str, str], None]) -> None:
    if context.pod.spec.restart_policy != "Always":
        return
    running, available = await _running(context), await _available(context)
    for container in await context.host.runtime.containers():
        if container.key.pod_uid != context.pod.uid or not container.running:
            continue
        labels = dict(container.labels)
        for kind in available:
            if _JOINED + kind in labels and labels[_JOINED + kind] not in running:
                name = container.key.container
                renew(name, f"The owner of the {kind} namespace was restarted, so container {name} will be restarted")


def _missing_kind(context: PodContext) -> str:
    """Return a kind of namespace whose owner has no pod on this node, or ""."""
    joins, namespace = valid_options_of(context.pod).joins, context.pod.namespace
    return next((kind for kind, join in joins.items() if not context.host.owners.matching(namespace, kind, join)), "")


async def _end_unless_owner_returns(context: PodContext) -> None:
    """Return when all owners have a pod on this node again. Raises Stopping."""
    timer = asyncio.ensure_future(context.host.sleep(MISSING_OWNER_S))
    try:
        while kind := _missing_kind(context):
            if timer.done():
                message = f"The pod whose {kind} namespace this pod shares is no longer on this node."
                context.end("SharedNamespaceLost", message, context.pod.spec.termination_grace_period_seconds)
                raise Stopping
            change = asyncio.ensure_future(context.host.owners.changed.wait())
            try:
                await context.unless_stopping(asyncio.wait({timer, change}, return_when=asyncio.FIRST_COMPLETED))
            finally:
                change.cancel()
    finally:
        timer.cancel()

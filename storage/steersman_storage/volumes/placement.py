"""Chooses a node for a local volume, and points the volume to it. Moves and restores both use this."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Final

from steersman._client.conflicts import retry_on_conflict
from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman.types import Node, Pod
from steersman_common.backups.savedobjects import controller_of, display_name, is_ephemeral_claim
from steersman_common.nodes.recovery import recover_command
from steersman_common.notfound import ignoring
from steersman_common.text.shell import shell_command
from steersman_common.volumes import failover, local
from steersman_common.volumes.data import claim_users
from steersman_common.volumes.listing import MISSING, Volume
from steersman_storage.volumes import orphaned
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError
from steersman_storage.volumes.transfer import Progress

RETENTION: Final = "persistentVolumeClaimRetentionPolicy"


def schedulable(nodes: Mapping[str, Node]) -> list[str]:
    """The nodes that any pod can run on. Raises VolumeError if there is none."""
    names = sorted(
        name for name, node in nodes.items() if node.ready and not (node.spec.unschedulable or node.spec.taints)
    )
    if not names:
        raise VolumeError("no other node is Ready, schedulable and without taints: name a node with --to")
    return names


def default_target(volumes: Sequence[Volume], nodes: Mapping[str, Node]) -> str:
    """Choose a node for volumes, preferably one with a failover copy. Raises VolumeError if there is none."""
    keepers = [annotations_of(volume.document).get(failover.NODE) for volume in volumes]
    return max(schedulable(nodes), key=keepers.count)


def ready_node(nodes: Mapping[str, Node], name: str) -> Node:
    """Raises VolumeError unless the node exists and is Ready."""
    if name not in nodes:
        raise VolumeError(f'there is no node "{name}"; the nodes are {", ".join(sorted(nodes))}')
    if not nodes[name].ready:
        raise VolumeError(
            f"{name} is not Ready. Start it or, if it is gone for good, run `{recover_command(name)}` or "
            f"`{shell_command('steer delete node {}', name)}`"
        )
    return nodes[name]


async def _pods_using(client: AsyncClient, volume: Volume) -> list[Pod]:
    """Return the scheduled, unfinished pods that use the volume's claim."""
    namespace, _, claim = volume.claim.partition("/")
    pods = (await client.list(Pod, namespace)).items if claim else ()
    return claim_users(pods, claim)


async def check_unused(client: AsyncClient, volume: Volume) -> None:
    """Raises VolumeError if a pod uses the volume. The servers refuse that too, but give no advice."""
    if pods := await _pods_using(client, volume):
        advice = await _how_to_stop(client, pods[0], volume.claim.partition("/")[2])
        raise VolumeError(f"the pod {pods[0].key} uses the claim {volume.claim}. {advice}")


async def _how_to_stop(client: AsyncClient, pod: Pod, claim: str) -> str:
    """Advise a way to stop a pod that does not delete its claim."""
    workload = document = pod.to_dict()
    if is_ephemeral_claim(await client.get(CLAIMS, claim, pod.namespace)):
        return "The claim is an ephemeral volume, which is deleted when the pod stops. Save its files with `steer cp`"
    with suppress(ApiError):
        for kinds in (("ReplicaSet", "StatefulSet"), ("Deployment",)):
            if (owner := controller_of(workload)).get("kind") in kinds:
                workload = await client.get(f"{owner['apiVersion']}/{owner['kind']}", owner["name"], pod.namespace)
    name, command = display_name(workload), partial(shell_command, namespace=pod.namespace)
    if controller_of(workload):  # an unknown controller may delete the claims of a workload that is scaled down
        advice = f"pause its {controller_of(workload)['kind']} in a way that keeps the claim"
    elif workload is document:
        advice = f"save its manifest, and run `{command('steer delete {}', name)}`"
    else:
        advice = f"run `{command('steer scale {} --replicas 0', name)}`"
        if workload["spec"].get(RETENTION, {}).get("whenScaled") == "Delete":
            patch = command("steer patch {} -p {}", name, json.dumps({"spec": {RETENTION: {"whenScaled": "Retain"}}}))
            advice = f"scaling down would delete the claim (whenScaled: Delete), so run `{patch}`. Only then {advice}"
    temporary = ", ".join(volume["name"] for volume in document["spec"]["volumes"] if "emptyDir" in volume)
    return f"Stop the pod first: {advice}" + (
        f". That deletes the files in its emptyDir {temporary}" if temporary else ""
    )


@asynccontextmanager
async def mounts_blocked(client: AsyncClient, volume: Volume, target: str) -> AsyncIterator[None]:
    """Keep new pods from mounting a volume. The caller must call `rehome` at the end of the block."""

    async def annotate(value: str | None) -> None:
        metadata = {"uid": volume.document["metadata"]["uid"], "annotations": {local.MOVING_TO: value}}
        await client.patch(VOLUMES, volume.name, {"metadata": metadata})

    try:
        try:
            await annotate(target)
        finally:  # explains a refusal, and finds a pod that was scheduled at the same moment
            if volume.status != MISSING:
                await check_unused(client, volume)
        yield
    except BaseException:
        with suppress(ApiError):
            await annotate(None)
        raise


async def reread(client: AsyncClient, volume: Volume) -> Document:
    """The current PersistentVolume. Raises VolumeError if another command has moved it, or has begun to."""
    document: Document = await client.get(VOLUMES, volume.name)
    before, now = (
        (metadata["uid"], metadata["annotations"].get(local.COPIED_TO))
        for metadata in (volume.document["metadata"], document["metadata"])
    )
    if now != before:
        raise VolumeError(f"another command is moving {volume.name}: try again when it has ended")
    return document


async def rehome(
    client: AsyncClient,
    volume: Volume,
    node: Node,
    layout: str,
    progress: Progress,
    moved_from: str = "",
    data_id: str = "",
    promoted_epoch: str = "",
) -> None:
    """Point a volume to the node that now has its data, and reschedule the pods that wait on the old node.

    Call this inside `mounts_blocked`.
    """

    async def attempt() -> None:
        document = await reread(client, volume)
        if document["metadata"]["annotations"].get(local.MOVING_TO) != node.name:
            raise VolumeError(f"the move of {volume.name} was cancelled; the copy on {node.name} is orphaned")
        check_still_wanted(volume.document, document, node.name)
        await orphaned.recreate_on(client, document, node, layout, moved_from, data_id, promoted_epoch)

    await retry_on_conflict(attempt)  # agents and controllers also write to the volume
    for warning in orphaned.revival_warnings(volume.document):
        progress.warn(warning)
    await reschedule_pods(client, volume, node.name, progress)


def check_still_wanted(before: Document, now: Document, node: str) -> None:
    """Raises VolumeError if a volume was given up while its data was put on a node. A replacement would revive it."""
    if _is_given_up(now) and not _is_given_up(before):
        name = now["metadata"]["name"]
        raise VolumeError(f"{name} or its claim was deleted meanwhile; the copy on {node} is not used")


def _is_given_up(volume: Document) -> bool:
    return "deletionTimestamp" in volume["metadata"] or volume.get("status", {}).get("phase") == "Released"


async def reschedule_pods(client: AsyncClient, volume: Volume, node: str, progress: Progress) -> None:
    """Delete the pods that wait for a volume anywhere but on its new node, if a controller will replace them."""
    for pod in await _pods_using(client, volume):
        if pod.spec.node_name == node:
            continue
        if any(owner.controller for owner in pod.metadata.owner_references):
            with ignoring("NotFound", "Conflict"):
                await client.delete(Pod, pod.name, pod.namespace, uid=pod.uid)
        else:
            progress.warn(
                f"the pod {pod.key} waits for the volume on {pod.spec.node_name}: delete it and create it again"
            )

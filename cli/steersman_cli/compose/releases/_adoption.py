"""Gives each new claim in place the PersistentVolume of its directory. Nothing here touches a directory.

The volume comes first, and is reserved for the claim. Otherwise the provisioner could give the claim an empty one.
"""

from __future__ import annotations

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Node
from steersman_cli.compose.conversion import _binds
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.conversion.origins import InPlace
from steersman_cli.compose.releases._pinning import key_of
from steersman_cli.compose.releases._removal import VOLUMES
from steersman_cli.compose.releases._scope import Target
from steersman_cli.compose.releases._states import POLL_S
from steersman_cli.compose.releases._waiting import StartError
from steersman_common.backups.results import OPT_OUT
from steersman_common.notfound import ignoring
from steersman_common.text.shell import shell_command
from steersman_common.volumes import inplace

BIND_TIMEOUT_S = 60.0  # the control plane usually needs milliseconds


async def check(target: Target, conversion: Conversion) -> None:
    """Refuse to adopt a directory for a user who may not create PersistentVolumes. Raises StartError."""
    if (unbound := _unbound(target, conversion)) and not await _may_create_volumes(target.client):
        paths = ", ".join(f"{place.path} on node {place.node}" for _, place in unbound)
        raise StartError(
            f"no service was changed, because you may not create the PersistentVolumes for {paths}: "
            f"{_binds.ONLY_ADMINISTRATORS}"
        )


async def adopt(target: Target, conversion: Conversion, annotations: dict[str, str]) -> None:
    """Create the missing claims in place, with further `annotations`, and wait until they are bound."""
    unbound = _unbound(target, conversion)
    if not unbound:
        return
    client = target.client
    volumes = [volume for volume in await client.list("persistentvolumes") if inplace.is_in_place(volume)]
    for claim, place in unbound:
        name = claim["metadata"]["name"]
        await _reserve(client, claim, place, volumes)
        metadata = claim["metadata"] | {"annotations": claim["metadata"]["annotations"] | annotations}
        await target.objects.add_claim(claim | {"metadata": metadata})
        exclude = shell_command("steer annotate pvc {} {}=false", name, OPT_OUT, namespace=target.namespace)
        target.say(
            f"{place.path} on node {place.node} is used in place, as the claim {name}. Backups now include it. "
            f"To leave it out, run `{exclude}`"
        )
    for claim, place in unbound:
        target.objects.live[key_of(claim)] = await _bound(target, claim["metadata"]["name"], place)


def _unbound(target: Target, conversion: Conversion) -> list[tuple[Document, InPlace]]:
    """Return the manifests of the claims in place that have no volume."""
    claims = []
    for document in conversion.shared:
        origin = conversion.origins.get(document["metadata"]["name"])
        if document["kind"] != "PersistentVolumeClaim" or not isinstance(origin, InPlace):
            continue
        live = target.objects.live.get(key_of(document))
        if live is None or not live["spec"].get("volumeName"):
            claims.append((document, origin))
    return claims


async def _may_create_volumes(client: AsyncClient) -> bool:
    spec = {"resourceAttributes": {"verb": "create", "resource": "persistentvolumes"}}
    review = {"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": spec}
    return bool((await client.create(review))["status"]["allowed"])


async def _reserve(client: AsyncClient, claim: Document, place: InPlace, volumes: list[Document]) -> None:
    """Leave exactly one volume for a claim. A killed `up` may have made it, and a deleted claim has left a released one."""
    metadata = claim["metadata"]
    live = (await client.list(VOLUMES, metadata["namespace"], fields=f"metadata.name={metadata['name']}")).items
    uids = {None, *(each["metadata"]["uid"] for each in live)}
    is_reserved = False
    for volume in volumes:
        reference = volume["spec"].get("claimRef") or {}
        if (reference.get("namespace"), reference.get("name")) != (metadata["namespace"], metadata["name"]):
            continue
        is_same = (inplace.node_of(volume), volume["spec"]["local"]["path"]) == (place.node, place.path)
        if is_same and reference.get("uid") in uids and "deletionTimestamp" not in volume["metadata"]:
            is_reserved = True
        else:
            with ignoring("NotFound"):
                await client.delete("persistentvolumes", volume["metadata"]["name"])
    if not is_reserved:
        await client.create(inplace.build_volume(claim, await client.get(Node, place.node), place.path))


async def _bound(target: Target, name: str, place: InPlace) -> Document:
    """Return a claim once it has its volume. Raises StartError."""
    for _ in range(int(BIND_TIMEOUT_S / POLL_S)):
        claim: Document = await target.client.get(VOLUMES, name, target.namespace)
        if claim["spec"].get("volumeName"):
            return claim
        if not await target.client.pause(POLL_S):
            break  # in a simulation, nothing changes any more
    why = shell_command("steer why pvc {}", name, namespace=target.namespace)
    raise StartError(f"the claim {name} has not got the volume of {place.path}: run `{why}`, and repeat `up`")

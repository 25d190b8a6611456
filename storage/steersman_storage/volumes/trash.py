"""Restoring and erasing trashed volumes. The control plane finishes either one even if the client is interrupted."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from steersman._mergepatch import merge_patch
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Namespace, Pod
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.annotations import RESTORED_CLAIM
from steersman_common.notfound import ignoring, or_none
from steersman_common.text.durations import days_as_hours, parse_duration
from steersman_common.text.shell import shell_command
from steersman_common.volumes.data import claim_users
from steersman_common.volumes.listing import Volume
from steersman_common.volumes.trash import (
    ERASING,
    GONE_HINT,
    PERIOD,
    RESTORING,
    SETTINGS_NAMESPACE,
    TrashedVolume,
    restore_problem,
)
from steersman_storage.volumes.datacheck import node_problem
from steersman_storage.volumes.listing import list_trash
from steersman_storage.volumes.orphaned import CLAIMS, VolumeError, check_not_restoring, matching, suggestion, until

KINDS: Final = ("pvc", "persistentvolumeclaim", CLAIMS, "pv", "persistentvolume", "persistentvolumes", "volume")


async def without_kind(client: AsyncClient, trash: Sequence[Volume], name: str, namespace: str) -> str:
    """Turn "pvc/data" into "data", unless the prefix is a namespace. Raises VolumeError if both are in the trash."""
    prefix, _, rest = name.partition("/")
    if prefix not in KINDS or not rest:
        return name
    if matching(trash, name, namespace):
        if prefix != namespace and matching(trash, rest, namespace):
            raise VolumeError(
                f'"{name}" matches claims in the namespaces {prefix} and {namespace}. Specify the volume\'s name from '
                "`steer volume list`"
            )
        return name
    with suppress(ApiError):
        await client.get(Namespace, prefix)
        return name
    return rest


def select(volumes: Sequence[Volume], name: str, namespace: str) -> Volume:
    """Return the trashed volume that a name refers to. Raises VolumeError unless exactly one matches.

    Choosing the newest match would be unsafe, because it may be an empty replacement.
    """
    matches = matching(volumes, name, namespace)
    if not matches:
        claim = name if "/" in name else f"{namespace}/{name}"
        hint = suggestion(volumes, name) or f"Check the namespace (-n). {GONE_HINT}"
        raise VolumeError(f'the trash has no volume named "{name}", and none of the claim {claim}. {hint}')
    if len(matches) > 1:
        choices = "".join(
            f"\n  {volume.name}  {volume.status}  {volume.node}  {volume.to_dict().get('deleted', '')}"
            for volume in matches
        )
        raise VolumeError(f'"{name}" matches several volumes. Specify the name of one:{choices}')
    return matches[0]


async def check_no_live_claim(client: AsyncClient, name: str, namespace: str) -> None:
    """Raises VolumeError if the name of a trashed volume's claim also means an existing claim."""
    prefix, _, claim = name.rpartition("/")
    if await or_none(client.get(CLAIMS, claim, prefix or namespace)) is not None:
        raise VolumeError(
            f'"{name}" is both an existing claim and a deleted claim. To erase the data of the deleted claim, specify '
            "its volume's name from `steer volume list`"
        )


async def check_not_terminating(client: AsyncClient, name: str, namespace: str) -> None:
    """Raises VolumeError if a name, which the trash lacks, means a Terminating claim or its volume."""
    prefix, _, short_name = name.rpartition("/")
    claims = await client.list(PersistentVolumeClaim, prefix or namespace)
    claim = next((each for each in claims if each.deleting and short_name in (each.name, each.spec.volume_name)), None)
    if claim is None or not claim.spec.volume_name:
        return
    message = f"the claim {claim.key} is still Terminating and has its data, so there is nothing to restore yet."
    with ignoring("Forbidden"):
        if pods := claim_users(await client.list(Pod, claim.namespace), claim.name):
            message += (
                f" It stays until the pod {pods[0].name} has stopped. Before you stop that pod, check with "
                "`steer volume trash` that the trash is on."
            )
    raise VolumeError(f"{message} Repeat this command when the claim is gone")


async def already_restored(client: AsyncClient, name: str, namespace: str, claim_name: str) -> Volume | None:
    """The result of an earlier `restore` with these arguments. An empty replacement of the claim does not count."""
    for claim in await client.list(PersistentVolumeClaim, namespace):
        origin = claim.metadata.annotations.get(RESTORED_CLAIM)
        if origin is None or claim.status.phase != "Bound" or claim.deleting:
            continue
        is_source = name == claim.spec.volume_name or origin in (name, f"{namespace}/{name}")
        if is_source and claim.name == (claim_name or origin.rpartition("/")[2]):
            return Volume(claim.spec.volume_name, claim.status.phase, "", "", claim.key)
    return None


async def restore(
    client: AsyncClient, volume: Volume, namespace: str, claim_name: str, metadata: Document | None = None
) -> str:
    """Create a claim for a trashed volume, and return its "namespace/name". Raises ApiError, VolumeError.

    An empty `namespace` or `claim_name` means the previous one. `metadata` has labels and annotations for the claim.
    """
    trashed = volume.trashed
    assert trashed is not None
    if trashed.state == ERASING:
        raise VolumeError(f"{volume.name} is being erased, and cannot be restored")
    claim_name = claim_name or volume.claim.rpartition("/")[2]
    if not claim_name or not (namespace or trashed.spec.namespace):
        raise VolumeError(f"{volume.name} had no claim: specify one with --claim and -n")
    target = await target_namespace(
        client, volume.name, namespace or trashed.spec.namespace, None if namespace else trashed.spec.namespace_uid
    )
    key, spec = f"{target.name}/{claim_name}", trashed.spec.volume["spec"]
    existing = await or_none(client.get(CLAIMS, claim_name, target.name))
    if existing is not None and existing["spec"].get("volumeName") != volume.name:
        check_not_restoring(existing)
        raise VolumeError(
            f"the claim {key} already exists. Choose a new name with --claim. If that claim has no data that you need, you "
            f"can instead stop its workload, delete it, and restore {volume.name} by that name"
        )
    if existing is not None and "deletionTimestamp" in existing["metadata"]:
        raise VolumeError(f"the claim {key} is being deleted. Wait until it is gone, or choose a new name with --claim")
    if existing is None:
        request = {field: spec.get(field, "") for field in ("accessModes", "storageClassName", "volumeMode")}
        request |= {"volumeName": volume.name, "resources": {"requests": spec["capacity"]}}
        own = {"name": claim_name, "namespace": target.name, "annotations": {RESTORED_CLAIM: volume.claim}}
        metadata = merge_patch(metadata or {}, own)
        await client.create(
            {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": request}
        )
    if target.uid != trashed.spec.namespace_uid:
        await client.patch(TrashedVolume, volume.name, {"spec": {"namespace": target.name, "namespaceUID": target.uid}})

    async def bound() -> bool:
        # Read the TrashedVolume before the claim, because it is deleted once the claim is bound.
        current = await _current(client, trashed, target.name)
        claim = await client.get(PersistentVolumeClaim, claim_name, target.name)
        if claim.status.phase != "Bound" and (problem := restore_problem(current, claim, target.uid)):
            raise VolumeError(f"the claim {key} stays Pending: {problem}")
        return claim.status.phase == "Bound"

    await until(bound, f"the claim {key} is not bound to {volume.name}")
    return key


async def target_namespace(client: AsyncClient, volume: str, name: str, uid: str | None) -> Namespace:
    """The namespace that gets a volume's data. It must have this UID, which is None if the user chose the namespace."""
    if (document := await or_none(client.get("namespaces", name))) is None:
        raise VolumeError(
            f"the namespace {name} does not exist: run "
            f"`{shell_command('steer create namespace {}', name)}`, and repeat with `-n {name}`"
        )
    namespace = Namespace.from_dict(document)
    if uid not in (None, namespace.uid):
        raise VolumeError(
            f"{volume} belongs to an earlier namespace named {name}. To give its data to the users of the "
            f"present namespace, add `-n {name}`"
        )
    return namespace


async def _current(client: AsyncClient, trashed: TrashedVolume, namespace: str) -> TrashedVolume | None:
    trash = (volume.trashed for volume in await list_trash(client, namespace))
    return next((current for current in trash if current is not None and current.uid == trashed.uid), None)


async def erase(client: AsyncClient, volume: Volume) -> None:
    """Erase a trashed volume, and wait until its node has finished. Raises ApiError, VolumeError."""
    trashed = volume.trashed
    assert trashed is not None
    if trashed.state == RESTORING:
        raise VolumeError(f"{volume.name} is being restored, so it was not erased")
    if trashed.state != ERASING:
        await client.delete(TrashedVolume, volume.name, revision=trashed.metadata.revision)
    if problem := await node_problem(client, volume):
        raise VolumeError(
            f"{volume.name} can no longer be restored, but its data is not erased yet, because {problem}. "
            "Check `steer volume list` when the node is back"
        )

    async def gone() -> bool:
        return await _current(client, trashed, trashed.spec.namespace) is None

    await until(gone, f"{trashed.spec.node} has not finished erasing {volume.name}")


async def set_period(client: AsyncClient, period: str) -> None:
    """Set how long the cluster keeps deleted volumes in the trash. Raises ApiError, VolumeError."""
    in_hours = days_as_hours(period)
    try:
        period = in_hours if parse_duration(in_hours) else "0"
    except ValueError:
        raise VolumeError(f"--period must be a duration such as 3d, 12h or 30m, or 0, not {period!r}") from None
    if await or_none(client.list(TrashedVolume)) is None:
        raise VolumeError("this cluster's version has no trash: upgrade the cluster first")
    await client.patch(Namespace, SETTINGS_NAMESPACE, {"metadata": {"annotations": {PERIOD: period}}})

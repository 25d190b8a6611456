"""Gives a rollback its data. Helm alone would create a revision's deleted claims again empty.

A revision's claim is the first one of its name that was deleted after Helm recorded the revision. Later ones replaced
it. The store's revisions give that order, because no clock can be trusted to.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from operator import itemgetter
from typing import Final

from steersman import quantity
from steersman._mergepatch import merge_patch
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_cli.framework.output import print_line, print_warnings
from steersman_cli.framework.session import FIELD_MANAGER
from steersman_cli.packages.helm import Release
from steersman_common.annotations import RESTORED_CLAIM
from steersman_common.backups.savedobjects import core_kind
from steersman_common.notfound import or_none
from steersman_common.volumes.data import belongs_to, data_id
from steersman_common.volumes.listing import Volume
from steersman_common.volumes.local import DATA_MISSING, DATA_UNCONFIRMED
from steersman_common.volumes.trash import TrashedVolume
from steersman_common.wellknown import HELM_RELEASE_NAME, HELM_RELEASE_NAMESPACE, MANAGED_BY_LABEL
from steersman_storage.volumes import datacheck, trash
from steersman_storage.volumes.listing import list_trash
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError

IGNORE_ADVICE: Final = "To roll back without that data, add --ignore-missing-data"
# If `steer` owned a restored claim's other fields, a later upgrade of its labels or size would conflict.
OWNS_VOLUME_NAME: Final = {
    "manager": FIELD_MANAGER,
    "operation": "Update",
    "apiVersion": "v1",
    "fieldsType": "FieldsV1",
    "fieldsV1": {"f:spec": {"f:volumeName": {}}},
}


def _claims_of(objects: Iterable[Document], ownership: Document) -> Iterator[Document]:
    """The claims that Helm and the release's StatefulSets would create."""
    for document in objects:
        if core_kind(document) == "PersistentVolumeClaim":
            yield merge_patch(document, {"metadata": ownership})
        elif core_kind(document) == "StatefulSet":
            spec, metadata = document["spec"], document["metadata"]
            first, replicas = (spec.get("ordinals") or {}).get("start") or 0, spec.get("replicas")
            shared = {"namespace": metadata.get("namespace"), "labels": spec["selector"].get("matchLabels")}
            for template in spec.get("volumeClaimTemplates") or ():
                for ordinal in range(first, first + (1 if replicas is None else replicas)):
                    name = f"{template['metadata']['name']}-{metadata['name']}-{ordinal}"
                    yield merge_patch(template, {"metadata": shared | {"name": name}})


async def _whereabouts(client: AsyncClient, namespace: str, name: str) -> str:
    """Say what is known about a deleted claim's data that is not in the trash."""
    for other in await client.list(CLAIMS, namespace):
        if other["metadata"].get("annotations", {}).get(RESTORED_CLAIM) == f"{namespace}/{name}":
            return f"its data was restored as the claim {other['metadata']['name']}. Copy it from there"
    return "the trash does not have this revision's data. Look for it in `steer volume list`, or in a backup"


async def _created_at(client: AsyncClient, kind: str, name: str, namespace: str | None) -> int:
    """Return the store's revision that created an object, or 0 if that is unknown."""
    try:
        entries = (await client.history(kind, name, namespace)).entries
    except ApiError as error:
        if error.reason not in ("NotFound", "Forbidden", "MethodNotAllowed"):
            raise
        return 0
    return entries[0].create_revision if entries else 0


async def _deployed_at(client: AsyncClient, revision: Release) -> int:
    """Return the store's revision at which Helm recorded a release's revision, or 0 if that is unknown."""
    record = f"sh.helm.release.v1.{revision['name']}.v{revision['revision']}"
    for kind in ("secrets", "configmaps"):  # Helm's storage drivers
        if created := await _created_at(client, kind, record, revision["namespace"]):
            return created
    return 0


async def _deleted_at(client: AsyncClient, trashed: TrashedVolume) -> int:
    """Return the store's revision at which a volume was deleted. Earlier versions did not record it."""
    recorded = trashed.deletion_order[0]
    return recorded or await _created_at(client, trashed.PLURAL, trashed.name, None) or trashed.metadata.revision


async def _trashed_data(client: AsyncClient, deployed_at: int, namespace: str) -> dict[str, list[Volume]]:
    """By NAMESPACE/NAME, the last data of each claim that was deleted after `deployed_at`, in the order of deletion."""
    deletions = []
    for volume in await list_trash(client, namespace):
        if volume.trashed and volume.claim.startswith(f"{namespace}/"):
            claim_uid = volume.trashed.spec.volume["spec"]["claimRef"].get("uid")
            deletions.append((await _deleted_at(client, volume.trashed), claim_uid, volume))
    last_data = {}
    for deleted_at, claim_uid, volume in sorted(deletions, key=itemgetter(0)):
        if deleted_at >= deployed_at:
            last_data[volume.claim, claim_uid] = volume
    by_name: dict[str, list[Volume]] = {}
    for volume in last_data.values():
        by_name.setdefault(volume.claim, []).append(volume)
    return by_name


async def _problem(client: AsyncClient, claim: Document, earlier: Volume | None) -> str:
    """Return why an existing claim does not have a revision's data, or ""."""
    status = claim["status"]
    if status["phase"] == "Lost" or any(entry["type"] == DATA_MISSING for entry in status.get("conditions", ())):
        return "its data is missing; see `steer volume list`"
    if any(entry["type"] == DATA_UNCONFIRMED for entry in status.get("conditions", ())):
        return "its node has not confirmed the data"
    if earlier is None or earlier.trashed is None or belongs_to(old := earlier.trashed.spec.volume, claim):
        return ""
    with suppress(ApiError):  # the claim has no volume, or the user may not read it
        name = claim["spec"].get("volumeName")
        if name and (name == earlier.name or data_id(await client.get(VOLUMES, name)) == data_id(old)):
            return ""
    return f"it was created again, and the revision's data is in the trash as {earlier.name}. Delete the claim first"


def _check_applicable(manifest: Document, claim: Document | None, earlier: Volume | None) -> None:
    """Refuse a rollback that would fail or lose a claim after Helm has changed other objects."""
    name, size = manifest["metadata"]["name"], str(manifest["spec"]["resources"]["requests"]["storage"])
    if claim and "deletionTimestamp" in claim["metadata"]:
        raise VolumeError(
            f"the claim {name} is being deleted, and would disappear after the rollback. Stop the pods that use it, "
            "and repeat the command"
        )
    current = str(claim["spec"]["resources"]["requests"]["storage"]) if claim else earlier.capacity if earlier else size
    capacity = str(claim["status"].get("capacity", {}).get("storage", current)) if claim else current
    shrinks = quantity.units(size) < quantity.units(current) and quantity.units(size) <= quantity.units(capacity)
    if shrinks and HELM_RELEASE_NAME in (manifest["metadata"].get("annotations") or {}):
        raise VolumeError(
            f"the release was not rolled back, because the claim {name} cannot shrink from {current} to {size}. "
            f"Instead, upgrade to the revision's chart and values with a size of {current}"
        )


async def restore_claims(
    client: AsyncClient, revision: Release, objects: Iterable[Document], *, ignore_missing: bool
) -> None:
    """Check all claims of a revision, and then bring back the deleted ones from the trash. Raises ApiError, VolumeError."""
    ownership = {
        "labels": {MANAGED_BY_LABEL: "Helm"},
        "annotations": {HELM_RELEASE_NAME: revision["name"], HELM_RELEASE_NAMESPACE: revision["namespace"]},
    }
    deleted, problems = [], []
    trashed: dict[str, dict[str, list[Volume]]] = {}  # by namespace
    deployed_at = await _deployed_at(client, revision)
    for manifest in _claims_of(objects, ownership):
        name, namespace = manifest["metadata"]["name"], manifest["metadata"].get("namespace") or revision["namespace"]
        try:
            claim = await or_none(client.get(CLAIMS, name, namespace))
            if namespace not in trashed:
                trashed[namespace] = await _trashed_data(client, deployed_at, namespace)
        except ApiError as error:
            if error.reason != "Forbidden":  # deploying a StatefulSet needs no access to claims
                raise
            print_warnings([f"cannot check whether the claim {name} still has its data: {error.message}"])
            continue
        candidates = trashed[namespace].get(f"{namespace}/{name}", [])
        if claim is None and len(candidates) > 1 and not deployed_at:
            problems.append(
                f"claim {name}: the cluster does not know when the revision was deployed, so any of "
                f"{', '.join(volume.name for volume in candidates)} in the trash may have its data. Choose one with "
                "`steer volume restore`"
            )
            continue
        earlier = candidates[0] if candidates else None
        _check_applicable(manifest, claim, earlier)
        if claim is not None:
            problem = await _problem(client, claim, earlier)
        elif earlier is not None:
            deleted.append((earlier, manifest["metadata"]))
            problem = await datacheck.node_problem(client, earlier)
        else:
            problem = "" if manifest["spec"].get("volumeName") else await _whereabouts(client, namespace, name)
        problems += [f"claim {name}: {problem}"] if problem else []
    if problems and not ignore_missing:
        raise VolumeError(
            "\n".join(["the release was not rolled back, because data is missing:", *problems, IGNORE_ADVICE])
        )
    print_warnings(problems)
    for volume, metadata in deleted:
        namespace, name = (await trash.restore(client, volume, "", metadata["name"], metadata)).split("/")
        await client.patch(CLAIMS, name, {"metadata": {"managedFields": [OWNS_VOLUME_NAME]}}, namespace)
        try:
            await datacheck.await_confirmation(client, namespace, name)
        except VolumeError as error:
            if not ignore_missing:
                raise VolumeError(
                    f"the release was not rolled back, because {error.message}\n{IGNORE_ADVICE}"
                ) from None
            print_warnings([error.message])
            continue
        print_line(f"volume/{volume.name} restored from the trash as claim {namespace}/{name}", err=True)

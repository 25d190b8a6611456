"""Keeps track of a release's data. Helm deletes claims without a message, and a rollback creates them again empty."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Final

import click

from steersman._mergepatch import merge_patch
from steersman.client import AsyncClient
from steersman.clock import parse_time
from steersman.errors import ApiError
from steersman.manifests import Document
from steersman_cli.framework.output import print_line, print_warnings
from steersman_cli.framework.session import FIELD_MANAGER, Session
from steersman_cli.packages.helm import Release
from steersman_cli.volumes import trash
from steersman_cli.volumes.listing import list_trash
from steersman_cli.volumes.recovery import CLAIMS, VolumeError, deletion_notice, get_or_none
from steersman_common.savedobjects import core_kind
from steersman_common.trash import RESTORED_CLAIM

RELEASE_NAME: Final = "meta.helm.sh/release-name"
# If `steer` owned a restored claim's other fields, a later upgrade of its labels or size would conflict.
OWNS_VOLUME_NAME: Final = {
    "manager": FIELD_MANAGER,
    "operation": "Update",
    "apiVersion": "v1",
    "fieldsType": "FieldsV1",
    "fieldsV1": {"f:spec": {"f:volumeName": {}}},
}


@contextmanager
def reporting_deletions(session: Session, release: str) -> Iterator[None]:
    """Warn of each claim with data that the block deletes, even if the block fails."""

    async def bound_claims(client: AsyncClient) -> dict[str, Document] | None:
        try:
            claims = await client.list(CLAIMS, session.namespace)
        except ApiError:  # a chart without claims needs no access to them, and Helm reports other errors
            return None
        return {
            claim["metadata"]["uid"]: claim
            for claim in claims
            if claim["spec"].get("volumeName") and "deletionTimestamp" not in claim["metadata"]
        }

    before = session.run(bound_claims) or {}
    own = [
        uid for uid, claim in before.items() if claim["metadata"].get("annotations", {}).get(RELEASE_NAME) == release
    ]
    try:
        yield
    finally:
        if own and (after := session.run(bound_claims)) is not None:
            print_warnings(deletion_notice(before[uid]) for uid in own if uid not in after)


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


async def restore_claims(client: AsyncClient, revision: Release, objects: Iterable[Document]) -> None:
    """Before a rollback, bring back the revision's deleted claims from the trash. Raises ApiError, ClickException."""
    ownership = {
        "labels": {"app.kubernetes.io/managed-by": "Helm"},
        "annotations": {RELEASE_NAME: revision["name"], "meta.helm.sh/release-namespace": revision["namespace"]},
    }
    for manifest in _claims_of(objects, ownership):
        name, namespace = manifest["metadata"]["name"], manifest["metadata"].get("namespace") or revision["namespace"]
        try:
            claim = await get_or_none(client, CLAIMS, name, namespace)
            trashed = [] if claim else await list_trash(client, namespace)  # oldest first
        except ApiError as error:
            if error.reason != "Forbidden":  # deploying a StatefulSet needs no access to claims
                raise
            print_warnings([f"cannot check whether the claim {name} still has its data: {error.message}"])
            continue
        if claim is not None:
            if "deletionTimestamp" in claim["metadata"]:
                raise click.ClickException(
                    f"the claim {name} is being deleted, and would disappear after the rollback. Stop the pods that "
                    "use it, and repeat the command"
                )
            continue
        # The revision's data is the first that was deleted after it. Later volumes are replacements.
        record = f"sh.helm.release.v1.{revision['name']}.v{revision['revision']}"
        secret = await get_or_none(client, "secrets", record, revision["namespace"])  # has the cluster's time
        deployed_at = parse_time(secret["metadata"]["creationTimestamp"] if secret else revision["deployed_at"])
        volumes = [
            volume
            for volume in trashed
            if volume.claim == f"{namespace}/{name}"
            if volume.trashed and parse_time(volume.trashed.metadata.creation_timestamp) >= deployed_at
        ]
        if not volumes:
            if not manifest["spec"].get("volumeName"):
                print_warnings([f"the claim {name} starts empty: {await _whereabouts(client, namespace, name)}"])
            continue
        try:
            await trash.restore(client, volumes[0], "", name, manifest["metadata"])
        except VolumeError as error:
            raise click.ClickException(f"the release was not rolled back: {error}") from None
        await client.patch(CLAIMS, name, {"metadata": {"managedFields": [OWNS_VOLUME_NAME]}}, namespace)
        print_line(f"volume/{volumes[0].name} restored from the trash as claim {namespace}/{name}", err=True)

"""`replace --force`: deletes objects and creates them again, without losing an object or a claim's data on the way.

Every write is first tried as a dry run. A dry run cannot check quotas and free addresses while the old object exists,
so a creation can still fail. The old object is then put back.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

import click

from steersman.client import AsyncClient, encode
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Pod
from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.objects.delete import Deletion
from steersman_cli.commands.objects.writes import WriteOptions, run_all, send_write
from steersman_cli.framework.manifests import Manifest, targets_of
from steersman_cli.framework.output import print_line, print_warnings
from steersman_cli.framework.session import Session, Target
from steersman_common.backups import savedobjects
from steersman_common.backups.savedobjects import core_kind, display_name
from steersman_common.notfound import ignoring
from steersman_common.pods.references import claim_names
from steersman_storage.volumes.orphaned import CLAIMS

CLAIM: Final = "PersistentVolumeClaim"
POD_NEEDS: Final = {
    "ServiceAccount": "serviceAccountName",
    "PriorityClass": "priorityClassName",
    "RuntimeClass": "runtimeClassName",
}
SERVER_FIELDS: Final = ("resourceVersion", "uid", "creationTimestamp", "deletionTimestamp", "managedFields")


class _Item(NamedTuple):
    """One object to replace. `old` is empty if it does not exist, or if the user may not read it."""

    manifest: Manifest
    target: Target
    namespace: str
    old: Document

    @property
    def volume(self) -> str:
        """The volume of the old object, if that is a claim."""
        return self.old["spec"].get("volumeName", "") if self.old and core_kind(self.old) == CLAIM else ""

    @property
    def is_updated(self) -> bool:
        """Whether the manifest asks for the same data, which a deletion would destroy."""
        if self.old and core_kind(self.old) == "PersistentVolume":
            return bool(self.old["spec"]["persistentVolumeReclaimPolicy"] == "Delete")
        return self.volume in savedobjects.field_values(self.manifest.document, "volumeName") and bool(self.volume)


@dataclass(frozen=True, slots=True)
class Recreation:
    """One run of `replace --force` or `apply --force`. `outcome` is printed for each object."""

    session: Session
    client: AsyncClient
    flags: WriteOptions
    deletion: Deletion
    outcome: str = "replaced"

    async def run(self, manifests: Sequence[Manifest]) -> int:
        """Replace the objects, and return the exit code."""
        targets = await targets_of(self.session, self.client, manifests)
        items = [await self._item(manifest, *target) for manifest, target in zip(manifests, targets, strict=True)]
        deleted = [item for item in items if not item.is_updated]
        if await run_all((f'error when replacing "{i.manifest.source}"', self._check(i, deleted)) for i in items):
            print_line("Nothing was changed.", err=True)
            return 1
        if self.flags.dry_run != "none":
            for item in items:
                self.flags.print_result(item.manifest.document, self.outcome)
            return 0
        try:
            failed = await self.deletion.run(self.session, self.client, [(i.target, i.namespace) for i in deleted])
        except click.ClickException as timeout:  # the objects that are gone must still be created
            print_line(f"error: {timeout.message}. Repeat the command when it is gone", err=True)
            failed = 1
        return await run_all((f'error when creating "{i.manifest.source}"', self._write(i)) for i in items) or failed

    async def _item(self, manifest: Manifest, target: Target, namespace: str) -> _Item:
        with ignoring("NotFound", "Forbidden"):
            return _Item(manifest, target, namespace, await self.client.get(target.key, manifest.name, namespace))
        return _Item(manifest, target, namespace, {})

    async def _check(self, item: _Item, deleted: Sequence[_Item]) -> None:
        dry_run = replace(self.flags, dry_run="server")
        if item.is_updated:
            await self._update(item, dry_run)
            return
        try:
            await dry_run.request(self.session, self.client, _creatable(item.manifest.document))
        except ApiError as error:
            # A new object may need another new object of the same command, such as its namespace.
            needed = {("Namespace", item.namespace)} | {
                (kind, name)
                for kind, field in POD_NEEDS.items()
                for name in savedobjects.field_values(item.manifest.document, field)
                if item.target.info.kind == "Pod"
            }
            new = {(other.target.info.kind, other.manifest.name) for other in deleted if not other.old}
            if error.reason != "AlreadyExists" and not (error.reason in ("NotFound", "Forbidden") and needed & new):
                raise
        if item.old:
            result = await self.client.delete(item.target.key, item.manifest.name, item.namespace, dry_run=True)
            print_warnings(result.warnings if self.flags.dry_run != "none" else ())
            with ignoring("Forbidden"):  # replacing an object needs no access to claims and pods
                await self._check_claims(item, deleted)

    async def _check_claims(self, item: _Item, deleted: Sequence[_Item]) -> None:
        """Refuse to delete claims that the user did not list, or a claim whose deletion would wait for a pod."""
        name, is_namespace = item.manifest.name, core_kind(item.old) == "Namespace"
        if item.volume and not any("containers" in part for i in deleted for part in savedobjects.mappings(i.old)):
            for pod in await self.client.list(Pod, item.namespace):
                if name in claim_names(pod) and pod.spec.node_name and not pod.deleting:
                    raise click.ClickException(f"the pod {pod.name} uses the claim {name}: stop it first")
        if self.deletion.cascade == "orphan" and not is_namespace:
            return
        listed = {other.old["metadata"]["uid"] for other in deleted if other.old}
        lost = [
            claim["metadata"]["name"]
            for claim in await self.client.list(CLAIMS, name if is_namespace else item.namespace)
            if is_namespace or item.old["metadata"]["uid"] in savedobjects.owner_uids(claim)
            if claim["spec"].get("volumeName") and claim["metadata"]["uid"] not in listed
            if not savedobjects.is_ephemeral_claim(claim)
        ]
        if lost:
            remedy = "leave the namespace out" if is_namespace else "add --cascade=orphan"
            raise click.ClickException(
                f"deleting {display_name(item.old)} would delete the data of the claims {', '.join(lost)}. To keep the "
                f"data, {remedy}. To start empty, use `steer delete` first"
            )

    async def _update(self, item: _Item, flags: WriteOptions) -> Document:
        old = item.old["metadata"]
        document = _without_server_fields(item.manifest.document)
        binding = {key: value for key, value in old.get("annotations", {}).items() if ".kubernetes.io/" in key}
        document["metadata"] |= {key: old[key] for key in ("namespace", "uid", "finalizers") if key in old}
        document["metadata"]["annotations"] = binding | (document["metadata"].get("annotations") or {})
        request = pb.UpdateRequest(
            object=pb.Object(json=encode(flags.prepared(document))), options=flags.options(self.client)
        )
        try:
            return await send_write(self.session, self.client, "Update", request)
        except ApiError as error:
            raise click.ClickException(
                f"{display_name(item.old)} can only be updated, because deleting it would delete or release its data: "
                f"{error.message}"
            ) from None

    async def _write(self, item: _Item) -> None:
        if item.is_updated:
            self.flags.print_result(await self._update(item, self.flags), self.outcome)
            return
        try:
            await self.flags.create(self.session, self.client, _creatable(item.manifest.document), self.outcome)
        except ApiError as error:
            # A Job or a pod would run again.
            if item.old and error.reason != "AlreadyExists" and not _has_finished(item.old):
                unchanged = replace(self.flags, save_config=False)
                with suppress(ApiError):
                    await unchanged.create(self.session, self.client, _creatable(item.old), "put back unchanged")
            raise


def _has_finished(old: Document) -> bool:
    return savedobjects.is_finished_job(old) or (core_kind(old) == "Pod" and Pod.from_dict(old).finished)


def _without_server_fields(document: Document) -> Document:
    metadata = document.get("metadata") or {}
    return {**document, "metadata": {key: value for key, value in metadata.items() if key not in SERVER_FIELDS}}


def _creatable(document: Document) -> Document:
    """Remove what ties an exported object to its old instance."""
    plain = _without_server_fields(document)
    if core_kind(document) in ("Job", CLAIM, "Secret") and "uid" in (document.get("metadata") or {}):
        with suppress(KeyError, AttributeError):  # the server explains what is wrong with a malformed manifest
            fresh = savedobjects.creatable(plain)
            return fresh | {"metadata": plain["metadata"] | fresh["metadata"]}
    return plain

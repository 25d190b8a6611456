"""Restores the control plane's files, all images and volumes, one namespace, or one claim.

Objects and images that exist are never changed. Volume data that exists is replaced only with `overwrite`. So every
restore can be repeated, and then continues where it failed.
"""

from __future__ import annotations

import asyncio
import difflib
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path, PurePosixPath
from typing import Any, Final

import msgspec

from steersman._backup import catalog, images, objects
from steersman._backup.catalog import Backup, Omission
from steersman._backup.claims import VolumeRestorer
from steersman._backup.restic import BackupError
from steersman._backup.selection import label, of_kind
from steersman._shared import localvolumes as local
from steersman._shared.files import open_atomically
from steersman._volumes import recovery
from steersman._volumes.recovery import VOLUMES, VolumeError
from steersman._volumes.transfer import DataExistsError
from steersman.errors import ApiError
from steersman.images import _namespaces
from steersman.images.cluster_registry import ClusterRegistry
from steersman.images.reference import Reference

Document = dict[str, Any]

CLAIM_KIND: Final = "PersistentVolumeClaim"
MAX_NAMES: Final = 20  # in an error message


class Outcome(msgspec.Struct):
    """What a restore did. `unchanged` already existed."""

    backup: str
    restored: list[str] = []
    unchanged: list[str] = []
    failed: list[Omission] = []


def control_plane(backup: Backup, directory: Path) -> Outcome:
    """Write the snapshot and the keys to a directory, from which a control plane can be started.

    The snapshot is written last, so no control plane can start from an incomplete directory.
    """
    keys = [name for name in backup.files if PurePosixPath(name).parent.parts == (catalog.PKI,)]
    files = {directory / name: backup.files[name] for name in (*keys, catalog.STATE) if name in backup.files}
    temporary = directory / ".incomplete"
    for path in directory.rglob("*"):
        is_restored = path in files and path.read_bytes() == files[path]
        if not is_restored and path not in (temporary, directory / catalog.PKI):
            raise BackupError(f"{directory} is not empty: name a new directory")
    (directory / catalog.PKI).mkdir(parents=True, mode=0o700, exist_ok=True)
    for path, content in files.items():
        with open_atomically(path, 0o600, durable=True, temporary=temporary) as file:
            file.write(content)
    outcome = Outcome(backup.manifest.id, restored=list(map(str, files)))
    if catalog.STATE not in backup.files:
        outcome.failed.append(Omission(catalog.STATE, "this cluster's state was in etcd: restore it with etcdutl"))
    return outcome


class Restorer:
    """Restores into a running cluster. Its methods raise ApiError and BackupError."""

    def __init__(self, volumes: VolumeRestorer, registry: ClusterRegistry) -> None:
        self._volumes = volumes
        self._client, self._backup, self._progress = volumes.client, volumes.backup, volumes.progress
        self._registry = registry
        self._objects = self._backup.objects
        self._outcome = Outcome(self._backup.manifest.id)
        self._created: set[tuple[str, str]] = set()  # kind and name

    async def _images(self, target: Callable[[Reference], Reference | None]) -> None:
        try:
            names = await asyncio.to_thread(images.restore, self._registry, self._backup, target, self._progress)
        except (ApiError, BackupError, OSError) as error:
            self._outcome.failed.append(Omission("the images", str(error)))
        else:
            self._outcome.restored += [f"image {name}" for name in names]

    async def _volume(self, what: str, restoring: Awaitable[str]) -> None:
        try:
            self._outcome.restored.append(f"data of {what} on {await restoring}")
        except DataExistsError:
            self._outcome.unchanged.append(f"data of {what}")
        except (ApiError, BackupError, VolumeError) as error:
            self._outcome.failed.append(Omission(what, error.message if isinstance(error, ApiError) else str(error)))

    async def everything(self) -> Outcome:
        """Restore the images, and the data of all PersistentVolumes that exist in the cluster."""
        current = {document["metadata"]["name"]: document for document in (await self._client.list(VOLUMES)).items}
        manifest = self._backup.manifest
        # The images of a deleted namespace stay out, also if another namespace has its name now.
        live = {document["metadata"]["uid"] for document in (await self._client.list("namespaces")).items}
        saved_namespaces = [document["metadata"] for document in of_kind(self._objects, "Namespace")]
        owners = {"", *(metadata["name"] for metadata in saved_namespaces if metadata.get("uid") in live)}
        await self._images(lambda image: image if _namespaces.namespace_of(image) in owners else None)
        for saved in manifest.volumes:
            what = label(saved.name, saved.claim)
            if document := current.pop(saved.name, None):
                await self._volume(what, self._volumes.into_volume(saved, document))
            else:
                hint = "restore the control plane first, or use --namespace or --claim"
                self._outcome.failed.append(Omission(what, f"the cluster has no PersistentVolume {saved.name}: {hint}"))
        for name, document in current.items():
            if document["metadata"].get("annotations", {}).get(local.PROBLEM) == local.DATA_MISSING:
                self._progress.warn(f"the data of volume {name} is missing, and backup {manifest.id} does not have it")
        return self._outcome

    async def claim(self, namespace: str, name: str, into: str) -> Outcome:
        """Restore the data of one claim, into a claim that is named `into` ("name" or "namespace/name")."""
        key, manifest = f"{namespace}/{name}", self._backup.manifest
        document = self._saved_claims(namespace).get(name)
        saved = self._saved_volume(document) if document else None
        if document is None or saved is None:
            omitted = (*manifest.skipped, *manifest.failed)
            reason = next((f" ({entry.reason})" for entry in omitted if entry.what == label("", key)), "")
            claims = _names([volume.claim for volume in manifest.volumes if volume.claim], key)
            raise BackupError(
                f"backup {manifest.id} has no data of the claim {key}{reason}. Claims in this backup: {claims}"
                f"{self._other_backup(key)}"
            )
        into_namespace, _, into_name = (into or name).rpartition("/")
        into_namespace = into_namespace or namespace
        what = f"claim {into_namespace}/{into_name}"
        try:
            node = await self._volumes.into_claim(saved, document, into_namespace, into_name)
        except DataExistsError as error:
            raise BackupError(
                f"{what} was not restored: {error}. Restore into a new claim with --into NAME, or stop its pods and "
                "replace the data with --overwrite"
            ) from None
        self._outcome.restored.append(f"data of {what} on {node}")
        return self._outcome

    def _other_backup(self, claim: str) -> str:
        restic = self._backup.restic
        having = {tag for snapshot in restic.snapshots(f"claim={claim}") for tag in snapshot["tags"]}
        candidates = [
            backup.id
            for backup in catalog.summaries(restic.snapshots(catalog.TAG))
            if f"backup={backup.id}" in having and backup.cluster == self._backup.manifest.cluster
        ]
        if not candidates:
            return ""
        return f". The newest backup with that claim is {candidates[-1]}: steer backup restore {candidates[-1]} --claim {claim}"

    def _older_backups(self) -> str:
        manifest = self._backup.manifest
        backups = catalog.summaries(self._backup.restic.snapshots(catalog.TAG))
        if any(backup.cluster == manifest.cluster and backup.time < manifest.time for backup in backups):
            return ". If the namespace was deleted before this backup, choose an older one from `steer backup list`"
        return ""

    def _saved_claims(self, namespace: str) -> dict[str, Document]:
        claims = of_kind(self._objects, CLAIM_KIND)
        return {claim["metadata"]["name"]: claim for claim in claims if claim["metadata"]["namespace"] == namespace}

    def _saved_volume(self, claim: Document) -> catalog.SavedVolume | None:
        return next(
            (saved for saved in self._backup.manifest.volumes if saved.name == claim["spec"].get("volumeName")), None
        )

    async def namespace(self, name: str, into: str) -> Outcome:
        """Restore a namespace's images, then its claims with their data, then its other objects."""
        saved = next((d for d in of_kind(self._objects, "Namespace") if d["metadata"]["name"] == name), None)
        if saved is None:
            names = _names([document["metadata"]["name"] for document in of_kind(self._objects, "Namespace")], name)
            raise BackupError(
                f'backup {self._backup.manifest.id} has no namespace "{name}". Namespaces in this backup: {names}'
                f"{self._older_backups()}"
            )
        into = into or name
        existing = await recovery.get_or_none(self._client, "namespaces", into)
        if existing is not None and existing["metadata"].get("deletionTimestamp"):
            raise BackupError(f"the namespace {into} is being deleted: wait until it is gone, or use --into")
        documents = objects.restorable(self._objects, name)
        namespace = {**saved, "metadata": {**saved["metadata"], "name": into}}
        for document in (namespace, *objects.prerequisites(self._objects, documents)):
            await self._create(objects.creatable(document))
        used_images = objects.image_names(documents)

        def image_target(image: Reference) -> Reference | None:
            if _namespaces.namespace_of(image) == name:
                return _namespaces.qualified(_namespaces.unqualified(image), into)
            return image if str(image) in used_images and not _namespaces.namespace_of(image) else None

        await self._images(image_target)
        claims = of_kind(documents, CLAIM_KIND)
        for claim in claims:
            await self._claim_of_namespace(claim, into)
        if self._outcome.failed:
            reason = "pods could start without their data; fix the failures above and repeat the command"
            self._outcome.failed.append(Omission("the namespace's other objects", reason))
            return self._outcome
        self._progress.begin(f"restoring the objects of namespace {into}")
        for document in documents:
            if document not in claims:
                await self._create(objects.creatable(document, into))
        await self._restore_owners(documents, into)
        return self._outcome

    async def _claim_of_namespace(self, claim: Document, namespace: str) -> None:
        name = claim["metadata"]["name"]
        if saved := self._saved_volume(claim):
            if await self._current(claim, namespace) is None:
                self._created.add((_kind_of(claim), name))
            await self._volume(f"claim {namespace}/{name}", self._volumes.into_claim(saved, claim, namespace, name))
        elif await self._create(objects.creatable(claim, namespace)) and (volume := claim["spec"].get("volumeName")):
            # It keeps its volumeName, so that it does not silently get a new, empty volume.
            self._progress.warn(
                f"the backup has no data of claim {namespace}/{name}. It stays Pending until its volume {volume} is "
                "available. To start with an empty volume, recreate the claim without volumeName"
            )

    async def _create(self, document: Document) -> bool:
        """Create an object unless it exists. Returns whether it was created."""
        metadata = document["metadata"]
        what = f"{document['kind'].lower()}/{metadata['name']}"
        try:
            if await self._current(document, metadata.get("namespace", "")) is not None:
                self._outcome.unchanged.append(what)
                return False
            await self._create_new(document)
        except (ApiError, VolumeError) as error:
            if isinstance(error, ApiError) and error.reason == "AlreadyExists":  # a controller was faster
                self._outcome.unchanged.append(what)
            else:
                self._outcome.failed.append(
                    Omission(what, error.message if isinstance(error, ApiError) else str(error))
                )
            return False
        self._outcome.restored.append(what)
        self._created.add((_kind_of(document), metadata["name"]))
        return True

    async def _create_new(self, document: Document) -> None:
        name, namespace = document["metadata"]["name"], document["metadata"].get("namespace", "")
        try:
            await self._client.create(document, namespace=namespace)
        except ApiError as error:
            if error.reason != "Invalid" or not of_kind([document], "Service"):
                raise
            await self._client.create(objects.without_addresses(document), namespace=namespace)
            self._progress.warn(
                f"service/{name} has a new cluster IP and new node ports, because the old ones are not available"
            )
        if document["kind"] == "CustomResourceDefinition":

            async def is_served() -> bool:
                return any(
                    f"{kind.plural}.{kind.api_version.partition('/')[0]}" == name for kind in await self._client.kinds()
                )

            await recovery.until(is_served, f"the CustomResourceDefinition {name} is not established")

    async def _current(self, document: Document, namespace: str) -> Document | None:
        return await recovery.get_or_none(self._client, _kind_of(document), document["metadata"]["name"], namespace)

    async def _restore_owners(self, documents: Sequence[Document], namespace: str) -> None:
        """Point owner references to the owners' new UIDs. With an old UID, the garbage collector would delete the object."""
        by_uid = {document["metadata"]["uid"]: document for document in documents}
        for document in documents:
            references = [ref for ref in document["metadata"].get("ownerReferences", ()) if ref["uid"] in by_uid]
            name = document["metadata"]["name"]
            if (_kind_of(document), name) not in self._created:
                continue
            owners = [
                {**reference, "uid": owner["metadata"]["uid"]}
                for reference in references
                if (owner := await self._current(by_uid[reference["uid"]], namespace))
            ]
            if owners:
                await self._client.patch(_kind_of(document), name, {"metadata": {"ownerReferences": owners}}, namespace)


def _names(names: Sequence[str], wanted: str) -> str:
    """Names for an error message. If there are too many, those that are most similar to the wanted name."""
    shown = sorted(difflib.get_close_matches(wanted, names, MAX_NAMES, cutoff=0))
    more = f" and {len(names) - len(shown)} more" if len(names) > len(shown) else ""
    return (", ".join(shown) or "none") + more


def _kind_of(document: Document) -> str:
    return f"{document['apiVersion']}/{document['kind']}"

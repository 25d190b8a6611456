"""Restores the control plane's files, all images and volumes, one namespace, or one claim.

Objects and images that exist are never changed. Volume data that exists is replaced only with `overwrite`. So every
restore can be repeated, and then continues where it failed. A claim that ends without the saved files is reported as
failed. The volumes of a namespace are overwritten together (`Restorer._together`).

A namespace's claims come first. If one fails, no workload is created, unless a pod already uses that claim. Events,
finished pods, the Jobs of CronJobs, and the pods and unfinished Jobs that a controller creates again are not restored.
Finished Jobs are restored as finished.

A claim that is restored under another name has none of the original's labels, annotations and owners, so the original's
tools neither use nor delete it.
"""

from __future__ import annotations

import asyncio
import difflib
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from functools import partial
from pathlib import Path, PurePosixPath
from typing import Final

import msgspec

from steersman._files import open_atomically
from steersman._mergepatch import merge_patch
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Pod
from steersman_common.backups import savedobjects as objects
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images import namespaces
from steersman_common.images.reference import Reference
from steersman_common.notfound import or_none
from steersman_common.pods.references import claim_names
from steersman_common.text.shell import shell_command
from steersman_common.volumes.data import (
    FROM_LIVE_COPY,
    LACKS_FILES,
    awaited_backup,
    belongs_to,
    held_message,
    is_held_for_live_copy,
    is_held_for_lost_files,
    swapping_message,
)
from steersman_common.volumes.listing import MISSING, Volume, compare, from_backup
from steersman_storage.backup.contents import catalog, images
from steersman_storage.backup.contents.catalog import Backup, Omission
from steersman_storage.backup.contents.newerdata import newer_data
from steersman_storage.backup.contents.selection import (
    NO_DATA_YET,
    claim_key,
    is_opted_out,
    is_readable,
    label,
    of_kind,
)
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring import closedcopies, switching
from steersman_storage.backup.restoring.claimrestore import ChangedDataError, ClaimRestorer, OtherDataError
from steersman_storage.backup.restoring.namespacecopy import NamespaceCopy
from steersman_storage.backup.restoring.restoreplan import RestoreOptions
from steersman_storage.backup.restoring.restoresource import Source
from steersman_storage.backup.restoring.sources import (
    CLAIM_KIND,
    Sources,
    UnsavedError,
    UsedCopy,
    claim_label,
    saved_claim,
)
from steersman_storage.backup.restoring.writer import ObjectWriter, with_warnings
from steersman_storage.backup.salvaging import salvagedclaims
from steersman_storage.backup.salvaging.salvage import Loss
from steersman_storage.volumes import datacheck, orphaned, replacement
from steersman_storage.volumes.listing import visible_listing
from steersman_storage.volumes.orphaned import VOLUMES, VolumeError
from steersman_storage.volumes.transfer import DataExistsError, Progress

UNSAVED_KIND: Final = re.compile(r"the \S+ of \S+")  # matches a manifest's failure to save a whole kind
OVERWRITE_ADVICE: Final = "To replace the data, stop its pods and add --overwrite"
SECOND_CLAIM_ADVICE: Final = "Restore into a new claim with --claim and --into NAME"
MAX_NAMES: Final = 20  # the most names that an error message lists

Target = tuple[str, str, Document]  # a saved volume's name, its label, and the PersistentVolume that gets its data
Step = Callable[[], Awaitable[bool]]  # restores one volume, and returns whether pods may start


class LostFiles(msgspec.Struct, frozen=True):
    """What a salvaged claim lacks. `advice` says how to release the claim, if it is held."""

    what: str
    files: list[Loss]
    advice: str


class Outcome(msgspec.Struct):
    """The result of a restore.

    Attributes:
        unchanged: the items that already existed.
        copies: where the data came from.
        held: the claims that have a live copy, and on which no pod starts until their owner releases them.
        closed: the namespace that was made as a copy, and cannot connect to the outside.
    """

    backup: str
    restored: list[str] = []
    unchanged: list[str] = []
    failed: list[Omission] = []
    copies: list[UsedCopy] = []
    lost: list[LostFiles] = []
    held: list[Omission] = []
    closed: str | None = None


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

    def __init__(
        self,
        client: AsyncClient,
        registry: ClusterRegistry,
        backup: Backup,
        progress: Progress,
        options: RestoreOptions,
    ) -> None:
        self._client = client
        self._registry = registry
        self._backup = backup
        self._progress = progress
        self._options = options
        self._sources = Sources(client, backup, progress, options)
        self._claims = ClaimRestorer(client, progress, options)
        self._objects = self._backup.objects
        self._outcome = Outcome(self._backup.manifest.id, copies=self._sources.used)
        self._writer = ObjectWriter(with_warnings(self._client, self._warn_about), self._progress.warn)

    def _warn_about(self, document: Document, warning: str) -> None:
        self._progress.warn(f"{objects.display_name(document)}: {warning}")

    @contextmanager
    def _attempt(self, what: str) -> Iterator[None]:
        """Record a failure of the block, and continue."""
        try:
            yield
        except (OtherDataError, ChangedDataError) as error:
            self._outcome.failed.append(Omission(what, f"{error}. {self._existing_data_advice}"))
        except DataExistsError:
            self._outcome.unchanged.append(f"data of {what}")
        except (ApiError, BackupError, VolumeError, OSError) as error:
            self._outcome.failed.append(Omission(what, str(error)))

    @property
    def _existing_data_advice(self) -> str:
        return SECOND_CLAIM_ADVICE if self._options.salvage else OVERWRITE_ADVICE

    @asynccontextmanager
    async def _filling(self, source: Source, claim: str, *, holds_salvaged: bool = True) -> AsyncIterator[Source]:
        """Yield a source as it is, or in a salvage what is left of it. The block gives its data to a claim.

        If the claim has that data afterwards, this reports what is wrong with it.
        """
        async with AsyncExitStack() as stack:
            if self._options.salvage:
                copy = await stack.enter_async_context(
                    salvagedclaims.examined(source.backup, source.saved, self._progress, holds_claim=holds_salvaged)
                )
                source = Source(source.backup, copy.saved, copy)
            try:
                yield source
            except DataExistsError as error:
                if not isinstance(error, OtherDataError | ChangedDataError):
                    await self._report_flaws(source, claim)
                raise
            await self._report_flaws(source, claim)

    async def _report_flaws(self, source: Source, key: str) -> None:
        if not source.losses and not source.saved.may_be_torn:
            return
        subject = label(source.saved.name, key)
        namespace, _, name = key.partition("/")
        claim = await or_none(self._client.get(orphaned.CLAIMS, name, namespace)) if key else None
        if source.losses:
            is_held = claim and is_held_for_lost_files(claim)
            advice = f"No pod starts on it: {held_message(namespace, name, LACKS_FILES)}" if is_held else ""
            self._outcome.lost.append(LostFiles(subject, [loss.printable() for loss in source.losses], advice))
        if claim and is_held_for_live_copy(claim):
            self._outcome.held.append(Omission(subject, held_message(namespace, name, FROM_LIVE_COPY)))

    async def _is_used(self, namespace: str, claim: str) -> bool:
        return any(claim in claim_names(pod) for pod in await self._client.list(Pod, namespace))

    def _restore_images(self, target: Callable[[Reference], Reference | None]) -> None:
        with self._attempt("the images"):
            for name in images.restore(self._registry, self._backup, target, self._progress):
                self._outcome.restored.append(f"image {name}")

    async def everything(self) -> Outcome:
        """Restore the images, and the data of all PersistentVolumes that exist in the cluster."""
        await replacement.resume(self._client, lambda _volume: True)
        await self._warn_of_newer_data()
        current = {document["metadata"]["name"]: document for document in (await self._client.list(VOLUMES)).items}
        for volume in compare(list(current.values()), [], {}):
            if volume.is_being_erased:  # data that is restored there would be deleted with it
                del current[volume.name]
        manifest = self._backup.manifest
        # The images of a deleted namespace stay out, also if another namespace has its name now.
        live = {document["metadata"]["uid"] for document in (await self._client.list("namespaces")).items}
        saved_namespaces = [document["metadata"] for document in of_kind(self._objects, "Namespace")]
        owners = {"", *(metadata["name"] for metadata in saved_namespaces if metadata.get("uid") in live)}
        await asyncio.to_thread(
            self._restore_images, lambda image: image if namespaces.namespace_of(image) in owners else None
        )
        for saved in manifest.volumes:
            # Earlier versions also saved the orphans that were being deleted.
            if saved.name not in current and not from_backup(self._backup.document_of(saved), "").is_being_erased:
                advice = "restore the control plane first, or use --namespace or --claim"
                reason = f"the cluster has no PersistentVolume {saved.name}: {advice}"
                self._outcome.failed.append(Omission(label(saved.name, saved.claim), reason))
        by_namespace: dict[str, list[Volume]] = {}
        for volume in compare(filter(is_readable, current.values()), (await self._client.list("nodes")).items, {}):
            by_namespace.setdefault(volume.claim.partition("/")[0], []).append(volume)
        for volumes in by_namespace.values():
            targets = [(volume.name, label(volume.name, volume.claim), volume.document) for volume in volumes]
            await self._together(targets, [partial(self._volume_of_cluster, volume) for volume in volumes])
        for claim in await self._client.list(orphaned.CLAIMS, ""):
            if awaited_backup(claim) and claim["spec"].get("volumeName") not in current:
                reason = "an earlier restore of it has not finished: repeat that restore, or delete the claim"
                self._outcome.failed.append(Omission(claim_label(claim), reason))
        return self._outcome

    async def _together(self, targets: Sequence[Target], steps: Sequence[Step], first: Sequence[Step] = ()) -> bool:
        """Run the steps that restore some volumes, and return whether pods may start.

        An overwrite checks all targets, prepares all, holds their claims, swaps all, and only then releases the claims.
        The steps in `first` fill new claims. Their failure leaves the existing data as it is.
        """
        subject = ", ".join(what for _, what, _ in targets)
        if not self._options.overwrite or not targets:
            return all([await step() for step in (*first, *steps)])
        pairs: list[tuple[Source, Document]] = []

        def needs_hold() -> bool:
            return len(pairs) + len(first) > 1

        async def prepare() -> None:
            pairs.clear()
            for name, what, target in targets:
                if source := await self._sources.of_volume(name, what):
                    pairs.append((source, target))
            hold_for = self._backup.manifest.id if needs_hold() else None
            await stack.enter_async_context(self._claims.prepared(pairs, hold_for=hold_for))

        async with AsyncExitStack() as stack:
            try:
                await self._sources.passing_over_damage(prepare)
            except (ApiError, BackupError, VolumeError, OSError) as error:
                reason = f"{error}. No data was replaced"
                reason += ". To restore these claims one by one, use --claim" if len(targets) > 1 else ""
                self._outcome.failed.append(Omission(subject, reason))
                return False
            if all([await step() for step in first]):
                self._claims.executor.swap()
                if all([await step() for step in steps]):
                    for _, volume in pairs:
                        await switching.release(self._client, volume)
                    return True
        for claim in (volume["spec"].get("claimRef") for _, volume in pairs):
            if claim and needs_hold():
                reason = swapping_message(claim["namespace"], claim["name"], self._backup.manifest.id)
                self._progress.warn(f"pods cannot start: {reason}")
        return False

    async def _volume_of_cluster(self, volume: Volume) -> bool:
        subject, manifest = label(volume.name, volume.claim), self._backup.manifest
        source, failures = None, len(self._outcome.failed)

        async def fill() -> None:
            nonlocal source
            if source := await self._sources.of_volume(volume.name, subject, volume.claim):
                async with self._filling(source, volume.claim) as usable:
                    node = await self._claims.into_volume(usable, await self._client.get(VOLUMES, volume.name))
                namespace, _, name = volume.claim.partition("/")
                claim = await datacheck.claim_of(self._client, volume.document)
                if claim and "deletionTimestamp" not in claim["metadata"]:
                    await datacheck.verify(self._client, namespace, name, source.data_id)
                self._outcome.restored.append(f"data of {subject} on {node}")
            elif volume.status == MISSING and not volume.is_being_deleted:
                advice = f"`{shell_command('steer volume accept-loss {}', volume.name)}` continues with an empty volume"
                if all(entry.what != subject for entry in manifest.skipped):
                    hint = await asyncio.to_thread(self._sources.same_data, volume.document)
                    raise BackupError(
                        f"its data is missing, and backup {manifest.id} lacks that volume{hint}. {advice}"
                    )
                self._progress.warn(f"the data of {subject} is missing, and was left out of the backup. {advice}")

        with self._attempt(subject):
            await self._sources.passing_over_damage(fill)
        return source is None or len(self._outcome.failed) == failures

    async def claim(self, namespace: str, name: str, into: str) -> Outcome:
        """Restore the data of one claim, into a claim that is named `into` ("name" or "namespace/name")."""
        await self._warn_of_newer_data(namespace, name)
        self._claims.destinations.is_single_claim = True
        self._sources.is_for_second_claim = into not in ("", name, f"{namespace}/{name}")
        return await self._sources.passing_over_damage(partial(self._claim, namespace, name, into))

    async def _claim(self, namespace: str, name: str, into: str) -> Outcome:
        key, manifest = f"{namespace}/{name}", self._backup.manifest
        document = self._sources.claims(namespace).get(name)
        source = await self._sources.of_claim(document) if document else None
        if source is None and (released := self._sources.released_claim(namespace, name)):
            document, source = released, await self._sources.of_claim(released)
            if released["spec"]["volumeName"] != name:
                self._progress.warn(
                    f"using the volume {released['spec']['volumeName']}, whose claim was deleted before the backup"
                )
        if source is None and (source := await self._sources.of_name(key)):
            document = saved_claim(source.backup, source.saved)
        if document is None or source is None:
            omissions = (*manifest.skipped, *manifest.failed)
            reason = next((f" ({entry.reason})" for entry in omissions if entry.what == label("", key)), "")
            claims = _names([volume.claim for volume in manifest.volumes if volume.claim], key)
            _, volume = await datacheck.claim_and_volume(self._client, namespace, name)
            raise BackupError(
                f"backup {manifest.id} has no data of the claim {key}{reason}. Claims in this backup: {claims}"
                f"{self._sources.other_backup(key, into) or self._sources.same_data(volume)}"
            )
        into_namespace, _, into_name = (into or name).rpartition("/")
        into_namespace = into_namespace or namespace
        if (into_namespace, into_name) != (namespace, name):
            # Drop the original's labels and annotations. With them, the tools that manage the original claim would use
            # or delete the copy.
            document = document | {"metadata": {"name": into_name, "namespace": into_namespace, "uid": ""}}
        is_second_claim = (into_namespace, into_name) != (namespace, name)
        # A pod that already waits for a second claim would start by itself.
        holds_claim = self._options.salvage and (not is_second_claim or await self._is_used(into_namespace, into_name))
        async with self._filling(source, f"{into_namespace}/{into_name}", holds_salvaged=holds_claim) as usable:
            await self._into_claim(usable, document, namespace)
        return self._outcome

    async def _into_claim(self, source: Source, document: Document, namespace: str) -> None:
        """Give a claim, which may not exist yet, data that was saved in a namespace."""
        into_namespace, into_name = document["metadata"]["namespace"], document["metadata"]["name"]
        subject = claim_label(document)
        await self._create_claim(document, source)
        await self._writer.finish(document, _by_uid(objects.restorable(self._objects, namespace)))
        existing = await self._bound_volume(into_namespace, into_name)

        async def fill() -> bool:
            try:
                node = await self._claims.into_claim(source, into_namespace, into_name)
            except (OtherDataError, ChangedDataError) as error:
                advice = "Restore into a new claim with --into NAME"
                if not self._options.salvage:
                    advice += ", or stop its pods and replace the data with --overwrite"
                raise BackupError(f"{subject} was not restored: {error}. {advice}") from None
            except DataExistsError:
                self._outcome.unchanged.append(f"data of {subject}")
            else:
                self._outcome.restored.append(f"data of {subject} on {node}")
            return True

        await self._together([(source.saved.name, subject, existing)] if existing else [], [fill])

    async def _bound_volume(self, namespace: str, name: str) -> Document | None:
        """Return a claim's PersistentVolume, which an interrupted command may have been recreating."""
        await replacement.resume(self._client, lambda volume: orphaned.is_named(volume, [name], namespace))
        claim, volume = await datacheck.claim_and_volume(self._client, namespace, name)
        if claim and "deletionTimestamp" in claim["metadata"]:
            raise BackupError(f"the {claim_label(claim)} is being deleted: wait until it is gone, or use --into")
        return volume if claim and volume and belongs_to(volume, claim) else None

    async def _warn_of_newer_data(self, namespace: str = "", claim: str = "") -> None:
        for warning in newer_data(self._backup, await visible_listing(self._client, namespace), namespace, claim):
            self._progress.warn(warning)

    async def _create_claim(self, claim: Document, source: Source) -> None:
        if await self._writer.current(claim) is None:
            await self._writer.create(merge_patch(claim, await self._claims.reservation(source, claim)))

    async def namespace(self, name: str, into: str) -> Outcome:
        """Restore a namespace's images, then its claims with their data, then its other objects."""
        await self._warn_of_newer_data(name)
        saved = next((d for d in of_kind(self._objects, "Namespace") if d["metadata"]["name"] == name), None)
        if saved is None:
            names = _names([document["metadata"]["name"] for document in of_kind(self._objects, "Namespace")], name)
            raise BackupError(
                f'backup {self._backup.manifest.id} has no namespace "{name}". Namespaces in this backup: {names}'
                f"{self._sources.older_backups(name)}"
            )
        into = into or name
        self._sources.is_for_second_claim = into != name
        existing = await or_none(self._client.get("namespaces", into))
        if existing is not None and existing["metadata"].get("deletionTimestamp"):
            raise BackupError(f"the namespace {into} is being deleted: wait until it is gone, or use --into")
        if into != name:
            await closedcopies.check_target(self._client, name, existing)
        documents = objects.restorable(self._objects, name)
        prerequisites = objects.prerequisites(self._objects, documents)
        cluster_wide = [document for document in self._objects if "namespace" not in document["metadata"]]
        namespace, *documents = (
            [saved, *documents] if into == name else await self._copies([saved, *documents], name, into, cluster_wide)
        )
        await self._restore_objects([namespace, *prerequisites], {})
        used_images = objects.image_names(documents)

        def image_target(image: Reference) -> Reference | None:
            if namespaces.namespace_of(image) == name:
                return namespaces.qualified(namespaces.unqualified(image), into)
            return image if str(image) in used_images and not namespaces.namespace_of(image) else None

        if await self._writer.current(namespace) is None:
            return self._outcome
        if into != name:
            await closedcopies.close(self._client, name, into)
            self._outcome.closed = into
        await asyncio.to_thread(self._restore_images, image_target)
        if not await self._claims_of_namespace(name, of_kind(documents, CLAIM_KIND)):
            reason = "pods could start without their data; fix the failures above and repeat the command"
            self._outcome.failed.append(Omission("the namespace's other objects", reason))
            return self._outcome
        self._progress.begin(f"restoring the objects of namespace {into}")
        # A cluster-wide owner, and the external resources that a status names, belong to the original.
        owners = _by_uid([*documents, *cluster_wide] if into == name else documents)
        await self._restore_objects(documents, owners, with_status=into == name)
        if into == name:
            for document in objects.cluster_wide_dependencies(self._objects, name):
                if await self._writer.current(document) is None:
                    self._progress.warn(
                        f"{objects.display_name(document)} is cluster-wide, so it is not restored. The application may need it"
                    )
        self._outcome.failed += [
            Omission(entry.what, f"the backup failed to save them ({entry.reason}): also restore an older backup")
            for entry in self._backup.manifest.failed
            if UNSAVED_KIND.fullmatch(entry.what)
        ]
        return self._outcome

    async def _copies(
        self, documents: Sequence[Document], name: str, into: str, cluster_wide: Sequence[Document]
    ) -> list[Document]:
        served = {
            (kind.api_version.rpartition("/")[0], kind.kind)
            for kind in await self._client.kinds()
            if not kind.namespaced
        }
        copy, copies = (
            NamespaceCopy(name, into, self._objects, served | set(map(objects.group_and_kind, cluster_wide))),
            [],
        )
        for document in documents:
            if closedcopies.is_closing_policy(document):  # the copy of a copy has its own
                continue
            with self._attempt(objects.display_name(document)):
                copies.append(copy.convert(document))
        for warning in dict.fromkeys(copy.warnings):
            self._progress.warn(f"in the copy, {warning}")
        return copies

    async def _claims_of_namespace(self, namespace: str, claims: Sequence[Document]) -> bool:
        """Restore the claims that were saved in a namespace. Returns whether pods may start."""
        for saved in self._sources.released(namespace):
            command = shell_command(
                "steer backup restore {} --claim {}/{}", self._backup.manifest.id, namespace, saved.name
            )
            self._progress.warn(
                f"the backup also has the data of the deleted claim {saved.claim}. To get it, run `{command}`"
            )
        originals, targets, existing, new = self._sources.claims(namespace), [], list[Step](), list[Step]()
        for claim in claims:
            original = originals[claim["metadata"]["name"]]
            if volume := await self._bound_volume(*claim_key(claim).split("/")):
                targets.append((original["spec"].get("volumeName", ""), claim_label(original), volume))
            elif self._options.overwrite and await self._writer.current(claim) is None:
                try:
                    await self._sources.of_claim(original)
                except UnsavedError:  # report it before any claim is held
                    return await self._claim_of_namespace(claim, original)
            (existing if volume else new).append(partial(self._claim_of_namespace, claim, original))
        return await self._together(targets, existing, first=new)

    async def _claim_of_namespace(self, claim: Document, original: Document) -> bool:
        """Restore a claim and its data. Returns whether pods may start."""
        subject, failures = claim_label(claim), len(self._outcome.failed)
        with self._attempt(subject):
            try:
                await self._sources.passing_over_damage(partial(self._fill_claim, claim, original))
            except UnsavedError as error:
                if await self._writer.current(claim) is None:
                    raise BackupError(f"{error}. To continue without the data, create the claim yourself") from None
                self._outcome.failed.append(Omission(subject, str(error)))
                return True
            except (OtherDataError, ChangedDataError) as error:
                self._outcome.failed.append(Omission(subject, f"{error}. {self._existing_data_advice}"))
                has_started = await self._is_used(claim["metadata"]["namespace"], claim["metadata"]["name"])
                return has_started or isinstance(error, ChangedDataError)
        return len(self._outcome.failed) == failures

    async def _fill_claim(self, claim: Document, original: Document) -> None:
        namespace, name = claim["metadata"]["namespace"], claim["metadata"]["name"]
        if source := await self._sources.of_claim(original):
            async with self._filling(source, claim_key(claim)) as usable:
                await self._create_claim(claim, usable)
                node = await self._claims.into_claim(usable, namespace, name)
            self._outcome.restored.append(f"data of claim {namespace}/{name} on {node}")
            return
        await self._sources.warn_of_older_data(claim_key(original))
        was_empty = (
            not original["spec"].get("volumeName")
            or Omission(claim_label(original), NO_DATA_YET) in self._backup.manifest.skipped
        )
        created = await self._writer.create(merge_patch(claim, {"spec": {"volumeName": None}}) if was_empty else claim)
        current, volume = await datacheck.claim_and_volume(self._client, namespace, name)
        problem = f"the backup has no data of claim {namespace}/{name}"
        awaited = current["spec"].get("volumeName") if current else ""
        holder = volume["spec"].get("claimRef", {}).get("uid") if volume else None
        if current and awaited and (volume is None or holder not in (None, current["metadata"]["uid"])):
            problem += (
                f". It stays Pending until the volume {awaited} is available. To start with an empty volume, recreate the "
                "claim without volumeName"
            )
            if not is_opted_out(original) or self._sources.is_foreign(awaited):  # such data should still exist
                raise UnsavedError(problem)
            self._progress.warn(problem)
        elif created and not was_empty:
            self._progress.warn(f"{problem}. It {f'uses the volume {awaited}' if awaited else 'starts empty'}")
        elif not created and self._options.overwrite:
            self._progress.warn(f"{problem}, so it keeps its current data")

    async def _restore_objects(
        self, documents: Sequence[Document], owners: dict[str, Document], *, with_status: bool = False
    ) -> None:
        for document, created in await self._writer.write_all(
            documents, owners, lambda document: self._attempt(objects.display_name(document)), with_status=with_status
        ):
            (self._outcome.restored if created else self._outcome.unchanged).append(objects.display_name(document))


def _by_uid(documents: Sequence[Document]) -> dict[str, Document]:
    return {document["metadata"]["uid"]: document for document in documents}


def _names(names: Sequence[str], requested: str) -> str:
    """List names for an error message. A long list is cut to the names that are most similar to `requested`."""
    closest = sorted(difflib.get_close_matches(requested, names, MAX_NAMES, cutoff=0))
    more = f" and {len(names) - len(closest)} more" if len(names) > len(closest) else ""
    return (", ".join(closest) or "none") + more

"""Finds the saved data for a volume or claim, and tells the user which copy that is.

Unless the user named a backup, `choice` picks among all backups. So a claim comes from an older backup if the latest
failed to save it, or has only a live or a damaged copy. Existing data is never overwritten from another backup than the
given one: the restore fails instead, and names the commands.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import cached_property
from itertools import dropwhile, takewhile
from typing import Final, TypeVar

import msgspec

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_common.backups.savedcopies import Holder, Quality, SavedCopy, newest
from steersman_common.notfound import ignoring
from steersman_common.text.shell import shell_command
from steersman_common.volumes.data import awaited_backup
from steersman_common.volumes.listing import MISSING, Volume, compare
from steersman_storage.backup.contents import catalog, choice
from steersman_storage.backup.contents.catalog import Backup, DamagedError, SavedVolume
from steersman_storage.backup.contents.choice import Choice, describe
from steersman_storage.backup.contents.holders import holder_of
from steersman_storage.backup.contents.savedcopies import History, copies_in, passing_over, saved_volume
from steersman_storage.backup.contents.selection import claim_key, is_readable, label, of_kind
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring.restoreplan import RestoreOptions
from steersman_storage.backup.restoring.restoresource import Source
from steersman_storage.backup.salvaging import damagerecords, salvage
from steersman_storage.volumes.orphaned import VOLUMES
from steersman_storage.volumes.transfer import Progress

CLAIM_KIND: Final = "PersistentVolumeClaim"

T = TypeVar("T")


class UnsavedError(BackupError):
    """The backup failed to save a volume, and no other backup is used for it."""


def claim_label(claim: Document) -> str:
    return label("", claim_key(claim))


def _claim_for(volume: Document, namespace: str, name: str) -> Document:
    spec = volume["spec"]
    request = {key: spec.get(key, "") for key in ("accessModes", "storageClassName", "volumeMode")}
    request |= {"volumeName": volume["metadata"]["name"], "resources": {"requests": spec["capacity"]}}
    metadata = {"name": name, "namespace": namespace, "uid": ""}
    return {"apiVersion": "v1", "kind": CLAIM_KIND, "metadata": metadata, "spec": request}


def saved_claim(backup: Backup, saved: SavedVolume) -> Document:
    """The claim of a saved volume. If it had been deleted, build one."""
    for claim in of_kind(backup.objects, CLAIM_KIND):
        if claim_key(claim) == saved.claim and claim["spec"].get("volumeName") == saved.name:
            return claim
    namespace, _, name = saved.claim.partition("/")
    return _claim_for(backup.document_of(saved), namespace, name)


class UsedCopy(msgspec.Struct, frozen=True):
    """The copy that a restore chose for a volume."""

    claim: str
    volume: str
    backup: str
    time: str
    consistent: bool


class Sources:
    """The data that a restore from one backup can use.

    Attributes:
        used: the copies that have been chosen so far.
        is_for_second_claim: whether the data goes to other claims than the saved ones.
    """

    def __init__(self, client: AsyncClient, backup: Backup, progress: Progress, options: RestoreOptions) -> None:
        self._client = client
        self._backup = backup
        self._progress = progress
        self._options = options
        self._warnings: set[str] = set()
        self._damage: list[DamagedError] = []
        self.used: list[UsedCopy] = []
        self.is_for_second_claim = False

    @cached_property
    def _history(self) -> History:
        """The backups of the same cluster. Reading them blocks."""
        try:
            history = History.read(self._backup.restic)
        except BackupError as error:  # an intact backup must be restorable from a damaged repository
            self._warn(f"the other backups cannot be searched: {error}")
            return History(self._backup.restic, [], [])
        history = history.of_cluster(self._backup.manifest.cluster_uid or catalog.cluster_uid(self._backup.objects))
        return History(history.restic, history.snapshots, history.with_lineages(history.entries))

    @cached_property
    def _own_copies(self) -> list[SavedCopy]:
        """The copies in this backup. If the user has named it, or salvages, they are tried even if they are damaged."""
        if self._options.salvage:
            return copies_in(self._backup)
        damaged = {(c.backup, c.volume) for c in self._history.copies if c.quality == Quality.DAMAGED}
        return [
            copy._replace(quality=Quality.DAMAGED)
            if self._backup.is_default and (copy.backup, copy.volume) in damaged
            else copy
            for copy in copies_in(self._backup)
        ]

    @property
    def _copies(self) -> list[SavedCopy]:
        """The copies in this backup and in older ones."""
        older = takewhile(lambda entry: entry.summary.id != self._backup.manifest.id, self._history.entries)
        return passing_over([*(copy for entry in older for copy in entry.copies), *self._own_copies], self._damage)

    @property
    def _all_copies(self) -> list[SavedCopy]:
        """The copies in later backups too."""
        later = list(dropwhile(lambda entry: entry.summary.id != self._backup.manifest.id, self._history.entries))[1:]
        return [*self._copies, *(copy for entry in later for copy in entry.copies)]

    async def passing_over_damage(self, restore: Callable[[], Awaitable[T]]) -> T:
        """Run a step that chooses copies and restores them. If one is damaged, record that and run the step again."""
        advice: list[str] = []
        while True:
            try:
                return await restore()
            except DamagedError as error:
                if any((known.backup_id, known.file) == (error.backup_id, error.file) for known in self._damage):
                    raise
                self._damage.append(error)
                self.used[:] = [c for c in self.used if (c.backup, f"{c.volume}.tar") != (error.backup_id, error.file)]
                self._warn(str(error))
                advice = getattr(error, "__notes__", [])
                await asyncio.to_thread(damagerecords.record, self._backup.restic, [error])
                self.__dict__.pop("_history", None)  # the record has changed a snapshot's ID
            except BackupError:
                for message in advice:
                    self._warn(message)
                raise

    @property
    def _may_use_older(self) -> bool:
        return self._backup.is_default and not self._options.overwrite

    def _warn(self, message: str) -> None:
        if message not in self._warnings:
            self._warnings.add(message)
            self._progress.warn(message)

    def _command(self, copy: SavedCopy, into: str = "") -> str:
        return choice.restore_command(copy, self._all_copies, into)

    async def _choose(self, holder: Holder) -> Choice:
        return await asyncio.to_thread(lambda: choice.choose(self._copies, holder))

    def _holder(self, volume: str, claim: str) -> Holder:
        """A volume as it was when the backup was made. It has no data ID if it did not exist."""
        documents = of_kind(self._backup.objects, "PersistentVolume")
        document = next((each for each in documents if each["metadata"]["name"] == volume), None)
        return holder_of(document) if document else Holder(claim, "", volume)

    async def _use(self, chosen: Choice, copy: SavedCopy, what: str) -> Source:
        backup = self._backup
        if copy.backup != self._backup.manifest.id:
            backup = await asyncio.to_thread(self._history.open, copy.backup)
            self._warn(f"using the older {describe(copy)}, for {what}")
        for warning in choice.warnings(chosen, copy, self._all_copies, what):
            self._warn(warning)
        if (used := UsedCopy(copy.claim, copy.volume, copy.backup, copy.time, copy.is_consistent)) not in self.used:
            self.used.append(used)
        return Source(backup, saved_volume(backup, copy))

    async def of_volume(self, volume: str, what: str, claim: str = "") -> Source | None:
        """Find the data that a volume had when this backup was made.

        Returns None if the backup did not try to save the volume. Raises BackupError.
        """
        manifest = self._backup.manifest
        if saved := manifest.volume(volume):
            return await self._of_saved(saved)
        failure = next((entry for entry in manifest.failed if entry.what == what), None)
        if failure is None or self.is_foreign(volume):
            return None
        holder = self._holder(volume, claim)
        chosen = await self._choose(holder)
        problem = f"backup {manifest.id} failed to save {what} ({failure.reason})"
        return await self._of_older(chosen, what, problem)

    async def _of_older(self, chosen: Choice, what: str, problem: str) -> Source:
        """Use an older backup for a volume of which this one has no intact copy. Raises UnsavedError."""
        claim = chosen.holder.claim
        if chosen.copy is not None and self._may_use_older:
            return await self._use(chosen, chosen.copy, what)
        if chosen.copy is not None:
            command = self._command(chosen.copy, claim if claim != chosen.copy.claim else "")
            raise UnsavedError(f"{problem}. An older backup has it: {command}")
        if other := chosen.best_diverged:
            raise UnsavedError(
                f"{problem}. Backup {other.backup} has {label(other.volume, other.claim)}, which may have changed since "
                f"the two were the same: {self._command(other, claim if claim != other.claim else '')}"
            )
        if chosen.other_data:
            raise UnsavedError(f"{problem}. An older backup has other data: {self._command(chosen.other_data[0])}")
        raise UnsavedError(f"{problem}, and no older backup has its data")

    async def _of_saved(self, saved: SavedVolume) -> Source:
        """Choose between this backup's copy of a volume and an older one. Raises BackupError."""
        what = label(saved.name, saved.claim)
        copies = await asyncio.to_thread(lambda: self._copies)
        own = next(copy for copy in reversed(copies) if copy.volume == saved.name)
        chosen = choice.choose(copies, Holder.at(own))
        if self._backup.is_default and (current := await self._diverged_volume(own, copies)):
            problem = f"{what} is not known to descend from its copy in the latest backup, {own.backup}"
            for_volume = choice.choose(copies, holder_of(current.document))
            # The volume may have data because this restore is being repeated.
            is_in_place = for_volume.copy is not None and not (self._options.overwrite or self.is_for_second_claim)
            if current.status == MISSING or is_in_place:
                return await self._of_older(for_volume, what, problem)
            self._warn(f"{problem}. That copy may be from before an overwrite, or of a rehearsal")
        if chosen.copy is None or not own.is_restorable:
            try:
                return await self._of_older(chosen, what, f"the copy of {what} in backup {own.backup} is damaged")
            except UnsavedError as error:
                if self._options.salvage:
                    raise
                instead = " and --into NAME, instead of --overwrite" if self._options.overwrite else ""
                raise UnsavedError(f"{error}. {salvage.ADVICE}{instead}") from None
        if chosen.copy == own or not self._backup.is_default:
            return await self._use(chosen, own, what)
        if self._options.overwrite:
            raise BackupError(
                f"the latest backup has a live copy of {what}, whose files may not match each other, so give the ID of "
                f"a backup: {chosen.copy.backup}, made at {chosen.copy.time}, for the newest consistent copy, or "
                f"{own.backup} for the live copy"
            )
        return await self._use(chosen, chosen.copy, what)

    async def _diverged_volume(self, copy: SavedCopy, copies: Sequence[SavedCopy]) -> Volume | None:
        """Return the cluster's volume of a copy, if the lineages show that it does not descend from that copy."""
        with ignoring("NotFound", "Forbidden"):
            document = await self._client.get(VOLUMES, copy.volume)
            holder = holder_of(document)
            is_known = copy.versions and holder.ancestry.versions and holder.data_id == copy.data_id
            if is_known and copy not in holder.ancestors(copies):
                return next(iter(compare([document], (await self._client.list("nodes")).items, {})), None)
        return None

    async def of_name(self, claim: str) -> Source | None:
        """Find in older backups the data of a claim that this backup did not try to save."""
        chosen = await self._choose(Holder(claim))
        if not self._may_use_older or chosen.copy is None:
            return None
        self._warn(f"backup {self._backup.manifest.id} has no data of claim {claim}")
        return await self._use(chosen, chosen.copy, label("", claim))

    async def warn_of_older_data(self, claim: str) -> None:
        """Name the older backup with the data of a claim that is restored without any."""
        if copy := (await self._choose(Holder(claim))).copy:
            self._warn(f"claim {claim} has data in the older {describe(copy)}: {self._command(copy)}")

    def is_foreign(self, volume: str) -> bool:
        """Whether a volume is one that no backup can read, because the cluster did not provision it."""
        documents = of_kind(self._backup.objects, "PersistentVolume")
        return any(each["metadata"]["name"] == volume and not is_readable(each) for each in documents)

    async def of_claim(self, claim: Document) -> Source | None:
        volume, awaited = claim["spec"].get("volumeName"), awaited_backup(claim)
        if awaited and not self._backup.manifest.volume(volume):
            return await self._awaited(claim_key(claim), awaited)
        return await self.of_volume(volume, claim_label(claim), claim_key(claim)) if volume else None

    async def _awaited(self, key: str, awaited: str) -> Source:
        """Find the data of a claim that was itself being restored when this backup was made. Raises BackupError."""
        copies = await asyncio.to_thread(lambda: [copy for copy in self._copies if copy.claim == key])
        matches = [copy for copy in copies if copy.backup == awaited and copy.is_restorable]
        if self._may_use_older and len(matches) == 1:
            (copy,) = matches
            return await self._use(await self._choose(Holder.at(copy)), copy, label("", key))
        raise UnsavedError(
            f"claim {key} was still being restored when backup {self._backup.manifest.id} was made{self.other_backup(key)}"
        )

    def released(self, namespace: str) -> list[SavedVolume]:
        """The saved volumes whose claim in a namespace had been deleted."""
        bound = {claim["spec"].get("volumeName") for claim in self.claims(namespace).values()}
        return [v for v in self._backup.manifest.volumes if v.claim.startswith(f"{namespace}/") and v.name not in bound]

    def released_claim(self, namespace: str, name: str) -> Document | None:
        """Build a claim for the released volume whose claim had this name, or for the volume of this name.

        Raises BackupError.
        """
        matches = [saved for saved in self.released(namespace) if name == saved.claim.partition("/")[2]]
        if (saved := self._backup.manifest.volume(name)) and saved.claim.startswith(f"{namespace}/"):
            matches = [saved]
        if len(matches) > 1:
            choices = " or ".join(f"{namespace}/{saved.name}" for saved in matches)
            raise BackupError(f"the backup has several released volumes of that claim: give {choices} to --claim")
        return _claim_for(self._backup.document_of(matches[0]), namespace, name) if matches else None

    def other_backup(self, claim: str, into: str = "") -> str:
        """Return a hint for an error message that names the backup to restore this claim from, or ""."""
        copy = choice.choose(self._history.copies, Holder(claim)).copy
        return f". That claim is in {describe(copy)}: {self._command(copy, into)}" if copy else ""

    def same_data(self, volume: Document | None) -> str:
        """Return a hint for an error message that names a copy with a PersistentVolume's data ID, or ""."""
        if volume is None:
            return ""
        holder = holder_of(volume)
        chosen = choice.choose(self._history.copies, holder)
        if (copy := chosen.copy or chosen.best_diverged) is None:
            return ""
        command = self._command(copy, holder.claim if holder.claim != copy.claim else "")
        return f". Its data was saved as {label(copy.volume, copy.claim)} in {describe(copy)}: `{command}`"

    def older_backups(self, namespace: str) -> str:
        """Return a hint for an error message if other backups may have a namespace, or ""."""
        copies = (copy for copy in self._history.copies if copy.is_restorable)
        if copy := newest(copy for copy in copies if copy.claim.startswith(f"{namespace}/")):
            command = shell_command("steer backup restore {} --namespace={}", copy.backup, namespace)
            return f". The newest backup with data of that namespace is {copy.backup}: {command}"
        if self._history.entries and self._history.entries[0].summary.id != self._backup.manifest.id:
            return ". If the namespace was deleted before this backup, choose an older one from `steer backup list`"
        return ""

    def claims(self, namespace: str) -> dict[str, Document]:
        claims = of_kind(self._backup.objects, CLAIM_KIND)
        return {claim["metadata"]["name"]: claim for claim in claims if claim["metadata"]["namespace"] == namespace}

"""Finds the saved data for a volume or claim.

An item that a partial backup failed to save is restored from the newest older backup that has it. If there is no such
backup, or the user named the backup or asked to overwrite data, the item is reported as failed.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from itertools import takewhile
from typing import Final

from steersman.document import Document
from steersman_cli.backup import catalog
from steersman_cli.backup.catalog import SavedVolume
from steersman_cli.backup.claims import VolumeRestorer
from steersman_cli.backup.restic import BackupError
from steersman_cli.backup.selection import claim_key, label, of_kind
from steersman_common.shell import shell_command
from steersman_common.volumedata import awaited_backup, data_id, is_provisioned

CLAIM_KIND: Final = "PersistentVolumeClaim"


class UnsavedError(BackupError):
    """The backup failed to save a volume, and no other backup is used for it."""


def claim_label(claim: Document) -> str:
    return label("", claim_key(claim))


class Sources:
    """The data that a restore from one backup can use. A source is a saved volume, with the restorer of its backup."""

    def __init__(self, volumes: VolumeRestorer) -> None:
        self._volumes, self._backup, self._progress = volumes, volumes.backup, volumes.progress

    async def of_volume(self, volume: str, what: str) -> tuple[VolumeRestorer, SavedVolume] | None:
        """Find a volume's data in this backup or, if saving it failed, in an older backup.

        Returns None if the backup did not try to save the volume. Raises BackupError.
        """
        manifest = self._backup.manifest
        if saved := manifest.volume(volume):
            return self._volumes, saved
        failure = next((entry for entry in manifest.failed if entry.what == what), None)
        if failure is None or self.is_foreign(volume):
            return None
        candidates = (backup for backup in self._backup.older(f"{volume}.tar") if backup.manifest.volume(volume))
        older = await asyncio.to_thread(next, candidates, None)
        problem = f"backup {manifest.id} failed to save {what} ({failure.reason})"
        if older is None or (saved := older.manifest.volume(volume)) is None:
            raise UnsavedError(f"{problem}, and no older backup has its data")
        is_same_data = self._data_id(volume) in ("", data_id(older.document_of(saved)))
        if not self._backup.is_default or self._volumes.overwrite or not is_same_data:
            scope = f"claim={saved.claim}" if saved.claim else "all"
            command = shell_command("steer backup restore {} --{}", older.manifest.id, scope)
            raise UnsavedError(f"{problem}. An older backup has {'it' if is_same_data else 'other data'}: {command}")
        self._progress.warn(f"using the older backup {older.manifest.id}, made at {older.manifest.time}, for {what}")
        return replace(self._volumes, backup=older), saved

    def _data_id(self, volume: str) -> str:
        """The ID of the data that a volume had when the backup was made; "" if it did not exist."""
        documents = of_kind(self._backup.objects, "PersistentVolume")
        return next((data_id(each) for each in documents if each["metadata"]["name"] == volume), "")

    def is_foreign(self, volume: str) -> bool:
        """Whether a volume is one that no backup can read, because the cluster did not provision it."""
        documents = of_kind(self._backup.objects, "PersistentVolume")
        return any(each["metadata"]["name"] == volume and not is_provisioned(each) for each in documents)

    async def of_claim(self, claim: Document) -> tuple[VolumeRestorer, SavedVolume] | None:
        volume, awaited = claim["spec"].get("volumeName"), awaited_backup(claim)
        if awaited and not self._backup.manifest.volume(volume):
            return await self._awaited(claim_key(claim), awaited)
        return await self.of_volume(volume, claim_label(claim)) if volume else None

    async def _awaited(self, key: str, awaited: str) -> tuple[VolumeRestorer, SavedVolume]:
        """Find the data of a claim that was itself being restored when this backup was made. Raises BackupError."""
        if self._backup.is_default and not self._volumes.overwrite:
            candidates = (
                backup for backup in self._backup.older(catalog.CLUSTER_FILE) if backup.manifest.id == awaited
            )
            older = await asyncio.to_thread(next, candidates, None)
            if older and len(saved := [volume for volume in older.manifest.volumes if volume.claim == key]) == 1:
                self._progress.warn(f"using the older backup {awaited}, made at {older.manifest.time}, for claim {key}")
                return replace(self._volumes, backup=older), saved[0]
        raise UnsavedError(
            f"claim {key} was still being restored when backup {self._backup.manifest.id} was made{self.other_backup(key)}"
        )

    def released(self, namespace: str) -> list[SavedVolume]:
        """The saved volumes whose claim in a namespace had been deleted."""
        bound = {claim["spec"].get("volumeName") for claim in self.claims(namespace).values()}
        return [v for v in self._backup.manifest.volumes if v.claim.startswith(f"{namespace}/") and v.name not in bound]

    def released_claim(self, namespace: str, name: str) -> Document | None:
        """Build a claim for the released volume that has this name, or whose claim had it. Raises BackupError."""
        matches = [saved for saved in self.released(namespace) if name in (saved.name, saved.claim.partition("/")[2])]
        if len(matches) > 1:
            choices = " or ".join(f"{namespace}/{saved.name}" for saved in matches)
            raise BackupError(f"the backup has several released volumes of that claim: give {choices} to --claim")
        if not matches:
            return None
        spec = self._backup.document_of(matches[0])["spec"]
        request = {key: spec.get(key, "") for key in ("accessModes", "storageClassName", "volumeMode")}
        request |= {"volumeName": matches[0].name, "resources": {"requests": spec["capacity"]}}
        metadata = {"name": name, "namespace": namespace, "uid": ""}
        return {"apiVersion": "v1", "kind": CLAIM_KIND, "metadata": metadata, "spec": request}

    def other_backup(self, claim: str, into: str = "") -> str:
        """Return a hint for an error message that names the newest backup with this claim, or ""."""
        restic = self._backup.restic
        tags = {tag for snapshot in restic.snapshots(f"claim={claim}") for tag in snapshot["tags"]}
        candidates = [
            backup.id
            for backup in catalog.summaries(restic.snapshots(catalog.TAG))
            if f"backup={backup.id}" in tags and backup.cluster == self._backup.manifest.cluster
        ]
        if not candidates:
            return ""
        command = shell_command(
            "steer backup restore {} --claim {} --into={}", candidates[-1], claim, [into] if into else []
        )
        return f". The newest backup with that claim is {candidates[-1]}: {command}"

    def older_backups(self) -> str:
        """Return a hint for an error message if the cluster has older backups, or ""."""
        manifest = self._backup.manifest
        backups = catalog.summaries(self._backup.restic.snapshots(catalog.TAG))
        older = takewhile(lambda backup: backup.id != manifest.id, backups)
        if any(backup.cluster == manifest.cluster for backup in older):
            return ". If the namespace was deleted before this backup, choose an older one from `steer backup list`"
        return ""

    def claims(self, namespace: str) -> dict[str, Document]:
        claims = of_kind(self._backup.objects, CLAIM_KIND)
        return {claim["metadata"]["name"]: claim for claim in claims if claim["metadata"]["namespace"] == namespace}

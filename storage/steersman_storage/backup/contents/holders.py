"""Collects what a cluster has that needs backups: its claims, its volumes and its trash."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman_common.backups.savedcopies import Holder
from steersman_common.volumes.data import SALVAGED_FROM, awaited_backup, data_id
from steersman_common.volumes.lineage import Ancestry
from steersman_common.volumes.trash import TrashedVolume
from steersman_storage.backup.contents.catalog import Backup, TrashedData
from steersman_storage.backup.contents.selection import claim_key, of_kind

MAX_AWAITED: Final = 3  # backups that one namespace's unfinished restores keep; its users can write that annotation


class Storage(NamedTuple):
    """A cluster's claims, PersistentVolumes and trash at one time."""

    claims: Sequence[Document] = ()
    volumes: Sequence[Document] = ()
    trash: Sequence[TrashedData] = ()

    @classmethod
    def of_backup(cls, backup: Backup) -> Storage:
        objects = backup.objects
        return cls(
            of_kind(objects, "PersistentVolumeClaim"), of_kind(objects, "PersistentVolume"), backup.manifest.trash
        )

    @classmethod
    async def of_cluster(cls, client: AsyncClient) -> Storage:
        """Raises ApiError."""
        claims = await client.list("persistentvolumeclaims", "")
        volumes = await client.list("persistentvolumes")
        return cls(claims.items, volumes.items, await read_trash(client))

    @property
    def holders(self) -> list[Holder]:
        holders = [holder_of(volume) for volume in self.volumes]
        bound = {(holder.claim, holder.volume) for holder in holders}
        for claim in self.claims:
            key, volume = claim_key(claim), claim["spec"].get("volumeName", "")
            if (key, volume) not in bound:
                holders.append(Holder(key, "", volume))
        return holders + [Holder(trashed.claim, trashed.data_id, trashed.name) for trashed in self.trash]


def holder_of(volume: Document) -> Holder:
    """Describe a PersistentVolume."""
    reference = volume["spec"].get("claimRef") or {}
    claim = f"{reference.get('namespace', '')}/{reference.get('name', '')}" if reference else ""
    return Holder(claim, data_id(volume), volume["metadata"]["name"], Ancestry.of(annotations_of(volume)))


async def read_trash(client: AsyncClient) -> list[TrashedData]:
    """Raises ApiError."""
    trash = await client.list(TrashedVolume)
    return [TrashedData(trashed.name, trashed.claim, data_id(trashed.spec.volume)) for trashed in trash]


def awaited_backups(claims: Iterable[Document]) -> dict[str, str]:
    """The backups from which claims are being restored, each with one of those claims."""
    return _named_backups(claims, awaited_backup)


def salvaged_backups(claims: Iterable[Document]) -> dict[str, str]:
    """The backups from which claims have got only a part of their files, each with one of those claims."""
    return _named_backups(claims, lambda claim: annotations_of(claim).get(SALVAGED_FROM, ""))


def _named_backups(claims: Iterable[Document], backup_of: Callable[[Document], str]) -> dict[str, str]:
    named = {}
    by_namespace = defaultdict[str, set[str]](set)
    for claim in claims:
        pinned = by_namespace[claim["metadata"]["namespace"]]
        if (backup := backup_of(claim)) and len(pinned) < MAX_AWAITED:
            pinned.add(backup)
            named[backup] = claim_key(claim)
    return named

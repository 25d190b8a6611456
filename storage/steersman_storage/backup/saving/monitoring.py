"""Records the results of a backup in the cluster, for `steer why`, `steer doctor` and the alerts."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

import msgspec

from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman_common.backups import results
from steersman_common.volumes.data import is_held_for_live_copy
from steersman_storage.backup.contents.catalog import Manifest, SavedVolume
from steersman_storage.backup.contents.selection import claim_key, of_kind
from steersman_storage.backup.repository.restic import Restic

MAX_REASON: Final = 300  # characters of a live copy's reason that a claim's annotation holds
STILL_HELD: Final = "the claim was restored from a live copy, and its owner has not released it"

Warn = Callable[[str], None]


class BoundClaims:
    """The bound claims among a backup's objects.

    This takes the marks of live copies out of the objects. They are about the previous backup, so a restored claim must
    not have them.
    """

    def __init__(self, objects: Sequence[Document]) -> None:
        claims = {claim["metadata"]["uid"]: claim for claim in of_kind(objects, "PersistentVolumeClaim")}
        self._by_volume: dict[str, Document] = {}
        self._marked: set[str] = set()
        for volume in of_kind(objects, "PersistentVolume"):
            name = volume["metadata"]["name"]
            claim = claims.get((volume["spec"].get("claimRef") or {}).get("uid"))
            if claim is None:
                continue
            self._by_volume[name] = claim
            if claim["metadata"].get("annotations", {}).pop(results.LIVE_COPY, ""):
                self._marked.add(name)

    def accepts_live_copy(self, volume: str) -> bool:
        return volume in self._by_volume and results.accepts_live_copies(annotations_of(self._by_volume[volume]))

    def with_earlier_tear(self, volume: SavedVolume) -> SavedVolume:
        """Count a copy as live if its claim is held for a live copy, because it has that copy's files."""
        claim = self._by_volume.get(volume.name)
        if claim is None or not is_held_for_live_copy(claim):
            return volume
        return msgspec.structs.replace(
            volume, live_reason=STILL_HELD, live_accepted=self.accepts_live_copy(volume.name)
        )

    async def mark_live_copies(self, client: AsyncClient, volumes: Sequence[SavedVolume], warn: Warn) -> None:
        """Record in each claim whether its last copy is live."""
        for volume in volumes:
            if volume.name in self._by_volume and bool(volume.live_reason) != (volume.name in self._marked):
                await _mark(client, self._by_volume[volume.name], volume.live_reason[:MAX_REASON], warn)


async def _mark(client: AsyncClient, claim: Document, live_reason: str, warn: Warn) -> None:
    metadata = claim["metadata"]
    patch = {"metadata": {"uid": metadata["uid"], "annotations": {results.LIVE_COPY: live_reason or None}}}
    try:
        await client.patch("persistentvolumeclaims", metadata["name"], patch, metadata["namespace"])
    except ApiError as error:
        if error.reason not in ("NotFound", "Conflict"):
            warn(f"monitoring will not know whether the copy of claim {claim_key(claim)} is live: {error.message}")


async def record(client: AsyncClient, restic: Restic, manifest: Manifest, warn: Warn) -> None:
    """Record a completed backup in a ConfigMap."""
    config_map = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": results.RECORD_NAME},
        "data": {
            "id": manifest.id,
            "time": manifest.time,
            "repository": restic.display_name,
            "format": str(manifest.format),
        },
    }
    try:
        await client.apply([config_map], namespace=results.RECORD_NAMESPACE, force=True, check=True)
    except ApiError as error:
        warn(f"the backup is complete, but monitoring will not know about it: {error.message}")


async def warn_of_lost_repository(client: AsyncClient, restic: Restic, warn: Warn) -> None:
    """Warn if the cluster's last backup went to the directory in which a repository has just been created."""
    with suppress(ApiError):
        config_map = await client.get("configmaps", results.RECORD_NAME, results.RECORD_NAMESPACE)
        last = config_map.get("data", {})
        if restic.directory and last.get("repository") == restic.display_name:
            warn(
                f"backup {last.get('id')} went to {restic.display_name}, but there was no repository now. "
                "If its disk is not mounted, mounting it will hide this backup: mount it, and back up again"
            )

"""Finds the unclaimed copies that may have more than a backup, so that a restore can name them."""

from __future__ import annotations

from collections.abc import Iterator

from steersman_common.volumes.copies import copies_of
from steersman_common.volumes.listing import BACKED_UP, Listing, Volume, from_backup
from steersman_storage.backup.contents.catalog import Backup


def newer_data(backup: Backup, listing: Listing, namespace: str = "", claim: str = "") -> Iterator[str]:
    """Yield a warning for each such copy: of all claims, of a namespace's claims, or of one claim."""
    saved = [from_backup(backup.document_of(volume), volume.lineage) for volume in backup.manifest.volumes]
    unsaved = {volume.claim for volume in (*listing.volumes, *listing.trash)} - {volume.claim for volume in saved}
    named: set[tuple[str, str]] = set()
    for subject in (*saved, *(Volume("", BACKED_UP, "", "", key) for key in sorted(unsaved))):
        subject_namespace, _, subject_claim = subject.claim.partition("/")
        if namespace not in ("", subject_namespace) or claim not in ("", subject_claim):
            continue
        for copy in copies_of(listing, subject).worth_keeping:
            volume = copy.volume
            is_of_subject = volume.claim == subject.claim or volume.path == subject.path
            if is_of_subject and (volume.node, volume.name) not in named:
                named.add((volume.node, volume.name))
                yield f"compared to this backup, {copy.advice}"

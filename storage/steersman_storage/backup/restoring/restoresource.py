"""The saved data that one volume gets."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from dataclasses import dataclass

from steersman.document import Document
from steersman_common.volumes.data import data_id
from steersman_common.volumes.lineage import Lineage
from steersman_storage.backup.contents import ancestry
from steersman_storage.backup.contents.catalog import Backup, SavedVolume
from steersman_storage.backup.salvaging.salvage import Loss
from steersman_storage.backup.salvaging.salvagedclaims import SalvagedCopy


@dataclass(frozen=True, slots=True)
class Source:
    """A copy in a backup. `salvaged` is what is left of it, if it has been examined for damage."""

    backup: Backup
    saved: SavedVolume
    salvaged: SalvagedCopy | None = None

    @property
    def volume(self) -> Document:
        """The PersistentVolume whose data was saved."""
        return self.backup.document_of(self.saved)

    @property
    def data_id(self) -> str:
        return data_id(self.volume)

    @property
    def lineage(self) -> Lineage:
        """The lineage of a volume that has just got this copy."""
        return ancestry.after_restore(self.saved)

    @property
    def losses(self) -> Sequence[Loss]:
        return self.salvaged.salvage.losses if self.salvaged else ()

    def read(self) -> Generator[bytes, None, None]:
        """Yield the archive. This blocks, and raises BackupError."""
        return self.salvaged.salvage.read() if self.salvaged else self.backup.read(self.saved.part)

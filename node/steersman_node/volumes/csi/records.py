"""Records of CSI calls on this node: one small file per volume, written before the call that it describes.

A restarted agent therefore repeats calls that may not have completed, and undoes those that are no longer needed. After
a reboot nothing is mounted, but drivers may still hold resources, so steps recorded as done count as only begun. A
soft reboot keeps the boot ID, so every new agent repeats the steps of a volume that is not ready for its pod.

A record without targets is a volume that waits to be unstaged.
"""

from __future__ import annotations

import hashlib
import logging
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec
from msgspec import Struct, field

from steersman._files import write_atomically
from steersman_common.volumes.csi import name_on_node
from steersman_node.volumes.locks import KeyedLocks

log = logging.getLogger(__name__)

Step = Literal["", "begun", "done"]  # "": not called, or rejected; "begun": the outcome is unknown


class VolumeKey(NamedTuple):
    driver: str
    handle: str


class Target(Struct):
    """The path at which a volume is published for a pod. `ready` means that the pod can use it."""

    path: str
    published: Step = ""
    ready: bool = False
    is_mount: bool = False  # whether the driver mounted something at the path. A driver may also just write files.


class VolumeRecord(Struct):
    """The state of a CSI volume on this node. `staging` is its staging directory, and `targets` is keyed by pod UID."""

    driver: str
    handle: str
    boot: str
    block: bool = False
    attached: bool = False  # whether it has an attachment, so that the control plane has to know that it is in use
    staging: str = ""
    staged: Step = ""
    targets: dict[str, Target] = field(default_factory=dict)
    size: int = 0  # the bytes that the volume is known to have on this node; 0: unknown

    @property
    def in_use(self) -> str:
        """The volume's name in the node's `status.volumesInUse`."""
        return name_on_node(self.driver, self.handle)


class Records:
    """The records of this node's CSI volumes. Hold the lock from `turn` while changing a volume's record."""

    def __init__(self, directory: Path, boot: str) -> None:
        self._directory = directory
        self._boot = boot
        self._records: dict[tuple[str, str], VolumeRecord] = {}
        self._locks = KeyedLocks()
        self._load()

    def turn(self, driver: str, handle: str) -> threading.RLock:
        """Return the lock for driver calls about a volume: the driver is never asked for two things at once."""
        return self._locks[driver, handle]

    def get(self, driver: str, handle: str) -> VolumeRecord | None:
        return self._records.get((driver, handle))

    def of(self, driver: str, handle: str) -> VolumeRecord:
        """Return the volume's record, a fresh one if there is none yet."""
        return self._records.get((driver, handle)) or VolumeRecord(driver, handle, self._boot)

    def of_pod(self, uid: str) -> list[VolumeRecord]:
        return [record for record in self._all() if uid in record.targets]

    def pods(self) -> set[str]:
        """Return the UIDs of the pods that have CSI volumes."""
        return {uid for record in self._all() for uid in record.targets}

    def unused(self) -> list[VolumeKey]:
        """Return the volumes that no pod uses any more."""
        return [VolumeKey(record.driver, record.handle) for record in self._all() if not record.targets]

    def in_use(self) -> list[str]:
        """Return the names for the node's `status.volumesInUse`. These volumes must not be detached."""
        return sorted(record.in_use for record in self._all() if record.attached)

    def save(self, record: VolumeRecord) -> None:
        """Write a record. Raises OSError."""
        path = self._path(record)
        path.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(path, msgspec.json.encode(record), 0o600, durable=True)
        self._records[record.driver, record.handle] = record

    def remove(self, record: VolumeRecord) -> None:
        """Delete the record of a volume that is fully torn down."""
        self._path(record).unlink(missing_ok=True)
        self._records.pop((record.driver, record.handle), None)

    def _all(self) -> Iterator[VolumeRecord]:
        yield from list(self._records.values())

    def _path(self, record: VolumeRecord) -> Path:
        return self._directory / f"{hashlib.sha256(record.in_use.encode()).hexdigest()}.json"

    def _load(self) -> None:
        for path in self._directory.glob("*.json"):
            try:
                record = msgspec.json.decode(path.read_bytes(), type=VolumeRecord)
            except (OSError, msgspec.MsgspecError) as error:
                log.warning("cannot read the CSI volume record %s: %s", path, error)
                continue
            record.staged = "begun" if record.staged else ""
            for target in record.targets.values():
                if record.boot != self._boot or not target.ready:
                    target.published, target.ready = "begun" if target.published else "", False
            record.boot = self._boot
            self._records[record.driver, record.handle] = record

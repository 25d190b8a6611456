"""The checkpoints from which a restarted agent resumes: one small record per pod, written before it is needed.

A record holds the pod's document and its local state, such as its address, network namespace and restart counts. The
record is written before an address is used or a container is started. So any resource in the runtime or the kernel that
has no record is an orphan, and is cleaned up.

Records are replaced atomically, but without fsync. They only have to survive an agent crash, because a power loss also
ends the containers. An unreadable record counts as absent. Only the record of a pod that keeps its containers is synced,
because it says which of them must stay stopped.

Writes and removals happen in the background, in order. A step that relies on a record awaits `flush` first. Reads block,
and are meant for the agent's start or for a thread.

A full disk does not stop running pods. Their records are written once there is space again (`keep`). Only a pod that
needs an address has to wait.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import logging
import shutil
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec
from msgspec import Struct

from steersman._files import write_atomically
from steersman.clock import rfc3339
from steersman_common import strictpath
from steersman_common.kubelet.state import PodLocal
from steersman_net.view import DualStack, Protection
from steersman_node.host.isolation import InThread, in_thread
from steersman_node.host.writer import BackgroundWriter, Outcome

log = logging.getLogger(__name__)


class PodRecord(Struct):
    """A pod's checkpoint: its last known JSON document, and its local state."""

    document: msgspec.Raw
    local: PodLocal


class LeaseRecord(Struct):
    """The node's lease (see `fencing.Terms`). `acknowledged` is a monotonic time, valid only in the boot `boot_id`."""

    boot_id: str
    acknowledged: float
    lease_s: float
    everyone: bool = False  # Serves 0.9.0: without it, its agent stops all pods when the lease ends


class NetworkRecord(Struct, frozen=True):
    """The network settings from the control plane: enough to start the network again without it."""

    pod_cidr: str
    cluster_cidr: str
    service_cidr: str
    dns_ip: str
    cluster_domain: str
    # Records of earlier releases lack this setting, so all sources are allowed until the leader sends it.
    protection: Protection = Protection(allowed_sources=("0.0.0.0/0",))
    added_cidrs: tuple[str, ...] = ()  # the ranges of pods besides `cluster_cidr`
    dual_stack: DualStack | None = None

    @property
    def pod_cidrs(self) -> tuple[str, ...]:
        """The node's pod CIDR of each family."""
        return (self.pod_cidr, self.dual_stack.pod_cidr) if self.dual_stack else (self.pod_cidr,)


class Checkpoint:
    """Stores each pod's record as `pods/<uid>/record.json`, beside the pod's volumes and files."""

    def __init__(self, root: Path, run_in_thread: InThread = in_thread) -> None:
        self.writer = BackgroundWriter(run_in_thread)
        self._root = root / "pods"
        self._lease = root / "lease.json"
        self._network = root / "network.json"
        self._confinement = root / "confine-by-default"
        self._root.mkdir(parents=True, exist_ok=True, mode=0o750)
        self._unsaved: dict[str, bytes] = {}  # by uid: the latest record, until it is written
        self._durable: set[str] = set()  # the uids whose records are synced
        self._failing: set[str] = set()  # the uids whose last write failed

    def directory(self, uid: str) -> Path:
        """Return the directory for all of one pod's files."""
        return self._root / uid

    def directories(self) -> list[str]:
        """Return the uids that have a directory, with a readable record or without."""
        return sorted(entry.name for entry in self._root.iterdir() if entry.is_dir())

    def load(self) -> dict[str, PodRecord]:
        """All readable records by uid."""
        records: dict[str, PodRecord] = {}
        decoder = msgspec.json.Decoder(PodRecord)
        for uid in self.directories():
            path = self._root / uid / "record.json"
            try:
                records[uid] = decoder.decode(path.read_bytes())
            except FileNotFoundError:
                continue
            except (OSError, msgspec.MsgspecError) as error:
                log.warning("ignoring the unreadable checkpoint of pod %s: %s", uid, error)
        return records

    def saved_at(self, uid: str) -> str:
        """Return when a pod's record was written. Raises OSError."""
        return rfc3339(dt.datetime.fromtimestamp((self._root / uid / "record.json").stat().st_mtime, dt.UTC))

    def keep(self, document: bytes, local: PodLocal, on_failure: Callable[[Exception], None] | None = None) -> Outcome:
        """Queue a pod's record. A failed write is left to `retry`, and the first in a row is passed to `on_failure`."""
        self._unsaved[local.uid] = msgspec.json.encode(PodRecord(msgspec.Raw(document), local))
        if local.fulfilled is not None:
            self._durable.add(local.uid)
        return self._submit(local.uid, on_failure)

    async def save(self, document: bytes, local: PodLocal) -> None:
        """Write a pod's record, and wait for that. Raises OSError."""
        if error := await asyncio.shield(self.keep(document, local)):
            raise error

    async def flush(self) -> None:
        """Wait until everything that is queued has been written, or has failed."""
        await self.writer.flush()

    def retry(self) -> None:
        """Try again to write the records that could not be written."""
        for uid in self._failing:
            self._submit(uid, None)

    def _submit(self, uid: str, on_failure: Callable[[Exception], None] | None) -> Outcome:
        record = self._unsaved[uid]

        def finished(outcome: Outcome) -> None:
            error = outcome.result()
            if error is None:
                self._failing.discard(uid)
                if self._unsaved.get(uid) is record:
                    del self._unsaved[uid]
            elif uid in self._unsaved and uid not in self._failing:
                self._failing.add(uid)
                if on_failure is not None:
                    on_failure(error)

        outcome = self.writer.submit(uid, partial(self._write, uid, record))
        outcome.add_done_callback(finished)
        return outcome

    def _write(self, uid: str, record: bytes) -> None:
        directory = self._root / uid
        directory.mkdir(exist_ok=True, mode=0o750)
        write_atomically(directory / "record.json", record, 0o600, durable=uid in self._durable)

    async def remove(self, uid: str) -> None:
        """Forget a pod and delete what is left of its directory. Mounts below it must be gone. Raises OSError."""
        self._unsaved.pop(uid, None)
        self._durable.discard(uid)
        self._failing.discard(uid)
        if error := await asyncio.shield(self.writer.submit(uid, partial(self._delete, uid))):
            raise error

    def _delete(self, uid: str) -> None:
        directory = self._root / uid
        with suppress(FileNotFoundError):
            (directory / "record.json").unlink()
        shutil.rmtree(directory, ignore_errors=True)

    def save_lease(self, lease: LeaseRecord) -> None:
        """Save the lease. If that fails, the next agent's lease expires early, never late."""
        self.writer.submit(self._lease, partial(write_atomically, self._lease, msgspec.json.encode(lease), 0o600))

    def load_lease(self, boot_id: str) -> LeaseRecord | None:
        """Return the previous agent's lease. Return None if there is none, or if a reboot has since ended the pods."""
        try:
            lease = msgspec.json.decode(self._lease.read_bytes(), type=LeaseRecord)
        except (OSError, msgspec.MsgspecError):
            return None
        return lease if lease.boot_id == boot_id else None

    def save_network(self, facts: NetworkRecord) -> None:
        """Save the network settings. A failure is only logged."""
        self.writer.submit(self._network, partial(self._write_network, facts))

    def _write_network(self, facts: NetworkRecord) -> None:
        try:
            write_atomically(self._network, msgspec.json.encode(facts), 0o600)
        except OSError as error:
            log.warning("cannot save the network's address ranges: %s", error)

    def load_network(self) -> NetworkRecord | None:
        try:
            return msgspec.json.decode(self._network.read_bytes(), type=NetworkRecord)
        except (OSError, msgspec.MsgspecError):
            return None

    def save_confinement(self, *, by_default: bool) -> None:
        """Save whether pods get the default profiles, for containers that restart before the next session."""
        self.writer.submit(self._confinement, partial(self._write_confinement, by_default=by_default))

    def _write_confinement(self, *, by_default: bool) -> None:
        try:
            self._confinement.touch(0o600) if by_default else self._confinement.unlink(missing_ok=True)
        except OSError as error:
            log.warning("cannot save the cluster's default for seccomp and AppArmor: %s", error)

    def load_confinement(self) -> bool:
        return strictpath.exists(self._confinement)

"""A simulated member: the real Raft core and write-ahead log on a simulated disk."""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import msgspec

from steersman.clock import SeededEntropy
from steersman_control.raft.core import Batch, Core, CoreConfig, StoredState
from steersman_control.raft.files import MemoryFiles
from steersman_control.raft.interface import BusyError, NotLeaderError
from steersman_control.raft.messages import (
    Entry,
    InstallSnapshot,
    Membership,
    Message,
    SnapshotMeta,
)
from steersman_control.raft.wal import Wal
from tests.sim.raft.bugs import CORES, Bug, ForgetfulWal

if TYPE_CHECKING:
    from tests.sim.raft.simulator import RaftSimulation

TICK_MS = 50.0
SEGMENT_BYTES = 4096  # small, so that segments are begun and removed all the time
SNAPSHOT_ENTRIES = 40
TRAILING_ENTRIES = 10


class Member:
    """One member: a disk that outlives crashes, and a process that does not."""

    def __init__(self, world: RaftSimulation, name: str, first: Membership) -> None:
        self.world = world
        self.name = name
        self.first = first
        self.disk = MemoryFiles()
        self.life = 0  # counts restarts: events of an earlier life mean nothing
        self.core: Core | None = None
        self.wal: Wal
        self.applied: list[tuple[int, bytes]] = []  # (term, data) by index, from 1
        self.saving: Batch | None = None
        self.pending: dict[int, tuple[int, bytes]] = {}  # proposals made here: index -> (term, data)
        self.voted = (0, "")
        self.reads: dict[int, int] = {}  # context -> newest index acknowledged when it was asked
        self.tick_ms = TICK_MS * world.random.uniform(0.8, 1.25)  # clocks differ
        self.read_index = 0  # of the last read that was answered here
        self.applied_on_disk = 0
        self.stalled_until_ms = 0.0

    @property
    def is_stalled(self) -> bool:
        return self.world.now_ms < self.stalled_until_ms

    # --- life

    def start(self) -> None:
        self.life += 1
        self.saving = None
        self.pending.clear()
        self.reads.clear()
        try:
            stored = self._open()
        except OSError:  # the process ends with an error, and is started again
            self.world.after(500, self._alive(self.start))
            return
        self.applied = []
        self.applied_on_disk = 0
        self._begin(stored)
        self.world.after(self.world.random.uniform(0, self.tick_ms), self._alive(self.tick))

    def _open(self) -> StoredState:
        wal = ForgetfulWal if self.world.bug is Bug.VOTE_NOT_PERSISTED else Wal
        self.wal = wal(self.disk, SEGMENT_BYTES)
        return self.wal.open(self.first)

    def _begin(self, stored: StoredState) -> None:
        self._restore(stored.snapshot)
        config = CoreConfig(name=self.name, max_append_bytes=self.world.max_append_bytes, max_inflight_bytes=1500)
        core = CORES.get(self.world.bug, Core)
        self.core = core(config, stored, SeededEntropy(self.world.random.getrandbits(32)), applied=self.applied_on_disk)
        self.world.trace(f"{self.name} starts: term {self.core.term}, log to {self.core.log.last_index}")
        self.pump()

    def crash(self) -> None:
        """Lose power, perhaps in the middle of a write."""
        self.life += 1
        if self.core is None:
            return
        self.world.trace(f"{self.name} crashes")
        dice = self.world.random
        if self.saving is not None and dice.random() < 0.7:
            self.disk.fail_sync = OSError(errno.EIO, "power lost")
            try:
                self.wal.save(self.saving)
            except OSError:
                pass
            self.disk.fail_sync = None
        self.world.lose_power(self.disk)
        self.core = None
        self.saving = None

    def _halt(self) -> None:
        """The disk failed: stop taking part until it works again, keeping the state machine."""
        assert self.core is not None
        self.world.trace(f"{self.name}'s disk fails")
        self.core.resign()
        self.world.send(self.core.ready().messages)
        self.core = None
        self.saving = None
        self.pending.clear()
        self.reads.clear()
        self.world.after(1000, self._alive(self._recover))

    def _recover(self) -> None:
        try:
            self.wal.recover()
            stored = self._open()
        except OSError:
            self.world.after(1000, self._alive(self._recover))
            return
        self._begin(stored)

    def _alive(self, action: Callable[[], None]) -> Callable[[], None]:
        life = self.life

        def act() -> None:
            if self.life == life:
                action()

        return act

    # --- what the node's loop does

    def tick(self) -> None:
        self.world.after(self.tick_ms, self._alive(self.tick))
        if self.core is not None:
            self.core.tick()
            self.pump()

    def receive(self, message: Message, payload: bytes | None) -> None:
        if self.core is None:
            return
        if isinstance(message, InstallSnapshot):
            assert payload is not None
            if self.is_stalled:
                return
            try:
                self.wal.snapshots.receive(message.meta, 0, payload)
                self.wal.snapshots.check_incoming(message.meta)
            except OSError:
                return
        self.core.step(message)
        self.pump()

    def pump(self) -> None:
        core = self.core
        while core is not None and core is self.core and core.has_ready:
            ready = core.ready()
            self.world.send(ready.messages)
            if ready.batch is not None:
                self._save(ready.batch)
            self._apply(ready.committed)
            for read in ready.reads:
                self._check_read(read.context, read.index)
        if core is not None and core is self.core:
            self.world.observe(self)

    def _save(self, batch: Batch) -> None:
        self.saving = batch
        dice = self.world.random
        latency_ms = dice.choice((0.5, 1, 3, 10)) if dice.random() < 0.95 else dice.uniform(50, 400)
        if self.world.sync_range_ms:
            latency_ms = dice.uniform(*self.world.sync_range_ms)
        if self.world.bug is Bug.ACK_BEFORE_FSYNC:
            self.world.send(batch.messages)
        self.world.after(latency_ms, self._alive(self._saved))

    def _saved(self) -> None:
        if self.is_stalled:
            self.world.after(TICK_MS, self._alive(self._saved))
            return
        batch, self.saving = self.saving, None
        if batch is None or self.core is None:
            return
        try:
            self.wal.save(batch)
        except OSError:
            self._halt()
            return
        if batch.snapshot is not None:
            self._restore(batch.snapshot.meta)
        self.core.advance(batch)
        self.world.send(batch.messages)
        voted, self.voted = self.voted, (batch.hard_state.term, batch.hard_state.vote)
        if (
            voted != self.voted
            and self.voted[1] not in ("", self.name)
            and self.world.random.random() < self.world.vote_crash
        ):
            self.world.crash_member(self, down_ms=1)
            return
        self.pump()

    def _restore(self, meta: SnapshotMeta) -> None:
        if meta.index <= len(self.applied):
            return
        self.applied = [
            (term, bytes(data))
            for chunk in self.wal.snapshots.chunks(meta)
            for term, data in msgspec.msgpack.decode(chunk)
        ]
        self.world.check(
            len(self.applied) == meta.index,
            f"{self.name}: the snapshot of {meta.index} has {len(self.applied)} entries",
        )
        for index, entry in enumerate(self.applied, 1):
            self.world.check_applied(self, index, entry)

    def _apply(self, entries: tuple[Entry, ...]) -> None:
        core = self.core
        assert core is not None
        for entry in entries:
            self.applied_on_disk = min(entry.index, core.log.stable)
            if entry.index <= len(self.applied):  # applied from memory before the disk failed
                self.world.check_applied(self, entry.index, (entry.term, entry.data))
                continue
            self.world.check(
                entry.index == len(self.applied) + 1, f"{self.name} applied {entry.index} after {len(self.applied)}"
            )
            self.applied.append((entry.term, entry.data))
            self.world.check_applied(self, entry.index, (entry.term, entry.data))
            proposed = self.pending.pop(entry.index, None)
            if proposed is not None and proposed[0] == entry.term:
                self.world.acknowledge(entry.index, proposed)
        if self.is_stalled or core.log.applied != len(self.applied):
            return
        if len(self.applied) - core.snapshot.index >= SNAPSHOT_ENTRIES:
            index = len(self.applied)
            term = core.log.term(index)
            assert term is not None
            meta = SnapshotMeta(index, term, core.history.at(index))
            try:
                self.wal.snapshots.write(meta, self._chunks())
                upto = core.log.trailing(index, self.world.trailing_entries, 1 << 20)
                core.compact(meta, upto)
                self.wal.compact(upto)
                self.wal.snapshots.remove_before(meta)
            except OSError:
                pass  # tried again with the next entry

    def _chunks(self) -> Iterator[bytes]:
        for start in range(0, len(self.applied), 25):
            yield msgspec.msgpack.encode(self.applied[start : start + 25])

    # --- clients

    def propose(self, data: bytes) -> bool:
        if self.core is None:
            return False
        try:
            index = self.core.propose([data])
        except (NotLeaderError, BusyError):
            return False
        self.pending[index] = (self.core.term, data)
        self.pump()
        return True

    def read(self, context: int) -> None:
        if self.core is not None and self.core.read_index(context):
            self.reads[context] = self.world.acknowledged_index
            self.pump()

    def _check_read(self, context: int, index: int) -> None:
        read = self.reads.pop(context, None)
        if read is not None:
            self.world.reads += 1
            self.read_index = index
            self.world.check(
                index >= read, f"{self.name} may read at {index}, but {read} was acknowledged before it asked"
            )

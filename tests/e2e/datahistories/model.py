"""The model of a history, and the invariants that are checked after every step.

1. No bytes disappear from the nodes' disks, even if a backup or a dead node has them. The exceptions are a pod that
   overwrites them, the end of their time in the trash, trash whose space a pod or a reserved volume needs, a deletion
   that said that they will not be kept, a message that named them and that the user confirmed, a disk that fails, and
   an outdated copy that a move finds (`steps.volumes.give_up_leftovers`).
2. After exit code 0, each claim in the command's scope has the requested bytes. After a failure or a kill, it has its
   old bytes or the requested bytes, or it keeps pods waiting.
3. No other claim changes, and a new claim is empty. So nobody gets another claim's data.
4. Nothing is written below the mount point of a node's disk.
5. A claim's volume is what its class promises.
6. A database that a claim gets has every acknowledged row, and passes `pg_amcheck`. Only a copy of live files may be
   torn, and its restore says that it is one.

The steps check what depends on the command, such as its advice. A violation is recorded, and the model continues from
the observed state, so one run can find several faults.
"""

from __future__ import annotations

import re
import time
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field

from steersman_common.volumes.trash import TRASHED
from tests.e2e.datahistories import classes, database
from tests.e2e.datahistories.cluster import SmallDiskLab
from tests.e2e.datahistories.contents import GONE, NO_DATA, WAITING, shape_of
from tests.e2e.datahistories.copies import Copy, Observation
from tests.e2e.datahistories.disks import MARGIN_SHARE
from tests.e2e.datahistories.repository import Repository
from tests.e2e.raised import eventually
from tests.support.patience import PATIENCE_S

ERASURE_S = 3.0  # a node measures its disks every second, and then asks the control plane
PRESSURE_SHARE = 0.01  # of a disk: this close to its eviction threshold, a node may erase trash to spare its pods
NOT_KEPT = re.compile(r"its data (is|may be) erased")
LIVE = re.compile(r"\blive\b", re.IGNORECASE)
RESTORES = re.compile(r"steer (backup restore|node recover)")


@dataclass
class Report:
    """The results of all histories. `outcomes` shows whether the commands did more than refuse."""

    steps: int = 0
    outcomes: dict[str, Counter[str]] = field(default_factory=lambda: defaultdict(Counter))
    faults: list[str] = field(default_factory=list)


class Model:
    """Which bytes each claim may have, and which must stay on a disk."""

    def __init__(self, cluster: SmallDiskLab, repository: Repository, seed: int, report: Report) -> None:
        self._cluster, self._repository, self._seed, self._report = cluster, repository, seed, report
        self._step = ""
        self._output = ""
        self.steps = 0
        self.seen = cluster.observe()
        self.allowed: dict[str, set[str]] = defaultdict(lambda: {GONE})  # several after a kill: the node may continue
        self.previous: dict[str, str] = {}  # each claim's latest contents, which outlive the claim
        self.last_data: dict[str, str] = {}  # by claim and by directory: the last label that it had
        self.last_claim: dict[str, str] = {}  # by directory
        self.parents: dict[str, str] = {}  # by label: the contents that it replaced
        self.ledger = database.Ledger(self.parents)
        self._given_up: set[tuple[str, str, str]] = set()
        self._pressed: set[str] = set()  # the nodes on which pods have taken the space of the trash

    def begin(self, step: str) -> None:
        self.steps += 1
        self._report.steps += 1
        self._step = step
        self._output = ""
        print(f"[{self._seed}.{self.steps}] {step}", flush=True)

    def hear(self, output: str) -> None:
        """Take a command's output. If a deletion says that a claim's data will not be kept, the data may go."""
        self._output = output
        for line in filter(NOT_KEPT.search, output.splitlines()):
            words = re.findall(r"[\w-]+", line)
            self.give_up(volume for key, volume in self.seen.volumes.items() if key.partition("/")[2] in words)

    def require(self, condition: object, fault: str) -> None:
        if not condition:
            self._report.faults.append(f"seed {self._seed}, step {self.steps}, {self._step}: {fault}")
            print(f"FAULT: {self._report.faults[-1]}", flush=True)

    # --- what the model knows ---

    def contents(self, key: str) -> str:
        return self.seen.claims.get(key, GONE)

    def with_data(self) -> dict[str, str]:
        return {key: contents for key, contents in self.seen.claims.items() if contents not in NO_DATA}

    def descends(self, label: str, ancestor: str) -> bool:
        """Whether data is `ancestor`, or came from it through pods' writes."""
        while label != ancestor and label in self.parents:
            label = self.parents[label]
        return label == ancestor

    def origin(self, label: str) -> str:
        """The first write, on an empty volume, from which data descends."""
        while self.parents.get(label, GONE) not in NO_DATA:
            label = self.parents[label]
        return label

    def is_newest(self, copy: Copy) -> bool:
        """Whether no other volume and no backup has these bytes, or later ones."""
        place = (copy.node, copy.directory)
        others = {other.contents for other in self.seen.with_data if (other.node, other.directory) != place}
        is_superseded = any(self.descends(label, copy.contents) for label in others | self._repository.stored)
        return copy.contents not in NO_DATA and not is_superseded

    def give_up(self, copies: Iterable[Copy]) -> None:
        """Let these copies disappear, also some steps later, unless a claim gets them first."""
        self._given_up |= {(copy.node, copy.directory, copy.contents) for copy in copies}

    # --- the invariants ---

    def judge(
        self,
        status: int,
        wants: Mapping[str, str],
        may: Mapping[str, Collection[str]] | None = None,
        *,
        writer: str = "",
        free: Collection[str] | None = (),
    ) -> None:
        """Check the invariants after a step.

        Args:
            wants: what the user asked for.
            may: other acceptable results.
            writer: the claim on which a pod ran.
            free: the claims for which any result is acceptable; None for all claims.
        """
        for key, contents in wants.items():
            self.allowed[key] = self.allowed[key] | {contents, WAITING} if status else {contents}
        for key, alternatives in (may or {}).items():
            self.allowed[key] |= {*alternatives}
        self._wait_for_erasures()
        before, violations = self.seen, []

        def holds() -> bool:
            self.seen = self._cluster.look()
            violations[:] = [*self._lost_data(before, writer), *self._wrong_claims(free)]
            assert not (pending := self.seen.pending - before.pending), pending
            return not violations

        try:  # an observation is not atomic, and controllers may still be binding a claim
            eventually(holds, "the invariants hold", within=PATIENCE_S / 10, every=0.4)
        except AssertionError as error:
            self.require(False, f"after exit code {status}, {'; '.join(violations) or error}")
        for key in self.allowed.keys() | self.seen.claims.keys():
            is_settled = not status and key in (may or ()) and self.contents(key) != WAITING
            if is_settled or self.contents(key) not in self.allowed[key]:
                self.allowed[key] = {self.contents(key)}
        for key, volume in self.seen.volumes.items():
            earlier = before.volumes.get(key)
            if volume.contents in NO_DATA or (
                earlier and (earlier.place, earlier.contents) == (volume.place, volume.contents)
            ):
                continue
            if not earlier or earlier.place != volume.place or earlier.contents in NO_DATA or key != writer:
                self._judge_arrival(key, volume, status, is_written=key == writer)
        self._remember()

    def _judge_arrival(self, key: str, volume: Copy, status: int, *, is_written: bool) -> None:
        """Check a volume that a claim has just got, or whose data was replaced."""
        if promise := volume.broken_promise():
            self.require(False, f"{key} has the class {volume.storage_class}, but its volume {promise}")
        if is_written:
            return
        if not status and RESTORES.match(self._step) and self._repository.is_only_live(volume.contents):
            self.require(LIVE.search(self._output), f"nothing says that {key} gets a copy of live files")
        if (rows := self.ledger.rows(volume.contents)) is not None and volume.node in self.seen.reachable:
            problem = database.examine(volume.source, rows)
            print(
                f"      the database of {key}, with {len(rows)} rows in the ledger: {problem or 'intact'}", flush=True
            )
            self.require(not problem, f"the database of {key} is wrong: {problem}")

    def _wait_for_erasures(self) -> None:
        """If pods are about to be evicted, give the node time to erase its trash."""
        for node, disk in self._cluster.disks.items():
            has_trash = any((copy.node, copy.status) == (node, TRASHED) for copy in self.seen.copies)
            if has_trash and min(disk.headroom(PRESSURE_SHARE)) < 0 and node not in self._pressed:
                time.sleep(ERASURE_S)

    def _lost_data(self, before: Observation, writer: str) -> list[str]:
        in_reach = before.reachable | self.seen.reachable
        reachable = {copy.contents for copy in self.seen.with_data if copy.node in in_reach}
        gone = [
            copy
            for copy in before.with_data
            if copy.contents not in (reachable if copy.node in before.reachable else self.seen.stored)
        ]
        for key, volume in self.seen.volumes.items():
            has_grown = key in before.volumes and volume.size > before.volumes[key].size
            if volume.storage_class == classes.RESERVED and (key == writer or has_grown):
                self._note_pressure(volume.node, before, MARGIN_SHARE)
            elif key == writer:
                self._note_pressure(volume.node, before, PRESSURE_SHARE)
        gone = [copy for copy in gone if (copy.node, copy.directory, copy.contents) not in self._given_up]
        gone = [copy for copy in gone if copy.status != TRASHED or copy.node not in self._pressed]
        hidden = {copy.directory for copy in before.copies if copy.is_hidden}
        written = [copy for copy in self.seen.copies if copy.is_hidden and copy.directory not in hidden]
        return [f"{copy} was erased" for copy in gone] + [f"{copy} is below the mount point" for copy in written]

    def _note_pressure(self, node: str, before: Observation, margin_share: float) -> None:
        """Record whether a write would have left too little space if the trash had stayed."""
        present = {copy.directory for copy in self.seen.copies if copy.node == node and copy.size}
        erased = [c for c in before.copies if (c.node, c.status) == (node, TRASHED) and c.directory not in present]
        if disk := self._cluster.disks.get(node):
            spare_bytes, spare_inodes = disk.headroom(margin_share)
            freed_bytes = sum(copy.size + (128 << 10) for copy in erased)  # with directories and records
            freed_inodes = sum(shape_of(copy.contents).files + 24 for copy in erased)
            if spare_bytes < freed_bytes or spare_inodes < freed_inodes:
                self._pressed.add(node)

    def _wrong_claims(self, free: Collection[str] | None) -> list[str]:
        if free is None:
            return []
        return [
            f"{key} has {self.contents(key)} instead of {' or '.join(sorted(self.allowed[key]))}"
            for key in self.allowed.keys() | self.seen.claims.keys()
            if self.contents(key) not in self.allowed[key] and key not in free
        ]

    def _remember(self) -> None:
        self.previous |= self.seen.claims
        self.last_data |= self.with_data() | {copy.directory: copy.contents for copy in self.seen.with_data}
        self.last_claim |= {copy.directory: copy.claim for copy in self.seen.copies if copy.claim}
        self._given_up -= {(copy.node, copy.directory, copy.contents) for copy in self.seen.volumes.values()}
        disks = self._cluster.disks
        self._pressed = {
            node for node in self._pressed if node in disks and min(disks[node].headroom(PRESSURE_SHARE)) < 0
        }

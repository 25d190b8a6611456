"""The model of a history, and the invariants that are checked after every step.

1. No bytes disappear from a backup, or from the nodes' disks even if a backup has them. `promises` has the exceptions.
   On a disk, the user erases bytes by overwriting them in a pod, by confirming a message that named them, or by moving
   a volume onto its own outdated copy (`steps.volumes.give_up_leftovers`).
2. After exit code 0, each claim in the command's scope has the requested bytes. After a failure or a kill, it has its
   old bytes or the requested bytes, or it keeps pods waiting.
3. No other claim changes, and a new claim is empty. So nobody gets another claim's data.
4. Nothing is written below the mount point of a node's disk.
5. A claim's volume is what its class promises. A new volume of a class without reservations or replicas is a directory.
6. A database that a claim gets has every acknowledged row, and passes `pg_amcheck`. Only a copy of live files may be
   torn. Its restore says that it is one, fails, and holds the claim.
7. If a command gives a claim data, and exits with 0 and no warning, the claim's pod runs and finds that data. Starting a
   pod changes a volume's lineage, so `History.check_pods` waits until the action ends.

The steps check what depends on the command, such as its advice. A violation is recorded, and the model continues from
the observed state, so one run can find several faults.
"""

from __future__ import annotations

import re
import time
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from textwrap import indent

from steersman_common.volumes.trash import TRASHED
from tests.e2e.datahistories import classes, database
from tests.e2e.datahistories.cluster import SmallDiskLab
from tests.e2e.datahistories.contents import GONE, NO_DATA, REHEARSED, WAITING
from tests.e2e.datahistories.copies import Copy, Observation
from tests.e2e.datahistories.promises import BACKUP_PERIOD_S, Ancestry, Promises, Stored
from tests.e2e.datahistories.repository import Backup, Repository
from tests.e2e.raised import eventually
from tests.support.patience import PATIENCE_S

ERASURE_S = 3.0  # a node measures its disks every second, and then asks the control plane
RECENT_STEPS = 12  # the report of a fault lists these
LIVE = re.compile(r"\blive\b", re.IGNORECASE)
WARNING = re.compile(r"^warning", re.IGNORECASE | re.MULTILINE)
RESTORES = re.compile(r"steer (backup restore|node recover)")


@dataclass
class Report:
    """The results of all histories. `outcomes` shows whether the commands did more than refuse, and what was tried."""

    steps: int = 0
    outcomes: dict[str, Counter[str]] = field(default_factory=lambda: defaultdict(Counter))
    faults: list[str] = field(default_factory=list)
    action_steps: Counter[str] = field(default_factory=Counter)
    action_seconds: Counter[str] = field(default_factory=Counter)


def _stored(copy: Copy) -> Stored:
    return Stored(copy.node, copy.directory, copy.contents)


class Model:
    """Which bytes each claim may have, and which must stay on a disk."""

    def __init__(self, cluster: SmallDiskLab, repository: Repository, seed: int, report: Report) -> None:
        self._cluster, self._repository, self._seed, self._report = cluster, repository, seed, report
        self._step = ""
        self._output = ""
        self._recent: deque[str] = deque(maxlen=RECENT_STEPS)
        self._began_at = time.monotonic()
        self._seen_at = time.monotonic()
        self._faulty_step = 0
        self.steps = 0
        self.action = "setup"
        self.age_s = 0  # how far the cluster's time is ahead of the machine's
        self.seen = cluster.observe()
        self.allowed: dict[str, set[str]] = defaultdict(lambda: {GONE})  # several after a kill: the node may continue
        self.previous: dict[str, str] = {}  # each claim's latest contents, which outlive the claim
        self.last_data: dict[str, str] = {}  # by claim and by directory: the last label that it had
        self.last_claim: dict[str, str] = {}  # by directory
        self.must_run: dict[str, str] = {}  # by claim: the command after which its pod must run
        self.old_images: set[str] = set()  # the directories to which the test has given an image of 0.9.0
        self._present: set[tuple[tuple[str, str], str]] = set()  # the place and contents of each copy before this step
        self.ancestry = Ancestry()
        self.promises = Promises(self.ancestry)
        self.ledger = database.Ledger(self.ancestry.parents)

    def begin(self, step: str) -> None:
        self.steps += 1
        self._report.steps += 1
        self._report.action_steps[self.action] += 1
        self._step = step
        self._output = ""
        self._recent.append(f"{self.steps}. {step}")
        print(f"[{self._seed}.{self.steps} at {time.monotonic() - self._began_at:.1f} s] {step}", flush=True)

    def hear(self, output: str, outcome: str) -> None:
        self._output = output
        self._recent[-1] += f" ({outcome})"

    def require(self, condition: object, fault: str) -> None:
        """Record a fault. The first of each step also has the situation."""
        if condition:
            return
        report = f"seed {self._seed}, step {self.steps} in {self.action}, {self._step}: {fault}"
        if self._faulty_step != self.steps:
            report += "\n" + indent(self._situation(), "    ")
        self._faulty_step = self.steps
        self._report.faults.append(report)
        print(f"FAULT: {report}", flush=True)

    def _situation(self) -> str:
        describe, repository = self.ancestry.describe, self._repository
        sections = {
            "last steps": self._recent,
            "output": self._output[-2000:].splitlines(),
            "disks": [
                f"{node}: {disk.used_share():.0%} used, {'' if node in self.seen.reachable else 'not '}reachable"
                for node, disk in self._cluster.disks.items()
            ],
            "volumes, each with the writes that it descends from": [
                f"{copy.claim or 'no claim'}, {copy.status} {copy.name} on {copy.node}: {describe(copy.contents)}"
                for copy in self.seen.copies
            ],
            "intact copies in backups": [
                f"{copy.backup}{' of a rehearsal' * (copy.backup in repository.rehearsed)}: "
                f"{describe(copy.label)}{' (live)' * copy.is_live}"
                for copy in repository.intact
            ],
        }
        return "\n".join("\n  ".join([f"{title}:", *lines]) for title, lines in sections.items() if lines)

    # --- what the model knows ---

    def contents(self, key: str) -> str:
        return self.seen.claims.get(key, GONE)

    def with_data(self) -> dict[str, str]:
        return {key: contents for key, contents in self.seen.claims.items() if contents not in NO_DATA}

    def has_live_copies(self, wants: Mapping[str, str]) -> bool:
        """Whether a restore has given all claims their data, and fails only because some of it is from live copies."""
        is_restored = all(self.contents(key) == contents for key, contents in wants.items())
        return is_restored and not self.seen.unaccepted.isdisjoint(wants)

    def descends(self, label: str, ancestor: str) -> bool:
        """Whether data is `ancestor`, or came from it through pods' writes."""
        return self.ancestry.descends(label, ancestor)

    def origin(self, label: str) -> str:
        """The first write, on an empty volume, from which data descends."""
        return self.ancestry.line(label)[-1]

    def is_newest(self, copy: Copy) -> bool:
        """Whether no other volume and no backup has these bytes, or later ones."""
        place = (copy.node, copy.directory)
        others = {other.contents for other in self.seen.with_data if (other.node, other.directory) != place}
        is_superseded = any(self.descends(label, copy.contents) for label in others | self._repository.stored)
        return copy.contents not in NO_DATA and not is_superseded

    def give_up(self, copies: Iterable[Copy], after_s: float = 0) -> None:
        """Let these copies disappear, also some steps later, unless a claim gets them first."""
        self.promises.end(map(_stored, copies), time.monotonic() + after_s)

    # --- the invariants ---

    def read_backups(
        self, period_s: float = BACKUP_PERIOD_S, rehearsal: Mapping[str, Copy] | None = None
    ) -> list[Backup]:
        """Check that the repository has lost nothing, and return its new backups.

        Args:
            period_s: for how long the user has asked to keep a copy without a descendant.
            rehearsal: the volume of each claim in the rehearsal that has made the new backups.
        """
        new = self._repository.read(rehearsal or self.seen.volumes, is_rehearsal=rehearsal is not None)
        for copy in self.promises.lost_from_backups(self._repository.intact, time.monotonic() + self.age_s, period_s):
            kind = "live" if copy.is_live else "consistent"
            self.require(False, f"the {kind} copy of {copy.label} in {copy.backup} is gone, and no copy replaces it")
        return new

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
        before, violations = self.seen, []

        def holds() -> bool:
            self.seen = self._cluster.look()
            violations[:] = [*self._lost_data(before), *self._wrong_claims(free)]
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
        self._note_success(before, status, wants)
        self._remember()

    def _note_success(self, before: Observation, status: int, wants: Mapping[str, str]) -> None:
        """Note the claims whose pods must run. A later step that fails or warns may stop those of its own claims."""
        is_success = not status and self._step.startswith("steer ") and not WARNING.search(self._output)
        for key in self.seen.claims.keys() | before.claims.keys():
            volume, earlier = self.seen.volumes.get(key), before.volumes.get(key)
            has_changed = (volume and volume.place, self.contents(key)) != (
                earlier and earlier.place,
                before.claims.get(key),
            )
            if not has_changed and key not in wants:
                continue
            self.must_run.pop(key, None)
            if is_success and self.contents(key) not in NO_DATA:
                self.must_run[key] = self._step

    def _judge_arrival(self, key: str, volume: Copy, status: int, *, is_written: bool) -> None:
        """Check a volume that a claim has just got, or whose data was replaced."""
        if promise := volume.broken_promise():
            self.require(False, f"{key} has the class {volume.storage_class}, but its volume {promise}")
        is_new = volume.directory not in self.last_data and volume.directory not in self.old_images
        if is_new and volume.has_ext4 and volume.storage_class in classes.OF_DIRECTORIES:
            self.require(False, f"{key} has the class {volume.storage_class}, but its new volume is a disk image")
        if is_written:
            return
        if volume.contents.startswith(REHEARSED) and volume.contents not in self.last_data.values():
            is_chosen = any(backup in self._step for backup in self._repository.rehearsed)
            self.require(is_chosen, f"{key} has got the rows of a rehearsal, although the user did not name its backup")
        is_restored = RESTORES.match(self._step) and (volume.place, volume.contents) not in self._present
        if is_restored and self._repository.is_only_live(volume.contents):
            self.require(key in self.seen.unaccepted | self.seen.held, f"{key} has got a live copy, and is not held")
            self.require(status, f"the exit code is 0, although {key} has got a live copy")
            self.require(status < 0 or LIVE.search(self._output), f"nothing says that {key} gets a copy of live files")
        if (rows := self.ledger.rows(volume.contents)) is not None and volume.node in self.seen.reachable:
            problem = database.examine(volume.source, rows)
            print(
                f"      the database of {key}, with {len(rows)} rows in the ledger: {problem or 'intact'}", flush=True
            )
            self.require(not problem, f"the database of {key} is wrong: {problem}")

    def _lost_data(self, before: Observation) -> list[str]:
        in_reach = before.reachable | self.seen.reachable
        reachable = {copy.contents for copy in self.seen.with_data if copy.node in in_reach}
        gone = [
            copy
            for copy in before.with_data
            if copy.contents not in (reachable if copy.node in before.reachable else self.seen.stored)
        ]
        # A node may still carry out what it decided while its disk was full.
        full = [node for node, disk in self._cluster.disks.items() if disk.was_full(self._seen_at - ERASURE_S)]
        deleted = {volume.place for key, volume in before.volumes.items() if key not in self.seen.claims}
        gone = [
            copy
            for copy in gone
            if not self.promises.may_leave_disk(
                _stored(copy),
                time.monotonic(),
                is_trash=copy.status == TRASHED or (copy.place in deleted and not copy.is_retained),
                full_disks=full,
            )
        ]
        hidden = {copy.directory for copy in before.copies if copy.is_hidden}
        written = [copy for copy in self.seen.copies if copy.is_hidden and copy.directory not in hidden]
        return [f"{copy} was erased" for copy in gone] + [f"{copy} is below the mount point" for copy in written]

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
        self._present = {(copy.place, copy.contents) for copy in self.seen.with_data}
        self.promises.renew(map(_stored, self.seen.volumes.values()))
        self._seen_at = time.monotonic()

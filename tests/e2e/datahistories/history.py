"""A generated user, and how the next action is chosen.

Faults need several steps on the same data, in a world that is not in order. So actions prefer the claim of the last
step, and an action becomes more likely while the situation calls for it. Each history also stresses a few themes and
leaves out others. An action first runs the steps that it needs, or does nothing.
"""

from __future__ import annotations

import json
import re
import shlex
import signal
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from textwrap import indent
from typing import NamedTuple

from steersman.document import Document, annotations_of
from steersman_common.volumes.data import HELD
from tests.e2e.advice import suggested_commands
from tests.e2e.datahistories import classes
from tests.e2e.datahistories.cluster import CLAIMS, SmallDiskLab
from tests.e2e.datahistories.contents import NO_DATA, WAITING
from tests.e2e.datahistories.copies import ORPHANED, STORAGE_HOST, Copy
from tests.e2e.datahistories.model import Model, Report
from tests.e2e.datahistories.repository import Backup, Repository
from tests.e2e.datahistories.world import World
from tests.interruptions import Result, run
from tests.support.patience import PATIENCE_S

LARGE_DISKS = "large-disks"  # a theme without actions: the disks have room for replicated volumes
KILL_CHANCE = 0.15
URGENCY = 6  # how much more likely an action is while the situation calls for it
ROOMY_BYTES = 112 << 20  # with this much spare space, no command may fail for lack of it
UNCONFIRMED = "it reports success for data that no node has confirmed"
READS_ONLY = re.compile(r"get |describe |\w+ list|cluster snapshot verify")

Step = Callable[["History"], None]
Situation = Callable[["History"], object]


class Action(NamedTuple):
    step: Step
    weight: float
    theme: str
    urgent_if: Situation


ACTIONS: list[Action] = []


def action(weight: float = 1, theme: str = "", urgent_if: Situation = lambda _: False) -> Callable[[Step], Step]:
    """Register an action. Every history has the actions without a theme."""

    def register(step: Step) -> Step:
        ACTIONS.append(Action(step, weight, theme, urgent_if))
        return step

    return register


@dataclass
class Applications:
    """What the cluster's objects say about the applications."""

    projects: dict[str, str] = field(default_factory=dict)  # the claim of each Compose project
    revisions: list[str] = field(default_factory=list)  # the claim of each revision of the chart


class Snapshot(NamedTuple):
    file: Path
    applications: Applications
    volumes: dict[str, Copy]


class History:
    """One namespace with an application, a chart and two Compose projects."""

    def __init__(
        self,
        cluster: SmallDiskLab,
        directory: Path,
        repository: Path,
        seed: int,
        themes: Mapping[str, float],
        report: Report,
    ) -> None:
        """`themes` has a factor for the weights of each theme's actions."""
        self.cluster, self.client, self.directory, self._report = cluster, cluster.client, directory, report
        self.random = Random(seed)
        self.namespace, self.copy = "test-shop", "test-copy"
        self.focus = f"{self.namespace}/{self.random.choice(['db', 'files'])}"
        self.world = World(cluster, self.random, directory.parent / "workstation")
        self.repository = Repository(directory, repository)
        self.model = Model(cluster, self.repository, seed, report)
        self.applications = Applications()
        self.snapshots: list[Snapshot] = []
        self.advice: list[str] = []  # the commands that the last command suggested
        self.interrupted: set[str] = set()  # the commands whose last run was killed
        self.recovered: set[str] = set()  # the claims that got a trashed or orphaned volume since their last backup
        self.explained: set[str] = set()  # the stranded claims about which the user has asked
        self.outdated: dict[str, str] = {}  # the claims that a snapshot has given an older copy, with their newer data
        self.themes = themes
        self.block_labels: set[str] = set()  # the data of block volumes
        self.has_schedule = False
        self.kinds = ["local", "directory"]  # of the claims that the user creates
        cluster.lab.apply(*classes.storage_classes())
        if themes.get("classes"):
            self.kinds += ["block", classes.RESERVED, classes.SAFE, classes.HAND_MADE]
        if themes.get("failover") or themes.get(LARGE_DISKS):
            self.kinds += [classes.REPLICATED] * 2
        if cluster.lab.topology.storage:
            self.kinds += [classes.SHARED] * 2

    def act(self) -> None:
        """Run one action."""
        themes = self.themes
        self.explained.intersection_update(self.stranded())
        weights = [
            each.weight * (themes.get(each.theme, 0) if each.theme else 1) * (URGENCY if each.urgent_if(self) else 1)
            for each in ACTIONS
        ]
        step, started = self.random.choices(ACTIONS, weights)[0].step, time.monotonic()
        self.model.action = step.__name__
        step(self)
        self.accept_live_copies()
        self.check_pods()
        self.model.read_backups()
        self._report.action_seconds[step.__name__] += time.monotonic() - started

    def accept_live_copies(self) -> None:
        """No pod starts on a restored live copy before the user has released its claim."""
        for key in sorted(self.model.seen.unaccepted):
            if self.is_reachable(key):
                has_started = self.cluster.start(key, may_wait=True)
                self.model.require(not has_started, f"a pod starts on {key}, although it is held")
                self.cluster.stop(key)
            namespace, name = key.split("/")
            self.steer(f"annotate pvc {name} -n {namespace} {HELD}-")

    def check_pods(self) -> None:
        """Run a pod on each claim that a command has given data without a warning, unless its node has failed since."""
        promised, self.model.must_run = self.model.must_run, {}
        for key, command in promised.items():
            if self.is_reachable(key):
                self.require_pod(key, f"`{command}` has succeeded without a warning")

    def require_pod(self, key: str, reason: str) -> None:
        """Require that a pod starts on a claim, and finds the claim's data. It writes nothing."""
        model, label = self.model, self.model.contents(key)
        model.must_run.pop(key, None)
        print(f"      a pod must find {label} in {key}", flush=True)
        if self.cluster.start(key):
            found = self.cluster.read_contents(key)
            model.require(found == label, f"{reason}, but the pod of {key} finds {found} instead of {label}")
        else:
            answer = self.cluster.lab.run("why", "pod/{1}".format(*key.split("/")), "-n", key.partition("/")[0])
            model.require(False, f"{reason}, but the pod of {key} does not start: {answer.stdout}")
        self.cluster.stop(key)

    # --- choices ---

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def choose(self, keys: Iterable[str]) -> str:
        """One of these claims, preferably that of the last step; "" if there is none."""
        if not (keys := sorted(keys)):
            return ""
        if self.focus not in keys or self.chance(0.2):
            self.focus = self.random.choice(keys)
        return self.focus

    def choose_node(self, nodes: Iterable[str]) -> str:
        """One of these nodes, preferably one with data of the last step's claim; "" if there is none."""
        nodes = sorted(nodes)
        near = [copy.node for copy in self.model.seen.with_data if self.claim_of(copy) == self.focus]
        near = [node for node in near if node in nodes]
        return self.random.choice(near if near and self.chance(0.8) else nodes or [""])

    def unclaimed(self, *statuses: str) -> list[Copy]:
        """The volumes with these statuses that have or had data."""
        copies = [copy for copy in self.model.seen.copies if copy.status in statuses and copy.node]
        copies = [copy for copy in copies if copy.directory in self.model.last_data and not copy.is_moving]
        by_hand = {copy.place for copy in self.model.seen.copies if copy.is_hand_made}
        # `steer volume` handles neither hand-made volumes nor orphans on shared storage.
        return [
            copy
            for copy in copies
            if copy.place not in by_hand and (copy.node, copy.status) != (STORAGE_HOST, ORPHANED)
        ]

    def choose_copy(self, *statuses: str) -> Copy | None:
        copies = self.unclaimed(*statuses)
        key = self.choose(map(self.claim_of, copies))
        copies = sorted((copy for copy in copies if self.claim_of(copy) == key), key=lambda copy: copy.contents)
        return self.random.choice(copies) if copies else None

    def least_tried(self, title: str, choices: Sequence[str], number: int = 1) -> list[str]:
        """Choose what the run's histories have tried least, so that a short run misses none. The report has the counts."""
        tried = self._report.outcomes[title]
        chosen = sorted(self.random.sample(choices, len(choices)), key=lambda choice: tried[choice])[:number]
        tried.update(chosen)
        return chosen

    def has_tried(self, title: str) -> bool:
        return title in self._report.outcomes

    def kill_point(self, writes: int) -> int:
        return self.random.randint(1, writes) if writes and self.chance(KILL_CHANCE) else 0

    # --- the situation ---

    def claim(self, key: str) -> Document:
        return self.client.get(CLAIMS, *reversed(key.split("/")))

    def claim_of(self, copy: Copy) -> str:
        return copy.claim or self.model.last_claim.get(copy.directory, "")

    def is_reachable(self, key: str) -> bool:
        """Whether a claim's node runs and has its disk. A claim without a volume needs all nodes."""
        volume = self.model.seen.volumes.get(key)
        return all(map(self.cluster.is_reachable, [volume.node] if volume else self.cluster.disks))

    def stranded(self) -> list[str]:
        """The claims whose data is missing or out of reach."""
        seen = self.model.seen
        return [
            key
            for key, contents in seen.claims.items()
            if contents == WAITING or (contents not in NO_DATA and not self.is_reachable(key))
        ]

    def is_outdated(self, key: str) -> bool:
        """Whether a claim keeps its pods waiting because another node has a copy of its data."""
        volume = self.model.seen.volumes.get(key)
        if not volume or HELD not in annotations_of(self.claim(key)):
            return False
        others = [copy for copy in self.model.seen.with_data if copy.place != volume.place]
        return any(self.model.origin(copy.contents) == self.model.origin(volume.contents) for copy in others)

    def is_up(self) -> bool:
        """Whether all nodes run and have their disks, and the repository is in order."""
        nodes = {*self.cluster.disks, *self.model.seen.ready}
        is_usable = self.repository.is_readable and not self.repository.is_damaged
        return is_usable and all(map(self.cluster.is_reachable, nodes))

    def count_copies(self, backup: Backup) -> None:
        """The report shows whether backups have built on each other."""
        for archive in backup.archives.values():
            self._report.outcomes["copies, by their number of layers"][str(archive.layers)] += 1

    def is_calm(self) -> bool:
        """Whether nothing outside the cluster gives a command a reason to fail."""
        disks = self.cluster.disks.values()
        return self.is_up() and all(not disk.is_crowded and disk.spare()[0] > ROOMY_BYTES for disk in disks)

    # --- commands ---

    def file(self, name: str, document: Document) -> Path:
        (self.directory / name).write_text(json.dumps(document))
        return self.directory / name

    def execute(
        self, command: str, kill: int | str = 0, *, is_stuck: bool = False, rehearsal: Mapping[str, str] | None = None
    ) -> Result:
        """Run `steer`, and kill it before the write with this number or name. The caller must then call `judge`.

        The user gives up early on a command that may be waiting for a lost node, which `is_stuck` announces.
        `rehearsal` is the environment for another cluster.
        """
        self.model.begin(f"{'in the rehearsal: ' * bool(rehearsal)}steer {command}")
        words, clock = shlex.split(command), self.world.workstation_environment()
        is_stuck = is_stuck or bool(self.stranded()) or not all(map(self.cluster.is_reachable, self.cluster.disks))
        result = run(
            words,
            self.cluster.lab.environment
            | self.repository.environment
            | clock
            | {"COLUMNS": "2000", **(rehearsal or {})},
            target=f"kill #{kill}" if isinstance(kill, int) else f"kill at {kill}",
            prefix=["env", *(f"{name}={value}" for name, value in clock.items())] if clock else (),
            limit_s=int(PATIENCE_S / 4 if is_stuck else 2 * PATIENCE_S),
        )
        outcome = "killed" if result.status < 0 else "failed" if result.status else "succeeded"
        outcome = "abandoned" if result.status == -signal.SIGALRM else outcome
        self._report.outcomes[" ".join([word for word in words if word.isalpha()][:2])][outcome] += 1
        place = f": {result.points[-1].id}" if outcome == "killed" and result.points else ""
        print(indent(f"{result.output[-2000:]}({outcome}{place})", "      "), flush=True)
        self.model.hear(result.output, f"{outcome}{place}")
        self.model.require("Traceback" not in result.output, "the command crashed")
        suggested = [] if rehearsal else suggested_commands(result.output)
        self.advice = [each for each in suggested if not READS_ONLY.match(each)]
        return result

    def steer(
        self,
        command: str,
        wants: Mapping[str, str] | None = None,
        may: Mapping[str, Collection[str]] | None = None,
        *,
        writes: int = 0,
    ) -> Result:
        """Run and judge a command. It may be killed before one of its first `writes` writes, and then be repeated."""
        filled = [key for key, data in (wants or {}).items() if data not in (*NO_DATA, self.model.contents(key))]
        result = self.execute(command, self.kill_point(writes))
        self.model.judge(result.status, wants or {}, may)
        if not result.status and not all(map(self.is_reachable, filled)):
            self.model.require("warning" in result.output.lower(), UNCONFIRMED)
        self.interrupted.discard(command)
        if result.status == -signal.SIGKILL:
            self.interrupted.add(command)
        is_repeated = result.status == -signal.SIGKILL and self.chance(0.5)
        return self.steer(command, wants, may) if is_repeated else result

"""The steps of a history: a user's commands, each with the result that the user expects.

Hypothesis chooses the actions. An action chooses its objects from the cluster's state with the history's own random
generator, because Hypothesis requires that its draws do not depend on timing. For the same reason there are no
preconditions: an action first runs the steps that it needs, or does nothing and is not counted.
"""

from __future__ import annotations

import json
import os
import re
import shlex
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path
from random import Random

from hypothesis import assume
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule

from steersman import quantity
from steersman.document import Document
from steersman_cli.backup import catalog
from steersman_cli.backup.restic import Restic
from steersman_cli.compose.convert import PROJECT
from steersman_common import localvolumes as local
from tests.e2e.datahistories.cluster import (
    CLAIMS,
    EMPTY,
    GONE,
    NO_DATA,
    VOLUMES,
    WAITING,
    Copy,
    SmallDiskLab,
    mounted_claim,
)
from tests.e2e.datahistories.model import Model, Report
from tests.e2e.raised import BUSYBOX
from tests.interruptions import Result
from tests.support.restic import create_repository

CLASSES = {"db": "local", "files": "local-path"}  # the application's claims: a disk image and a directory
CHART = Path(__file__).with_name("chart")
KILL_CHANCE = 0.3
ACTIONS: list[str] = []


def action(method: Callable[[History], None]) -> Callable[[History], None]:
    """Register an action. If each were a rule, Hypothesis would disable many of them in each of our few histories."""
    if re.search(os.environ.get("STEERSMAN_DATA_ACTIONS", ""), method.__name__):
        ACTIONS.append(method.__name__)
    return method


class History(RuleBasedStateMachine):
    """One namespace with an application, a chart and two Compose projects."""

    def __init__(self, cluster: SmallDiskLab, directory: Path, seed: int, report: Report) -> None:
        super().__init__()
        self.cluster, self.client, self.directory, self.report = cluster, cluster.client, directory, report
        self.random = Random(seed)
        self.namespace, self.copy = f"test-{seed}", f"test-copy-{seed}"
        self.focus = f"{self.namespace}/db"  # faults need several steps on the same claim
        self.backups: dict[str, dict[str, str]] = {}  # by ID, oldest first: the contents of each saved claim
        self.projects: dict[str, str] = {}  # the claim of each Compose project
        self.revisions: list[str] = []  # the claim of each revision of the chart

    @initialize(draw=st.integers(0, 2**32))
    def install(self, draw: int) -> None:
        assume(draw)  # Hypothesis' first example only repeats one action
        repository, password = self.directory / "repository", self.directory / "password"
        password.write_text("secret")
        create_repository(repository, "secret")
        self.restic = Restic(str(repository), password, ["--no-cache"])
        environment = self.cluster.lab.environment | {
            "RESTIC_REPOSITORY": str(repository),
            "RESTIC_PASSWORD_FILE": str(password),
            "RESTIC_CACHE_DIR": str(self.directory / "cache"),
        }
        self.model = Model(self.cluster, environment, self.report)
        self.reinstall()

    # --- helpers ---

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def choose(self, keys: Iterable[str]) -> str:
        """One of these claims, preferably that of the last step; "" if there is none."""
        if not (keys := sorted(keys)):
            return ""
        if self.focus not in keys or self.chance(0.3):
            self.focus = self.random.choice(keys)
        return self.focus

    def unclaimed(self, *statuses: str) -> Copy | None:
        copies = [c for c in self.model.seen.copies if c.volume.status in statuses and c.contents not in NO_DATA]
        key = self.choose(copy.volume.claim for copy in copies)
        return max((c for c in copies if c.volume.claim == key), key=lambda copy: copy.contents, default=None)

    def claim(self, key: str) -> Document:
        return self.client.get(CLAIMS, *reversed(key.split("/")))

    def file(self, name: str, document: Document) -> Path:
        (self.directory / name).write_text(json.dumps(document))
        return self.directory / name

    def kill_point(self, writes: int) -> int:
        return self.random.randint(1, writes) if writes and self.chance(KILL_CHANCE) else 0

    def steer(
        self,
        command: str,
        wants: Mapping[str, str] | None = None,
        may: Mapping[str, Collection[str]] | None = None,
        *,
        writes: int = 0,
    ) -> Result:
        """Run and judge a command. It may be killed before one of its first `writes` writes, and then be repeated."""
        self.report.steps += 1
        result = self.model.execute(shlex.split(command), self.kill_point(writes))
        self.model.judge(result.status, wants or {}, may)
        return self.steer(command, wants, may) if result.status < 0 and self.chance(0.5) else result

    def fill(self, key: str) -> None:
        """Write new bytes to a claim, if a pod can use it."""
        expected = self.model.contents(key)
        volumes = [copy.volume for copy in self.model.seen.copies if copy.volume.claim == key]
        if expected in (GONE, WAITING) or any(local.MOVING_TO in str(v.document) for v in volumes if not v.trashed):
            return
        if key in self.cluster.held():
            return
        self.report.steps += 1
        label = f"rows-{self.report.steps:05}"
        self.model.log(f"write {label} to {key}")
        found = self.cluster.write(key, label, long_path=self.chance(0.1))
        self.model.require(found in self.model.allowed[key], f"the pod found {found} instead of {expected}")
        if self.chance(0.8):
            self.cluster.stop(key)
        self.give_up(found)
        self.model.judge(0, {key: label})

    def give_up(self, contents: str) -> None:
        """The user destroys one copy of these bytes."""
        if [copy.contents for copy in self.model.seen.copies].count(contents) == 1:
            self.model.expendable.add(contents)

    # --- claims ---

    @action
    def write(self) -> None:
        self.fill(self.choose(self.model.seen.claims))

    @action
    def reinstall(self) -> None:
        self.cluster.lab.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}})
        for name, storage_class in CLASSES.items():
            if self.model.contents(key := f"{self.namespace}/{name}") == GONE:
                spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Mi"}}}
                claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}}
                manifest = self.file("claim.json", claim | {"spec": spec | {"storageClassName": storage_class}})
                is_first = key not in self.model.previous
                self.steer(f"apply -n {self.namespace} -f {manifest}", {key: EMPTY})
                if is_first or self.chance(0.5):
                    self.fill(key)

    @action
    def resize(self) -> None:
        if key := self.choose(self.model.with_data()):
            size = quantity.units(self.claim(key)["spec"]["resources"]["requests"]["storage"]) + (2 << 20)
            patch = json.dumps({"spec": {"resources": {"requests": {"storage": str(size)}}}})
            self.steer(f"patch {_named(key)} -p '{patch}'", writes=2)

    @action
    def delete(self) -> None:
        if key := self.choose(self.model.seen.claims):
            self.cluster.stop(key)
            self.steer(f"delete {_named(key)}", {key: GONE}, writes=2)

    @action
    def replace(self) -> None:
        """The exported claim names its volume, so the user expects the same data."""
        if key := self.choose(self.model.with_data()):
            self.cluster.stop(key)
            command = f"replace --force -f {self.file('exported.json', self.claim(key))}"
            contents = self.model.contents(key)
            if self.steer(command, {key: contents}, {key: [GONE]}, writes=5).status >= 0:
                self.model.require(self.model.contents(key) == contents, "the claim did not come back with its data")

    @action
    def undo(self) -> None:
        """Undo a claim's deletion, or whatever else last changed it. That change may include other claims."""
        if self.chance(0.5):
            self.delete()
        previous, key = dict(self.model.previous), self.choose(self.model.previous)
        self.cluster.stop(*self.model.seen.claims)
        wants = {key: previous[key]} if self.model.contents(key) == GONE and previous[key] not in NO_DATA else {}
        may = {other: {GONE, WAITING, contents} for other, contents in previous.items() if other not in wants}
        trashed = {copy.contents for copy in self.model.seen.copies if copy.volume.trashed and copy.volume.claim == key}
        result = self.steer(f"undo {_named(key)} --yes", wants, may, writes=3)
        if result.status > 0 and wants.get(key) in trashed:
            self.model.require(self.model.contents(key) != WAITING, "the claim waits for data that is in the trash")

    # --- volumes ---

    def bring_back(self, verb: str, copy: Copy, flags: str = "") -> None:
        name = copy.volume.claim.partition("/")[2]
        if not name or (self.model.contents(f"{self.namespace}/{name}") != GONE and self.chance(0.7)):
            name = f"spare-{self.report.steps}"
        key = f"{self.namespace}/{name}"
        command = f"volume {verb} {copy.volume.name} --claim {name} -n {self.namespace} {flags}"
        is_free = self.model.contents(key) == GONE
        result = self.steer(command, {key: copy.contents}, writes=3)
        self.model.require(result.status <= 0 or not is_free, f"{copy.contents} is listed, but cannot be recovered")

    @action
    def restore_from_trash(self) -> None:
        if not self.unclaimed("Trashed"):
            self.delete()
        if copy := self.unclaimed("Trashed"):
            self.bring_back("restore", copy)

    @action
    def erase(self) -> None:
        if copy := self.unclaimed("Trashed", "Orphaned", "Released"):
            self.give_up(copy.contents)
            self.steer(f"volume delete {copy.volume.name} --node {copy.volume.node} --yes", writes=3)

    @action
    def release(self) -> None:
        """Delete a claim whose volume is retained. Deleting the PersistentVolume too leaves an orphan."""
        if key := self.choose(self.model.with_data()):
            volume = self.claim(key)["spec"]["volumeName"]
            self.client.patch(VOLUMES, volume, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
            self.cluster.stop(key)
            self.steer(f"delete {_named(key)}", {key: GONE})
            if self.chance(0.5):
                self.steer(f"delete pv {volume}")

    @action
    def adopt(self) -> None:
        if not self.unclaimed("Orphaned", "Released"):
            self.release()
        if copy := self.unclaimed("Orphaned", "Released", "Available"):
            self.bring_back("adopt", copy, f"--node {copy.volume.node} --size 8Mi")

    @action
    def move(self) -> None:
        if key := self.choose(self.model.with_data()):
            if is_stopped := self.chance(0.9):
                self.cluster.stop(key)
            result = self.steer(f"volume move {key}", {key: self.model.contents(key)}, writes=22)
            is_blocked = not is_stopped or "Delete that copy first" in result.output
            self.model.require(result.status <= 0 or is_blocked, "an unused volume cannot be moved")

    @action
    def remove_node(self) -> None:
        """Replace a node: follow the advice of the refusal, or give up the node's volumes."""
        if not self.chance(0.25):  # a new node costs as much as ten other steps
            return
        lab, model = self.cluster.lab, self.model
        node = self.random.choice(lab.nodes)
        self.cluster.stop(*model.seen.claims)
        words = ["lab", "remove-host", node, f"--name={lab.topology.name}", *["--delete-volumes"] * self.chance(0.4)]
        self.report.steps += 1
        if (result := model.execute(words)).status:
            for advice in re.findall(r"`steer ((?:drain|volume move) [^`]+)`", result.output):
                self.steer(advice, may={key: model.allowed[key] for key in model.seen.claims})
            result = model.execute(words)
        self.cluster.find_nodes()
        lost = [copy for copy in model.seen.copies if copy.volume.node == node and not result.status]
        lost = [copy for copy in lost if "--delete-volumes" in words or copy.volume.name in result.output]
        model.expendable |= {copy.contents for copy in lost}
        may = {copy.volume.claim: [WAITING] for copy in lost}
        model.judge(result.status, {}, may)
        if result.status:
            lab.steer("uncordon", node)
        else:
            lab.command("add-host")
            self.cluster.find_nodes()
            model.judge(0, {}, may)

    @action
    def nearly_full_disk(self) -> None:
        """New data may displace the trash, as the manual says. A backup's temporary copy may not."""
        step = self.random.choice([self.back_up, self.back_up, self.move, self.write])
        if step != self.back_up:
            self.model.expendable |= {copy.contents for copy in self.model.seen.copies if copy.volume.trashed}
        self.model.log("the disks are nearly full during the next step")
        with self.cluster.nearly_full():
            step()

    # --- backups ---

    def read_catalog(self) -> list[catalog.Summary]:
        """Bring `backups` up to date, and return the new backups."""
        listed = catalog.list_backups(self.restic)
        new = [summary for summary in listed if summary.id not in self.backups]
        data = self.model.seen.claims
        for summary in new:
            self.backups[summary.id] = {
                saved.claim: data[saved.claim]
                for saved in catalog.open_backup(self.restic, summary.id).manifest.volumes
                if saved.claim in data and self.claim(saved.claim)["spec"].get("volumeName") == saved.name
            }
        self.backups = {summary.id: self.backups[summary.id] for summary in listed}
        return new

    @action
    def back_up(self) -> None:
        result = self.steer("backup create", writes=25)
        complete = [summary.id for summary in self.read_catalog() if summary.status == catalog.COMPLETE]
        self.model.require(complete or result.status, "no complete backup is listed")
        is_healthy = WAITING not in (*self.model.seen.claims.values(), *(c.contents for c in self.model.seen.copies))
        is_healthy &= not self.cluster.held()
        self.model.require(result.status <= 0 or not is_healthy, "the backup failed, although no data is missing")
        for backup in complete:
            lacking = self.model.with_data().keys() - self.backups[backup].keys()
            self.model.require(not lacking, f"the backup is Complete without {sorted(lacking)}")

    @action
    def prune(self) -> None:
        """The nightly job."""
        self.back_up()
        needed = {key for key, contents in self.model.seen.claims.items() if contents != EMPTY}
        needed &= {key for saved in self.backups.values() for key in saved if saved[key] != EMPTY}
        self.steer("backup prune --keep 1", writes=10)
        self.read_catalog()
        lacking = needed.difference(*self.backups.values())
        self.model.require(not lacking, f"the last backup of {sorted(lacking)} was deleted")

    def choose_backup(self) -> tuple[str, dict[str, str]]:
        """A backup and its claims in the main namespace. Users restore after something has happened."""
        while not self.backups:
            self.back_up()
        if self.chance(0.4):
            for name in CLASSES:
                self.fill(f"{self.namespace}/{name}")
        for step in self.random.choice([[], [self.write], [self.delete], [self.delete, self.reinstall]]):
            step()
        backup = self.random.choice([*self.backups][-2:])
        return backup, {key: data for key, data in self.backups[backup].items() if key.startswith(self.namespace)}

    def restore(self, command: str, wants: dict[str, str], may: Mapping[str, Collection[str]]) -> None:
        overwrite = self.chance(0.5)
        if is_stopped := self.chance(0.7):
            self.cluster.stop(*wants)
        before, is_free = self.model.with_data(), all(self.model.contents(key) == GONE for key in wants)
        words = ["backup", "restore", *command.split(), *["--overwrite"] * overwrite]
        orphans = self.model.seen.orphaned
        self.report.steps += 1
        last_swap = f"send volume_end #{2 * len(wants)}" if overwrite and len(wants) > 1 and self.chance(0.4) else ""
        result = self.model.execute(words, last_swap or self.kill_point(24 if overwrite else 14))
        self.model.judge(result.status, wants, may)
        changing = {key for key in wants if before.get(key) != wants[key]} - self.cluster.held()
        old = {key for key in changing if self.model.contents(key) == before.get(key)}
        new = {key for key in changing if self.model.contents(key) == wants[key]}
        self.model.require(not (overwrite and old and new), f"pods can start on the old {old} and the restored {new}")
        self.model.require(overwrite or before.items() <= self.model.seen.claims.items(), "data was replaced")
        if not result.status:
            self.model.require(not self.cluster.held() & wants.keys(), "pods cannot start")
            is_trashed = self.model.seen.orphaned <= orphans or "Delete that copy first" in result.output
            self.model.require(is_trashed, "the replaced data is not in the trash")
            if self.chance(0.3):
                self.model.require(not self.steer(f"backup restore {command}", wants, may).status, "a repeat fails")
        if result.status > 0:
            replaced = [key for key in before if self.model.contents(key) != before[key]]
            self.model.require(is_stopped or not replaced, f"the failed restore replaced {replaced}")
            self.model.require("--claim" not in command or not is_free, "the saved data cannot be restored")
        elif result.status < 0 and self.chance(0.5):
            self.prune()
        elif result.status < 0:
            self.steer(shlex.join(words), wants, may)

    @action
    def restore_claim(self) -> None:
        backup, saved = self.choose_backup()
        if key := self.choose(saved):
            node = f"--to {self.random.choice(self.cluster.lab.nodes)}" * self.chance(0.2)
            self.restore(f"{backup} --claim {key} {node}", {key: saved[key]}, {})

    def restore_all(self, target: str) -> None:
        backup, saved = self.choose_backup()
        wants = {key.replace(self.namespace, target): contents for key, contents in saved.items()}
        # The claims that had no data when the backup was made.
        others = {key.replace(self.namespace, target) for key in self.model.previous} - wants.keys()
        may = {key: (EMPTY, WAITING) for key in others if self.model.contents(key) == GONE}
        self.restore(f"{backup} -n {self.namespace}" + f" --into {target}" * (target != self.namespace), wants, may)

    @action
    def restore_namespace(self) -> None:
        self.restore_all(self.namespace)

    @action
    def copy_namespace(self) -> None:
        self.restore_all(self.copy)
        copied = [key for key in self.model.seen.claims if key.startswith(self.copy)]
        if copied and self.chance(0.7):
            self.steer(f"delete namespace {self.copy}", dict.fromkeys(copied, GONE))

    # --- charts ---

    def deploy(self, command: str, key: str, contents: str, older: Collection[str] = ()) -> None:
        """Run a command after which the release has the claim `key`. Helm deletes the release's other claim."""
        others = set(self.revisions) - {key}
        self.cluster.stop(*others)
        result = self.steer(
            f"package {command} -n {self.namespace}",
            {key: contents},
            {other: [GONE] for other in others} | {key: older},
            writes=8,
        )
        self.model.require("labels.revision" not in result.output, "Helm no longer owns the fields of its claim")
        self.model.require(contents not in older or "does not have" not in result.output, "the data is in the trash")
        records = self.client.list("secrets", self.namespace, labels="owner=helm").items
        latest = max((int(record["metadata"]["labels"]["version"]) for record in records), default=0)
        self.revisions += [key] * (latest - len(self.revisions))

    @action
    def upgrade_chart(self) -> None:
        """New values may rename the chart's claim."""
        name = "notes-b" if len(self.revisions) % 3 == 1 else "notes-a"
        key = self.focus = f"{self.namespace}/{name}"
        self.deploy(f"upgrade --install notes {CHART} --set claim={name}", key, self.model.seen.claims.get(key, EMPTY))
        if self.model.contents(key) == EMPTY:
            self.fill(key)

    @action
    def roll_back_chart(self) -> None:
        for _ in range(2 - len(self.revisions)):
            self.upgrade_chart()
        if len(self.revisions) > 1:
            key = self.focus = self.revisions[-2]
            if self.chance(0.3):
                self.erase()
            trashed = [c.contents for c in self.model.seen.copies if c.volume.trashed and c.volume.claim == key]
            if key in self.model.seen.claims:
                self.deploy("rollback notes", key, self.model.contents(key))
            else:  # if the claim was deleted several times, the model does not know which data is the revision's
                latest = self.model.previous.get(key, EMPTY)
                self.deploy("rollback notes", key, latest, trashed)

    # --- Compose ---

    def compose(self, project: str, *, external: bool = False) -> str:
        """Write a project's file. Each project has a volume `data`. That of `wiki` has a name, and changes its key."""
        key, volume = "data", {"driver_opts": {"size": "8Mi"}}
        if project == "wiki":
            key, volume = self.random.choice(["data", "pages"]), volume | {"name": "wiki-pages"}
        if external:
            volume = {"external": True, "name": self.projects[project].partition("/")[2]}
        service = {"image": BUSYBOX, "command": "sleep 9999", "stop_grace_period": "1s", "volumes": [f"{key}:/data"]}
        document = {"name": project, "services": {project: service}, "volumes": {key: volume}}
        return f"-n {self.namespace} compose -f {self.file(f'{project}.yaml', document)}"

    @action
    def compose_up(self) -> None:
        for project in self.random.choices(["blog", "wiki"], k=2):
            self.start_project(project)

    def start_project(self, project: str) -> None:
        model = self.model
        expected = model.seen.claims.get(self.projects.get(project, ""), EMPTY)
        candidates = [contents for key, contents in model.seen.claims.items() if key.endswith(("data", "pages"))]
        if (
            WAITING in (expected, *candidates)
            or self.cluster.held()
            or any(local.MOVING_TO in str(copy.volume.document) for copy in model.seen.copies)
        ):
            return  # `up` would wait for its timeout
        unlabelled = self.client.list(CLAIMS, self.namespace, labels=f"!{PROJECT}")
        is_unlabelled = any(claim["metadata"]["name"].endswith(("data", "pages")) for claim in unlabelled)
        self.report.steps += 1
        result = model.execute(f"{self.compose(project)} up --detach".split(), self.kill_point(8))
        created = self.cluster.observe().claims.keys() - model.seen.claims.keys()
        wants = dict.fromkeys(created, EMPTY)
        if not result.status:
            self.focus = self.projects[project] = mounted_claim(self.client.get("deployments", project, self.namespace))
            # A claim that comes back from the trash or is adopted has lost its labels, so `up` can only warn.
            is_explained = is_unlabelled and "Warning" in result.output
            wants[self.focus] = model.seen.claims.get(self.focus, EMPTY) if is_explained else expected
        elif created:
            self.projects[project] = min(created)
        model.judge(result.status, wants)
        if not result.status:
            self.projects = {name: key for name, key in self.projects.items() if key != self.focus or name == project}
        if not result.status and expected == EMPTY:
            self.fill(self.focus)

    @action
    def compose_down(self) -> None:
        if not self.projects:
            self.compose_up()
        if key := self.choose(self.projects.values()):
            project = next(project for project, claim in self.projects.items() if claim == key)
            external, volumes = self.chance(0.4), self.chance(0.8)
            self.cluster.stop(key)
            command = f"{self.compose(project, external=external)} down {'--volumes' * volumes}"
            self.steer(command, may={key: [GONE]} if volumes and not external else {}, writes=4)

    @rule(name=st.sampled_from(ACTIONS))
    def act(self, name: str) -> None:
        getattr(self, name)()


def _named(key: str) -> str:
    return "pvc {1} -n {0}".format(*key.split("/"))

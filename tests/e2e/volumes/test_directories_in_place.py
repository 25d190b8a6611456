"""Whatever the commands, a directory in place stays as it is, and the application starts with its files."""

from __future__ import annotations

import json
import random
import shutil
from collections.abc import Callable, Iterator

import pytest

from steersman.types import Node
from steersman_common.volumes import inplace
from steersman_lab.restrictions import BACKUP_DIRECTORY
from tests.e2e.advice import follow
from tests.e2e.raised import BUSYBOX, Lab, eventually, own_topology
from tests.support import depth

pytestmark = [pytest.mark.release, pytest.mark.timeout(900)]
SEED = 1 + depth.seed()
HOME, OTHER = "node-2", "node-1"
# The last two are named like the image and the description of a provisioned volume.
FILL = (
    "mkdir -m 750 data; echo saved >data/rows; chown -R 70:71 data; echo mine >data.img; echo '{\"a\":1}' >.data.json"
)
ROWS = "cat /data/rows; stat -c '%u:%g %a' /data"
SAVED = ["saved", "70:71", "750"]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    lab = Lab(own_topology("i", 1, 2), tmp_path_factory.mktemp("in-place") / "config.yaml")
    repository = BACKUP_DIRECTORY / lab.topology.name
    lab.environment |= {"RESTIC_REPOSITORY": str(repository), "RESTIC_PASSWORD": "only a test"}
    try:
        lab.up("--offline")
        lab.steer("backup", "schedule", "set", "@yearly", "--keep", "1")
        yield lab
    finally:
        lab.down()
        shutil.rmtree(repository, ignore_errors=True)


class Project:
    """A Deployment in a namespace of its own, whose claim is a directory in place on HOME."""

    def __init__(self, lab: Lab, name: str) -> None:
        self.lab, self.name = lab, name
        self.claim = f"{name}/data"
        self.directory = f"/var/lib/steersman/projects/{name}"  # in a lab, only this disk is the node's own
        lab.on(HOME, f"mkdir -p {self.directory}; cd {self.directory}; {FILL}")
        self.expected = self.files()
        lab.steer("create", "namespace", name)
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
        metadata = {"name": "data", "namespace": name}
        claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}
        lab.client.create(inplace.build_volume(claim, lab.client.get(Node, HOME), f"{self.directory}/data"))
        mounts = [{"name": "data", "mountPath": "/data"}]
        pod = {
            "terminationGracePeriodSeconds": 0,
            "containers": [{"name": "c", "image": BUSYBOX, "command": ["sleep", "86400"], "volumeMounts": mounts}],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
        }
        labels = {"app": "db"}
        spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
        deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "db"}, "spec": spec}
        lab.apply(claim, deployment, namespace=name)
        assert self.rows() == SAVED

    def files(self) -> str:
        """Describe the directory and what is beside it. Any change of a file, or of a directory's entries, sets its ctime."""
        return self.lab.on(HOME, f"find {self.directory} -printf '%p %i %s %m %U:%G %T@ %C@\\n' | sort")

    def change(self, script: str) -> None:
        assert self.files() == self.expected
        self.lab.on(HOME, f"cd {self.directory}; {script}")
        self.expected = self.files()

    def rows(self, namespace: str = "") -> list[str]:
        (pod,) = self.lab.wait_count(namespace or self.name, "", 1)
        return self.lab.in_pod(pod.namespace, pod.name, ROWS).split()

    def scale(self, replicas: int) -> None:
        self.lab.client.patch("deployments", "db", {"spec": {"replicas": replicas}}, self.name)
        eventually(lambda: len(self.lab.pods(self.name)) == replicas, f"{replicas} pods")

    def listed(self) -> dict[str, str]:
        volumes = json.loads(self.lab.steer("volume", "list", "-o", "json"))["volumes"]
        return next(each for each in volumes if each["claim"] == self.claim and each["status"] != "Released")

    def is_in_place(self) -> bool:
        return self.listed()["path"].startswith(self.directory)

    def back_up(self) -> None:
        self.lab.steer("backup", "create")

    def restore(self, *flags: str) -> None:
        self.lab.steer("backup", "restore", *flags)

    def remove(self) -> None:
        self.lab.client.delete("namespaces", self.name)
        eventually(lambda: self.name not in self.lab.steer("get", "namespaces", "-o", "name"), "the deletion")


@pytest.fixture
def project(cluster: Lab, request: pytest.FixtureRequest) -> Iterator[Project]:
    project = Project(cluster, f"p{random.Random(request.node.name).getrandbits(32):08x}")
    project.back_up()
    yield project
    project.remove()
    assert project.files() == project.expected


def overwrite(project: Project, *flags: str) -> None:
    project.scale(0)
    project.restore("--claim", project.claim, "--overwrite", *flags)
    project.scale(1)


def move(project: Project, *flags: str) -> None:
    project.scale(0)
    project.lab.steer("volume", "move", project.claim, *flags)
    project.scale(1)


def restore_namespace(project: Project) -> None:
    project.remove()
    project.restore("--namespace", project.name)


COMMANDS: dict[str, Callable[[Project], None]] = {
    "overwrite": overwrite,
    "overwrite-elsewhere": lambda project: overwrite(project, "--to", OTHER),
    "move": move,
    "move-to-class": lambda project: move(project, "--class", "replicated", "--size", "64Mi"),
    "restore-namespace": restore_namespace,
}


@pytest.mark.parametrize("first", COMMANDS)
@pytest.mark.no_retry
def test_commands_leave_the_directory_and_give_the_claim_a_volume(project: Project, first: str) -> None:
    following = random.Random(f"{SEED} {first}").choice(sorted(COMMANDS))
    for name in (first, following):
        COMMANDS[name](project)
        assert project.rows() == SAVED, name
        assert not project.is_in_place(), name
        project.lab.in_pod(project.name, project.lab.pods(project.name)[0].name, "echo since >/data/note")
        assert project.files() == project.expected, name


def test_restore_without_overwrite_keeps_using_the_directory(project: Project) -> None:
    project.restore("--namespace", project.name)
    project.change("echo newer >data/rows")
    refused = project.lab.run("backup", "restore", "--claim", project.claim)
    assert (refused.returncode, "--overwrite" in refused.stderr) == (1, True), refused.stderr
    assert project.is_in_place()

    project.restore("--namespace", project.name, "--into", "copy")
    assert project.rows("copy") == SAVED
    project.lab.client.delete("namespaces", "copy")


@pytest.mark.parametrize("scope", ["claim", "cluster"])
def test_restore_replaces_a_missing_directory(project: Project, scope: str) -> None:
    project.scale(0)
    project.change("rm -r data")
    project.scale(1)
    assert project.listed()["status"] == "Missing"
    eventually(
        lambda: "steer backup restore --claim" in project.lab.run("why", "deployment/db", "-n", project.name).stdout,
        "advice",
    )

    if scope == "claim":
        follow(
            project.lab, project.lab.run("volume", "list").stderr, "volumes.inplace: steer backup restore --claim {}"
        )
    else:
        project.restore("--all", "--keep-changes")
    assert project.rows() == SAVED


def test_deleting_the_claim_and_its_volume_keeps_the_directory(project: Project) -> None:
    volume = project.listed()["name"]
    project.scale(0)
    project.lab.steer("delete", "pvc", "data", "-n", project.name)
    eventually(lambda: "Released" in project.lab.steer("get", "pv", volume), "the release")
    project.back_up()
    refusal = project.lab.run("volume", "delete", volume, "--yes").stderr
    project.lab.client.patch("persistentvolumes", volume, {"spec": {"persistentVolumeReclaimPolicy": "Delete"}})
    follow(project.lab, refusal, "volumes.inplace: steer delete pv {}")


def test_recovery_starts_the_application_on_another_node(project: Project) -> None:
    lab = project.lab
    project.change("echo scheduled >data/rows")
    lab.steer("backup", "schedule", "run")
    project.change("echo newer >data/rows")
    assert "steer volume move" in lab.run("volume", "check-removal", HOME).stderr
    lab.command("kill", HOME)
    try:
        lab.wait(Node, HOME, lambda node: not node.ready)
        assert f"steer node recover {HOME}" in lab.run("why", "deployment/db", "-n", project.name).stdout
        lab.steer("node", "recover", HOME, "--yes")
        assert project.rows() == ["scheduled", *SAVED[1:]]
        assert project.listed()["node"] == OTHER
    finally:
        lab.command("start", HOME)
        lab.wait(Node, HOME, lambda node: node.ready)

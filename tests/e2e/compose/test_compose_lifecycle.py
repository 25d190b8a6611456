"""Compose keeps what Docker keeps: the data in an image's VOLUME, and the state of a service that has finished.

The cases `image-volumes*` in `samples/docker` compare the volumes with Docker. These tests need a cluster's own events.
"""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman import config
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading import project as projects
from steersman_cli.compose.releases import _images
from tests.e2e.compose import comparison
from tests.e2e.raised import Lab, eventually

pytestmark = pytest.mark.release

STORE = {"image": "cases.test/store", "stop_grace_period": "1s", "restart": "always"}


class Project:
    def __init__(self, lab: Lab, directory: Path, name: str) -> None:
        self.lab = lab
        self.name = name
        self.file = directory / "compose.yaml"

    def write(self, **services: object) -> None:
        self.file.write_text(json.dumps({"services": services}))

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return self.lab.run("compose", "-f", str(self.file), "-p", self.name, *arguments)

    def __call__(self, *arguments: str) -> str:
        return self.lab.steer("compose", "-f", str(self.file), "-p", self.name, *arguments)

    def statuses(self) -> dict[str, str]:
        return {row["service"]: row["status"] for row in json.loads(self("ps", "--all", "-o", "json"))["containers"]}

    def start_without_volumes(self) -> None:
        """Start the project as version 0.6.0 did, without reading the images' volumes."""
        project = projects.load([self.file], name=self.name)
        built = {name: image.digest for name, image in _images.stored(config.load(self.lab.config), project).items()}
        self.lab.steer("create", "namespace", self.name)
        self.lab.apply(*convert(project, local=True, built=built).documents, namespace=self.name)
        eventually(lambda: set(self.statuses().values()) == {"running"}, "the services run")


@pytest.fixture
def project(lab: Lab, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Project]:
    comparison.write_images(tmp_path / "images.tar")
    lab.steer("image", "load", str(tmp_path / "images.tar"))
    project = Project(lab, tmp_path, request.node.name[5:35].replace("_", "-").strip("-"))
    yield project
    project.run("down", "--volumes")


def test_a_container_with_the_only_copy_is_kept_until_its_data_is_given_up(project: Project) -> None:
    project.write(db=STORE)
    project.start_without_volumes()
    project("exec", "-T", "db", "touch", "/var/lib/store/rows")
    kept = project.run("up", "--wait", "--no-recreate")
    assert kept.returncode == 0
    assert "keeps data in /srv/static, /var/lib/store" in kept.stderr
    for command in (("up", "--wait"), ("restart",), ("stop",)):
        refused = project.run(*command)
        assert refused.returncode == 1
        assert re.search(r"steer compose -p \S+ stop --discard-data db", refused.stderr)
    assert project("exec", "-T", "db", "ls", "/var/lib/store") == "rows\n"

    project("stop", "--discard-data", "db")
    project("up", "--wait")
    project("exec", "-T", "db", "touch", "/var/lib/store/restored")
    project("restart")
    assert project("exec", "-T", "db", "ls", "/var/lib/store") == "restored\n"


def test_finished_services_do_not_run_again_when_their_pods_are_deleted(project: Project, tmp_path: Path) -> None:
    def service(name: str, code: int, **keys: str) -> dict[str, object]:
        script = f"echo {name} >>/out/runs; exit {code}"
        return {"image": "busybox", "command": ["sh", "-c", script], "volumes": ["./:/out"], **keys}

    def runs() -> list[str]:
        return sorted((tmp_path / "runs").read_text().split())

    server = {"image": "cases.test/app", "stop_grace_period": "1s"}
    project.write(
        seed=service("seed", 0),
        failed=service("failed", 3),
        retried=service("retried", 0, restart="on-failure"),
        job=service("job", 4, restart="no"),
        migration=service("migration", 0),
        server=server | {"depends_on": {"migration": {"condition": "service_completed_successfully"}}},
    )
    codes = {"seed": 0, "failed": 3, "retried": 0, "job": 4, "migration": 0}
    expected = {name: f"exited ({code})" for name, code in codes.items()} | {"server": "running"}
    project("up", "--detach")
    eventually(lambda: project.statuses() == expected, "the services have finished")

    project.lab.steer("-n", project.name, "delete", "pods", "--all")
    eventually(lambda: project.statuses() == expected, "only the server runs again")
    assert runs() == sorted(codes)
    assert "leaves it exited" in project.lab.run("-n", project.name, "why", "deployment/seed").stdout

    project("start", "seed")
    project("up", "--detach", "retried")
    project("restart", "failed")
    again = sorted([*codes, "seed", "retried", "failed"])
    eventually(lambda: runs() == again, "they have run again")


def test_a_user_with_the_role_edit_stops_signals_and_removes_containers(project: Project, tmp_path: Path) -> None:
    admin, kubeconfig = project.lab, tmp_path / "kubeconfig"
    admin.steer("create", "namespace", project.name)
    admin.steer("user", "add", project.name, "-n", project.name, "--role", "edit", "--file", str(kubeconfig))
    user = Project(Lab(admin.topology, kubeconfig), tmp_path, project.name)
    script = "trap 'echo hup' HUP; trap 'exit 143' TERM; echo run | tee -a /runs; while :; do sleep 1 & wait; done"
    service = {"image": "busybox", "command": ["sh", "-c", script], "healthcheck": {"test": "test -e /runs"}}
    user.write(web=service | {"restart": "always"}, job=service | {"restart": "no"})

    def assert_no_fault() -> None:
        assert not re.search("critical|warning", admin.steer("-n", project.name, "why"))

    user("up", "--wait")
    user("kill", "-s", "HUP", "web")
    eventually(lambda: "hup" in user("logs", "web"), "the signal has arrived")
    user("kill", "web")
    user("stop")
    assert user.statuses() == {"web": "exited (137)", "job": "exited (143)"}
    assert_no_fault()
    user("up", "--wait")
    assert [user("exec", "-T", name, "cat", "/runs") for name in ("web", "job")] == ["run\nrun\n"] * 2
    assert user("logs", "--no-log-prefix", "web").split() == ["run", "hup", "run"]

    user("stop")
    admin.steer("-n", project.name, "delete", "pods", "--all")
    assert user.statuses() == dict.fromkeys(("web", "job"), "exited (stopped)")
    assert_no_fault()
    user("rm", "--force")
    assert not user.statuses()
    assert_no_fault()

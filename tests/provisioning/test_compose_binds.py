"""Bind mounts, configs and secrets on an installed host, when `steer` runs on it and when it runs elsewhere."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from steersman_lab import images
from tests.e2e.compose.comparison import write_archive
from tests.provisioning.commands import STEER, fails, give
from tests.provisioning.dockerhosts import ELSEWHERE, SLEEP, UP
from tests.provisioning.plays import Site

pytestmark = [pytest.mark.release, pytest.mark.timeout(900)]
HOSTS = (1, 0)
SOCKET = "/var/run/docker.sock:/var/run/docker.sock"


@dataclass
class Project:
    """The service `app`, which sleeps."""

    site: Site
    name: str

    def define(self, *mounts: object, sections: dict | None = None, **keys: object) -> None:
        service = {"image": "sleeper", "entrypoint": ["sh", "-c", SLEEP], "volumes": mounts, **keys}
        self.write("compose.yaml", json.dumps({"name": self.name, "services": {"app": service}, **(sections or {})}))

    def write(self, file: str, text: str) -> None:
        self.run(f"printf %s {shlex.quote(text)} >{file}")

    def run(self, script: str) -> str:
        return self.site.on(self.site.topology.controls[0], f"set -e; {self._enter()}; exec 2>&1; {script}")

    def refusal(self, steer: str = "steer") -> str:
        return fails(self.site, self.site.topology.controls[0], f"{self._enter()}; {steer} compose {UP}")

    def inside(self, script: str) -> list[str]:
        return self.run(f"steer compose exec -T app sh -ec {shlex.quote(script)} </dev/null").splitlines()

    def _enter(self) -> str:
        return f"mkdir -p /root/{self.name}; cd /root/{self.name}"


@pytest.fixture(scope="module", autouse=True)
def cluster(site: Site, tmp_path_factory: pytest.TempPathFactory) -> None:
    server = site.topology.controls[0]
    site.unpack("package")
    archive = tmp_path_factory.mktemp("images") / "images.tar"
    write_archive(archive, {"sleeper": images.build([images.busybox_files()], env=["PATH=/bin"])})
    site.on(server, f"{STEER} cluster init; steer image load {give(site, server, 'images.tar', archive.read_bytes())}")


@pytest.fixture
def project(site: Site, request: pytest.FixtureRequest) -> Iterator[Project]:
    project = Project(site, request.node.name.removeprefix("test_").replace("_", "-")[:40].strip("-"))
    yield project
    project.run(f"steer delete namespace {project.name} --ignore-not-found --wait=false")


def test_a_directory_stays_in_place_whoever_runs_up(project: Project) -> None:
    project.define(
        "./data:/data", "./data/in:/in", "./data/orders:/orders:ro", "/data/cache", "/proc/uptime:/uptime:ro"
    )
    project.run(f"mkdir data; echo old >data/orders; ln -s {project.name} /root/current")
    adoption = project.run(f"cd /root/current; steer compose {UP}")
    assert project.inside("cat /data/orders; echo new >/in/file; cat /data/in/file") == ["old", "new"]
    assert project.inside("echo changed >/data/orders; cat /orders; echo old >/data/orders") == ["changed"]
    assert project.run("cat data/in/file") == "new\n"
    assert len(set(project.inside("cat /uptime; sleep 0.1; cat /uptime"))) == 2
    project.run(next(line for line in adoption.splitlines() if "Backups now include it" in line).split("`")[-2])

    pods = project.run(f"steer get pods -n {project.name} -o name")
    assert "Warning" not in project.run(f"steer --kubeconfig ~/.kube/config compose {UP}")
    assert "files are not used" in project.run(
        f"mkdir /root/ci; cp compose.yaml /root/ci; cd /root/ci; {ELSEWHERE} compose {UP}"
    )
    assert project.run(f"steer get pods -n {project.name} -o name") == pods

    project.run(f"steer compose down --volumes; steer delete pvc --all -n {project.name}; steer compose {UP}")
    assert project.inside("cat /data/orders /in/file") == ["old", "new"]


def test_a_limited_user_on_the_node_is_refused_until_the_claim_exists(project: Project) -> None:
    project.define("./data:/data")
    project.run(
        f"steer create namespace {project.name}; steer user add ann --namespace {project.name} --role edit >ann"
    )
    assert "may not create the PersistentVolumes" in project.refusal("steer --kubeconfig ann")
    assert project.run("ls") == "ann\ncompose.yaml\n"
    project.run(f"steer compose {UP}; steer --kubeconfig ann compose {UP} --force-recreate")
    project.inside("echo new >/data/file")
    assert project.run("cat data/file") == "new\n"


def test_a_missing_source_is_refused_if_it_must_not_be_created(project: Project) -> None:
    project.define(
        "./new:/new", {"type": "bind", "source": "./data", "target": "/data", "bind": {"create_host_path": False}}
    )
    assert "data" in project.refusal()
    assert project.run("ls") == "compose.yaml\n"


def test_copies_keep_their_modes_and_get_the_right_owner(project: Project) -> None:
    stated = {"source": "key", "target": "stated", "uid": "1005", "gid": "1006", "mode": "0440"}
    secrets = {"key": {"file": "./key"}}
    project.define("./key:/key:ro", user="70:71", secrets=["key", stated], sections={"secrets": secrets})
    project.run("echo secret >key; chown 5:6 key; chmod 600 key")
    listing = "stat -c '%u:%g %a' /key /run/secrets/key /run/secrets/stated"
    project.run(f"steer compose {UP}")
    assert project.inside(listing) == ["5:6 600", "5:6 600", "1005:1006 440"]
    project.run(f"{ELSEWHERE} compose {UP}; {ELSEWHERE} compose restart")
    assert project.inside(f"{listing}; cat /key") == ["70:71 600", "70:71 600", "1005:1006 440", "secret"]


def test_from_elsewhere_each_release_has_its_copy_of_a_directory(project: Project) -> None:
    project.define("./conf:/conf:ro", "./conf/state:/state", "/conf/cache", user="70")
    project.run("mkdir -p conf/empty conf/state; chmod 777 conf/state; echo 'echo one' >conf/run; chmod 700 conf/run")
    project.run(f"{ELSEWHERE} compose {UP}; echo 'echo two' >conf/run; {ELSEWHERE} compose {UP}")
    assert project.inside("ls -A /conf; /conf/run") == ["cache", "empty", "run", "state", "two"]
    assert project.inside("echo shared >/state/file; cat /conf/state/file") == ["shared"]
    project.run("steer compose rollback")
    assert project.inside("/conf/run") == ["one"]


def test_the_printed_override_removes_only_the_docker_socket(project: Project) -> None:
    project.define(SOCKET, "./da$$ta:/data:ro", "cache:/cache", sections={"volumes": {"cache": {}}})
    refusal = project.refusal()
    project.write("compose.override.yaml", refusal[refusal.index("services:\n") : refusal.index("Change the file")])
    project.run(f"mkdir 'da$ta'; echo old >'da$ta/orders'; steer compose {UP}")
    assert project.inside("test ! -e /var/run/docker.sock; touch /cache/file; cat /data/orders") == ["old"]

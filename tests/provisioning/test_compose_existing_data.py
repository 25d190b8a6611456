"""What `steer compose up` copies and refuses on installed hosts, one of which has a real Docker Engine."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from steersman_lab.topology import Host
from tests.e2e.compose.comparison import write_archive
from tests.e2e.compose.exampleimages import stand_ins
from tests.provisioning.commands import STEER, await_output, everywhere, fails, give, switch_off, switch_on
from tests.provisioning.dockerhosts import ELSEWHERE, SLEEP, UP, install_docker
from tests.provisioning.movedproject import LIST_FILES, WRITE_FILES
from tests.provisioning.plays import Site

pytestmark = [pytest.mark.release, pytest.mark.needs("postgresql"), pytest.mark.timeout(1200)]
HOSTS = (1, 1)
IMAGE, OTHER_IMAGE = "nginx:1.28-alpine", "sleeper:1"


@pytest.fixture(scope="module")
def server(site: Site, tmp_path_factory: pytest.TempPathFactory) -> Host:
    """The host with Docker. The other node has none."""
    server, other = everywhere(site)
    site.unpack("package")
    install_docker(site, server)
    archive = tmp_path_factory.mktemp("images") / "images.tar"
    write_archive(archive, {IMAGE: stand_ins()[IMAGE]})
    images = give(site, server, "images.tar", archive.read_bytes())
    created = json.loads(site.on(server, f"{STEER} cluster init -o json"))
    site.on(server, f"docker load --input {images}; steer image load {images}")
    site.on(other, f"PATH=$PATH:/opt/package/bin; {created['join']['command']}")
    return server


@dataclass
class Project:
    """One service, which sleeps."""

    site: Site
    host: Host
    name: str

    def define(self, *mounts: str, volumes: dict | None = None, **keys: object) -> None:
        service = {"image": IMAGE, "entrypoint": ["sh", "-c", SLEEP], "volumes": mounts, **keys}
        file = json.dumps({"services": {"app": service}, "volumes": volumes or {}})
        self.site.on(self.host, f"mkdir -p /srv/{self.name}; echo {shlex.quote(file)} >/srv/{self.name}/compose.yaml")

    def run(self, script: str) -> str:
        return self.site.on(self.host, f"set -e; cd /srv/{self.name}; exec 2>&1; {script}")

    def refusal(self, steer: str = "steer") -> str:
        message = fails(self.site, self.host, f"cd /srv/{self.name}; {steer} compose {UP}")
        print(message)
        assert self.run(f"steer get deployments -n {self.name} -o name 2>/dev/null") == ""
        return message

    def follow(self, refusal: str) -> None:
        """Run the last command in each of a refusal's problems."""
        for line in refusal.splitlines():
            if line.startswith("- "):
                self.run(line.split("`")[-2])

    def inside(self, program: str, script: str) -> str:
        return self.run(f"{program} compose exec -T app sh -ec {shlex.quote(script)} </dev/null")

    def files(self, program: str, path: str) -> str:
        return self.inside(program, f"set -- {path}; {LIST_FILES}")

    def fill_under_docker(self, path: str) -> str:
        self.run("docker compose up --detach")
        self.inside("docker", f"cd {path}; chown 70:71 .; chmod 750 .; set -- first; {WRITE_FILES}")
        return self.files("docker", path)


@pytest.fixture
def project(site: Site, server: Host, request: pytest.FixtureRequest) -> Iterator[Project]:
    project = Project(site, server, request.node.name.removeprefix("test_").replace("_", "-")[:40].strip("-"))
    yield project
    project.run("docker ps --all --quiet | xargs -r docker rm --force")
    project.run(f"steer delete namespace {project.name} --ignore-not-found --wait=false")


def test_a_volume_is_copied_once_from_elsewhere_and_again_after_a_return(project: Project) -> None:
    project.define("data:/vol", "shared:/shared", volumes={"data": {}, "shared": {"external": True}}, restart="always")
    project.run("docker volume create shared")
    expected = project.fill_under_docker("/vol")
    refusal = project.refusal(ELSEWHERE)
    assert "still runs" in refusal
    project.run("docker compose stop")
    assert "next boot" in project.refusal(ELSEWHERE)
    project.follow(refusal)
    of_docker = "find /var/lib/docker/volumes -path '*/_data*' -printf '%p %C@\\n' | sort"
    before = project.run(of_docker)

    project.run(f"{ELSEWHERE} compose {UP}")
    assert project.files("steer", "/vol") == expected
    assert project.run(of_docker) == before

    assert "is not copied again" in project.run(f"steer compose down --volumes; steer compose {UP}")
    assert project.inside("steer", "ls -A /vol") == ""

    project.run("steer compose down; docker compose start")
    project.inside("docker", "echo later >/vol/later")
    project.run("docker compose stop")
    assert "has changed since it was copied" in project.refusal()
    project.run(f"steer -n {project.name} delete pvc data; steer compose {UP}")
    assert project.inside("steer", "cat /vol/later") == "later\n"


def test_an_anonymous_volume_comes_along_once_it_is_named(project: Project) -> None:
    project.define("/vol")
    expected = project.fill_under_docker("/vol")
    project.run("docker compose stop")
    name = project.refusal().partition("{name: ")[2][:64]
    project.define("kept:/vol", volumes={"kept": {"name": name}})
    project.run(f"steer compose {UP}")
    assert project.files("steer", "/vol") == expected


def test_an_empty_volume_still_gets_the_files_of_the_image(project: Project) -> None:
    project.define("empty:/etc/nginx", volumes={"empty": {"external": True}})
    project.run(f"docker volume create empty; steer compose {UP}; docker compose up --detach")
    assert project.files("steer", "/etc/nginx") == project.files("docker", "/etc/nginx")


def test_a_limited_user_gets_neither_the_data_nor_an_empty_volume(project: Project) -> None:
    project.define("data:/vol", volumes={"data": {"name": "secret"}})
    project.fill_under_docker("/vol")
    project.run(f"docker compose down; steer create namespace {project.name}")
    project.run(f"steer user add ann --namespace {project.name} --role edit >/root/ann")
    assert "only an administrator" in project.refusal("steer --kubeconfig /root/ann")
    assert project.run(f"steer get pvc -n {project.name} -o name 2>/dev/null") == ""
    project.define("data:/vol", volumes={"data": {}})
    project.run(f"steer --kubeconfig /root/ann compose {UP}")


def test_a_copy_follows_a_constraint_and_survives_a_kill(project: Project, site: Site) -> None:
    other = everywhere(site)[1].name
    project.define("data:/vol", volumes={"data": {}})
    project.fill_under_docker("/vol")
    project.inside("docker", "head -c 200000000 /dev/urandom >/vol/large")
    expected = project.files("docker", "/vol")
    project.run("docker compose down")
    placement = {"constraints": [f"node.hostname == {other}"]}
    project.define("data:/vol", volumes={"data": {}}, deploy={"placement": placement})
    project.run(
        f"steer compose {UP} >log 2>&1 & until grep -q Copying log; do kill -0 $!; sleep 0.02; done; kill -9 $!"
    )
    assert "Pending" in project.run(f"steer get pvc -n {project.name}")
    project.run(f"steer compose {UP}")
    assert project.files("steer", "/vol") == expected
    assert other in project.run(f"steer get pods -n {project.name} -o wide")
    assert "Orphaned" not in project.run("steer volume list")


def test_a_volume_that_does_not_fit_leaves_no_claim(project: Project) -> None:
    project.define("data:/vol", volumes={"data": {}})
    project.fill_under_docker("/vol")
    project.inside("docker", "head -c 100000000 /dev/urandom >/vol/large")
    small = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "small", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "steersman.io/local",
        "parameters": {"path": f"/srv/{project.name}/disk"},
    }
    project.run(f"docker compose down; echo {shlex.quote(json.dumps(small))} | steer apply -f -")
    project.run("mkdir disk; mount -t tmpfs -o size=64m tmpfs disk")
    try:
        assert "no service was started" in project.refusal()
    finally:
        project.run("steer delete storageclass small")
    project.run(f"steer compose {UP}")
    assert project.inside("steer", "stat -c %s /vol/large") == "100000000\n"


def test_a_local_directory_is_copied_once_beside_a_new_directory_of_the_node(project: Project, server: Host) -> None:
    project.define("./files:/files")
    expected = project.fill_under_docker("/files")
    project.run("docker compose down")
    placement = {"constraints": [f"node.hostname == {server.name}"]}
    project.define("./files:/files", "/root/new/media:/media", deploy={"placement": placement})
    project.run(f"{ELSEWHERE} compose {UP}")
    assert project.files("steer", "/files") == expected
    assert project.run("stat -c '%u %a' /root/new /root/new/media") == "0 755\n0 755\n"
    assert ":ro" not in project.run(f"touch files/first/.hidden; {ELSEWHERE} compose {UP}")
    assert "add `:ro`" in project.run(f"echo new >files/new; {ELSEWHERE} compose {UP}")


def test_monitors_and_other_projects_raise_no_false_alarm(project: Project) -> None:
    project.define("./disk:/disk", "/srv/films:/films")
    project.run(f"mkdir -p disk /srv/films; mount -t tmpfs tmpfs disk; docker tag {IMAGE} {OTHER_IMAGE}")
    start = f"--detach --entrypoint sh {OTHER_IMAGE} -c {shlex.quote(SLEEP)}"
    # Before Linux 5.12 or Docker 25, the mounts below a read-only one were always writable.
    project.run(f"docker run --mount type=bind,src=/,dst=/rootfs,ro,bind-recursive=writable {start}")
    project.run(f"docker run --volume /srv:/source {start}")
    project.run(f"docker run --label com.docker.compose.project=player --volume /srv/films:/films {start}")
    project.run(f"docker run --name stranger --volume $PWD/disk:/disk {start}")
    problems = [line for line in project.refusal().splitlines() if line.startswith("- ")]
    assert len(problems) == 1
    project.follow(problems[0])
    project.run(f"steer compose {UP}")


def test_a_directory_behind_a_volume_is_guarded_too(project: Project) -> None:
    options = {"type": "none", "o": "bind", "device": "/srv/behind"}
    project.define("data:/vol", volumes={"data": {"driver_opts": options}}, restart="always")
    project.run("mkdir /srv/behind; docker compose up --detach")
    assert "still runs" in project.refusal()
    project.run("docker compose stop")
    assert "next boot" in project.refusal()


def test_the_stopped_containers_that_are_refused_are_those_that_docker_starts(project: Project) -> None:
    project.define("./data:/data")
    start = f"--detach --volume $PWD/data:/data --entrypoint sh {IMAGE} -c"
    for policy in ("no", "always", "unless-stopped", "on-failure"):
        for name, code in (("clean", 0), ("failed", 1)):
            script = shlex.quote(f"trap 'exit {code}' TERM QUIT; touch /data/{policy}-{name}; sleep 3600 & wait")
            project.run(f"docker run --name {policy}-{name} --restart {policy} {start} {script}")
            project.run(f"until test -e data/{policy}-{name}; do sleep 0.1; done; docker stop {policy}-{name}")
    project.run(f"docker run --name left-running --restart unless-stopped {start} {shlex.quote(SLEEP)}")
    project.run("systemctl stop docker.socket docker")
    try:
        refused = {line.split()[3] for line in project.refusal().splitlines() if line.startswith("- ")}
    finally:
        project.run("systemctl start docker")
    assert refused == set(project.run("docker ps --format '{{.Names}}'").split())


def test_a_node_that_is_down_blocks_only_what_it_may_have(project: Project, site: Site, server: Host) -> None:
    other = everywhere(site)[1]
    project.define("data:/vol", volumes={"data": {"name": "twice"}})
    project.fill_under_docker("/vol")
    project.run("docker compose down")
    directory = "/var/lib/docker/volumes/twice/_data"
    site.on(other, f"mkdir -p {directory}; touch {directory}/old; systemctl restart steersman-node")
    await_output(site, server, f"steer get node {other.name} -o json", "twice")
    assert f"on {server.name} and {other.name}" in project.refusal(ELSEWHERE)
    switch_off(site, other)
    try:
        await_output(site, server, "steer get nodes", "NotReady")
        assert f"{other.name} cannot be asked" in project.refusal(ELSEWHERE)
        project.define("fresh:/vol", volumes={"fresh": {}})
        project.run(f"{ELSEWHERE} compose {UP}")
    finally:
        switch_on(site, other)


def test_a_copied_volume_is_unchanged_after_a_reboot(project: Project, site: Site, server: Host) -> None:
    project.define("data:/vol", volumes={"data": {}})
    expected = project.fill_under_docker("/vol")
    project.run(f"docker compose down; steer compose {UP}; steer compose down; sync -f /var/lib/docker")
    switch_off(site, server)
    switch_on(site, server)
    await_output(site, server, f"steer get --raw /api/v1/nodes/{server.name}/proxy/healthz", "ok")
    project.run(f"steer compose {UP}")
    assert project.files("steer", "/vol") == expected

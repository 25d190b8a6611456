"""What users install: the README's Ansible commands build the archive, convert it, and install it on servers.

A user without root types them in a fresh clone. The servers have other Pythons and no checkout. They pull images from the
test world's registries, and the inventory is the example with only its hosts filled in. The rest of a new user's
first hour and every program of the archive then run on that cluster.
"""

from __future__ import annotations

import shlex
import shutil
import tarfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath

import pytest
import yaml

from steersman_installer import hostfacts
from steersman_lab import hosts
from tests.e2e.hosts.workstation import USER, Workstation, workstation
from tests.e2e.raised import eventually
from tests.provisioning.plays import COMMAND_S, PLAY_S, RECAP, RELEASE, ROOT
from tests.provisioning.servers import ADMINISTRATOR, Servers, servers_in
from tests.support import newcomer
from tests.support.manual import README, Block, blocks
from tests.support.reader import Reader
from tests.world import NGINX_PAGE, names

pytestmark = [
    pytest.mark.release,
    pytest.mark.needs("python3.12", "python3.15", "prometheus3"),
    pytest.mark.timeout(3 * PLAY_S),
]
PYTHONS = {"control-1": "3.12", "node-1": "3.12", "node-2": "3.15"}
SUDO_HOST = "node-2"  # Ansible logs in to the others as root
PLAYBOOK = "ansible-playbook site.yml"
ON_HOST = "STEERSMAN_CONFIG=/opt/example/config.yaml steer"
COMPOSE_FILE = "services: {greeter: {image: busybox, command: [sh, -c, 'echo hello; sleep 3600'], init: true}}"


@dataclass(frozen=True, slots=True)
class Cluster:
    reader: Reader
    servers: Servers

    def type(self, commands: str, timeout_s: float = COMMAND_S) -> str:
        """Return what commands print in the user's terminal. They must succeed."""
        return self.reader.run(Block("terminal", "", "sh", commands, "", ""), timeout_s)

    def await_nginx(self, curl_arguments: str) -> None:
        self.reader.run(Block("terminal", "", "sh", f"curl -m 5 {curl_arguments}", "until", NGINX_PAGE))

    def on(self, name: str, script: str, stdin: str = "") -> str:
        return self.servers.on(self.servers.topology.host(name), script, stdin)


def _give_ssh_key(station: Workstation, servers: Servers) -> None:
    (station.home / ".ssh").mkdir()
    shutil.copy(servers.lab.key, station.home / ".ssh/id_ed25519")
    station.world.run("chown", "-R", f"{USER}:", station.home / ".ssh")


def _enter_hosts(inventory: Path, servers: Servers) -> None:
    document = yaml.safe_load(inventory.read_text())
    groups = document["all"]["children"]
    for name, variables in (groups["control"]["hosts"] | groups["nodes"]["hosts"]).items():
        variables["ansible_host"] = variables["steersman_address"] = servers.topology.host(name).address
        if name == SUDO_HOST:
            variables |= {"ansible_user": ADMINISTRATOR, "ansible_become_password": names.PASSWORD}
    inventory.write_text(yaml.safe_dump(document))


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with workstation() as station, servers_in(station.world) as servers:
        for host in servers.hosts:
            servers.replace_python(host, PYTHONS[host.name])
        servers.add_administrator(servers.topology.host(SUDO_HOST))
        reader = newcomer.arrive(station, sorted(set(PYTHONS.values())))
        newcomer.publish_monitoring_images(station)
        _give_ssh_key(station, servers)
        cluster = Cluster(reader, servers)
        (commands,) = (block.text for block in blocks(README) if PLAYBOOK in block.text)
        preparation, _, rest = commands.partition(PLAYBOOK)
        cluster.type(preparation, PLAY_S)
        _enter_hosts(reader.clone / "ansible/inventory.yml", servers)
        cluster.type(PLAYBOOK + rest, PLAY_S)
        shutil.copytree(
            station.home / ".steersman/clusters/example",
            servers.topology.host_directory(servers.topology.host("node-2")) / "opt/example",
        )
        yield cluster


def test_each_host_runs_a_release_for_its_own_python(cluster: Cluster) -> None:
    for name, version in PYTHONS.items():
        assert f"python{version} " in cluster.on(name, "cat /opt/steersman/current/VERSION")
        cluster.on(name, f"test ! -e {shlex.quote(str(ROOT))}")
    assert cluster.type("steer get nodes -o name").split() == ["node/node-1", "node/node-2"]


def test_a_second_run_changes_nothing(cluster: Cluster) -> None:
    output = cluster.type(f"(cd ansible; {PLAYBOOK})", PLAY_S)
    assert {changed for _, _, changed, _, _ in RECAP.findall(output)} == {"0"}, output


def test_a_reader_follows_the_readme_the_tutorial_and_the_ingress_guide(cluster: Cluster) -> None:
    """The playbook has taken the place of `./quickstart`. The reader switches a machine off and on instead of a lab's host."""
    servers = cluster.servers
    switches = {
        "steer lab kill $NODE": lambda host: hosts.kill(servers.topology, host),
        "steer lab start $NODE": servers.lab.boot,
    }

    def steps() -> Iterator[Block]:
        for block in newcomer.journey():
            first_line, _, rest = block.text.partition("\n")
            if first_line in switches:
                switches[first_line](servers.topology.host(cluster.type("echo $NODE").strip()))
                yield replace(block, text=rest)
            elif not first_line.startswith("./quickstart") and block.heading != newcomer.CLEAN_UP:
                yield block

    cluster.reader.follow(steps(), PLAY_S)
    cluster.type("steer delete -f examples/metrics/shop.yaml; steer monitoring uninstall --delete-data")


def test_an_application_is_deployed_and_left_alone_when_nothing_changed(cluster: Cluster) -> None:
    play = "(cd ansible; ansible-playbook deploy-app.yml -e app=../examples/guestbook -e app_namespace=guests)"
    cluster.type("steer create namespace guests")
    assert "changed=1" in cluster.type(play)
    assert "3/3" in cluster.type("steer get deployment frontend -n guests")
    assert "changed=0" in cluster.type(play)
    assert "Not found: ../examples/missing" in " ".join(
        cluster.type(f"! {play.replace('guestbook', 'missing')}").split()
    )
    cluster.type("steer delete namespace guests --wait=false")


def _run_python(cluster: Cluster) -> None:
    """The member simulates a policy in a sandbox, which starts this program."""
    policy = (
        "from steersman.policies import validate\n"
        "validate('configmaps')(lambda configmap: open('/etc/steersman/pki/ca.key').read())\n"
    )
    output = cluster.on("node-2", f"cat >reader.py; ! {ON_HOST} policy apply reader.py 2>&1", policy)
    # Landlock answers EACCES. Without it, the seccomp filter would answer EPERM.
    assert "Permission denied: '/etc/steersman/pki/ca.key'" in output


def _run_steer(cluster: Cluster) -> None:
    assert "node-1" in cluster.on("node-2", f"{ON_HOST} get nodes")


def _run_member_tool(cluster: Cluster) -> None:
    assert "sha256:" in cluster.on("control-1", "steer-control pki hash --dir /etc/steersman/pki")


def _run_agent_tool(cluster: Cluster) -> None:
    assert "--address" in cluster.on("node-2", "steer-node run --help")


def _run_compose(cluster: Cluster) -> None:
    compose = f"{ON_HOST} compose --project-name greeter"
    # Docker Compose of this machine would be used instead of the bundled one.
    cluster.on("node-2", "rm -f /usr/{,local/}{bin,lib*/docker/cli-plugins}/docker-compose")
    cluster.on("node-2", f"cat >compose.yaml && {compose} up -d", COMPOSE_FILE)
    eventually(lambda: "hello" in cluster.on("node-2", f"{compose} logs greeter"), "the service runs", every=1)
    cluster.on("node-2", f"{compose} down")


def _run_envoy(cluster: Cluster) -> None:
    cluster.type("""
        steer run web --image nginx
        steer expose pod web --port 80
        steer create ingress web --rule 'web.example/*=web:80'
    """)
    for node in cluster.servers.topology.workers:
        cluster.await_nginx(f"-H 'Host: web.example' {node.address}")


PROGRAMS: dict[str, Callable[[Cluster], None]] = {
    "docker-compose": _run_compose,
    "envoy": _run_envoy,
    "python3": _run_python,
    "steer": _run_steer,
    "steer-control": _run_member_tool,
    "steer-node": _run_agent_tool,
}


@pytest.mark.parametrize("program", PROGRAMS)
def test_a_program_of_the_archive_works_on_a_host(cluster: Cluster, program: str) -> None:
    PROGRAMS[program](cluster)


def _programs_of(archive: Path) -> set[str]:
    """Return the names of the files in bin/, and of the compiled files elsewhere that are not libraries."""
    programs = set()
    with tarfile.open(archive) as tar:
        for entry in tar:
            path = PurePosixPath(entry.name)
            file = tar.extractfile(entry) if entry.isfile() and ".so" not in path.suffixes else None
            if path.parent == PurePosixPath("bin") or (file and file.read(4) == b"\x7fELF"):
                programs.add(path.name)
    return programs


def test_every_archive_has_exactly_the_tested_programs(cluster: Cluster) -> None:
    archives = list((cluster.reader.clone / RELEASE.parent.name).glob("*.tar.gz"))
    assert len(archives) == len({hostfacts.pythons()[0], *PYTHONS.values()})
    for archive in archives:
        assert _programs_of(archive) == set(PROGRAMS), archive.name

"""A user with sudo starts labs on a workstation with systemd-resolved, runs public images, and reboots."""

from __future__ import annotations

import json
import os
import pty
import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from steersman.document import Document
from steersman_lab import cgroups, cluster, hosts
from steersman_lab.images import File, build, busybox_files
from steersman_lab.topology import MACHINE_NAME, UPLINK_NETWORK, Topology
from tests.e2e.hosts.workstation import LOGIN_FILES, UID, USER, Workstation, workstation
from tests.e2e.raised import STEER, eventually, pod
from tests.support.patience import PATIENCE_S
from tests.world import BUSYBOX_MARK, NGINX_PAGE, names

pytestmark = pytest.mark.release

SMALL = ("--control", "1", "--nodes", "1")
WAIT = f"--timeout={PATIENCE_S:.0f}s"


@dataclass
class OnlineLab:
    station: Workstation
    name: str
    variables: dict[str, str]

    @property
    def topology(self) -> Topology:
        return cluster.load(self.name)

    def steer(self, *arguments: str, stdin: str = "") -> str:
        return self.station.output(STEER, "--cluster", self.name, *arguments, stdin=stdin, **self.variables)

    def run_pods(self, *documents: Document) -> None:
        self.steer("apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": documents}))
        pods = [f"pod/{document['metadata']['name']}" for document in documents if document["kind"] == "Pod"]
        try:
            self.steer("wait", "--for=condition=Ready", WAIT, *pods)
        except AssertionError as error:
            error.add_note(self.steer("describe", *pods))
            raise

    def in_pod(self, name: str, script: str) -> str:
        return self.steer("exec", name, "--", "sh", "-c", script)


def image_pod(name: str, image: str, node: str = "") -> Document:
    return pod(name, node=node, container={"image": image})


def sudo_steer(station: Workstation, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
    return station.run("sudo", STEER, *arguments, **variables)


@pytest.fixture(scope="module")
def station() -> Iterator[Workstation]:
    with workstation() as station:
        yield station


@pytest.fixture(scope="module")
def online(station: Workstation) -> OnlineLab:
    name = station.new_lab()
    # Only the system's own mounts are compared. Those of other tests' labs can be removed at any time.
    mounts = [
        line
        for line in station.output("cat", "/proc/self/mounts").splitlines()
        if (point := line.split()[1]).count("/") == 1 or point.startswith(("/dev/", "/proc/", "/sys/"))
    ]
    assert station.lab_up(name, "--control", "1", "--nodes", "2")["offline"] is False
    assert set(mounts) <= set(station.output("cat", "/proc/self/mounts").splitlines())
    return OnlineLab(station, name, {})


def fetch_nginx(lab: OnlineLab) -> None:
    address = lab.steer("get", "service", "nginx", "-o", "jsonpath={.status.loadBalancer.ingress[0].ip}")
    assert lab.station.output("curl", "-sS", "--max-time", "5", f"http://{address}/") == NGINX_PAGE


def deploy_nginx(lab: OnlineLab) -> None:
    lab.steer("create", "deployment", "nginx", "--image", "nginx")
    lab.steer("expose", "deployment", "nginx", "--type", "LoadBalancer", "--port", "80")
    lab.steer("rollout", "status", "deployment/nginx", WAIT)


def test_the_user_needs_no_root_after_the_lab_is_up(online: OnlineLab) -> None:
    station = online.station
    assert "node-2" in station.output("kubectl", "--context", online.name, "get", "nodes", PATH=os.environ["PATH"])
    assert "leader" in station.output(STEER, "lab", "status", "--name", online.name)
    assert {path.stat().st_uid for path in station.home.rglob("*")} == {UID}
    assert "Permission denied" in station.run("cat", online.topology.directory / "pki" / "ca.key").stderr


def test_a_command_that_needs_root_gets_it_through_sudo(online: OnlineLab) -> None:
    entered = online.station.run(STEER, "lab", "exec", "--name", online.name, "node-1", "--", "id", "-u")
    assert entered.stdout == "0\n"
    assert f"sudo {STEER} lab exec --name {online.name} node-1" in entered.stderr


def test_sudo_keeps_the_users_home_theirs_and_their_current_lab(online: OnlineLab) -> None:
    station = online.station
    station.world.run("install", "-D", "-m", "600", "/dev/null", station.home / "left-by-root" / "config")
    kubeconfig = f"{station.home}/left-by-root/config"
    resumed = station.run("sudo", "--preserve-env", STEER, "lab", "start", KUBECONFIG=kubeconfig)
    station.world.run("rm", "-r", station.home / "left-by-root")
    assert f"lab/{online.name} up" in resumed.stdout
    assert f"sudo chown -R {USER} {station.home}/left-by-root" in resumed.stderr


def test_more_connections_get_out_than_a_login_may_have_open_files(online: OnlineLab) -> None:
    script = (
        "import resource, socket; resource.setrlimit(resource.RLIMIT_NOFILE, (2000, 2000)); "
        f"print(len([socket.create_connection(('{names.WEB_ADDRESS}', 80), 60) for _ in range({LOGIN_FILES} + 10)]))"
    )
    command = hosts.enter_argv(online.topology, online.topology.host("node-1"), [sys.executable, "-c", script])
    assert int(subprocess.check_output(command)) == LOGIN_FILES + 10


def test_nginx_from_docker_hub_answers_at_its_service(online: OnlineLab) -> None:
    deploy_nginx(online)
    eventually(lambda: fetch_nginx(online) is None, "nginx answers")
    online.steer("delete", "deployment,service", "nginx")


def test_a_tag_that_does_not_exist_is_explained_in_the_registrys_words(online: OnlineLab) -> None:
    online.steer("run", "misspelt", "--image", "nginx:lastest")
    eventually(lambda: "manifest unknown" in online.steer("describe", "pod/misspelt"), "an event has the cause")
    online.steer("delete", "pod/misspelt")


def test_pods_reach_the_internet_the_lan_and_the_vpn(online: OnlineLab) -> None:
    online.station.world.run("sh", "-c", f"echo {names.LAN_HOST_ADDRESS} printer.home >>/etc/hosts")
    online.run_pods(image_pod("client", "busybox"), pod("default-dns", dnsPolicy="Default"))
    assert online.in_pod("client", f"ls {BUSYBOX_MARK}"), "Docker Hub's busybox is not hidden by the lab's own"
    for name in ("client", "default-dns"):
        for host in (names.WEB, names.LAN_HOST, names.VPN_HOST):
            assert online.in_pod(name, f"wget -qO- http://{host}/") == f"{host} sees {names.WORKSTATION_ADDRESS}\n"
    eventually(lambda: online.in_pod("client", "wget -qO- http://printer.home/"), "a name of /etc/hosts resolves")
    assert int(online.in_pod("client", f"wget -qO- http://{names.WEB}/bytes/20000000 | wc -c")) == 20_000_000
    assert "refused" in online.in_pod("client", f"timeout 20 wget -qO- http://{names.WEB}:81/ 2>&1; true")


def test_pods_reach_the_machines_loopback_only_by_its_name(online: OnlineLab) -> None:
    world = online.station.world
    online.run_pods(pod("prober"), pod("host-prober", hostNetwork=True))
    assert world.run("curl", "-sS", f"http://{names.LINK_LOCAL_ADDRESS}/").stdout
    world.forget_requests()
    others = [str(UPLINK_NETWORK[number]) for number in (1, 3, 100)]
    loopbacks = ["127.0.0.1", "0.0.0.0", "172.29.0.1", names.WORKSTATION_ADDRESS, *others]
    targets = [names.LINK_LOCAL_ADDRESS, *(f"{address}:{names.LOOPBACK_PORT}" for address in loopbacks)]
    for name in ("prober", "host-prober"):
        attempts = "".join(f"timeout 3 wget -qO- http://{target}/ 2>/dev/null & " for target in targets)
        assert online.in_pod(name, f"{attempts} wait") == ""
        page = online.in_pod(name, f"wget -qO- http://{MACHINE_NAME}:{names.LOOPBACK_PORT}/")
        assert page == f"{MACHINE_NAME} sees 127.0.0.1\n"
    assert [request.host for request in world.requests("web")] == [MACHINE_NAME] * 2


def test_a_login_after_the_start_is_used_and_its_helper_runs_as_the_user(online: OnlineLab) -> None:
    station = online.station
    login = json.dumps({"Username": names.USERNAME, "Secret": names.PASSWORD})
    helper = f"#!/bin/sh\ncat >/dev/null; id -u >$HOME/helper-ran-as; echo '{login}'\n"
    script = (
        "mkdir -p bin .docker; cat >bin/docker-credential-keyring; chmod +x bin/docker-credential-keyring; "
        """echo '{"credsStore": "keyring"}' >.docker/config.json"""
    )
    station.output("sh", "-ec", script, stdin=helper)
    online.run_pods(image_pod("private", "acme/private"))
    assert (station.home / "helper-ran-as").read_text() == f"{UID}\n"
    (station.home / ".docker" / "config.json").unlink()


def test_the_uplink_comes_back_when_its_processes_die(online: OnlineLab) -> None:
    online.run_pods(pod("patient"))
    processes = cgroups.processes(f"{online.topology.cgroup}/uplink")
    children = [pid for pid in processes if b"host_init" not in Path(f"/proc/{pid}/cmdline").read_bytes()]
    assert len(children) == 2
    for pid in children:
        os.kill(pid, signal.SIGKILL)
    eventually(lambda: online.in_pod("patient", f"timeout 5 wget -qO- http://{names.WEB}/"), "the page is fetched")


def test_a_node_keeps_its_nameserver_when_the_machine_replaces_resolv_conf(online: OnlineLab) -> None:
    world, topology = online.station.world, online.topology
    world.run("sh", "-ec", "cp /etc/resolv.conf /etc/resolv.new; mv /etc/resolv.new /etc/resolv.conf")
    read = hosts.enter_argv(topology, topology.host("node-1"), ["cat", "/etc/resolv.conf"])
    eventually(lambda: subprocess.check_output(read) == b"nameserver 172.29.0.1\n", "the node has its own file")


def test_behind_a_proxy_a_second_lab_pulls_and_downloads_no_layer_again(online: OnlineLab) -> None:
    station, world = online.station, online.station.world
    image = build([[*busybox_files(), File("/unique", b"downloaded once")]])
    world.images.add("ghcr.io/acme/once:v1", image)
    online.run_pods(*(image_pod(f"once-{node}", "ghcr.io/acme/once:v1", node) for node in ("node-1", "node-2")))

    variables = {"https_proxy": names.PROXY_URL, "http_proxy": names.PROXY_URL}  # sudo removes them
    second = OnlineLab(station, station.new_lab(), variables)
    station.lab_up(second.name, *SMALL, **variables)
    with_proxy = pod("with-proxy", container={"envFrom": [{"secretRef": {"name": "lab-proxy"}}]})
    second.run_pods(
        image_pod("once", "ghcr.io/acme/once:v1"), image_pod("corp", f"{names.PROXIED_REGISTRY}/acme/web"), with_proxy
    )
    assert len([request for request in world.requests("cdn") if image.layers[0].digest[7:] in request.path]) == 1
    world.forget_requests()
    assert names.WEB in second.in_pod("with-proxy", f"wget -qO- http://{names.WEB}/")
    assert [request.host for request in world.requests("proxy")] == [names.WEB]
    station.output("sudo", STEER, "lab", "down", "--name", second.name)


def test_an_offline_lab_sends_nothing_and_says_how_to_get_an_image(station: Workstation) -> None:
    lab = OnlineLab(station, station.new_lab(), {})
    assert station.lab_up(lab.name, *SMALL, STEERSMAN_OFFLINE="1")["offline"] is True  # sudo removes the variable
    station.world.forget_requests()
    lab.run_pods(image_pod("own", "busybox"))
    assert lab.in_pod("own", f"timeout 3 wget -qO- http://{names.WEB_ADDRESS}/ 2>/dev/null; true") == ""
    lab.steer("run", "nginx", "--image", "nginx")
    advice = eventually(lambda: (why := lab.steer("why", "pod/nginx")) and "offline" in why and why, "why says offline")
    assert "steer image pull nginx" in advice
    assert station.world.requests() == []

    running = sudo_steer(station, "lab", "up", "--name", lab.name, "--online")
    assert running.returncode == 1
    assert f"steer lab stop --name {lab.name}" in running.stderr
    station.output("sudo", STEER, "lab", "stop", "--name", lab.name)
    assert station.lab_up(lab.name, "--online")["offline"] is False
    lab.steer("wait", "--for=condition=Ready", WAIT, "pod/nginx")
    station.output("sudo", STEER, "lab", "down", "--name", lab.name)


def answer_lab_down(station: Workstation, name: str, answer: str) -> subprocess.CompletedProcess[str]:
    """`steer lab down` with a terminal as its standard input."""
    keyboard, terminal = pty.openpty()
    with os.fdopen(keyboard, "w") as keys, os.fdopen(terminal) as stdin:
        print(answer, file=keys, flush=True)
        command = station.world.command([STEER, "lab", "down", "--name", name], env={"HOME": str(station.home.parent)})
        return subprocess.run(command, stdin=stdin, capture_output=True, text=True, check=False, timeout=PATIENCE_S)


def test_a_lab_keeps_its_data_across_a_stop_and_a_reboot() -> None:
    claim = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "20Mi"}}},
    }
    database = pod(
        "database",
        "echo started >>/data/log; trap 'echo stopped >>/data/log; exit 0' TERM; sleep 3600 & wait",
        container={"volumeMounts": [{"name": "data", "mountPath": "/data"}]},
        volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    )
    with workstation() as station:
        lab = OnlineLab(station, station.new_lab(), {})
        before = station.lab_up(lab.name, *SMALL)
        lab.run_pods(claim, database)
        deploy_nginx(lab)

        def log_is(*lines: str) -> None:
            eventually(lambda: lab.in_pod("database", "cat /data/log").split() == list(lines), f"the log is {lines}")

        log_is("started")
        station.output("sudo", STEER, "cluster", "stop", lab.name)
        assert cgroups.processes(lab.topology.cgroup) == []
        assert "steer lab start" in station.run(STEER, "--request-timeout=1s", "get", "pods").stderr
        assert f"steer lab start --name {lab.name}" in station.run(STEER, "lab", "status").stderr
        assert json.loads(station.output(STEER, "cluster", "describe", lab.name, "-o", "json"))["status"] == "STOPPED"
        member = lab.topology.host_directory(lab.topology.controls[0])
        station.output("sudo", "chown", "-R", "root:root", str(member))  # as labs of version 0.2.0 have it
        station.output("sudo", STEER, "cluster", "start", lab.name)
        status = json.loads(lab.steer("get", "pod/database", "-o", "json"))["status"]["containerStatuses"][0]
        assert status["restartCount"] == 1 or not status["ready"], "the status is not the one from before the stop"
        log_is("started", "stopped", "started")

        hosts.wait_empty(lab.topology.cgroup)
        cgroups.remove(lab.topology.cgroup)
        station.world.reboot()
        assert station.lab_up(lab.name)["rest"] == before["rest"]
        log_is("started", "stopped", "started", "started")
        eventually(lambda: fetch_nginx(lab) is None, "nginx answers")
        assert lab.in_pod("database", f"wget -qO- http://{MACHINE_NAME}:{names.LOOPBACK_PORT}/")

        kept = answer_lab_down(station, lab.name, "")
        assert kept.returncode == 1
        assert "node-1/pvc-" in kept.stderr
        log_is("started", "stopped", "started", "started")
        assert answer_lab_down(station, lab.name, "y").returncode == 0
        assert not Topology(lab.name).directory.exists()
        station.output("sudo", STEER, "lab", "down", "--name", lab.name)
        assert yaml.safe_load((station.home / ".kube" / "config").read_text())["contexts"] == []

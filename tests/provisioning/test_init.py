"""A cluster on bare hosts without Ansible, from `steer cluster init` to `uninstall`.

The tests follow each other.
"""

from __future__ import annotations

import json
import shlex
import ssl
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from steersman.clock import SystemClock
from steersman_control.ca.certificates import CertificateAuthority
from steersman_lab import faults
from steersman_lab.topology import SEGMENT, SWITCH_ADDRESS, Host
from tests.e2e.raised import eventually
from tests.peers.kubectl.versions import UNPACKED
from tests.provisioning.commands import STEER, TRACES, everywhere, fails, give, join, steer
from tests.provisioning.plays import COMMAND_S, PLAY_S, ROOT, WEBSITE, Site, another_release
from tests.world.pebble import Pebble, pebble

pytestmark = [pytest.mark.release, pytest.mark.timeout(3600)]
HOSTS = (3, 1)
API_ADDRESS = str(SEGMENT[99])
CONTAINERD_CONFIG = 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n'  # as Docker's package has it
CURRENT = "readlink /opt/steersman/current"
IS_BROKEN = f"{CURRENT} | grep -q broken && ! ss -ltn | grep -q :6443"


def kill_when(site: Site, host: Host, command: str, condition: str) -> None:
    """Start a command, and kill it as soon as a shell condition holds."""
    start = f"setsid {command} >/dev/null 2>&1 &"
    site.on(host, f"{start} until {condition}; do sleep 0.05; done; kill -KILL -- -$!; wait")


@pytest.fixture(scope="module")
def acme(site: Site, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pebble]:
    """Hosts that have the package and Docker's containerd configuration, and a CA that they can reach."""
    folder = tmp_path_factory.mktemp("acme")
    authority, _ = CertificateAuthority.create(SystemClock(), "acme-server")
    pair = authority.issue_member("acme", [SWITCH_ADDRESS])
    (folder / "server.pem").write_bytes(pair.certificate + pair.key)
    (folder / "ca.crt").write_bytes(authority.certificate_pem)
    site.unpack("package")
    site.on(site.topology.controls[0], "rm /opt/package/VERSION")  # now it is a virtual environment like pip's
    for host in everywhere(site):
        give(site, host, "acme-ca.crt", authority.certificate_pem)
        site.on(host, f"printf %s {shlex.quote(CONTAINERD_CONFIG)} >/etc/containerd/config.toml")
    with pebble(
        folder,
        (folder / "server.pem",) * 2,
        listen=SWITCH_ADDRESS,
        validate_at=(site.topology.workers[0].address, 80),
        lifetime_s=86400,
        command=lambda argv: site.lab.inside(*argv),
    ) as server:
        root = f"https://{SWITCH_ADDRESS}:{server.management_port}/roots/0"
        site.run("curl", "--noproxy", "*", "--cacert", str(folder / "ca.crt"), "-fo", str(site.home / "root.crt"), root)
        yield server


@pytest.fixture(scope="module")
def created(site: Site, acme: Pebble) -> dict[str, Any]:
    """What `init` prints, when a user calls it through sudo with a strict umask."""
    options = (
        f"--registry-mirror docker.io={site.lab.mirror} --registry-mirror registry.lab={site.lab.mirror}"
        f" --acme-email admin@example.com --acme-directory https://{SWITCH_ADDRESS}:{acme.port}/dir"
        " --acme-ca-file /opt/acme-ca.crt --control-flag=--history-age=4h --node-label disk=ssd"
        f" --api-address {API_ADDRESS}"
    )
    began = time.monotonic()
    script = f"useradd -m alice; umask 077; SUDO_UID=$(id -u alice) {STEER} cluster init {options} -o json"
    result = json.loads(site.on(site.topology.controls[0], script))
    print(f"from init to a Ready node: {time.monotonic() - began:.1f} s")
    return result


@pytest.mark.usefixtures("acme")
def test_mistakes_are_reported_before_anything_is_changed(site: Site) -> None:
    host = site.topology.controls[0]
    site.on(host, "systemd-run --unit=other python3 -m http.server 6443")
    eventually(lambda: ":6443" in site.on(host, "ss -ltn"), "the other server listens")
    errors = fails(site, host, f"{STEER} cluster init --address 192.0.2.1")
    site.on(host, "systemctl stop other")
    assert "listens on its port 6443" in errors
    assert f"has the address 192.0.2.1: use one of {host.address}" in errors
    assert "overlap" in fails(site, host, f"{STEER} cluster init --cluster-cidr 10.96.0.0/12")
    assert "--max-podz" in fails(site, host, f"{STEER} cluster init --node-flag=--max-podz=3")
    assert "--registry-mirror" in fails(site, host, f"{STEER} cluster init --registry-mirror {site.lab.mirror}")
    assert site.on(host, TRACES) == ""


def test_init_gives_a_ready_node_and_a_second_run_changes_nothing(site: Site, created: dict[str, Any]) -> None:
    host = site.topology.controls[0]
    assert created["roles"] == ["member", "node"]
    name, status, roles, *_ = site.on(host, "runuser -l alice -c 'steer get nodes --no-headers'").split()
    assert (name, status, roles) == (host.name, "Ready", "control-plane")
    assert site.on(host, "find /home/alice ! -user alice") == ""
    assert json.loads(steer(site, "cluster init -o json"))["changed"] is False
    assert "--service-cidr cannot be changed" in fails(site, host, "steer cluster init --service-cidr 10.97.0.0/16")


def test_joins_that_cannot_work_change_nothing(site: Site, created: dict[str, Any]) -> None:
    node, token = site.topology.workers[0], created["join"]["token"]
    expired = json.loads(steer(site, "token create --ttl 1s -o json"))["joinToken"]
    assert "admits only nodes" in fails(site, node, join(site, token, "--control"))
    assert "--name" in fails(site, node, join(site, token, "--name", site.topology.controls[0].name))
    assert "the token was not sent" in fails(site, node, join(site, f"steer1-{'0' * 64}{token[71:]}"))
    assert "cannot connect" in fails(site, node, join(site, token, through=1))
    assert "expired" in fails(site, node, join(site, expired))
    assert site.on(node, TRACES) == ""


def test_one_member_grows_to_three_while_it_serves_writes(site: Site, created: dict[str, Any]) -> None:
    first, *others = site.topology.controls
    writer = (
        "import os, time, steersman\n"
        "client = steersman.Client.connect()\n"
        "while not os.path.exists('/run/stop'):\n"
        "    client.patch('Namespace', 'default', {'metadata': {'annotations': {'at': str(time.time())}}})\n"
        "    time.sleep(0.1)\n"
    )
    with ThreadPoolExecutor() as pool:
        writes = pool.submit(site.on, first, f"/opt/package/bin/python3 -c {shlex.quote(writer)}")
        try:
            for through, host in enumerate(others):  # the second joins through a follower
                site.on(host, join(site, created["joinControl"]["token"], "--control", through=through))
        finally:
            site.on(first, "touch /run/stop")
        writes.result()
    members = json.loads(steer(site, "cluster members -o json"))
    assert (members["voters"], members["well"]) == (3, 3)
    assert steer(site, "get nodes -l node-role.kubernetes.io/control-plane -o name").count("node/") == 3
    assert steer(site, "get nodes -l disk=ssd -o name").split() == [f"node/{first.name}"]
    assert "--history-age 4h" in site.on(others[1], "systemctl cat steersman-control")


def test_a_node_joins_and_may_repeat_that_with_a_used_token(site: Site, created: dict[str, Any]) -> None:
    node, token = site.topology.workers[0], json.loads(steer(site, "token create --uses 1 -o json"))["joinToken"]
    assert json.loads(site.on(node, join(site, token, through=2)))["roles"] == ["node"]
    assert json.loads(site.on(node, join(site, token)))["changed"] is False
    for host in everywhere(site):
        assert site.on(host, "cat /etc/containerd/config.toml") == CONTAINERD_CONFIG
        secrets = "|".join(word[-16:] for word in (token, created["joinControl"]["token"]))
        search = f"grep -rlsE 'PRIVATE KEY|{secrets}' /etc/steersman /etc/systemd/system /var/lib/steersman /home"
        assert site.on(host, f"runuser -u nobody -- {search} || true") == ""
        assert token[-16:] not in site.on(host, "ps -eo args; journalctl --no-pager")


def test_the_api_address_answers_while_any_one_control_host_is_cut_off(site: Site) -> None:
    kubeconfig = site.home / "kubeconfig"
    kubeconfig.write_text(site.on(site.topology.controls[0], "cat /home/alice/.kube/config"))
    assert f"https://{API_ADDRESS}:6443" in kubeconfig.read_text()
    kubectl = (str(UNPACKED), f"--kubeconfig={kubeconfig}", "--request-timeout=3s")

    def write(value: str) -> bool:
        return site.run(*kubectl, "label", "--overwrite", "namespace", "default", f"without={value}").returncode == 0

    def healed() -> bool:
        ready = site.run(*kubectl, "wait", "nodes", "--all", "--for=condition=Ready", "--timeout=2s").returncode == 0
        return ready and json.loads(steer(site, "cluster members -o json || true") or "{}").get("well") == 3

    for host in site.topology.controls:  # one of them announces the address, and one leads
        eventually(healed, "all hosts are back", within=COMMAND_S, every=1)
        with faults.link_down(site.topology, host):
            began = time.monotonic()
            eventually(lambda host=host: write(host.name), "a write succeeds", within=COMMAND_S, every=0.2)
            print(f"without {host.name}, the first write took {time.monotonic() - began:.1f} s")
    eventually(healed, "all hosts are back", within=COMMAND_S, every=1)


def test_an_ingress_gets_a_certificate_and_envoy_and_policies_are_sandboxed(site: Site, tmp_path: Path) -> None:
    first = site.topology.controls[0]
    steer(site, "apply -f $(steer lab examples)/guestbook")
    steer(site, f"create ingress guestbook --rule '{WEBSITE}/*=frontend:80,tls=guestbook-tls'")
    steer(site, "rollout status deployment/frontend")
    for host in everywhere(site):
        curl = ("curl", "-sm5", "--noproxy", "*", "--cacert", str(site.home / "root.crt"))
        curl += ("--resolve", f"{WEBSITE}:443:{host.address}", f"https://{WEBSITE}/")
        eventually(lambda curl=curl: "Welcome" in site.run(*curl).stdout, "HTTPS works", within=COMMAND_S, every=1)
    envoy = site.on(first, "pid=$(pgrep -U 60999); grep Seccomp: /proc/$pid/status; ls /proc/$pid/root/etc")
    assert "Seccomp:\t2" in envoy
    assert "steersman" not in envoy

    policy = (
        "from steersman.policies import validate\n"
        "@validate('configmaps')\n"
        "def check(configmap):\n"
        "    if configmap['metadata']['name'] == 'read':\n"
        "        open('/etc/steersman/pki/ca.key').read()\n"
    )
    steer(site, f"policy apply {give(site, first, 'reader.py', policy.encode())}")
    assert "Warning" not in steer(site, "create configmap harmless 2>&1")
    # Landlock answers EACCES. Without it, the seccomp filter would answer EPERM.
    assert "Permission denied: '/etc/steersman/pki/ca.key'" in fails(site, first, "steer create configmap read")
    steer(site, "delete pythonpolicy reader")


def upgrade_all(site: Site, *arguments: str) -> subprocess.CompletedProcess[str]:
    """`steer cluster upgrade --ssh`, from a workstation with the kubeconfig."""
    first, kubeconfig = site.topology.controls[0], site.home / "kubeconfig"
    kubeconfig.write_text(site.on(first, "cat /home/alice/.kube/config"))
    ssh = shlex.join([*site.lab.ssh(first, "")[:-2], "root@{address}"])
    command = (str(ROOT / ".venv/bin/steer"), "--kubeconfig", str(kubeconfig), "cluster", "upgrade", "--ssh", ssh)
    return site.run(*command, *arguments, timeout=2 * PLAY_S)


def releases_in_use(site: Site) -> set[str]:
    """The releases that the servers' processes run from."""
    script = "for pid in $(systemctl show -P MainPID 'steersman-[cn]*.service'); do "
    script += "cut -z -d/ -f5 /proc/$pid/cmdline | head -zn1; done"
    return {name for host in everywhere(site) for name in site.on(host, script).split("\0") if name and name != "0"}


@pytest.fixture(scope="module")
def broken(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The archive of a release whose member cannot start."""
    archive = tmp_path_factory.mktemp("broken") / "bad.tar.gz"
    another_release(archive, "broken-release", broken=True)
    return archive


def test_upgrades_and_rollbacks_fail_no_request_and_restart_no_container(
    site: Site, broken: Path, tmp_path: Path
) -> None:
    def containers() -> str:
        return steer(site, "get pods -A -o jsonpath='{..containerID} {..restartCount}'")

    good = tmp_path / "good.tar.gz"
    name = another_release(good)
    before, old = containers(), releases_in_use(site)
    with site.load(443, everywhere(site), ssl.create_default_context(cafile=site.home / "root.crt")) as load:
        failed = upgrade_all(site, str(broken))
        assert "this release is broken" in failed.stderr
        assert "This host was rolled back" in failed.stderr
        assert releases_in_use(site) == old
        upgraded = upgrade_all(site, str(good))
        assert releases_in_use(site) == {name}, upgraded.stderr
        rollback = "steer cluster upgrade --rollback"
        kill_when(site, site.topology.controls[1], rollback, f"! {CURRENT} | grep -q {name}")
        for _ in range(2):
            rolled_back = upgrade_all(site, "--rollback")
            assert (rolled_back.returncode, releases_in_use(site)) == (0, old), rolled_back.stderr
    print(f"{sum(load.answered.values())} requests answered, {len(load.refused)} failed: {load.refused[:5]}")
    assert load.refused == []
    assert min(load.answered[host.address] for host in everywhere(site)) > 100
    assert containers() == before


def test_a_killed_upgrade_to_a_broken_release_is_rolled_back_when_it_is_repeated(site: Site, broken: Path) -> None:
    host, old = site.topology.controls[2], releases_in_use(site)
    command = f"steer cluster upgrade {give(site, host, 'bad.tar.gz', broken.read_bytes())}"
    kill_when(site, host, command, IS_BROKEN)
    assert "This host was rolled back" in fails(site, host, command)
    assert releases_in_use(site) == old
    assert "steersman-upgrade" not in steer(site, "get leases -n kube-system")


def test_an_upgrade_to_a_broken_release_is_rolled_back_after_its_terminal_was_closed(site: Site, broken: Path) -> None:
    host, old = site.topology.controls[2], releases_in_use(site)
    command = f"steer cluster upgrade {give(site, host, 'bad.tar.gz', broken.read_bytes())}"
    kill_when(site, host, f"script -qc 'exec {command}' /dev/null", IS_BROKEN)
    site.on(host, "while pgrep -f 'steer [c]luster upgrade' >/dev/null; do sleep 0.2; done")
    assert releases_in_use(site) == old
    assert "steersman-upgrade" not in steer(site, "get leases -n kube-system")


def test_the_first_host_rejoins_after_it_has_lost_its_data(site: Site, created: dict[str, Any]) -> None:
    first, second, _ = site.topology.controls
    identity = steer(site, "get namespace kube-system -o jsonpath={.metadata.uid}")
    site.on(
        first, "systemctl stop steersman-control; rm -r /var/lib/steersman/control/*; systemctl start steersman-control"
    )
    assert f"steer cluster remove {first.name}" in fails(site, first, "steer cluster init")
    site.on(second, f"steer cluster remove {first.name}")
    steer(site, "cluster init")
    assert json.loads(steer(site, "cluster members -o json"))["well"] == 3
    assert steer(site, "get namespace kube-system -o jsonpath={.metadata.uid}") == identity


def test_uninstall_leaves_nothing_but_the_volumes_that_are_kept(site: Site) -> None:
    first, second, last, node = everywhere(site)
    data = "/var/lib/steersman/volumes/pvc-1/data"
    for host in (last, node):
        site.on(host, f"mkdir -p $(dirname {data}) && echo precious >{data}")
    assert "pass --yes" in fails(site, node, "steer cluster uninstall")
    assert "--delete-volumes or --keep-volumes" in fails(site, node, "steer cluster uninstall --yes")
    site.on(first, "systemctl stop steersman-control")
    for host, force in ((first, "--force"), (second, "")):
        assert not json.loads(site.on(host, f"steer cluster uninstall --yes {force} -o json"))["clusterDeleted"]
    assert json.loads(site.on(last, "steer cluster members -o json"))["voters"] == 1
    assert site.on(last, "steer get nodes -o name").split() == [f"node/{last.name}", f"node/{node.name}"]
    assert f"still has the nodes {node.name}" in fails(site, last, "steer cluster uninstall --yes")
    site.on(node, "systemctl stop steersman-node containerd; steer cluster uninstall --yes --keep-volumes")
    site.on(last, f"steer delete node {node.name}")
    uninstall = "steer cluster uninstall --yes --delete-volumes -o json"
    kill_when(site, last, uninstall, "! systemctl is-active --quiet steersman-control")
    assert json.loads(site.on(last, uninstall))["clusterDeleted"] is True
    assert site.on(node, f"cat {data}") == "precious\n"
    assert site.on(last, "ls /var/lib/steersman") == ""
    for host in everywhere(site):
        assert site.on(host, TRACES) == ""
        assert site.on(host, "systemctl is-active containerd") == "active\n"


def test_a_host_can_be_installed_again(site: Site) -> None:
    host = site.topology.controls[1]
    result = json.loads(site.on(host, f"{STEER} cluster init --no-agent --profile hardened -o json"))
    assert result["roles"] == ["member"]
    assert json.loads(site.on(host, "steer cluster init -o json"))["roles"] == ["member"]
    site.on(host, "steer cluster init --agent --unset profile")
    assert "Ready" in site.on(host, "steer get nodes")
    assert "hardened" not in site.on(host, "systemctl cat steersman-control")

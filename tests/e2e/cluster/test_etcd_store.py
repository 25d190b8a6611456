"""A lab whose control plane keeps its state in etcd: `steer lab up --store etcd`."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from steersman_control.ca import files
from tests.e2e import labs
from tests.e2e.raised import ROOT, Lab, deployment, eventually, service
from tests.peers.kubectl.player import play
from tests.peers.kubectl.versions import newest

pytestmark = pytest.mark.release

SCENARIO_DIRECTORY = ROOT / "tests" / "peers" / "kubectl" / "scenarios" / "verbs"
# The scenarios whose results depend on the store.
SCENARIOS = ("apply-serverside", "create-secrets", "delete-finalizers", "get-watch", "patch")


@pytest.fixture(scope="module")
def on_etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with labs.raised(kind="d", control=3, nodes=1, folder=tmp_path_factory.mktemp("etcd"), store="etcd") as lab:
        yield lab


def test_all_members_and_nodes_are_listed(on_etcd: Lab) -> None:
    lab = on_etcd
    assert "Ready" in lab.steer("get", "nodes")
    lab.settle()
    assert [member.name for member in lab.client.cluster_status().members] == lab.members


def test_a_deployment_is_rolled_out_and_scaled(on_etcd: Lab) -> None:
    lab = on_etcd
    lab.settle()
    lab.apply(deployment("web", 3), service("web"))
    first = lab.wait_count("default", "app=web", 3)
    lab.apply(deployment("web", 3, "sleep 1000000"))
    lab.steer("rollout", "status", "deployment/web")
    second = lab.wait_count("default", "app=web", 3)
    assert not {pod.uid for pod in first} & {pod.uid for pod in second}
    lab.steer("scale", "deployment/web", "--replicas", "2")
    lab.wait_count("default", "app=web", 2)


def test_secrets_are_encrypted_in_etcds_files(on_etcd: Lab) -> None:
    lab = on_etcd
    lab.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"word": "xyzzy-plugh"}})
    assert "word" in lab.steer("get", "secret", "s", "-o", "json")
    for host in lab.members:
        plaintext_files = lab.on(host, "grep -rl -e xyzzy-plugh -e eHl6enktcGx1Z2 /var/lib/steersman; true")
        assert plaintext_files == ""


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_kubectl_works_as_on_the_embedded_store(on_etcd: Lab, scenario: str, tmp_path: Path) -> None:
    play(on_etcd, newest(), SCENARIO_DIRECTORY / f"{scenario}.txt", tmp_path)


def test_secrets_stay_readable_after_a_key_rotation_and_the_removal_of_the_old_key(on_etcd: Lab) -> None:
    lab = on_etcd
    pki_directories = [lab.topology.host_directory(host) / "etc" / "pki" for host in lab.topology.controls]
    (old,) = files.change_keys(pki_directories[0], [])
    lab.apply(
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "rotated"}, "stringData": {"word": "rosebud"}}
    )
    new = files.change_keys(pki_directories[0], pki_directories[1:], rotate=True)[0]

    def members() -> list[dict[str, Any]]:
        return json.loads(lab.steer("cluster", "encryption", "-o", "json"))["members"]

    eventually(
        lambda: [member["encryptsWith"] for member in members()] == [new.id] * 3,
        "every member encrypts with the new key",
    )
    status = json.loads(lab.steer("cluster", "rotate-encryption", "-o", "json"))
    assert status["droppable"] == [old.id]
    assert all(member["diskNeeds"] == [new.id] for member in status["members"])
    files.change_keys(pki_directories[0], pki_directories[1:], drop=old.id)
    eventually(lambda: all(member["keys"] == [new.id] for member in members()), "the old key is gone")
    lab.kill_process(lab.leader(), "control")
    secret = eventually(lambda: json.loads(lab.steer("get", "secret", "rotated", "-o", "json")), "the Secret is read")
    assert base64.b64decode(secret["data"]["word"]) == b"rosebud"


def wait_until_etcd_is_healthy(lab: Lab) -> None:
    """Wait until `steer cluster members` shows all three members of etcd as reachable voters."""

    def is_healthy() -> bool:
        status = json.loads(lab.steer("cluster", "members", "-o", "json"))
        reachable = [(server["name"], server["reachable"]) for server in status["etcd"]]
        assert reachable == [(name, True) for name in lab.members]
        assert (status["voters"], status["majority"], status["well"]) == (3, 2, 3)
        return True

    eventually(is_healthy, "all members of etcd are healthy")


def test_a_control_host_can_be_removed_unless_it_runs_etcd(on_etcd: Lab) -> None:
    lab = on_etcd
    wait_until_etcd_is_healthy(lab)
    lab.command("add-host", "--control")
    lab.command("remove-host", "control-4")
    refused = lab.run("lab", "remove-host", "--name", lab.topology.name, lab.members[0])
    assert "it runs a member of the lab's etcd cluster" in refused.stderr


def test_snapshot_save_refers_to_etcdctl(on_etcd: Lab) -> None:
    lab = on_etcd
    saved = lab.run("cluster", "snapshot", "save", str(lab.config.parent / "state"))
    assert saved.returncode == 1
    assert "etcdctl --endpoints https://172.29.0." in saved.stderr


def test_no_acknowledged_write_is_lost_with_the_leaders_host(on_etcd: Lab) -> None:
    lab = on_etcd
    written: list[str] = []

    def write() -> bool:
        name = f"n-{len(written)}"
        lab.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"n": name}})
        written.append(name)
        return True

    for _ in range(20):
        write()
    old = lab.leader()
    lab.command("kill", old)
    for _ in range(20):
        eventually(write, "writes continue")
    assert lab.leader(other_than=old) in lab.members

    def unreachable() -> list[str]:
        return [member.name for member in lab.client.cluster_status().members if not member.reachable]

    eventually(lambda: unreachable() == [old], "the lost member, and no other, is reported as unreachable")
    lab.command("start", old)
    lab.settle()
    config_maps = json.loads(lab.steer("get", "configmaps", "-o", "json"))["items"]
    assert set(written) <= {item["metadata"]["name"] for item in config_maps}, "an acknowledged write is gone"


def test_a_rolling_restart_of_members_and_etcds_loses_no_pod(on_etcd: Lab) -> None:
    lab = on_etcd
    lab.apply(deployment("web", 2, "sleep 1000000"))  # as an earlier test leaves it, so its pods are reused
    before = lab.incarnations(lab.wait_count("default", "app=web", 2))
    for host in lab.members:
        lab.kill_process(host, "control")
        lab.kill_process(host, "etcd")
        wait_until_etcd_is_healthy(lab)
        lab.settle()
    lab.steer("scale", "deployment/web", "--replicas", "3")
    lab.wait_count("default", "app=web", 3)
    after = lab.incarnations(lab.wait_count("default", "app=web", 3))
    assert before.items() <= after.items(), "a container was restarted"

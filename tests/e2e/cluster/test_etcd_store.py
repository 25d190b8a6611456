"""The main job on a control plane whose state is in etcd: `steer lab up --store etcd`."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from control.ca import files
from tests.e2e.labs import raised
from tests.e2e.raised import ROOT, Lab, deployment, eventually, service
from tests.kubectl.player import play
from tests.kubectl.versions import chosen

pytestmark = pytest.mark.slow

FOLDER = ROOT / "tests" / "kubectl" / "scenarios" / "verbs"
# What a store could do otherwise.
SCENARIOS = ("apply-serverside", "create-secrets", "delete-finalizers", "get-watch", "patch")


@pytest.fixture(scope="module")
def on_etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with raised("d", 3, 1, tmp_path_factory.mktemp("etcd"), store="etcd") as found:
        yield found


def test_the_main_job(on_etcd: Lab) -> None:
    lab = on_etcd
    assert "Ready" in lab.steer("get", "nodes")
    lab.settle()
    assert [member.name for member in lab.client.cluster_status().members] == lab.members
    lab.apply(deployment("web", 3), service("web"))
    first = lab.wait_count("default", "app=web", 3)
    lab.apply(deployment("web", 3, "sleep 1000000"))
    lab.steer("rollout", "status", "deployment/web")
    second = lab.wait_count("default", "app=web", 3)
    assert not {pod.uid for pod in first} & {pod.uid for pod in second}
    lab.steer("scale", "deployment/web", "--replicas", "2")
    lab.wait_count("default", "app=web", 2)
    lab.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"word": "xyzzy-plugh"}})
    assert "word" in lab.steer("get", "secret", "s", "-o", "json")
    for host in lab.members:
        found = lab.on(host, "grep -rl -e xyzzy-plugh -e eHl6enktcGx1Z2 /var/lib/steersman; true")
        assert found == "", "a secret lies unencrypted in etcd"


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_kubectl_works_as_on_the_embedded_store(on_etcd: Lab, scenario: str, tmp_path: Path) -> None:
    play(on_etcd, chosen("")[-1], FOLDER / f"{scenario}.txt", tmp_path)


def test_a_new_key_is_used_for_all_secrets_and_the_old_one_can_go(on_etcd: Lab) -> None:
    lab = on_etcd
    folders = [lab.topology.host_directory(host) / "etc" / "pki" for host in lab.topology.controls]
    (old,) = files.change_keys(folders[0], [])
    lab.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "turned"}, "stringData": {"word": "rosebud"}})
    new = files.change_keys(folders[0], folders[1:], rotate=True)[0]

    def shown() -> list[dict[str, Any]]:
        members: list[dict[str, Any]] = json.loads(lab.steer("cluster", "encryption", "-o", "json"))["members"]
        return members

    eventually(lambda: [m["encryptsWith"] for m in shown()] == [new.id] * 3, "every member encrypts with the new key")
    status = json.loads(lab.steer("cluster", "rotate-encryption", "-o", "json"))
    assert status["droppable"] == [old.id]
    assert all(member["diskNeeds"] == [new.id] for member in status["members"])
    files.change_keys(folders[0], folders[1:], drop=old.id)
    eventually(lambda: all(member["keys"] == [new.id] for member in shown()), "the old key is gone")
    lab.kill_process(lab.leader(), "control")
    secret = eventually(lambda: json.loads(lab.steer("get", "secret", "turned", "-o", "json")), "it is read")
    assert base64.b64decode(secret["data"]["word"]) == b"rosebud"


def etcds_are_well(lab: Lab) -> bool:
    status = json.loads(lab.steer("cluster", "members", "-o", "json"))
    assert [(server["name"], server["reachable"]) for server in status["etcd"]] == [
        (name, True) for name in lab.members
    ]
    assert (status["voters"], status["majority"], status["well"]) == (3, 2, 3)
    return True


def test_etcds_members_are_shown_and_hosts_may_come_without_one(on_etcd: Lab) -> None:
    lab = on_etcd
    eventually(lambda: etcds_are_well(lab), "all of etcd's members are shown, and well")
    lab.command("add-host", "--control")
    lab.command("remove-host", "control-4")
    refused = lab.run("lab", "remove-host", "--name", lab.topology.name, lab.members[0])
    assert "it runs a member of the lab's etcd cluster" in refused.stderr
    saved = lab.run("cluster", "snapshot", "save", str(lab.config.parent / "state"))
    assert saved.returncode == 1
    assert "etcdctl --endpoints https://172.29.0." in saved.stderr


def test_another_member_leads_when_the_leaders_host_is_lost_and_writes_go_on(on_etcd: Lab) -> None:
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
        eventually(write, "writes go on")
    assert lab.leader(other_than=old) in lab.members

    def away() -> list[str]:
        return [member.name for member in lab.client.cluster_status().members if not member.reachable]

    eventually(lambda: away() == [old], "the lost member, and no other, is reported as away")
    lab.command("start", old)
    lab.settle()
    kept = json.loads(lab.steer("get", "configmaps", "-o", "json"))["items"]
    assert set(written) <= {item["metadata"]["name"] for item in kept}, "an acknowledged write is gone"


def test_a_rolling_restart_of_members_and_etcds_loses_no_pod(on_etcd: Lab) -> None:
    lab = on_etcd
    lab.apply(deployment("web", 2, "sleep 1000000"))  # as `test_the_main_job` leaves it, so its pods are reused
    before = lab.incarnations(lab.wait_count("default", "app=web", 2))
    for host in lab.members:
        lab.kill_process(host, "control")
        lab.kill_process(host, "etcd")
        eventually(lambda: etcds_are_well(lab), f"the etcd of {host} is back")
        lab.settle()
    lab.steer("scale", "deployment/web", "--replicas", "3")
    lab.wait_count("default", "app=web", 3)
    after = lab.incarnations(lab.wait_count("default", "app=web", 3))
    assert before.items() <= after.items(), "pods ran on meanwhile"

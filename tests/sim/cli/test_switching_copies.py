"""`steer volume adopt` for a claim that has a volume: which claims it switches, and when it refuses."""

import json
import shlex

import pytest

from steersman.document import annotations_of
from steersman_common.volumes import local
from steersman_common.volumes.data import HELD
from steersman_storage import nodepages
from steersman_storage.volumes import usage
from tests.e2e.advice import advised
from tests.sim.controllers.volumes import claim

ADOPT = "volumes.copies: steer volume adopt {} --node={} --claim {}"


class Claims:
    """Claims whose volumes are on node-1, and that have a copy on node-2."""

    def __init__(self, cluster, namespace):
        self.cluster, self.namespace = cluster, namespace
        self.disks = {"node-1": [], "node-2": []}

    def create(self, name, **copy):
        """Create a claim, and return the arguments that switch it. `copy` changes the description of its copy."""
        metadata = {"name": name, "annotations": {local.SELECTED_NODE: "node-1"}}
        self.cluster.client.create(claim() | {"metadata": metadata}, namespace=self.namespace)
        self.cluster.settle()
        volume = self.volume(name)
        description = {"path": volume["spec"]["local"]["path"], "claim": f"{self.namespace}/{name}"}
        description |= {"capacity": "1Gi", "volumeMode": "Filesystem"}
        self.disks["node-1"].append(description | {"uid": volume["metadata"]["uid"]})
        self.disks["node-2"].append(description | {"uid": "earlier"} | copy)
        return f"volume adopt {volume['metadata']['name']} --node node-2 --claim {name}"

    def get(self, name):
        return self.cluster.client.get("pvc", name, self.namespace)

    def volume(self, name):
        return self.cluster.client.get("pv", self.get(name)["spec"]["volumeName"])

    def nodes(self, *names):
        return [annotations_of(self.volume(name))[local.SELECTED_NODE] for name in names]

    def stopped_workload(self, kind, claims=(), **spec):
        volumes = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in claims]
        pod = {"containers": [{"name": "c", "image": "db"}], "volumes": volumes}
        template = {"metadata": {"labels": {"app": "db"}}, "spec": pod}
        spec |= {"replicas": 0, "selector": {"matchLabels": {"app": "db"}}, "template": template}
        document = {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "db"}, "spec": spec}
        self.cluster.client.create(document, namespace=self.namespace)


@pytest.fixture
def claims(cluster, namespace, monkeypatch):
    claims = Claims(cluster, namespace)

    async def page(_client, node, *_):
        return 200, json.dumps({"volumes": claims.disks.get(node, [])})

    monkeypatch.setattr(nodepages, "read", page)
    return claims


@pytest.mark.parametrize("omitted", [" --node node-2", " --claim data"])
def test_a_working_claim_is_only_switched_if_claim_and_node_are_named(steer, claims, omitted):
    refusal = steer(claims.create("data").replace(omitted, ""), 1)
    assert claims.nodes("data") == ["node-1"]
    steer(shlex.join(advised(refusal.partition("To get it")[0], ADOPT)))
    assert claims.nodes("data") == ["node-2"]


def test_the_report_names_the_node_of_the_replaced_copy(steer, claims):
    (switched,) = json.loads(steer(f"{claims.create('data')} -o json"))["switched"]
    assert (switched["keptOn"], switched["unconfirmed"]) == (["node-1"], [])


def test_a_claim_is_not_switched_to_an_empty_directory(steer, claims):
    steer(claims.create("data", empty=True), 1)
    assert claims.nodes("data") == ["node-1"]


def test_a_switch_to_an_older_copy_is_announced(steer, claims):
    command = claims.create("data", lineage={"versions": ["a"]})
    claims.disks["node-1"][0]["lineage"] = {"versions": ["a", "b"]}
    assert "is older than the one that it replaces" in steer(command)


def test_the_claims_of_one_replica_are_switched_and_other_replicas_are_named(steer, claims):
    names = ("data-db-0", "wal-db-0", "data-db-1", "wal-db-1")
    commands = [claims.create(name) for name in names]
    templates = [{"metadata": {"name": name}, "spec": claim()["spec"]} for name in ("data", "wal")]
    claims.stopped_workload("StatefulSet", volumeClaimTemplates=templates)
    output = steer(commands[0])
    assert claims.nodes(*names) == ["node-2", "node-2", "node-1", "node-1"]
    assert all(f"{name}, which was not switched" in output for name in names[2:])
    steer(commands[1])
    assert claims.nodes(*names) == ["node-2", "node-2", "node-1", "node-1"]


def test_a_refusal_for_the_second_claim_leaves_both_as_they_were(steer, claims, monkeypatch):
    command, _ = claims.create("data"), claims.create("wal")
    claims.stopped_workload("Deployment", ["data", "wal"])

    async def refuse_once_blocked(client, volume):
        if volume.claim.endswith("/wal") and local.MOVING_TO in annotations_of(await client.get("pv", volume.name)):
            raise usage.VolumeError("a pod has just started")

    monkeypatch.setattr(usage, "check_unused", refuse_once_blocked)
    assert "a pod has just started" in steer(command, 1)
    for name in ("data", "wal"):
        assert HELD not in annotations_of(claims.get(name))
        assert local.MOVING_TO not in annotations_of(claims.volume(name))
    assert claims.nodes("data", "wal") == ["node-1", "node-1"]


def test_a_claim_is_not_switched_to_the_copy_of_another_claim(steer, claims):
    command, _ = claims.create("data"), claims.create("wal")
    assert "Name a new claim" in steer(command.replace("--claim data", "--claim wal"), 1)
    assert claims.nodes("data", "wal") == ["node-1", "node-1"]


@pytest.mark.parametrize("policy", ["Delete", "Retain"])
def test_a_switch_keeps_the_claim_and_the_reclaim_policy(steer, cluster, claims, policy):
    command, uid = claims.create("data"), claims.get("data")["metadata"]["uid"]
    name = claims.volume("data")["metadata"]["name"]
    cluster.client.patch("pv", name, {"spec": {"persistentVolumeReclaimPolicy": policy}})
    steer(command)
    spec = claims.volume("data")["spec"]
    assert (spec["claimRef"]["uid"], spec["persistentVolumeReclaimPolicy"]) == (uid, policy)
    assert claims.get("data")["metadata"]["uid"] == uid

"""`steer volume`: the commands that give up or erase data."""

import json
import shlex
from unittest.mock import AsyncMock

import pytest

from steersman.client import AsyncClient
from steersman_common.volumes.data import RESTORING
from steersman_storage import nodepages
from tests.e2e.advice import advised
from tests.sim.controllers.volumes import claim


@pytest.fixture(autouse=True)
def _no_orphans(monkeypatch):
    monkeypatch.setattr(nodepages, "read", AsyncMock(return_value=(200, '{"volumes": []}')))


def provision(cluster, namespace, node="node-1"):
    """Create the claim "data" with a volume on a node, and return the volume's name."""
    metadata = {"name": "data", "annotations": {"volume.kubernetes.io/selected-node": node}}
    cluster.client.create(claim() | {"metadata": metadata}, namespace=namespace)
    cluster.settle()
    return cluster.client.get("pvc", "data", namespace)["spec"]["volumeName"]


def test_an_interrupted_accept_loss_is_finished_in_the_namespace_of_the_context(steer, cluster, namespace):
    volume, create = provision(cluster, namespace, "node-3"), AsyncClient.create
    cluster.kill_nodes("node-3")
    cluster.client.delete("nodes", "node-3")

    async def fail_on_the_new_volume(client, document):
        if document["metadata"]["name"] == volume:
            raise OSError("interrupted")
        return await create(client, document)

    with pytest.MonkeyPatch.context() as patches:
        patches.setattr(AsyncClient, "create", fail_on_the_new_volume)
        assert "interrupted" in steer("volume accept-loss data", 1)
    assert f"{volume} of claim {namespace}/data starts empty on node-1" in steer("volume accept-loss data")


def test_accept_loss_says_that_it_cancels_a_volumes_deletion(steer, cluster, namespace):
    cluster.client.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "gone"}})
    volume = provision(cluster, namespace, "gone")
    cluster.client.delete("nodes", "gone")
    cluster.client.delete("pv", volume)
    output = steer("volume accept-loss data")
    cluster.settle()
    assert "deletionTimestamp" not in cluster.client.get("pv", volume)["metadata"]
    steer(shlex.join([*advised(output, "volumes.rehoming: steer delete pv {}"), "--wait=false"]))
    assert "deletionTimestamp" in cluster.client.get("pv", volume)["metadata"]


@pytest.mark.parametrize(
    ("command", "refusal"), [("accept-loss data", "has not reported"), ("delete data --yes", "Delete the claim first")]
)
def test_a_healthy_volume_is_neither_given_up_nor_erased(steer, cluster, namespace, command, refusal):
    before = cluster.client.get("pv", volume := provision(cluster, namespace))
    assert refusal in steer(f"volume {command}", 1)
    assert cluster.client.get("pv", volume) == before


def test_a_volume_does_not_start_empty_where_its_copy_is(steer, cluster, namespace, monkeypatch):
    cluster.client.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "lost"}})
    path = cluster.client.get("pv", provision(cluster, namespace, "lost"))["spec"]["local"]["path"]
    cluster.client.delete("nodes", "lost")

    async def page(_client, node, *_):
        return 200, json.dumps({"volumes": [{"path": path, "uid": "earlier"}] if node == "node-1" else []})

    monkeypatch.setattr(nodepages, "read", page)
    assert "cannot start empty on node-1" in steer("volume accept-loss data --to node-1", 1)
    assert "starts empty on node-2" in steer("volume accept-loss data")


def test_a_node_that_is_not_in_the_cluster_is_not_known_to_be_empty(steer, capsys):
    with pytest.raises(SystemExit, match="1"):
        steer("volume check-removal node-9")
    assert "Cannot tell" in capsys.readouterr().err


@pytest.mark.parametrize("is_adopted", [False, True])
def test_a_move_onto_another_copy_names_a_safe_way(steer, cluster, namespace, monkeypatch, capsys, is_adopted):
    volume = provision(cluster, namespace)
    path = cluster.client.get("pv", volume)["spec"]["local"]["path"]
    copy = {"path": path, "claim": f"{namespace}/data", "capacity": "1Gi", "volumeMode": "Filesystem"}
    lineages = {"node-1": {"versions": ["a"]}, "node-2": {"versions": ["a", "b"]}}

    async def page(_client, node, *_):
        volumes = [copy | {"uid": node, "lineage": lineages[node]}] if node in lineages else []
        return 200, json.dumps({"volumes": volumes})

    monkeypatch.setattr(nodepages, "read", page)
    if is_adopted:
        steer(f"volume adopt {volume} --node node-2 --claim second")
    with pytest.raises(SystemExit, match="1"):
        steer("volume move data --to node-2")
    output = capsys.readouterr().err
    assert ("node-2 has newer data" if is_adopted else "may be the newest") in output
    assert f"`steer backup restore --claim {namespace}/data --into data-node-2 --to node-2`" in output


def test_giving_up_a_restore_as_advised_frees_the_claims_name(steer, cluster, namespace, monkeypatch):
    orphan = {"path": "/v/pvc-1", "claim": f"{namespace}/data", "capacity": "1Gi", "volumeMode": "Filesystem"}
    monkeypatch.setattr(nodepages, "read", AsyncMock(return_value=(200, json.dumps({"volumes": [orphan]}))))
    metadata = {"name": "data", "annotations": {RESTORING: "b1"}}
    cluster.client.create(claim(volumeName="pvc-new") | {"metadata": metadata}, namespace=namespace)
    adopt = "volume adopt pvc-1 --node node-1"
    steer(shlex.join(advised(steer(adopt, 1), "volumes.data: steer delete pvc {}")))
    assert f"adopted by claim {namespace}/data" in steer(adopt)

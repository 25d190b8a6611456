"""The commands that the messages about failover copies suggest have the promised effect."""

import asyncio
import shlex
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman.testing import simulated_cluster
from steersman.types import Node
from steersman.v1 import cluster_pb2 as pb
from steersman_common.volumes import failover, local
from steersman_common.volumes.builder import affinity
from steersman_common.volumes.listing import Listing
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.failover.sender import Sender
from steersman_storage.backup.noderecovery import promotion
from steersman_storage.backup.noderecovery.survey import Claim, Group
from tests.e2e.advice import advised
from tests.sim.controllers.volumes import claim

pytestmark = pytest.mark.release


@pytest.fixture
def cluster():
    with simulated_cluster() as cluster:
        yield cluster


@pytest.fixture
def volume(cluster, namespace):
    """The name of a replicated volume on node-1, whose failover copy is on node-2."""
    for node in ("node-1", "node-2", "node-3"):
        cluster.client.patch("nodes", node, {"status": {"declaredFeatures": [failover.FEATURE]}}, subresource="status")
    cluster.settle()
    document = claim() | {"metadata": {"name": "data", "annotations": {local.SELECTED_NODE: "node-1"}}}
    document["spec"] = document["spec"] | {"storageClassName": failover.CLASS}
    cluster.client.create(document, namespace=namespace)
    cluster.settle()
    name = cluster.client.get("pvc", "data", namespace)["spec"]["volumeName"]
    report(cluster, name, {local.LAYOUT: local.IMAGE})
    assert keeper(cluster, name) == "node-2"
    return name


def report(cluster, volume, annotations):
    cluster.client.patch("pv", volume, {"metadata": {"annotations": annotations}})


def keeper(cluster, volume):
    cluster.settle()
    return cluster.client.get("pv", volume)["metadata"]["annotations"].get(failover.NODE)


def test_the_copy_of_missing_data_is_released_and_not_assigned_again(steer, cluster, volume):
    report(cluster, volume, {local.PROBLEM: local.DATA_MISSING})
    assert keeper(cluster, volume) == "node-2"
    steer(f"annotate pv {volume} {failover.NODE}-")
    assert keeper(cluster, volume) is None


def test_an_adopted_orphan_leaves_the_node_that_has_its_origins_copy(cluster, volume):
    """Both have one path, so each would turn the other's copy into an orphan in every round."""
    origin = cluster.client.get("pv", volume)
    annotations = origin["metadata"]["annotations"] | {local.SELECTED_NODE: "node-3"}
    spec = origin["spec"] | {"claimRef": None, "nodeAffinity": affinity(cluster.client.get(Node, "node-3"))}
    metadata = {"name": f"{volume}-node-3", "annotations": annotations}
    cluster.client.create({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})
    assert keeper(cluster, metadata["name"]) == "node-1"
    assert keeper(cluster, volume) == "node-2"


def test_deleting_a_silent_node_gives_its_copy_to_another(steer, cluster, volume):
    stored = PersistentVolume.from_dict(cluster.client.get("pv", volume))
    clock = Mock(monotonic=Mock(return_value=0.0))
    sender = Sender("node-1", {volume: stored}, Path(), lambda _path: False, Mock(), clock, asyncio.sleep)
    sender.problem(stored)
    clock.monotonic.return_value = failover.MAX_AGE_S + 1
    cluster.kill_nodes("node-2")
    steer(shlex.join(advised(sender.problem(stored), "failover.sender: steer delete node {}")))
    assert keeper(cluster, volume) == "node-3"


def test_deleting_the_unreachable_node_of_a_copy_unblocks_the_recovery(steer, cluster, volume):
    def problems():
        cluster.settle()
        nodes = frozenset(node["metadata"]["name"] for node in cluster.client.list("nodes"))
        listing = Listing([], dict.fromkeys(nodes - {"node-3"}, "it is off"), nodes=nodes)
        group = Group([Claim("shop/data", cluster.client.get("pv", volume))])
        return asyncio.run(promotion.decide(group, listing, Mock(), pb.RecoverNodeRequest(node="node-1"))).problems

    cluster.kill_nodes("node-1", "node-2")
    steer(shlex.join(advised(problems()["shop/data"], "noderecovery.promotion: steer delete node {}")))
    assert problems() == {}

"""An object that the caller may not read is never said to be missing."""

import pytest

from steersman_common.volumes.local import journal_name
from tests.unit.control.insight.why.situations import OWNED, deployed
from tests.unit.control.insight.why.world import Scene, crashed, node, pod, texts


def claim(phase, volume):
    spec = {"volumeName": volume, "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"name": "data", "annotations": {"pv.kubernetes.io/bind-completed": "yes"}}
    parts = {"metadata": metadata, "spec": spec, "status": {"phase": phase}}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", **parts}


def volume(name):
    spec = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"]}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}


@pytest.mark.parametrize("hidden", ["pods", "replicasets"])
def test_hidden_pods_are_not_counted_as_none(hidden):
    world = Scene()
    deployed(world, replicas=1)
    world.put(pod("web-1-a", crashed(1), **OWNED))
    world.forbidden = {hidden}
    assert f"you may not list {hidden}" in world.why("Deployment", "web").cause.lower()


@pytest.mark.parametrize("hidden", ["persistentvolumeclaims", "persistentvolumes"])
def test_scheduling_is_not_recomputed_without_the_volumes(hidden):
    world = Scene()
    for document in (node(), claim("Bound", "v"), volume("v")):
        world.put(document)
    pending = pod(on="", volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}])
    pending["status"]["conditions"][0]["message"] = "0/1 nodes are available: 1 node(s) were unschedulable."
    world.put(pending)
    world.forbidden = {hidden}
    assert world.why("Pod", "web").cause.endswith("1 node(s) were unschedulable")


def test_a_hidden_move_is_not_called_a_deletion():
    world = Scene()
    world.put(claim("Lost", "v"))
    world.put(volume(journal_name("v")))
    world.forbidden = {"persistentvolumes"}
    assert "or is being moved" in texts(world.why("PersistentVolumeClaim", "data"))

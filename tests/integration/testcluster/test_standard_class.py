"""A test cluster serves the StorageClass `standard` of kind and minikube, until a test brings its own."""

import pytest

from steersman.testing import Cluster
from steersman_common.volumes.standardclass import is_placeholder
from tests.support.patience import PATIENCE_S
from tests.support.testclusters import named

OWN = named("StorageClass", "standard", "storage.k8s.io/v1") | {"provisioner": "example.com/disks"}
CLAIM_SPEC = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
POD_SPEC = {
    "containers": [{"name": "app", "image": "app"}],
    "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
}


def test_a_volume_of_the_class_outlives_its_replacement(cluster: Cluster):
    client = cluster.client
    client.create(named("PersistentVolumeClaim", "data") | {"spec": CLAIM_SPEC | {"storageClassName": "standard"}})
    client.create(named("Pod", "first") | {"spec": POD_SPEC})
    client.wait("pods", "first", "Ready", timeout=PATIENCE_S)

    client.create(OWN)

    client.create(named("Pod", "second") | {"spec": POD_SPEC})
    client.wait("pods", "second", "Ready", timeout=PATIENCE_S)


def test_the_class_is_not_the_default(cluster: Cluster):
    claim = cluster.client.create(named("PersistentVolumeClaim", "data") | {"spec": CLAIM_SPEC})
    assert claim["spec"]["storageClassName"] == "local"


def test_a_reset_brings_the_placeholder_back(cluster: Cluster):
    cluster.client.create(OWN)
    cluster.reset()
    assert is_placeholder(cluster.client.get("storageclasses", "standard"))


@pytest.mark.release
def test_an_undo_brings_the_placeholder_back(cluster: Cluster):
    created = cluster.client.create(OWN)
    assert cluster.client.undo(int(created["metadata"]["resourceVersion"])).done
    assert is_placeholder(cluster.client.get("storageclasses", "standard"))

"""Tests on a given kubeconfig never delete or overwrite what they did not create. A test cluster stands in for it."""

import pytest

from steersman import ApiError
from steersman.testing import Cluster, NotSimulatedError, existing_cluster
from tests.support.patience import PATIENCE_S
from tests.support.testclusters import definition, named


def test_a_reset_is_refused(cluster: Cluster):
    with existing_cluster(cluster.kubeconfig) as given, pytest.raises(NotSimulatedError):
        given.reset()


def test_a_namespace_is_deleted_with_its_block(cluster: Cluster):
    with existing_cluster(cluster.kubeconfig) as given, given.namespace() as name:
        assert cluster.client.get("namespaces", name)

    cluster.client.wait_for_deletion("namespaces", name, timeout=PATIENCE_S)


def test_another_namespace_of_the_same_name_is_not_deleted(cluster: Cluster):
    with existing_cluster(cluster.kubeconfig) as given, given.namespace() as name:
        cluster.client.delete("namespaces", name, wait=True, timeout=PATIENCE_S)
        cluster.client.create(named("Namespace", name))

    assert cluster.client.get("namespaces", name)["status"]["phase"] == "Active"


def test_manifests_do_not_overwrite_another_writers_definition(cluster: Cluster):
    cluster.client.create(definition("Gadget"))
    ours = definition("Gadget")
    ours["spec"]["versions"][0]["subresources"] = {"status": {}}

    with pytest.raises(ApiError, match="conflict"), existing_cluster(cluster.kubeconfig, manifests=[ours]):
        pass


def test_manifests_stay_installed(cluster: Cluster):
    with existing_cluster(
        cluster.kubeconfig, manifests=[named("Gadget", "one", "example.com/v1"), definition("Gadget")]
    ):
        pass

    assert cluster.client.get("gadgets", "one")


def test_tests_get_a_copy_of_the_kubeconfig(cluster: Cluster):
    with existing_cluster(cluster.kubeconfig) as given:
        assert (given.server, given.kubeconfig.samefile(cluster.kubeconfig)) == (cluster.server, False)


def test_the_current_cluster_is_never_a_default():
    with pytest.raises(ValueError, match="name a kubeconfig or a lab"), existing_cluster():
        pass

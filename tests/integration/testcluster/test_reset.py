"""A reset returns a test cluster to its saved state, and clients that stay connected get correct answers."""

from itertools import islice

import pytest

from steersman import ApiError
from steersman.testing import Cluster, local_cluster
from tests.support.patience import PATIENCE_S
from tests.support.testclusters import definition, named

POD_SPEC = {"containers": [{"name": "web", "image": "web"}]}
WEB = {
    "replicas": 3,
    "selector": {"matchLabels": {"app": "web"}},
    "template": {"metadata": {"labels": {"app": "web"}}, "spec": POD_SPEC},
}


def test_installed_definitions_stay_and_their_objects_go_despite_finalizers(cluster: Cluster):
    widget = named("Widget", "stuck", "example.com/v1")
    widget["metadata"]["finalizers"] = ["example.com/never"]
    cluster.client.create(widget)

    cluster.reset()

    assert list(cluster.client.list("widgets")) == []


def test_a_later_definition_is_no_longer_served(cluster: Cluster):
    cluster.client.create(definition("Gadget"))
    cluster.client.wait("customresourcedefinitions", "gadgets.example.com", "Established", timeout=PATIENCE_S)

    cluster.reset()

    assert "Gadget" not in {kind.kind for kind in cluster.client.kinds()}


def test_a_webhook_that_refuses_everything_is_removed(cluster: Cluster):
    webhook = {
        "name": "nobody.example.com",
        "clientConfig": {"url": f"{cluster.server}/untrusted"},
        "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*"], "operations": ["*"]}],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    kind = "ValidatingWebhookConfiguration"
    cluster.client.create(named(kind, "broken", "admissionregistration.k8s.io/v1", webhooks=[webhook]))
    with pytest.raises(ApiError, match="failed calling webhook"):
        cluster.client.create(named("ConfigMap", "settings"))

    cluster.reset()

    assert cluster.client.create(named("ConfigMap", "settings"))


def test_the_address_of_a_service_is_free_again(cluster: Cluster):
    service = named("Service", "web", spec={"clusterIP": "10.96.0.77", "ports": [{"port": 80}]})
    cluster.client.create(service)

    cluster.reset()

    assert cluster.client.create(service)["spec"]["clusterIP"] == "10.96.0.77"


def test_a_watch_from_before_the_reset_sees_the_deletion_and_later_changes(cluster: Cluster):
    created = cluster.client.create(named("ConfigMap", "before"))
    events = cluster.client.watch("configmaps", "default", revision=int(created["metadata"]["resourceVersion"]) - 1)
    next(events)

    cluster.reset()
    cluster.client.create(named("ConfigMap", "after"))

    seen = [(event.type, event.object["metadata"]["name"]) for event in islice(events, 2)]
    assert seen == [("DELETED", "before"), ("ADDED", "after")]


def test_controllers_that_were_at_work_leave_nothing_for_the_next_deployment(cluster: Cluster):
    cluster.client.create(named("Deployment", "first", "apps/v1", spec=WEB | {"replicas": 50}))

    cluster.reset()
    cluster.client.apply(named("Deployment", "second", "apps/v1", spec=WEB), wait=True, timeout=PATIENCE_S)

    about = [event["involvedObject"] for event in cluster.client.list("events", "default")]
    names = [pod["metadata"]["name"] for pod in cluster.client.list("pods", "default")]
    assert [name for name in (*names, *(subject["name"] for subject in about)) if name.startswith("first")] == []


def test_a_deleted_built_in_object_returns(cluster: Cluster):
    cluster.client.delete("gatewayclasses", "steersman")

    cluster.reset()

    assert cluster.client.get("gatewayclasses", "steersman")


def test_work_that_was_under_way_in_the_saved_state_is_finished_after_a_reset():
    with local_cluster() as cluster:
        with cluster.namespace() as namespace:
            cluster.simulate_pods(namespace, stop_seconds=1)
            cluster.client.create(named("Pod", "web", spec=POD_SPEC), namespace=namespace)
            cluster.client.wait("pods", "web", "Ready", namespace, timeout=PATIENCE_S)
            cluster.client.create(named("Deployment", "web", "apps/v1", spec=WEB))
        cluster.save()
        cluster.client.wait_for_deletion("namespaces", namespace, timeout=PATIENCE_S)

        cluster.reset()

        cluster.client.wait_for_deletion("namespaces", namespace, timeout=PATIENCE_S)
        assert cluster.client.wait_for_rollout("deployments", "web", timeout=PATIENCE_S)["status"]["readyReplicas"] == 3

"""A similar name gets no patch if the cluster shows that it may be another application's, or that the name is right."""

import pytest

from steersman.clock import rfc3339
from steersman_control.insight.why.answer import overview
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.investigate.examination import explanations
from tests.unit.control.insight.why.situations import WEB, deployed, service, site, spec
from tests.unit.control.insight.why.world import START, Scene, node, pod, waiting

TAINT = {"key": "pool", "value": "batch", "effect": "NoSchedule"}
SOURCES = {
    "PersistentVolumeClaim": lambda name: {"persistentVolumeClaim": {"claimName": name}},
    "Secret": lambda name: {"secret": {"secretName": name}},
}


def put(world, kind, name, api_version="v1", **parts):
    world.put({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **parts})


def stopped_workload(world, **pod_spec):
    body = spec(replicas=0)
    body["template"]["spec"] |= pod_spec
    put(world, "Deployment", "other", "apps/v1", spec=body)


def mounting(kind, name):
    world = Scene()
    world.put(node())
    is_claim = kind == "PersistentVolumeClaim"
    state = None if is_claim else waiting("CreateContainerConfigError", "not found")
    world.put(pod(state=state, on="" if is_claim else "node-1", volumes=[{"name": "v", **SOURCES[kind](name)}]))
    return world


@pytest.mark.parametrize("kind", SOURCES)
def test_the_data_of_a_stopped_workload_is_not_offered(kind):
    world = mounting(kind, "order")
    put(world, kind, "orders")
    assert world.why("Pod", "web").patch
    stopped_workload(world, volumes=[{"name": "v", **SOURCES[kind]("orders")}])
    answer = world.why("Pod", "web")
    assert answer.patch is None
    assert "did you mean orders?" in answer.cause


def test_the_claim_of_a_stopped_stateful_set_is_not_offered():
    world = mounting("PersistentVolumeClaim", "data-order-0")
    put(world, "PersistentVolumeClaim", "data-orders-0")
    body = spec(replicas=0, volumeClaimTemplates=[{"metadata": {"name": "data"}}])
    put(world, "StatefulSet", "orders", "apps/v1", spec=body)
    assert world.why("Pod", "web").patch is None


def test_the_account_of_another_workload_is_not_offered():
    world = Scene()
    deployed(world)
    put(world, "ServiceAccount", "robots")
    world.event("ReplicaSet", "web-1", "FailedCreate", 'serviceaccount "robot" not found')
    assert world.why("Deployment", "web").patch
    stopped_workload(world, serviceAccountName="robots")
    assert world.why("Deployment", "web").patch is None


def test_a_workload_does_not_get_a_second_autoscaler():
    world = Scene()
    deployed(world)

    def autoscale(name):
        body = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}, "maxReplicas": 3}
        status = {"conditions": [{"type": "AbleToScale", "status": "False", "reason": "FailedGetScale"}]}
        put(world, "HorizontalPodAutoscaler", name, "autoscaling/v2", spec=body, status=status)

    autoscale("webs")
    assert world.why("HorizontalPodAutoscaler", "webs").patch
    autoscale("web")
    assert world.why("HorizontalPodAutoscaler", "webs").patch is None


def test_a_class_that_a_volume_has_is_no_typo():
    world = Scene()
    put(world, "StorageClass", "local", "storage.k8s.io/v1", provisioner="example.com/disks")
    shared = {"storageClassName": "locals", "accessModes": ["ReadWriteOnce"]}
    put(world, "PersistentVolumeClaim", "data", spec=shared | {"resources": {"requests": {"storage": "2Gi"}}})
    assert world.why("PersistentVolumeClaim", "data").patch
    put(world, "PersistentVolume", "old", spec=shared | {"capacity": {"storage": "1Gi"}})
    answer = world.why("PersistentVolumeClaim", "data")
    assert (answer.code, answer.patch) == ("volume-mismatch", None)


@pytest.mark.parametrize(
    ("image", "failure", "is_typo"),
    [
        ("shop/ap:1", "NOT_FOUND", True),
        ("shop/api:1", "NOT_FOUND", False),
        ("shop/apps:1", "NO_SPACE", False),
        ("shop/apps:1", "PLATFORM", False),
    ],
)
def test_another_program_is_not_offered_as_an_image(image, failure, is_typo):
    world = Scene()
    world.put(pod("other", ready=True, container={"image": "shop/app:1"}))
    world.put(pod(state=waiting("ImagePullBackOff"), container={"image": image}))
    world.event("Pod", "web", "Failed", "", container="c", cause=failure)
    assert bool(world.why("Pod", "web").patch) is is_typo


@pytest.mark.parametrize(
    ("toleration", "taints"),
    [
        (TAINT, [TAINT | {"effect": "NoExecute"}]),
        (TAINT | {"effect": "NoExecute", "tolerationSeconds": 60}, [TAINT]),
        (TAINT | {"effect": "NoExecute"}, [TAINT, TAINT | {"effect": "NoExecute"}]),
    ],
    ids=["evicted on purpose", "stays for a while", "needed for another taint"],
)
def test_a_toleration_that_has_a_purpose_is_not_replaced(toleration, taints):
    world = Scene()
    world.put(node(taints=taints))
    world.put(pod(on="", tolerations=[toleration]))
    answer = world.why("Pod", "web")
    assert (answer.code, answer.patch) == ("untolerated-taint", None)


def test_the_service_of_a_deleted_workload_does_not_get_similar_pods():
    world = Scene()
    deployed(world)
    world.put(service(WEB))
    world.put(pod(ready=True, labels={"app": "webs"}))
    world.delete("Deployment", "web")
    world.delete("ReplicaSet", "web-1")
    assert world.why("Service", "web").patch is None


@pytest.mark.parametrize("labels", [WEB, {"app": "webs"}])
def test_a_terminating_pod_is_not_what_a_selector_means(labels):
    world = Scene()
    world.put(node())
    world.put(service(WEB))
    world.put(pod(ready=True, labels=labels))
    world.change("Pod", "web", metadata={"deletionTimestamp": rfc3339(START)})
    assert world.why("Service", "web").patch is None
    assert overview.answer(world.view(), "default", lambda: False).answer


def test_a_fix_stays_in_the_namespace_of_its_object():
    """Otherwise, the answer about a resource that manages the Ingress from elsewhere would patch its own namespace."""
    world = site()
    document = world.view().get("Ingress", "default", "shop")
    world.change("Ingress", "shop", spec=document["spec"] | {"ingressClassName": "ngnix"})
    view = world.view()
    key = graph.key(view, "Ingress", "default", "shop")
    assert explanations(view, key, graph.last_state(view, key))[0].remedy.namespace == "default"

"""What each kind counts for in a quota, the scopes, and the limits' ends. The expected values are Kubernetes'."""

import pytest

from steersman_control.admission import resourcequota
from steersman_control.registry import REGISTRY
from tests.unit.control.admission.conftest import document

DEVICES = ".deviceclass.resource.k8s.io/devices"
FAST = "fast.storageclass.storage.k8s.io/"
AMOUNTS = {"cpu": "1", "memory": "2Ki", "hugepages-2Mi": "4Mi", "example.com/gpu": "3"}
POD = document("Pod", spec={"containers": [{"name": "c", "resources": {"requests": AMOUNTS, "limits": {"cpu": "2"}}}]})
CLAIM = document(
    "PersistentVolumeClaim",
    spec={"storageClassName": "fast", "resources": {"requests": {"storage": "1Gi"}}},
    status={"allocatedResources": {"storage": "2Gi"}},
)
PORTS = [{"nodePort": 30080}, {}]
BALANCER = document("Service", spec={"type": "LoadBalancer", "allocateLoadBalancerNodePorts": False, "ports": PORTS})
REQUESTS = [
    {"exactly": {"deviceClassName": "gpu", "count": 2}},
    {"firstAvailable": [{"deviceClassName": "gpu", "count": 3}, {"deviceClassName": "gpu", "count": 1}]},
    {"exactly": {"deviceClassName": "nic", "allocationMode": "All"}},
]
DEVICE_CLAIM = document("ResourceClaim", spec={"devices": {"requests": REQUESTS}})
OBJECTS = (POD, CLAIM, BALANCER, DEVICE_CLAIM, document("Secret"), document("Deployment"))
USED = {
    "pods": "1",
    "cpu": "1",
    "memory": "2Ki",
    "limits.cpu": "2",
    "hugepages-2Mi": "4Mi",
    "requests.hugepages-2Mi": "4Mi",
    "requests.example.com/gpu": "3",
    "example.com/gpu": "0",
    "requests.storage": "2Gi",
    "persistentvolumeclaims": "1",
    f"{FAST}requests.storage": "2Gi",
    "services": "1",
    "services.loadbalancers": "1",
    "services.nodeports": "1",
    f"gpu{DEVICES}": "5",
    f"nic{DEVICES}": "32",
    "secrets": "1",
    "count/deployments.apps": "1",
    "deployments": "0",
}


def quota(hard, used=None, **spec):
    return document("ResourceQuota", "q", spec={"hard": hard, **spec}, status={"hard": hard, "used": used or {}})


def resource_of(item):
    return REGISTRY.find(kind=item["kind"])


@pytest.mark.parametrize(("name", "used"), USED.items())
def test_a_quota_with_one_name_counts_the_existing_objects_of_its_namespace(name, used):
    def objects(resource, namespace):
        return [item for item in OBJECTS if (item["kind"], "ka") == (resource.kind, namespace)]

    assert resourcequota.counted(quota({name: "9Gi"}), REGISTRY.resources, objects)["used"] == {name: used}


def pod(**spec):
    return document("Pod", spec={"containers": [], **spec})


def affinity(kind, when, term):
    return pod(affinity={kind: {f"{when}DuringSchedulingIgnoredDuringExecution": [term]}})


def attributes(spec=None, **status):
    return document("PersistentVolumeClaim", spec=spec or {}, status=status)


CROSSES, GOLD = "CrossNamespacePodAffinity Exists", "VolumeAttributesClass In gold"


@pytest.mark.parametrize(
    ("scope", "inside", "outside"),
    [
        ("Terminating Exists", pod(activeDeadlineSeconds=0), pod()),
        ("NotTerminating Exists", pod(), pod(activeDeadlineSeconds=0)),
        ("NotBestEffort Exists", POD, pod()),
        ("PriorityClass Exists", pod(priorityClassName="a"), pod()),
        ("PriorityClass DoesNotExist", pod(), pod(priorityClassName="a")),
        ("PriorityClass In a", pod(priorityClassName="a"), pod(priorityClassName="b")),
        ("PriorityClass NotIn a", pod(), pod(priorityClassName="a")),
        (CROSSES, affinity("podAntiAffinity", "required", {"namespaceSelector": {}}), affinity("podAffinity", "required", {})),
        (CROSSES, affinity("podAffinity", "preferred", {"podAffinityTerm": {"namespaces": ["b"]}}), pod()),
        (GOLD, attributes({"volumeAttributesClassName": "gold"}), attributes({"volumeAttributesClassName": "tin"})),
        (GOLD, attributes(currentVolumeAttributesClassName="gold"), attributes()),
        (GOLD, attributes(modifyVolumeStatus={"targetVolumeAttributesClassName": "gold"}), pod()),
        ("VolumeAttributesClass DoesNotExist", attributes(), pod()),
    ],
)  # fmt: skip
def test_each_scope_separates_two_objects(scope, inside, outside):
    name, operator, *values = scope.split()
    scoped = quota(
        {}, scopeSelector={"matchExpressions": [{"scopeName": name, "operator": operator, "values": values}]}
    )
    assert [resourcequota.concerns(scoped, resource_of(item), item) for item in (inside, outside)] == [True, False]


@pytest.mark.parametrize(
    ("used", "before", "after", "force", "outcome"),
    [
        ("1", None, POD, False, "2"),
        ("2", None, POD, False, "refused"),
        ("2", None, POD, True, "3"),
        ("0", POD, None, False, "0"),
    ],
)
def test_usage_stays_between_zero_and_the_limit_unless_it_is_forced(used, before, after, force, outcome):
    limits = quota({"pods": "2"}, {"pods": used, "other": "7"})
    result = resourcequota.charged(limits, resource_of(POD), before, after, force=force)
    if outcome == "refused":
        assert result.code == 403
    else:
        assert result == quota({"pods": "2"}, {"pods": outcome, "other": "7"})


def test_a_refusal_names_an_unnamed_object_and_an_uncounted_quota():
    unnamed = document("Deployment", "", {"generateName": "web-"})
    refusal = resourcequota.charged(quota({"count/deployments.apps": "0"}), resource_of(unnamed), None, unnamed)
    assert refusal.message == (
        'deployments.apps "web-" is forbidden: exceeded quota: q, requested: count/deployments.apps=1, '
        "used: count/deployments.apps=0, limited: count/deployments.apps=0"
    )


BARE = {"containers": [{"name": "b"}, *POD["spec"]["containers"]], "initContainers": [{"name": "a"}]}


@pytest.mark.parametrize(
    ("spec", "scopes", "is_new", "missing"),
    [
        (BARE, [], True, "cpu for: a,b; limits.memory for: a,b,c"),
        (BARE, [], False, ""),
        (BARE, ["Terminating"], True, ""),
        (BARE | {"resources": {"requests": {"cpu": "1"}}}, [], True, ""),
        (BARE | {"resources": {"limits": {"cpu": "1"}}}, [], True, ""),
    ],
)
def test_a_new_pod_must_specify_the_limited_resources_unless_it_has_pod_level_ones(spec, scopes, is_new, missing):
    new, limits = pod(**spec), quota({"cpu": "9", "limits.memory": "9Gi"}, scopes=scopes)
    result = resourcequota.charged(limits, resource_of(new), None if is_new else new, new)
    assert getattr(result, "message", "").partition("failed quota: q: must specify ")[2] == missing

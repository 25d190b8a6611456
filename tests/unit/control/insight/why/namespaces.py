"""Generates a namespace in which many applications have the same fault. Their names are seeded words."""

import random
import string

from tests.unit.control.insight.why.situations import service
from tests.unit.control.insight.why.world import Scene, crashed, node, pod, waiting

ONE_CPU = {"resources": {"requests": {"cpu": "1"}}}


def namespace_of(add, count):
    world = Scene()
    world.put(node())
    entropy = random.Random(0)
    for _ in range(count):
        add(world, "shop-" + "".join(entropy.choices(string.ascii_lowercase, k=7)))
    return world


def mistyped(name):
    return f"{name}x"


def put(world, api_version, kind, name, **body):
    world.put({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **body})


def deploy(world, name, state=None, replicas=1, on="node-1", ready=False, selector=None, **spec):
    """Store a Deployment with its ReplicaSet, its pod and a Service."""
    labels = {"app": name, "part-of": "shop"}
    document = pod(f"{name}-1-a", state, on, ready=ready, labels=labels, **spec)
    template = {"metadata": {"labels": labels}, "spec": {**document["spec"], "nodeName": ""}}
    workload = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    owners = []
    for kind, own in (("Deployment", name), ("ReplicaSet", f"{name}-1")):
        metadata = {"name": own, "uid": own, "labels": labels, "ownerReferences": owners}
        world.put({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": workload})
        owners = [{"apiVersion": "apps/v1", "kind": kind, "name": own, "uid": own, "controller": True}]
    if replicas:
        document["metadata"]["ownerReferences"] = owners
        world.put(document)
    put_service(world, name, selector or labels)


def put_service(world, name, selector):
    world.put(service(selector) | {"metadata": {"name": name}})


def put_claim(world, name, storage_class, phase="Pending", **more):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, **more}
    spec["storageClassName"] = storage_class
    put(world, "v1", "PersistentVolumeClaim", name, spec=spec, status={"phase": phase})


def put_volume(world, name, size, phase):
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": size}, "hostPath": {"path": "/data"}}
    put(world, "v1", "PersistentVolume", name, spec=spec, status={"phase": phase})


def mounting(claim):
    return [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]


def selecting(selector_for, **options):
    return lambda world, name: deploy(world, name, selector=selector_for(name), **options)


def referring(kind, field, spelled):
    def add(world, name):
        put(world, "v1", kind, name, data={"key": "dg=="})
        state = waiting("CreateContainerConfigError", f'{kind.lower()} "{spelled(name)}" not found')
        deploy(world, name, state, container={"envFrom": [{field: {"name": spelled(name)}}]})

    return add


def behind_an_ingress(spelled):
    def add(world, name):
        deploy(world, name, ready=True)
        backend = {"service": {"name": spelled(name), "port": {"number": 80}}}
        paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
        spec = {"rules": [{"host": f"{name}.example", "http": {"paths": paths}}]}
        put(world, "networking.k8s.io/v1", "Ingress", name, spec=spec)

    return add


def with_claim(storage_class, spelled=str):
    def add(world, name):
        put(
            world,
            "storage.k8s.io/v1",
            "StorageClass",
            "late",
            provisioner="a",
            volumeBindingMode="WaitForFirstConsumer",
        )
        put_claim(world, name, storage_class)
        deploy(world, name, on="", volumes=mounting(spelled(name)))

    return add


def with_small_volume(world, name):
    put_volume(world, name, "1Mi", "Available")
    with_claim("")(world, name)


def with_own_request(phase, size):
    """Add an unused volume, and a claim whose size differs from that of the others."""

    def add(world, name):
        put_volume(world, name, size, phase)
        put_claim(world, name, "", resources={"requests": {"storage": f"{int(name[-3:], 36) + 2000}Ki"}})

    return add


def with_own_selector(world, name):
    put_volume(world, name, "1Gi", "Available")
    put_claim(world, name, "", selector={"matchLabels": {"disk": name}})


def with_bound_claim(world, name):
    put_volume(world, name, "1Gi", "Bound")
    put_claim(world, name, "", "Bound", volumeName=name)
    deploy(world, name, ready=True, volumes=mounting(name))


def on_a_full_node(world, name):
    deploy(world, f"{name}-old", ready=True, container=ONE_CPU)
    deploy(world, name, on="", container=ONE_CPU)


def rolling_on_a_full_node(world, name):
    deploy(world, name, on="", container=ONE_CPU)
    owners = [{"apiVersion": "apps/v1", "kind": "Deployment", "name": name, "uid": name, "controller": True}]
    metadata = {"name": f"{name}-0", "uid": f"{name}-0", "ownerReferences": owners}
    world.put({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata, "spec": {"selector": {}}})
    old = pod(f"{name}-0-a", ready=True, labels={"app": name, "part-of": "shop"}, container=ONE_CPU)
    old["metadata"]["ownerReferences"] = [owners[0] | {"kind": "ReplicaSet", "name": f"{name}-0", "uid": f"{name}-0"}]
    world.put(old)


def with_two_replicas(world, name):
    deploy(world, name, replicas=2, ready=True)
    second = world.view().get("Pod", "default", f"{name}-1-a")
    second["metadata"] |= {"name": f"{name}-1-b", "uid": f"{name}-1-b"}
    world.put(second)


def with_wrong_tag(world, name):
    deploy(world, f"{name}-old", ready=True, container={"image": f"{name}:1"})
    deploy(world, name, waiting("ImagePullBackOff", "not found"), container={"image": f"{name}:2"})


def crashing(error):
    def add(world, name):
        world.logs[f"{name}-1-a"] = [error.format(host=f"{name}-db")]
        deploy(world, name, crashed(1), container={"env": [{"name": "DB", "value": f"{name}-db:5432"}]})

    return add


def with_budget(world, name):
    deploy(world, name, ready=True)
    spec = {"maxUnavailable": 1, "selector": {"matchLabels": {"app": name}}}
    put(world, "policy/v1", "PodDisruptionBudget", name, spec=spec)


def with_autoscaler(spelled):
    def add(world, name):
        deploy(world, name, ready=True)
        target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": spelled(name)}
        put(world, "autoscaling/v2", "HorizontalPodAutoscaler", name, spec={"scaleTargetRef": target, "maxReplicas": 3})

    return add


APPLICATIONS = {
    "healthy": lambda world, name: deploy(world, name, ready=True),
    "two replicas": with_two_replicas,
    "scaled to zero": lambda world, name: deploy(world, name, replicas=0),
    "only a Service": lambda world, name: put_service(world, name, {"app": name}),
    "mistyped selector": selecting(lambda name: {"app": mistyped(name), "part-of": "shop"}, ready=True),
    "mistyped selector without pods": selecting(lambda name: {"app": mistyped(name)}, replicas=0),
    "outdated selector": selecting(lambda name: {"app": f"old-{name}"}, ready=True),
    "selector with another key": selecting(lambda name: {"name": name}, ready=True),
    "too large": lambda world, name: deploy(world, name, on="", container={"resources": {"requests": {"cpu": "64"}}}),
    "no such node": lambda world, name: deploy(world, name, on="", nodeSelector={"disk": name}),
    "full node": on_a_full_node,
    "rollout on a full node": rolling_on_a_full_node,
    "no image": lambda world, name: deploy(world, name, waiting("ImagePullBackOff")),
    "wrong tag": with_wrong_tag,
    "crashing": crashing("error: cannot connect to {host}:5432"),
    "unknown host": crashing("dial tcp: lookup {host} on 10.96.0.10:53: no such host"),
    "mistyped ConfigMap": referring("ConfigMap", "configMapRef", mistyped),
    "missing ConfigMap": referring("ConfigMap", "configMapRef", "{}-settings".format),
    "mistyped Secret": referring("Secret", "secretRef", mistyped),
    "missing Secret": referring("Secret", "secretRef", "{}-password".format),
    "Ingress": behind_an_ingress(str),
    "mistyped backend": behind_an_ingress(mistyped),
    "missing backend": behind_an_ingress("{}-backend".format),
    "bound claim": with_bound_claim,
    "claim without a class": with_claim("none"),
    "claim without a provisioner": with_claim("late"),
    "mistyped claim": with_claim("late", mistyped),
    "too small volume": with_small_volume,
    "too small volumes for each claim": with_own_request("Available", "1Mi"),
    "released volume": with_own_request("Released", "1Gi"),
    "claim with a selector": with_own_selector,
    "disruption budget": with_budget,
    "autoscaler": with_autoscaler(str),
    "mistyped target": with_autoscaler(mistyped),
}

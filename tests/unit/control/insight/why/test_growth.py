"""The work of `steer why -n` grows no faster than the namespace. Work is counted in calls, which no load changes.

Each mistyped name is still compared with all names of its kind.
"""

import cProfile
import pstats

import pytest

from control.insight.why.answer import overview
from tests.unit.control.insight.why.situations import service
from tests.unit.control.insight.why.world import Scene, crashed, node, pod, waiting

FEW, MANY = 10, 60


def deploy(world, name, state=None, replicas=1, on="node-1", ready=False, **spec):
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
    world.put(service({"part-of": "shop", "app": name}) | {"metadata": {"name": name}})


def with_pending_claim(world, name):
    spec = {"storageClassName": "none", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"metadata": {"name": name}, "spec": spec, "status": {"phase": "Pending"}}
    world.put({"apiVersion": "v1", "kind": "PersistentVolumeClaim", **claim})
    deploy(world, name, on="", volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": name}}])


def behind_an_ingress(world, name):
    deploy(world, name, ready=True)
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}}
    spec = {"rules": [{"host": f"{name}.example", "http": {"paths": [path]}}]}
    world.put({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": name}, "spec": spec})


def crashing(world, name):
    world.logs[f"{name}-1-a"] = ["error: cannot connect to db:5432"]
    deploy(world, name, crashed(1), container={"env": [{"name": "DB", "value": "db:5432"}]})


APPLICATIONS = {
    "healthy": lambda world, name: deploy(world, name, ready=True),
    "scaled to zero": lambda world, name: deploy(world, name, replicas=0),
    "too large": lambda world, name: deploy(world, name, on="", container={"resources": {"requests": {"cpu": "64"}}}),
    "no image": lambda world, name: deploy(world, name, waiting("ImagePullBackOff")),
    "crashing": crashing,
    "pending claim": with_pending_claim,
    "ingress": behind_an_ingress,
}


def profile(add, count):
    world = Scene()
    world.put(node())
    for number in range(count):
        add(world, f"app-{number:03}")
    view = world.view()
    with cProfile.Profile() as profiler:
        answer = overview.answer(view, "default", lambda: False)
    assert "could not be examined" not in str(answer)
    return pstats.Stats(profiler)


@pytest.mark.parametrize("name", APPLICATIONS)
def test_an_application_costs_the_same_beside_many(name):
    add = APPLICATIONS[name]
    profile(add, 1)  # imports, and fills caches
    few, many = profile(add, FEW).total_calls / FEW, profile(add, MANY).total_calls / MANY
    assert many < 1.1 * few

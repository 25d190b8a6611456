"""Turns a scenario into a sequence, and builds the objects and steps that several scenarios need."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from random import Random

from tests.differential.engine.documents import Json
from tests.differential.engine.steps import Sequence, Step

CORE = "/api/v1/namespaces/$NS"
APPS = "/apis/apps/v1/namespaces/$NS"
PODS = f"{CORE}/pods"
CLAIMS = f"{CORE}/persistentvolumeclaims"
NODES = "/api/v1/nodes"
VOLUMES = "/api/v1/persistentvolumes"
LABELS = {"app": "a"}
NODE_TAINT = {"key": "case", "effect": "NoSchedule"}  # keeps the pods of other sequences away
CHANGES = 6


@dataclass(frozen=True)
class Scenario:
    """Objects to create, and random changes to them.

    Attributes:
        changes: returns the candidates for the next change.
        compared: the collections that are compared after each change.
        patience_s: how long both clusters must be quiet before a difference counts.
    """

    setup: list[Step]
    changes: Callable[[], list[Step]]
    compared: list[str]
    patience_s: float = 12


def sequence(rng: Random, scenario: Scenario) -> Sequence:
    settle = Step("settle", body={"paths": scenario.compared, "patience_s": scenario.patience_s})
    for step in (create_node(1), *scenario.setup):
        response = yield replace(step, observe="success")
        if not response.ok:
            return
    yield settle
    for _ in range(CHANGES):
        yield replace(rng.choice(scenario.changes()), observe="success")
        yield settle


def create_node(number: int) -> Step:
    name = f"$ID-{number}"
    labels = {
        "case": "$ID",
        "kubernetes.io/hostname": name,
        "topology.kubernetes.io/zone": f"z{number % 2}",
        "pool": "a",
    }
    capacity = {"cpu": "64", "memory": "64Gi", "pods": "100"}
    node = {
        "metadata": {"name": name, "labels": labels},
        "spec": {"taints": [NODE_TAINT]},
        "status": {"capacity": capacity, "allocatable": capacity, "conditions": [{"type": "Ready", "status": "True"}]},
    }
    return Step("create", NODES, node)


def pod_template(**spec: Json) -> Json:
    defaults = {
        "nodeSelector": {"case": "$ID", "pool": "a"},
        "tolerations": [{"key": "case", "operator": "Exists"}],
        "containers": [{"name": "c", "image": "v1"}],
    }
    return {"metadata": {"labels": LABELS}, "spec": defaults | spec}


def create(collection: str, name: str, **spec: Json) -> Step:
    return Step("create", collection, {"metadata": {"name": name}, "spec": spec})


def create_workload(resource: str, **spec: Json) -> Step:
    return create(f"{APPS}/{resource}", "a", **{"selector": {"matchLabels": LABELS}, "template": pod_template()} | spec)


def create_pod(name: str, **spec: Json) -> Step:
    return Step("create", PODS, pod_template(**spec) | {"metadata": {"name": name, "labels": LABELS}})


def create_volume(name: str, **spec: Json) -> Step:
    defaults = {
        "storageClassName": "$ID",
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "1Gi"},
        "csi": {"driver": "example.test", "volumeHandle": name},
    }
    metadata = {"name": name, "labels": {"case": "$ID", "name": name}}
    return Step("create", VOLUMES, {"metadata": metadata, "spec": defaults | spec})


def claim(name: str, size: str, **spec: Json) -> Json:
    defaults = {
        "storageClassName": "$ID",
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": size}},
    }
    return {"metadata": {"name": name}, "spec": defaults | spec}


def change_spec(path: str, **spec: Json) -> Step:
    return Step("merge", path, {"spec": spec})


def change_pods(rng: Random, *states: str, count: int = 1) -> Step:
    return Step(
        "pods", body={"to": rng.choice(states), "first": rng.randrange(6), "code": rng.choice((1, 42)), "count": count}
    )


def delete(rng: Random, path: str) -> Step:
    return Step("delete", path, {"propagationPolicy": rng.choice(("Background", "Foreground", "Orphan"))})

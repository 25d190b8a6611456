"""Builds the objects of situations, and their REST paths."""

from __future__ import annotations

from tests.differential.engine.documents import Json

ZONE = "topology.kubernetes.io/zone"
HOSTNAME = "kubernetes.io/hostname"
DRIVER = "disk.example.test"
PRIORITIES = {"low": -5, "middle": 10, "high": 100}
NAMESPACES = ("default", "other")
OWNER_UID = "$OWNER"  # stands for the UID that each cluster gives the situation's ReplicaSet
GROUPS = {
    "CSINode": "storage.k8s.io",
    "PodDisruptionBudget": "policy",
    "PriorityClass": "scheduling.k8s.io",
    "ReplicaSet": "apps",
    "RuntimeClass": "node.k8s.io",
    "StorageClass": "storage.k8s.io",
}
NAMESPACED = {"PersistentVolumeClaim", "Pod", "PodDisruptionBudget", "ReplicaSet", "Service", "ServiceAccount"}


def manifest(kind: str, name: str, metadata: Json = None, **fields: Json) -> Json:
    """Return an object. With `terminating=True`, it is deleted after its creation, but does not go away."""
    return {"kind": kind, "metadata": {"name": name, **(metadata or {})}, **fields}


def name_of(obj: Json) -> str:
    return obj["metadata"]["name"]


def collection_of(obj: Json) -> str:
    kind = obj["kind"]
    root = f"/apis/{GROUPS[kind]}/v1" if kind in GROUPS else "/api/v1"
    scope = f"/namespaces/{obj['metadata'].get('namespace', 'default')}" if kind in NAMESPACED else ""
    plural = kind.lower() + ("es" if kind.endswith("s") else "s")
    return f"{root}{scope}/{plural}"


def path_of(obj: Json) -> str:
    return f"{collection_of(obj)}/{name_of(obj)}"


def claims_of(pod: Json) -> list[str]:
    volumes = pod["spec"].get("volumes", ())
    return [volume["persistentVolumeClaim"]["claimName"] for volume in volumes if "persistentVolumeClaim" in volume]


# The objects that all situations share.
FIXTURES = (
    manifest("Namespace", "other", {"labels": {"team": "t"}}),
    *(manifest("ServiceAccount", "default", {"namespace": name}) for name in NAMESPACES),
    *(manifest("PriorityClass", name, value=value) for name, value in PRIORITIES.items()),
    manifest("PriorityClass", "polite", value=100, preemptionPolicy="Never"),
    manifest("RuntimeClass", "heavy", handler="runc", overhead={"podFixed": {"cpu": "1"}}),
)

"""Small valid manifests, and helpers that write them the way the API does."""

from __future__ import annotations

import datetime as dt
from typing import Any, NamedTuple

import msgspec

from steersman._mergepatch import merge_patch
from steersman.document import Document
from steersman_control.registry import REGISTRY, Context, prepare_create, prepare_update

CREATED_AT, UPDATED_AT = "2026-03-01T12:00:00Z", "2026-03-01T13:00:00Z"


def manifest(api_version: str, kind: str, **fields: Any) -> Document:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "a"}, **fields}


CONTAINER = {"name": "c", "image": "app:1"}
TEMPLATE = {"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [CONTAINER]}}
OWNER_SPEC = {"selector": {"matchLabels": {"app": "a"}}, "template": TEMPLATE}
CLAIM_SPEC = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
JOB_SPEC = {"template": {"spec": {"containers": [CONTAINER], "restartPolicy": "Never"}}}

POD = manifest("v1", "Pod", spec={"containers": [CONTAINER], "restartPolicy": "Never", "schedulerName": "other"})
SERVICE = manifest("v1", "Service", spec={"ports": [{"name": "web", "port": 80}]})
NAMESPACE = manifest("v1", "Namespace")
NODE = manifest("v1", "Node")
SECRET = manifest("v1", "Secret")
ACCOUNT = manifest("v1", "ServiceAccount")
QUOTA = manifest("v1", "ResourceQuota")
LIMITS = manifest("v1", "LimitRange")
CLAIM = manifest("v1", "PersistentVolumeClaim", spec=CLAIM_SPEC)
VOLUME = manifest(
    "v1",
    "PersistentVolume",
    spec={
        "accessModes": ["ReadOnlyMany"],
        "capacity": {"storage": "1Mi"},
        "csi": {"driver": "example.com", "volumeHandle": "a"},
    },
)
DEPLOYMENT = manifest("apps/v1", "Deployment", spec=OWNER_SPEC)
DAEMON_SET = manifest("apps/v1", "DaemonSet", spec=OWNER_SPEC)
STATEFUL_SET = manifest(
    "apps/v1",
    "StatefulSet",
    spec={**OWNER_SPEC, "replicas": 0, "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": CLAIM_SPEC}]},
)
JOB = manifest("batch/v1", "Job", spec={**JOB_SPEC, "managedBy": "example.com/other"})
CRON_JOB = manifest("batch/v1", "CronJob", spec={"schedule": "0 0 1 1 *", "jobTemplate": {"spec": JOB_SPEC}})
SLICE = manifest("discovery.k8s.io/v1", "EndpointSlice", addressType="IPv4", endpoints=[{"addresses": ["10.0.0.1"]}])
INGRESS = manifest(
    "networking.k8s.io/v1", "Ingress", spec={"defaultBackend": {"service": {"name": "a", "port": {"number": 80}}}}
)
POLICY = manifest("networking.k8s.io/v1", "NetworkPolicy")
BUDGET = manifest("policy/v1", "PodDisruptionBudget", spec={"minAvailable": 1})
AUTOSCALER = manifest(
    "autoscaling/v2",
    "HorizontalPodAutoscaler",
    spec={"maxReplicas": 2, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "b"}},
)
DRIVER = manifest("storage.k8s.io/v1", "CSIDriver", spec={})
PRIORITY = manifest("scheduling.k8s.io/v1", "PriorityClass", value=1)
LEASE = manifest("coordination.k8s.io/v1", "Lease")


class Written(NamedTuple):
    """An object as it is stored, and the warnings of its last write."""

    document: Document
    warnings: list[str]


def patched(document: Document, patch: Document) -> Document:
    """Return a copy of a document with a JSON merge patch applied."""
    return merge_patch(msgspec.json.decode(msgspec.json.encode(document)), patch)


def with_spec(document: Document, **fields: Any) -> Document:
    return patched(document, {"spec": fields})


def create(document: Document) -> Written:
    resource, decoded, _ = REGISTRY.decode(msgspec.json.encode(document))
    resource.set_namespace(decoded, "default")
    warnings = prepare_create(resource, decoded, Context(dt.datetime.fromisoformat(CREATED_AT), "uid-1"))
    decoded["metadata"]["resourceVersion"] = "7"
    return Written(decoded, warnings)


def update(stored: Document, patch: Document, subresource: str = "") -> Written:
    resource, decoded, _ = REGISTRY.decode(msgspec.json.encode(patched(stored, patch)))
    context = Context(dt.datetime.fromisoformat(UPDATED_AT))
    return Written(decoded, prepare_update(resource, decoded, stored, context, subresource))

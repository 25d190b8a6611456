"""Typed, immutable views of Kubernetes objects.

A view that a client has read keeps its JSON. If you change it with `msgspec.structs.replace` and write it, the fields
that it lacks are preserved. This has limits:

- A part that you move into another object or into a patch takes only its declared fields along. The part that it
  replaces leaves its undeclared fields behind.
- A list item is recognized by its name, or by differing in only one field. Otherwise it counts as new, and has only its
  declared fields.
- A view from a constructor, `decode` or `from_dict` has no JSON. `update` fetches the missing fields if the view has a
  UID or a resource version. `create` and `apply` do not.
- Use `to_dict` or `encode` to serialize a view. msgspec's own functions omit the preserved fields, and add an empty
  `_origin`.
"""

from __future__ import annotations

from steersman.types.apps import (
    ControllerRevision,
    DaemonSet,
    Deployment,
    EndpointSlice,
    Lease,
    ReplicaSet,
    ReplicationController,
    StatefulSet,
)
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.batch import CronJob, Job
from steersman.types.core import ConfigMap, Event, Namespace, Node, Pod, Secret, Service
from steersman.types.ingress import Ingress, IngressClass
from steersman.types.meta import KubeObject, ObjectMeta, OwnerReference, PartialObject, View
from steersman.types.networking import NetworkPolicy
from steersman.types.policy import PodDisruptionBudget
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass

KINDS: tuple[type[KubeObject], ...] = (
    Namespace,
    Node,
    Pod,
    ReplicaSet,
    Deployment,
    StatefulSet,
    DaemonSet,
    ControllerRevision,
    ReplicationController,
    Job,
    CronJob,
    Service,
    EndpointSlice,
    ConfigMap,
    Secret,
    Event,
    Lease,
)

__all__ = [
    "KINDS",
    "ConfigMap",
    "ControllerRevision",
    "CronJob",
    "DaemonSet",
    "Deployment",
    "EndpointSlice",
    "Event",
    "HorizontalPodAutoscaler",
    "Ingress",
    "IngressClass",
    "Job",
    "KubeObject",
    "Lease",
    "Namespace",
    "NetworkPolicy",
    "Node",
    "ObjectMeta",
    "OwnerReference",
    "PartialObject",
    "PersistentVolume",
    "PersistentVolumeClaim",
    "Pod",
    "PodDisruptionBudget",
    "ReplicaSet",
    "ReplicationController",
    "Secret",
    "Service",
    "StatefulSet",
    "StorageClass",
    "View",
]

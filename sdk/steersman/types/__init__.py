"""Typed, immutable views of Kubernetes objects."""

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
from steersman.types.batch import CronJob, Job
from steersman.types.core import ConfigMap, Event, Namespace, Node, Pod, Secret, Service
from steersman.types.meta import KubeObject, ObjectMeta, OwnerReference, PartialObject, View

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
    "Job",
    "KubeObject",
    "Lease",
    "Namespace",
    "Node",
    "ObjectMeta",
    "OwnerReference",
    "PartialObject",
    "Pod",
    "ReplicaSet",
    "ReplicationController",
    "Secret",
    "Service",
    "StatefulSet",
    "View",
]

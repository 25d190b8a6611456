"""The built-in kinds that Kubernetes' published schemas lack. A test compares them with the server's schemas."""

from __future__ import annotations

from datetime import datetime

from steersman.models._base import Resource
from steersman.models._fields import field
from steersman.models._model import Model
from steersman.models.core_v1 import PersistentVolume

_METRICS = "metrics.k8s.io/v1beta1"


class UsageSample(Model):
    """CPU and memory usage at one time."""

    timestamp: datetime | None = None
    usage: dict[str, str] = field()


class ContainerMetrics(Model):
    """The CPU and memory usage of a container."""

    name: str = field()
    usage: dict[str, str] = field()


class NodeMetrics(Resource, api_version=_METRICS, plural="nodes", namespaced=False):
    """The CPU and memory usage of a node, averaged over `window`. Only a get returns the last hour's `history`."""

    timestamp: datetime | None = None
    window: str = field()
    usage: dict[str, str] = field()
    history: list[UsageSample] = field()


class PodMetrics(Resource, api_version=_METRICS, plural="pods"):
    """The CPU and memory usage of a pod, averaged over `window`. Only a get returns the last hour's `history`."""

    timestamp: datetime | None = None
    window: str = field()
    containers: list[ContainerMetrics] = field()
    history: list[UsageSample] = field()


class PersistentVolumeClaimMetrics(Resource, api_version=_METRICS, plural="persistentvolumeclaims"):
    """The disk usage of a claim. `enforced` is true if its capacity is a limit."""

    timestamp: datetime | None = None
    capacity_bytes: int = field()
    used_bytes: int = field()
    available_bytes: int = field()
    enforced: bool = field()


class TrashedVolumeSpec(Model):
    """A deleted volume, the namespace that may restore it, and the time at which `node` erases its data."""

    namespace: str = field()
    namespace_uid: str = field(name="namespaceUID")
    volume_uid: str = field(name="volumeUID")
    node: str = field()
    expiration_time: datetime | None = None
    volume: PersistentVolume = field()


class TrashedVolume(Resource, api_version="storage.steersman.io/v1", namespaced=False):
    """The data of a deleted local or shared volume. Deleting this object erases the data."""

    spec: TrashedVolumeSpec = field()

"""A host that asks the agent's own decision (`steersman_common.kubelet.obstacles`) whether a pod can start.

This module only collects that decision's inputs from the store. What no object shows is assumed to work: the node has
AppArmor, every host path and every runtime handler. Simulated pods cannot register a CSI driver, so it counts as
registered if a CSIDriver object or a PersistentVolume names it. An inline volume needs that object on any node.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final, Generic, NamedTuple, TypeVar

from steersman._testing.protocol import UNSAFE_SYSCTLS
from steersman.document import Document
from steersman.types import Node
from steersman.types.core import ConfigMap, Container, Pod, Secret, Service
from steersman.types.meta import ObjectMeta
from steersman.types.storage import CSIDriver, PersistentVolumeClaim
from steersman_common.kubelet.admission import NODE_OS, NodeState, Port
from steersman_common.kubelet.claims import Storage
from steersman_common.kubelet.obstacles import Obstacle, Step, container_obstacle, find_obstacle, running_obstacles
from steersman_common.kubelet.sources import Sources
from steersman_common.pods import sysctls
from steersman_common.pods.references import claim_names
from steersman_common.wellknown import OS_LABEL
from steersman_control.api.context import ApiContext
from steersman_control.simulation.pods.host import Host

CHECKED_KINDS: Final = (
    "ConfigMap",
    "Secret",
    "PersistentVolumeClaim",
    "PersistentVolume",
    "CSIDriver",
    "RuntimeClass",
)
T = TypeVar("T")


class CheckingHost(Host):
    """Starts only the pods that an agent would start."""

    def __init__(self, context: ApiContext) -> None:
        super().__init__(context.clock)
        self._context = context

    def obstacle(self, pod: Pod, steps: Collection[Step], used_ports: Collection[Port] = ()) -> Obstacle | None:
        document = self._context.find("Pod", pod.namespace, pod.name) or {"spec": {}}
        node = self._node(pod)
        state = NodeState(
            name=pod.spec.node_name,
            allocatable=_allocatable(node),
            labels=node.metadata.labels,
            allowed_unsafe_sysctls=sysctls.split_patterns([node.metadata.annotations.get(UNSAFE_SYSCTLS, "")]),
            used_ports=used_ports,
            runtime_classes=_Stored(self._context, "RuntimeClass", dict),
            os=node.metadata.labels.get(OS_LABEL, NODE_OS),
        )
        storage = self._storage(pod) if Step.VOLUMES in steps else None
        return find_obstacle(pod, document["spec"], state, self._sources(pod, node), steps, storage)

    def container_obstacle(self, pod: Pod, container: Container, pod_ip: str) -> Obstacle | None:
        return container_obstacle(pod, container, self._sources(pod, self._node(pod), pod_ip))

    def running_obstacle(self, container: Container) -> Obstacle | None:
        return next(iter(running_obstacles(container)), None)

    def allocatable(self, pod: Pod) -> Mapping[str, str]:
        return _allocatable(self._node(pod))

    def _node(self, pod: Pod) -> Node:
        return Node.from_dict(self._context.find("Node", "", pod.spec.node_name) or {})

    def _sources(self, pod: Pod, node: Node, pod_ip: str = "") -> Sources:
        containers = (*pod.spec.init_containers, *pod.spec.containers)
        # The variables of Services can stop a container only in a subPathExpr.
        needs_services = any(mount.sub_path_expr for container in containers for mount in container.volume_mounts)
        return Sources(
            config_maps=_Stored(self._context, "ConfigMap", ConfigMap.from_dict),
            secrets=_Stored(self._context, "Secret", Secret.from_dict),
            services=_Stored(self._context, "Service", Service.from_dict) if needs_services else {},
            allocatable=_allocatable(node),
            pod_ip=pod_ip,
            host_ip=node.internal_ip or pod_ip,  # the nodes of `simulated_cluster` have no address
        )

    def _storage(self, pod: Pod) -> Storage:
        claims = _Stored(self._context, "PersistentVolumeClaim", PersistentVolumeClaim.from_dict)
        volumes = _Stored(self._context, "PersistentVolume", _volume)
        drivers = _Stored(self._context, "CSIDriver", CSIDriver.from_dict)
        registered = set(drivers)
        for name in claim_names(pod):
            claim = claims.get(f"{pod.namespace}/{name}")
            volume = volumes.get(claim.spec.volume_name) if claim is not None and claim.spec.volume_name else None
            if volume is not None and "csi" in volume.spec:
                registered.add(volume.spec["csi"]["driver"])
        return Storage(claims=claims, volumes=volumes, csi_drivers=drivers, registered_drivers=registered)


class _Stored(Mapping[str, T], Generic[T]):
    """The stored objects of one kind, by "namespace/name" or by name. Only those that are asked for are decoded."""

    def __init__(self, context: ApiContext, kind: str, convert: Callable[[Document], T]) -> None:
        self._context = context
        self._kind = kind
        self._convert = convert

    def __getitem__(self, key: str) -> T:
        namespace, _, name = key.rpartition("/")
        document = self._context.find(self._kind, namespace, name)
        if document is None:
            raise KeyError(key)
        return self._convert(document)

    def __iter__(self) -> Iterator[str]:
        for document in self._context.objects(self._kind, ""):
            metadata = document["metadata"]
            yield f"{metadata.get('namespace', '')}/{metadata['name']}".removeprefix("/")

    def __len__(self) -> int:
        return sum(1 for _ in self)


class _Volume(NamedTuple):
    name: str
    metadata: ObjectMeta
    spec: Document


def _volume(document: Document) -> _Volume:
    metadata = ObjectMeta.from_dict(document["metadata"])
    return _Volume(metadata.name, metadata, document["spec"])


def _allocatable(node: Node) -> dict[str, str]:
    return {name: str(amount) for name, amount in node.status.allocatable.items()}

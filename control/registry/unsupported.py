"""Warnings for valid Kubernetes fields and kinds that Steersman stores but does not implement yet.

These fields round-trip unchanged, and a client that sets one gets a warning. In the paths, `[]` stands for every item
of a list. Remove an entry in the commit that implements its field.

Creating an object of an unimplemented kind also gets a warning, except in a dry run, which stores nothing.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

from control.registry.resources import Resource
from steersman.document import Document
from steersman_common.intree import DRIVERS

_CONTAINER: Final = (
    "env[].valueFrom.fileKeyRef",
    "securityContext.windowsOptions",
)
_VOLUMES: Final = (
    *sorted(DRIVERS),
    "fc",
    "flexVolume",
    "flocker",
    "glusterfs",
    "iscsi",
    "photonPersistentDisk",
    "quobyte",
    "scaleIO",
    "storageos",
)
_POD_SPEC: Final = (
    "resourceClaims",
    "schedulingGroup",
    "securityContext.windowsOptions",
    *(f"volumes[].{source}" for source in _VOLUMES),
    "volumes[].projected.sources[].clusterTrustBundle",
    "volumes[].projected.sources[].podCertificate",
    *(f"containers[].{path}" for path in _CONTAINER),
    *(f"initContainers[].{path}" for path in _CONTAINER),
)

NOT_ACTED_ON: Final[Mapping[tuple[str, str], tuple[str, ...]]] = {
    ("", "PersistentVolume"): tuple(f"spec.{source}" for source in _VOLUMES),
    ("", "Pod"): tuple(f"spec.{path}" for path in _POD_SPEC),
    ("", "PodTemplate"): tuple(f"template.spec.{path}" for path in _POD_SPEC),
    ("apps", "ReplicaSet"): tuple(f"spec.template.spec.{path}" for path in _POD_SPEC),
    ("apps", "Deployment"): tuple(f"spec.template.spec.{path}" for path in _POD_SPEC),
    ("apps", "StatefulSet"): tuple(f"spec.template.spec.{path}" for path in _POD_SPEC),
    ("apps", "DaemonSet"): tuple(f"spec.template.spec.{path}" for path in _POD_SPEC),
    ("", "ReplicationController"): tuple(f"spec.template.spec.{path}" for path in _POD_SPEC),
    ("batch", "Job"): tuple(f"spec.template.spec.{path}" for path in _POD_SPEC),
    ("batch", "CronJob"): tuple(f"spec.jobTemplate.spec.template.spec.{path}" for path in _POD_SPEC),
}

# Kinds that are stored and validated, but that no controller or agent acts on yet.
WITHOUT_CONTROLLER: Final = frozenset(
    (
        ("certificates.k8s.io", "ClusterTrustBundle"),
        ("networking.k8s.io", "IPAddress"),
        ("resource.k8s.io", "DeviceClass"),
        ("resource.k8s.io", "DeviceTaintRule"),
        ("resource.k8s.io", "ResourceClaim"),
        ("resource.k8s.io", "ResourceClaimTemplate"),
        ("resource.k8s.io", "ResourceSlice"),
        ("storagemigration.k8s.io", "StorageVersionMigration"),
    )
)


def without_controller(resource: Resource) -> list[str]:
    """Return the warning for creating an object that nothing acts on yet."""
    if (resource.group, resource.kind) in WITHOUT_CONTROLLER:
        return [
            f"{resource.kind} ({resource.api_version}) is stored but has no effect: Steersman does not implement it yet"
        ]
    return []


class _PathNode:
    """A node in a trie of unsupported paths. With a trie, only the fields that a document has are visited.

    Attributes:
        indexes: the positions in `NOT_ACTED_ON` of the paths that end here.
        children: the child nodes by field name, or "[]" for a list's items.
    """

    __slots__ = ("children", "indexes")

    def __init__(self) -> None:
        self.indexes: list[int] = []
        self.children: dict[str, _PathNode] = {}


@lru_cache(maxsize=1024)
def _path_tree(group: str, kind: str) -> _PathNode:
    root = _PathNode()
    for index, entry in enumerate(NOT_ACTED_ON.get((group, kind), ())):
        node = root
        for part in _parts(entry):
            node = node.children.setdefault(part, _PathNode())
        node.indexes.append(index)
    return root


def _parts(path: str) -> tuple[str, ...]:
    return tuple(path.replace("[]", ".[]").split("."))


def warnings(resource: Resource, document: Document) -> list[str]:
    """Return a warning for each unsupported field that the document sets."""
    indexes: set[int] = set()
    root = _path_tree(resource.group, resource.kind)
    if root.children:
        _collect_set_fields(root, document, indexes)
    if not indexes:
        return []
    entries = NOT_ACTED_ON[resource.group, resource.kind]
    return [_warning(entries[index]) for index in sorted(indexes)]


def _warning(entry: str) -> str:
    path = entry.replace("[]", "[*]")
    if driver := DRIVERS.get(entry.rpartition(".")[2]):
        return f"{path} is stored but has no effect: use a PersistentVolumeClaim with the CSI driver {driver} instead"
    return f"{path} is stored but has no effect: Steersman does not implement it yet"


def _collect_set_fields(node: _PathNode, value: Any, indexes: set[int]) -> None:
    """Add the indexes of the unsupported paths that are set in `value` to `indexes`."""
    if value in (None, "", [], {}):
        return
    indexes.update(node.indexes)
    if isinstance(value, dict):
        for name in node.children.keys() & value.keys():
            _collect_set_fields(node.children[name], value[name], indexes)
    elif isinstance(value, list) and "[]" in node.children:
        for member in value:
            _collect_set_fields(node.children["[]"], member, indexes)

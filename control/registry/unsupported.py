"""Warnings for valid Kubernetes fields and kinds that Steersman stores but does not implement yet.

They round-trip unchanged; a client that writes one gets a warning. A path names a field that is set, and `[]` stands for
every member of a list. A pod's host ports are named only where it has a network
of its own: in the host's they need nobody's help. The list is meant to shrink: remove an entry with the commit that
acts on its field.

Creating an object of a kind that nothing acts on yet also gets a warning, unless it is a dry run, which leaves nothing
to be acted on.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Any, Final

from control.registry.resources import Document, Resource
from steersman._shared.intree import DRIVERS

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
    ("apps", "ReplicaSet"): tuple(f"spec.template.spec.{path}" for path in _POD_SPEC),
    ("apps", "Deployment"): tuple(f"spec.template.spec.{path}" for path in _POD_SPEC),
    ("apps", "StatefulSet"): tuple(f"spec.template.spec.{path}" for path in _POD_SPEC),
    ("apps", "DaemonSet"): tuple(f"spec.template.spec.{path}" for path in _POD_SPEC),
    ("", "ReplicationController"): tuple(f"spec.template.spec.{path}" for path in _POD_SPEC),
    ("batch", "Job"): tuple(f"spec.template.spec.{path}" for path in _POD_SPEC),
    ("batch", "CronJob"): tuple(f"spec.jobTemplate.spec.template.spec.{path}" for path in _POD_SPEC),
}

# Kinds whose objects are kept and checked, and for which no controller or agent does anything yet.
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
    """The warning for creating an object that nothing acts on yet."""
    if (resource.group, resource.kind) in WITHOUT_CONTROLLER:
        return [
            f"{resource.kind} ({resource.api_version}) is stored but has no effect: Steersman does not implement it yet"
        ]
    return []


class _Place:
    """Where listed fields are in a document: their paths as a tree, so that only what a document has is looked at.

    Attributes:
        listed: the entries of `NOT_ACTED_ON` that end here, by their number in the list.
        below: the places of an object's members by name, of a list's members as "[]".
    """

    __slots__ = ("below", "listed")

    def __init__(self) -> None:
        self.listed: list[int] = []
        self.below: dict[str, _Place] = {}


@cache
def _places(group: str, kind: str) -> _Place:
    root = _Place()
    for number, entry in enumerate(NOT_ACTED_ON.get((group, kind), ())):
        place = root
        for part in _parts(entry):
            place = place.below.setdefault(part, _Place())
        place.listed.append(number)
    return root


def _parts(path: str) -> tuple[str, ...]:
    return tuple(path.replace("[]", ".[]").split("."))


def warnings(resource: Resource, document: Document) -> list[str]:
    """One sentence for each listed field that the document sets."""
    found: set[int] = set()
    listed = _places(resource.group, resource.kind)
    if listed.below:
        _find(listed, document, found)
    if not found:
        return []
    entries = NOT_ACTED_ON[resource.group, resource.kind]
    return [_warning(entries[number]) for number in sorted(found)]


def _warning(entry: str) -> str:
    path = entry.replace("[]", "[*]")
    if driver := DRIVERS.get(entry.rpartition(".")[2]):
        return f"{path} is stored but has no effect: use a PersistentVolumeClaim with the CSI driver {driver} instead"
    return f"{path} is stored but has no effect: Steersman does not implement it yet"


def _find(place: _Place, holder: Any, found: set[int]) -> None:
    """Collect the numbers of the listed fields that are set in a value."""
    if holder in (None, "", [], {}):
        return
    found.update(place.listed)
    if isinstance(holder, dict):
        for name in place.below.keys() & holder.keys():
            _find(place.below[name], holder[name], found)
    elif isinstance(holder, list) and "[]" in place.below:
        for member in holder:
            _find(place.below["[]"], member, found)

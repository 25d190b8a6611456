"""Warnings for the labels, annotations and other settings of Kubernetes that Steersman stores but does not act on.

`unsupported.py` covers kinds and the fields of pods. docs/reference/feature-gates.md lists the same names.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from steersman_common.wellknown import BETA_MOUNT_OPTIONS, PREFER_AVOID_PODS, REGION_LABEL, ZONE_LABEL

_POLICY: Final = "use a MutatingAdmissionPolicy or ValidatingAdmissionPolicy instead"
_BANDWIDTH: Final = "Steersman does not limit a pod's bandwidth"

# By kind of the core group: the advice for each label or annotation. Those of pods also apply to pod templates.
WITHOUT_EFFECT: Final[Mapping[str, Mapping[str, str]]] = {
    "Namespace": {
        "scheduler.alpha.kubernetes.io/defaultTolerations": _POLICY,
        "scheduler.alpha.kubernetes.io/node-selector": _POLICY,
        "scheduler.alpha.kubernetes.io/tolerationsWhitelist": _POLICY,
        "resource.kubernetes.io/admin-access": "Steersman has no dynamic resource allocation",
    },
    "Node": {
        "node.kubernetes.io/exclude-disruption": "Steersman does not implement it",
        PREFER_AVOID_PODS: "use a taint instead",
    },
    "PersistentVolume": {BETA_MOUNT_OPTIONS: "use spec.mountOptions instead"},
    "Pod": {"kubernetes.io/egress-bandwidth": _BANDWIDTH, "kubernetes.io/ingress-bandwidth": _BANDWIDTH},
}
# Kubernetes copies these labels from a node to its pods, so that they can read them through the downward API.
_TOPOLOGY_LABELS: Final = {f"metadata.labels['{label}']": label for label in (REGION_LABEL, ZONE_LABEL)}


def of_object(group: str, kind: str, document: Mapping[str, Any]) -> Iterator[str]:
    """Yield the warnings for any object but a pod."""
    match group, kind:
        case "", "Namespace" | "Node" | "PersistentVolume":
            yield from _of_metadata(kind, document["metadata"])
        case "", "Secret" if document.get("type") == "bootstrap.kubernetes.io/token":
            yield _warning("the type bootstrap.kubernetes.io/token", "use `steer token create` instead")
        case "storage.k8s.io", "CSIDriver" if document["spec"].get("preventPodSchedulingIfMissing"):
            yield _warning("spec.preventPodSchedulingIfMissing", "give the pods a node selector instead")


def of_pod(template: Mapping[str, Any]) -> Iterator[str]:
    """Yield the warnings for a pod or a pod template."""
    metadata = template.get("metadata") or {}
    yield from _of_metadata("Pod", metadata)
    for path in dict.fromkeys(_field_paths(template.get("spec") or {})):
        label = _TOPOLOGY_LABELS.get(path)
        if label is not None and label not in (metadata.get("labels") or ()):
            yield _warning(f"the fieldRef {path}", "Steersman does not copy this label from the node to the pod")


def _of_metadata(kind: str, metadata: Mapping[str, Any]) -> Iterator[str]:
    for field in ("annotations", "labels"):
        for name, advice in WITHOUT_EFFECT[kind].items():
            if name in (metadata.get(field) or ()):
                yield _warning(f"metadata.{field}[{name}]", advice)


def _field_paths(spec: Mapping[str, Any]) -> Iterator[str]:
    """Yield the pod's fields that its variables and volumes read through the downward API."""
    readers = []
    for container in (*(spec.get("initContainers") or ()), *(spec.get("containers") or ())):
        readers += [variable["valueFrom"] for variable in container.get("env") or () if variable.get("valueFrom")]
    for volume in spec.get("volumes") or ():
        for source in (volume, *((volume.get("projected") or {}).get("sources") or ())):
            readers += (source.get("downwardAPI") or {}).get("items") or ()
    for reader in readers:
        if reader.get("fieldRef"):
            yield reader["fieldRef"].get("fieldPath", "")


def _warning(setting: str, advice: str) -> str:
    return f"{setting} is stored but has no effect: {advice}"

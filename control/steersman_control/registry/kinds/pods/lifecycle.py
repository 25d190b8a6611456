"""A pod's life cycle in the API: creation, binding to a node and deletion.

The API server writes spec.nodeName and the PodScheduled condition when a scheduler binds the pod; everything else in the
status comes from the node's agent, except for the first status, which is written here.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from steersman.errors import ApiError, conflict
from steersman_common.pods.resources import from_spec, qos_class
from steersman_control.registry.context import Context
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds.pods.defaults import CONTAINER_LISTS

FINISHED = ("Succeeded", "Failed")  # phases that a pod never leaves
APPARMOR = "container.apparmor.security.beta.kubernetes.io/"  # annotation prefix, followed by a container's name
APPARMOR_ADVICE = 'deprecated since v1.30; use the "appArmorProfile" field instead'


def initial_status(document: Mapping[str, Any]) -> dict[str, Any]:
    """Return the status of a new pod."""
    status: dict[str, Any] = {"phase": "Pending", "qosClass": qos_class(from_spec(document["spec"]))}
    if document["spec"].get("schedulingGates"):
        status["conditions"] = [
            {
                "type": "PodScheduled",
                "status": "False",
                "lastTransitionTime": document["metadata"]["creationTimestamp"],
                "reason": "SchedulingGated",
                "message": "Scheduling is blocked due to non-empty scheduling gates",
                "observedGeneration": 1,
            }
        ]
    return status


def prepare(document: dict[str, Any]) -> list[str]:
    """Merge label keys into selectors and convert AppArmor annotations, as Kubernetes does; return the warnings."""
    spec = document["spec"]
    labels = document["metadata"].get("labels", {})
    if "affinity" in spec or "topologySpreadConstraints" in spec:
        for term in _pod_selector_terms(spec):
            _merge_label_keys(term, labels)
    annotations, warnings = document["metadata"].get("annotations", {}), []
    if spec.get("os", {}).get("name") == "windows":
        return []
    for container, key in apparmor_annotations(spec, annotations):
        if profile := _apparmor_profile(annotations[key]):
            container["securityContext"] = {**container.get("securityContext", {}), "appArmorProfile": profile}
        warnings.append(f"metadata.annotations[{key}]: {APPARMOR_ADVICE}")
    return warnings


def _pod_selector_terms(spec: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the spec's topology spread constraints and pod affinity terms."""
    yield from spec.get("topologySpreadConstraints", ())
    for kind in ("podAffinity", "podAntiAffinity"):
        affinity = spec.get("affinity", {}).get(kind, {})
        yield from affinity.get("requiredDuringSchedulingIgnoredDuringExecution", ())
        for preferred in affinity.get("preferredDuringSchedulingIgnoredDuringExecution", ()):
            yield preferred.get("podAffinityTerm", {})


def _merge_label_keys(term: dict[str, Any], labels: Mapping[str, str]) -> None:
    """Write the pod's own labels into the selector where `matchLabelKeys` and `mismatchLabelKeys` ask for them."""
    for name, operator in (("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")):
        keys = [key for key in term.get(name, ()) if key in labels]
        if keys and "labelSelector" in term:
            expressions = term["labelSelector"].setdefault("matchExpressions", [])
            expressions += ({"key": key, "operator": operator, "values": [labels[key]]} for key in keys)


def apparmor_annotations(
    spec: Mapping[str, Any], annotations: Mapping[str, str]
) -> Iterator[tuple[dict[str, Any], str]]:
    """Yield each container whose AppArmor profile comes only from a legacy annotation, with the annotation's key."""
    if not any(key.startswith(APPARMOR) for key in annotations):
        return
    pod_profile = spec.get("securityContext", {}).get("appArmorProfile")
    for kind in CONTAINER_LISTS:
        for container in spec.get(kind, ()):
            key = APPARMOR + container.get("name", "")
            if key not in annotations or "appArmorProfile" in container.get("securityContext", {}):
                continue
            if pod_profile is None or pod_profile != _apparmor_profile(annotations[key]):
                yield container, key


def _apparmor_profile(annotation: str) -> dict[str, str] | None:
    """Parse an AppArmor annotation. Return None if it is not a valid profile."""
    kind, _, file = annotation.partition("/")
    match kind:
        case "localhost" if file and file == file.strip():
            return {"type": "Localhost", "localhostProfile": file}
        case "runtime" if file == "default":
            return {"type": "RuntimeDefault"}
        case "unconfined" if not file:
            return {"type": "Unconfined"}
    return None


def carry(new: dict[str, Any], old: Mapping[str, Any]) -> None:
    """Keep the fields that Priority admission has set, if an update omits them."""
    for name in ("priority", "preemptionPolicy"):
        if name in old["spec"]:
            new["spec"].setdefault(name, old["spec"][name])


def grace_period(document: Mapping[str, Any], requested: int | None) -> int:
    """Return the seconds that a deleted pod may take to stop: 0 if it is unscheduled or finished."""
    spec = document["spec"]
    if not spec.get("nodeName") or document.get("status", {}).get("phase") in FINISHED:
        return 0
    if requested is None:
        requested = spec.get("terminationGracePeriodSeconds", 30)
    return requested if requested >= 0 else 1


def bind(pod: Mapping[str, Any], binding: Mapping[str, Any], context: Context) -> dict[str, Any]:
    """Return a copy of the pod that is bound to the node that a v1 Binding names.

    Raises:
        ApiError: 422, the binding names no node; 409, the pod is bound already, gated or being deleted.
    """
    metadata, spec = pod["metadata"], pod["spec"]
    name, target = metadata["name"], binding.get("target") or {}
    errors = ErrorList()
    if not isinstance(target, dict) or not target.get("name"):
        errors.required("target.name", "must be the name of a node")
    elif target.get("kind", "Node") not in ("", "Node"):
        errors.unsupported("target.kind", target["kind"], ("Node",))
    errors.refuse("Binding", name, "")
    if error := _not_bindable(metadata, spec, target["name"]):
        raise error
    annotations = (binding.get("metadata") or {}).get("annotations")
    if annotations:
        metadata = {**metadata, "annotations": {**metadata.get("annotations", {}), **annotations}}
    status = dict(pod.get("status", {}))
    status.pop("nominatedNodeName", None)
    conditions = status["conditions"] = [
        other for other in status.get("conditions", ()) if other["type"] != "PodScheduled"
    ]
    observed = {"observedGeneration": metadata["generation"]} if "generation" in metadata else {}
    conditions.append({"type": "PodScheduled", "status": "True", "lastTransitionTime": context.timestamp, **observed})
    return {**pod, "metadata": metadata, "spec": {**spec, "nodeName": target["name"]}, "status": status}


def _not_bindable(metadata: Mapping[str, Any], spec: Mapping[str, Any], node: str) -> ApiError | None:
    name = metadata["name"]
    if metadata.get("deletionTimestamp"):
        return conflict("pods/binding", name, f"pod {name} is being deleted, cannot be assigned to a host")
    if spec.get("nodeName"):
        return conflict(
            "pods/binding", name, f'pod {name} is already assigned to node "{spec["nodeName"]}", not to {node}'
        )
    if spec.get("schedulingGates"):
        return conflict("pods/binding", name, f"pod {name} has scheduling gates: they must be removed first")
    return None

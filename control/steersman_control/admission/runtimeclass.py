"""RuntimeClass admission: adds the overhead and scheduling constraints of its RuntimeClass to a pod."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from steersman import quantity
from steersman.errors import ApiError
from steersman_control.admission.chain import CREATE, Request, View


def admit(request: Request, view: View) -> ApiError | None:
    if request.operation != CREATE or not request.concerns("pods") or request.subresource:
        return None
    spec = request.subject["spec"]
    name, runtime_class = spec.get("runtimeClassName", ""), None
    if name:
        runtime_class = view.find("RuntimeClass", "", name)
        if runtime_class is None:
            return request.forbidden(f'pod rejected: RuntimeClass "{name}" not found')
    problem = _apply_overhead(spec, runtime_class or {}) or _apply_scheduling(
        spec, (runtime_class or {}).get("scheduling", {})
    )
    return request.forbidden(problem) if problem else None


def _apply_overhead(spec: dict[str, Any], runtime: Mapping[str, Any]) -> str | None:
    fixed, declared = runtime.get("overhead", {}).get("podFixed"), spec.get("overhead")
    if not fixed:
        if declared:
            return "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead"
        return None
    if declared and {k: quantity.parse(v) for k, v in declared.items()} != {
        k: quantity.parse(v) for k, v in fixed.items()
    }:
        return "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead"
    spec["overhead"] = dict(fixed)
    return None


def _apply_scheduling(spec: dict[str, Any], scheduling: Mapping[str, Any]) -> str | None:
    class_selector = scheduling.get("nodeSelector", {})
    pod_selector = spec.get("nodeSelector", {})
    for key, value in class_selector.items():
        if pod_selector.get(key, value) != value:
            return (
                f"conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; "
                f"pod.spec.nodeSelector[{key}] = {pod_selector[key]}"
            )
    if class_selector:
        spec["nodeSelector"] = {**pod_selector, **class_selector}
    added = [
        toleration for toleration in scheduling.get("tolerations", ()) if toleration not in spec.get("tolerations", ())
    ]
    if added:
        spec["tolerations"] = [*spec.get("tolerations", ()), *added]
    return None

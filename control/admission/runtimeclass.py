"""RuntimeClass admission: adds the overhead and scheduling constraints of its RuntimeClass to a pod."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from control.admission.chain import CREATE, Request, View
from steersman import quantity
from steersman.errors import ApiError


def admit(request: Request, view: View) -> ApiError | None:
    if request.operation != CREATE or not request.concerns("pods") or request.subresource:
        return None
    spec = request.subject["spec"]
    name, found = spec.get("runtimeClassName", ""), None
    if name:
        found = view.find("RuntimeClass", "", name)
        if found is None:
            return request.forbidden(f'pod rejected: RuntimeClass "{name}" not found')
    why = _overhead(spec, found or {}) or _placement(spec, (found or {}).get("scheduling", {}))
    return request.forbidden(why) if why else None


def _overhead(spec: dict[str, Any], runtime: Mapping[str, Any]) -> str | None:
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


def _placement(spec: dict[str, Any], scheduling: Mapping[str, Any]) -> str | None:
    wanted = scheduling.get("nodeSelector", {})
    given = spec.get("nodeSelector", {})
    for key, value in wanted.items():
        if given.get(key, value) != value:
            return (
                f"conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; "
                f"pod.spec.nodeSelector[{key}] = {given[key]}"
            )
    if wanted:
        spec["nodeSelector"] = {**given, **wanted}
    added = [one for one in scheduling.get("tolerations", ()) if one not in spec.get("tolerations", ())]
    if added:
        spec["tolerations"] = [*spec.get("tolerations", ()), *added]
    return None

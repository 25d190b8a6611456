"""Priority admission: sets a pod's priority and preemption policy from its PriorityClass.

A pod that names no class is of the one that is marked as the default (of several the lowest); without any it has 0. Source:
Kubernetes' Priority admission.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from control.admission.chain import CREATE, DELETE, Request, View
from control.registry.kinds.scheduling import SYSTEM_CLASSES
from steersman.errors import ApiError

PREEMPT: Final = "PreemptLowerPriority"


def admit(request: Request, view: View) -> ApiError | None:
    if request.subresource or request.operation == DELETE:
        return None
    if request.concerns("pods") and request.operation == CREATE:
        return _pod(request, view)
    if request.concerns("priorityclasses", "scheduling.k8s.io") and request.subject.get("globalDefault"):
        return _second_default(request, view)
    return None


def _pod(request: Request, view: View) -> ApiError | None:
    spec = request.subject["spec"]
    named = spec.get("priorityClassName", "")
    found = _class(named, view) if named else _default(view)
    if named and found is None:
        return request.forbidden(f"no PriorityClass with name {named} was found")
    found = found or {}
    value, policy = found.get("value", 0), found.get("preemptionPolicy", PREEMPT)
    if spec.get("priority", value) != value:
        return request.forbidden(
            f"the integer value of priority ({spec['priority']}) must not be provided in pod spec; priority admission "
            f"controller computed {value} from the given PriorityClass name: leave priority out",
        )
    if spec.get("preemptionPolicy", policy) != policy:
        return request.forbidden(
            f"the string value of PreemptionPolicy ({spec['preemptionPolicy']}) must not be provided in pod spec; "
            f"priority admission controller computed {policy} from the given PriorityClass name",
        )
    spec["priority"], spec["preemptionPolicy"] = value, policy
    if found:
        spec["priorityClassName"] = found["metadata"]["name"]
    return None


def _class(name: str, view: View) -> Mapping[str, Any] | None:
    """A class; those of the system are known before the cluster's first leader has made them."""
    found = view.find("PriorityClass", "", name)
    if found is None and name in SYSTEM_CLASSES:
        return {"metadata": {"name": name}, "value": SYSTEM_CLASSES[name][0]}
    return found


def _default(view: View) -> Mapping[str, Any] | None:
    defaults = [one for one in view.objects("PriorityClass", "") if one.get("globalDefault")]
    return min(defaults, key=lambda one: int(one.get("value", 0)), default=None)


def _second_default(request: Request, view: View) -> ApiError | None:
    for one in view.objects("PriorityClass", ""):
        if one.get("globalDefault") and one["metadata"]["name"] != request.name:
            return request.forbidden(
                f"PriorityClass {one['metadata']['name']} is already marked as default. Only one default can exist",
            )
    return None

"""Priority admission: sets a pod's priority and preemption policy from its PriorityClass.

A pod without a class gets the default class, or the lowest if several are marked as default. Without a default class,
its priority is 0. Source: Kubernetes' Priority admission.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.errors import ApiError
from steersman_control.admission.chain import CREATE, DELETE, Request, View
from steersman_control.registry.kinds.scheduling import SYSTEM_CLASSES

PREEMPT: Final = "PreemptLowerPriority"


def admit(request: Request, view: View) -> ApiError | None:
    is_class = request.concerns("priorityclasses", "scheduling.k8s.io")
    if is_class and request.operation == DELETE and request.name in SYSTEM_CLASSES:
        return request.forbidden("this is a system priority class and cannot be deleted")
    if request.subresource or request.operation == DELETE:
        return None
    if request.concerns("pods") and request.operation == CREATE:
        return _pod(request, view)
    if is_class and request.subject.get("globalDefault"):
        return _refuse_second_default(request, view)
    return None


def _pod(request: Request, view: View) -> ApiError | None:
    spec = request.subject["spec"]
    class_name = spec.get("priorityClassName", "")
    priority_class = _find_class(class_name, view) if class_name else _default_class(view)
    if class_name and priority_class is None:
        return request.forbidden(f"no PriorityClass with name {class_name} was found")
    priority_class = priority_class or {}
    value, policy = priority_class.get("value", 0), priority_class.get("preemptionPolicy", PREEMPT)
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
    if priority_class:
        spec["priorityClassName"] = priority_class["metadata"]["name"]
    return None


def _find_class(name: str, view: View) -> Mapping[str, Any] | None:
    """Return a PriorityClass. The system classes are available even before the first leader has created them."""
    priority_class = view.find("PriorityClass", "", name)
    if priority_class is None and name in SYSTEM_CLASSES:
        return {"metadata": {"name": name}, "value": SYSTEM_CLASSES[name][0]}
    return priority_class


def _default_class(view: View) -> Mapping[str, Any] | None:
    defaults = [candidate for candidate in view.objects("PriorityClass", "") if candidate.get("globalDefault")]
    return min(defaults, key=lambda candidate: int(candidate.get("value", 0)), default=None)


def _refuse_second_default(request: Request, view: View) -> ApiError | None:
    for other in view.objects("PriorityClass", ""):
        if other.get("globalDefault") and other["metadata"]["name"] != request.name:
            return request.forbidden(
                f"PriorityClass {other['metadata']['name']} is already marked as default. Only one default can exist",
            )
    return None

"""PodResizeValidator admission: refuses a resize that the pod's node could not fulfil even if it were empty."""

from __future__ import annotations

from steersman import quantity
from steersman.errors import ApiError, Cause
from steersman_common.pods.resources import as_integers, from_spec, total_requests
from steersman_control.admission.chain import UPDATE, Request, View


def validate(request: Request, view: View) -> ApiError | None:
    if request.operation != UPDATE or request.subresource != "resize" or request.old is None:
        return None
    spec = request.subject["spec"]
    if not spec.get("nodeName") or spec == request.old["spec"]:
        return None
    node = view.find("Node", "", spec["nodeName"])
    if node is None:
        return request.forbidden(f'node "{spec["nodeName"]}" not found')
    requests, allocatable = as_integers(total_requests(from_spec(spec))), node.get("status", {}).get("allocatable", {})
    shortages = []
    for resource in ("cpu", "memory"):
        requested = requests.get(resource, 0)
        available = quantity.amount(resource, allocatable.get(resource, "0"))
        if requested > available:
            shortages.append(f"{resource}, requested: {requested}, allocatable: {available}")
    if not shortages:
        return None
    refusal = request.forbidden(f"node didn't have enough allocatable resources: {'; '.join(shortages)}")
    refusal.causes = (Cause("NodeCapacity", ""),)  # autoscalers recognize the refusal by this cause
    return refusal

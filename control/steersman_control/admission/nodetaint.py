"""TaintNodesByCondition admission: taints new nodes, so that they get no pods until they are ready."""

from __future__ import annotations

from steersman.errors import ApiError
from steersman_common.wellknown import NOT_READY_TAINT
from steersman_control.admission.chain import CREATE, Request, View

NO_SCHEDULE = "NoSchedule"


def admit(request: Request, _view: View) -> ApiError | None:
    """Add the not-ready taint to a new node. The node lifecycle controller removes it."""
    if request.operation != CREATE or not request.concerns("nodes") or request.subresource:
        return None
    assert request.document is not None
    taints = request.document["spec"].setdefault("taints", [])
    if not any(taint.get("key") == NOT_READY_TAINT and taint.get("effect") == NO_SCHEDULE for taint in taints):
        taints.append({"key": NOT_READY_TAINT, "effect": NO_SCHEDULE})
    return None

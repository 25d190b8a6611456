"""Applies a node's report about a volume's expansion to the status of its claim. Pure.

The driver's resizer writes the same fields, and a report may arrive after the resizer has begun another expansion. Such
a report changes no step and no condition, and the capacity never shrinks.
"""

from __future__ import annotations

from typing import Final

from steersman import quantity
from steersman.document import Document
from steersman.v1 import node_pb2

ERROR: Final = "NodeResizeError"
CONDITIONS: Final = ("Resizing", "ControllerResizeError", "FileSystemResizePending", ERROR)
PENDING: Final = "NodeResizePending"
IN_PROGRESS: Final = "NodeResizeInProgress"
INFEASIBLE: Final = "NodeResizeInfeasible"
MAX_MESSAGE: Final = 1024  # characters of the driver's error

ExpansionReport = node_pb2.GrownClaim | node_pb2.ClaimExpansion


def claim_status(status: Document, report: ExpansionReport, now: str) -> Document:
    """Return a claim's status after a report."""
    if isinstance(report, node_pb2.GrownClaim):
        return _finished(status, report.capacity)
    return _unfinished(status, report, now)


def _finished(status: Document, capacity: str) -> Document:
    size = quantity.units(capacity)
    if size > _size(status, "capacity"):
        status = {**status, "capacity": {**(status.get("capacity") or {}), "storage": capacity}}
    if _step(status) and size < _size(status, "allocatedResources"):
        return status
    steps = {name: step for name, step in (status.get("allocatedResourceStatuses") or {}).items() if name != "storage"}
    conditions = [condition for condition in status.get("conditions") or () if condition.get("type") not in CONDITIONS]
    finished = {**status, "allocatedResourceStatuses": steps, "conditions": conditions}
    return {name: value for name, value in finished.items() if value}


def _unfinished(status: Document, report: node_pb2.ClaimExpansion, now: str) -> Document:
    size, old_step = quantity.units(report.capacity), _step(status)
    if size <= _size(status, "capacity"):
        return status
    if old_step:  # older resizers use no steps, and would not reset one
        if old_step not in (PENDING, IN_PROGRESS) or _size(status, "allocatedResources") not in (0, size):
            return status
        step = INFEASIBLE if report.infeasible else IN_PROGRESS
        status = {**status, "allocatedResourceStatuses": {**status["allocatedResourceStatuses"], "storage": step}}
    conditions = status.get("conditions") or []
    others = [condition for condition in conditions if condition.get("type") != ERROR]
    # Each write wakes the node, which retries. So an error whose text varies must not cause a write of its own.
    if not report.error or (others != conditions and _step(status) == old_step):
        return status
    message = f"failed to expand pvc with {report.error[:MAX_MESSAGE]}"
    error = {"type": ERROR, "status": "True", "message": message, "lastTransitionTime": now}
    return {**status, "conditions": [*others, error]}


def _step(status: Document) -> str:
    return str((status.get("allocatedResourceStatuses") or {}).get("storage", ""))


def _size(status: Document, field: str) -> int:
    return quantity.units((status.get(field) or {}).get("storage", "0"))

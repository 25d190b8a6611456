"""Conditions of the Gateway API's objects: status, reason and time of the last transition."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from steersman_control.ingress.gateway.views import Condition


def condition(kind: str, status: bool, reason: str, message: str = "") -> Condition:
    """Build a condition without observedGeneration and lastTransitionTime, which `dated` adds."""
    return {"type": kind, "status": "True" if status else "False", "reason": reason, "message": message}


def dated(
    desired: Iterable[Condition], current: Iterable[Mapping[str, Any]], generation: int, now: str
) -> list[Condition]:
    """Add observedGeneration and lastTransitionTime. Keep other controllers' conditions, whose types contain a "/"."""
    current_by_type = {entry["type"]: entry for entry in current}
    result = []
    for entry in desired:
        old = current_by_type.pop(entry["type"], None)
        transition_time = old["lastTransitionTime"] if old is not None and old["status"] == entry["status"] else now
        result.append({**entry, "observedGeneration": generation, "lastTransitionTime": transition_time})
    return [*result, *(dict(entry) for entry in current_by_type.values() if "/" in entry["type"])]


def same(a: Sequence[Any] | Mapping[str, Any], b: Sequence[Any] | Mapping[str, Any]) -> bool:
    """Whether two statuses are equal, ignoring the order of their conditions."""
    if isinstance(a, Mapping) and isinstance(b, Mapping):
        return a.keys() == b.keys() and all(same(a[key], b[key]) for key in a)
    if isinstance(a, list) and isinstance(b, list):
        return len(a) == len(b) and all(same(x, y) for x, y in zip(_ordered(a), _ordered(b), strict=True))
    return a == b


def _ordered(values: list[Any]) -> list[Any]:
    is_condition_list = values and all(
        isinstance(entry, dict) and "type" in entry and "status" in entry for entry in values
    )
    return sorted(values, key=lambda entry: entry["type"]) if is_condition_list else values

"""Conditions of the Gateway API's objects: status, reason and time of the last transition."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from control.ingress.gateway.views import Condition


def condition(kind: str, status: bool, reason: str, message: str = "") -> Condition:
    """A condition without times, which `dated` adds."""
    return {"type": kind, "status": "True" if status else "False", "reason": reason, "message": message}


def dated(wanted: Iterable[Condition], held: Iterable[Mapping[str, Any]], generation: int, now: str) -> list[Condition]:
    """The conditions with their observed generation and last transition time. Others' conditions stay."""
    before = {one["type"]: one for one in held}
    ours = []
    for one in wanted:
        old = before.pop(one["type"], None)
        since = old["lastTransitionTime"] if old is not None and old["status"] == one["status"] else now
        ours.append({**one, "observedGeneration": generation, "lastTransitionTime": since})
    return [*ours, *(dict(one) for one in before.values() if "/" in one["type"])]


def same(a: Sequence[Any] | Mapping[str, Any], b: Sequence[Any] | Mapping[str, Any]) -> bool:
    """Whether two statuses say the same, whatever the order of their conditions."""
    if isinstance(a, Mapping) and isinstance(b, Mapping):
        return a.keys() == b.keys() and all(same(a[key], b[key]) for key in a)
    if isinstance(a, list) and isinstance(b, list):
        return len(a) == len(b) and all(same(x, y) for x, y in zip(_ordered(a), _ordered(b), strict=True))
    return a == b


def _ordered(values: list[Any]) -> list[Any]:
    typed = values and all(isinstance(one, dict) and "type" in one and "status" in one for one in values)
    return sorted(values, key=lambda one: one["type"]) if typed else values

"""A pod's total resource requests and limits over all of its containers.

Containers run at once, init containers one after the other before them; a sidecar (an init container that is restarted always)
runs from its turn on. So a pod takes the greater of what its containers and sidecars take together and what any init container
takes beside the sidecars before it, and what its runtime takes besides. Source: KEP-753, Kubernetes' PodRequests.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from decimal import Decimal
from typing import Any

from steersman import quantity

Amounts = dict[str, Decimal]


def parsed(amounts: Mapping[str, Any]) -> Amounts:
    """Quantities as numbers."""
    return {name: quantity.parse(value) for name, value in amounts.items()}


def plus(first: Amounts, second: Mapping[str, Decimal]) -> Amounts:
    return {name: first.get(name, Decimal(0)) + second.get(name, Decimal(0)) for name in {**first, **second}}


def _greatest(parts: Iterable[Amounts]) -> Amounts:
    found: Amounts = {}
    for part in parts:
        for name, value in part.items():
            found[name] = max(found.get(name, value), value)
    return found


def of_pod(spec: Mapping[str, Any], kind: str) -> Amounts:
    """The pod's "requests" or "limits"."""
    total = of_containers(spec, kind)
    if whole := spec.get("resources", {}).get(kind):
        total |= parsed(whole)
    overhead = parsed(spec.get("overhead", {}))
    if kind == "limits":
        overhead = {name: value for name, value in overhead.items() if name in total}
    return plus(total, overhead) if overhead else total


def of_containers(spec: Mapping[str, Any], kind: str) -> Amounts:
    """The same of its containers alone."""
    running: Amounts = {}
    beside: Amounts = {}  # sidecars so far
    peaks: list[Amounts] = []
    for container in spec.get("containers", ()):
        running = plus(running, _of(container, kind))
    for container in spec.get("initContainers", ()):
        own = _of(container, kind)
        if container.get("restartPolicy") == "Always":
            beside = plus(beside, own)
            running = plus(running, own)
            peaks.append(beside)
        else:
            peaks.append(plus(beside, own))
    return _greatest((running, *peaks))


def _of(container: Mapping[str, Any], kind: str) -> Amounts:
    return parsed(container.get("resources", {}).get(kind, {}))


def format_quantity(value: Decimal, like: str = "") -> str:
    """A sum as a quantity, with binary suffixes where `like` has one."""
    if like.endswith("i") and value == value.to_integral_value():
        return quantity.canonical(f"{int(value / 1024)}Ki") if value % 1024 == 0 else str(int(value))
    return quantity.canonical(f"{value:f}")

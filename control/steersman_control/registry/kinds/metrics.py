"""The group metrics.k8s.io/v1beta1: resource usage of nodes, pods and claims, for `kubectl top` and autoscalers.
These objects are never stored.

The group belongs to a separate project (metrics-server), so its schemas are not among the published ones and are
defined here. metrics-server has no metrics for claims. `steersman_control.api.metrics.resource` serves the group.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable, Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry.custom.kinds import CustomKind
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.resources import Column

GROUP: Final = "metrics.k8s.io"
VERSION: Final = "v1beta1"

_QUANTITIES: Final = {
    "type": "object",
    "description": "CPU and memory in use.",
    "additionalProperties": {
        "x-kubernetes-int-or-string": True,
        "anyOf": [{"type": "integer"}, {"type": "string"}],
    },
}
_MEASURED: Final = {
    "timestamp": {"type": "string", "format": "date-time", "description": "Time of the measurement."},
    "window": {"type": "string", "description": "The interval over which CPU usage was averaged."},
}
_HISTORY: Final = {
    "type": "array",
    "description": "One sample per minute for the last hour, oldest first. Returned only when the object is requested by name.",
    "items": {"type": "object", "properties": {"timestamp": _MEASURED["timestamp"], "usage": _QUANTITIES}},
}
_NODE: Final = {"type": "object", "properties": {**_MEASURED, "usage": _QUANTITIES, "history": _HISTORY}}
_POD: Final = {
    "type": "object",
    "properties": {
        **_MEASURED,
        "containers": {
            "type": "array",
            "items": {"type": "object", "properties": {"name": {"type": "string"}, "usage": _QUANTITIES}},
        },
        "history": _HISTORY,
    },
}
_CLAIM: Final = {
    "type": "object",
    "properties": {
        "timestamp": _MEASURED["timestamp"],
        **{
            name: {"type": "integer", "format": "int64", "description": description}
            for name, description in (
                ("capacityBytes", "Capacity of the volume."),
                ("usedBytes", "Used space."),
                ("availableBytes", "Available space."),
            )
        },
        "enforced": {"type": "boolean", "description": "Whether the capacity is enforced as a limit."},
    },
}
COLUMNS: Final = (
    Column("Name", format="name", description="Name of the measured object"),
    Column("CPU", description="Total usage of all containers"),
    Column("Memory", description="Total usage of all containers"),
    Column("Window", description="The interval over which CPU usage was averaged"),
)


CLAIM_COLUMNS: Final = (
    Column("Name", format="name", description="Name of the claim"),
    Column("Capacity", description="Capacity of the volume"),
    Column("Used", description="Used space"),
    Column("Available", description="Available space"),
    Column("Enforced", description="Whether the capacity is enforced as a limit"),
)


def _claim_row(document: Document, _now: dt.datetime) -> list[Any]:
    sizes = (memory_text(document[f"{name}Bytes"]) for name in ("capacity", "used", "available"))
    return [document["metadata"]["name"], *sizes, str(document["enforced"]).lower()]


def _row(document: Document, _now: dt.datetime) -> list[Any]:
    parts = document.get("containers", [document])
    return [
        document["metadata"]["name"],
        cpu_text(sum(_number(part["usage"]["cpu"], "n") for part in parts)),
        memory_text(sum(_number(part["usage"]["memory"], "Ki") << 10 for part in parts)),
        document["window"],
    ]


def _kind(
    kind: str,
    plural: str,
    schema: Mapping[str, Any],
    *,
    namespaced: bool,
    columns: tuple[Column, ...] = COLUMNS,
    row: Callable[[Document, dt.datetime], list[Any]] = _row,
) -> CustomKind:
    tree = StructuralSchema.of(schema)
    return CustomKind(
        group=GROUP,
        version=VERSION,
        kind=kind,
        plural=plural,
        namespaced=namespaced,
        verbs=("get", "list"),
        virtual=True,
        strategic=False,
        columns=columns,
        row=row,
        openapi=tree.raw,
        tree=tree,
    )


NODE_METRICS: Final = _kind("NodeMetrics", "nodes", _NODE, namespaced=False)
POD_METRICS: Final = _kind("PodMetrics", "pods", _POD, namespaced=True)
CLAIM_METRICS: Final = _kind(
    "PersistentVolumeClaimMetrics",
    "persistentvolumeclaims",
    _CLAIM,
    namespaced=True,
    columns=CLAIM_COLUMNS,
    row=_claim_row,
)

RESOURCES: Final = (NODE_METRICS, POD_METRICS, CLAIM_METRICS)


def cpu_text(nanocores: int) -> str:
    """Format CPU usage as metrics-server does.

    >>> cpu_text(0), cpu_text(142_372_023)
    ('0', '142372023n')
    """
    return f"{nanocores}n" if nanocores else "0"


def memory_text(size: int) -> str:
    """Format a size as metrics-server does, in whole KiB.

    >>> memory_text(1_500_000)
    '1464Ki'
    """
    return f"{size >> 10}Ki"


def _number(text: str, unit: str) -> int:
    return int(text.removesuffix(unit))

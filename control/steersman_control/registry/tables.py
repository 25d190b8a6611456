"""Builds the server-side tables that `get` prints (meta.k8s.io/v1 Table).

Each `Resource` defines its own columns and rows. This module has the shared formatting and the Table document.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from steersman.clock import parse_time
from steersman_common.text.durations import human_duration

if TYPE_CHECKING:
    from steersman_control.registry.resources import Resource

NONE, UNKNOWN, UNSET = "<none>", "<unknown>", "<unset>"


def age(timestamp: str | None, now: dt.datetime) -> str:
    """Format the time since an RFC 3339 timestamp, or return "<unknown>" if there is none."""
    return human_duration((now - parse_time(timestamp)).total_seconds()) if timestamp else UNKNOWN


def created(document: Mapping[str, Any], now: dt.datetime) -> str:
    """Return an object's age."""
    return age(document["metadata"].get("creationTimestamp"), now)


def selector_text(labels: Mapping[str, str]) -> str:
    """Format labels for a Selector column."""
    return ",".join(f"{key}={labels[key]}" for key in sorted(labels)) or NONE


def list_text(values: Sequence[str], shown: int = 3, separator: str = ",") -> str:
    """Format a list for a cell. The items after the first few are only counted."""
    return separator.join(values[:shown]) + (f" + {len(values) - shown} more..." if len(values) > shown else "")


def table(
    resource: Resource,
    documents: Iterable[Mapping[str, Any]],
    now: dt.datetime,
    *,
    include: str = "Metadata",
    revision: int = 0,
    continue_token: str = "",
    remaining: int = 0,
) -> dict[str, Any]:
    """Return a Table of the objects.

    It includes the columns of priority 1, which clients can hide themselves. `include` selects how much of the
    object each row contains: "Metadata", "Object" or "None". `revision`, `continue_token` and `remaining` come from the
    list.
    """
    metadata: dict[str, Any] = {"resourceVersion": str(revision) if revision else ""}
    if continue_token:
        metadata["continue"] = continue_token
    if remaining:
        metadata["remainingItemCount"] = remaining
    assert resource.row is not None
    rows = []
    for document in documents:
        row: dict[str, Any] = {"cells": resource.row(dict(document), now)}
        if include == "Metadata":
            row["object"] = {
                "kind": "PartialObjectMetadata",
                "apiVersion": "meta.k8s.io/v1",
                "metadata": document["metadata"],
            }
        elif include == "Object":
            row["object"] = document
        rows.append(row)
    return {
        "kind": "Table",
        "apiVersion": "meta.k8s.io/v1",
        "metadata": metadata,
        "columnDefinitions": [
            {
                "name": column.name,
                "type": column.type,
                "format": column.format,
                "description": column.description,
                "priority": column.priority,
            }
            for column in resource.columns
        ],
        "rows": rows,
    }

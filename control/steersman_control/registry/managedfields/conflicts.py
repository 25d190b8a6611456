"""Reports the conflicts of a server-side apply, with Kubernetes' messages."""

from __future__ import annotations

import json
from typing import NamedTuple

from steersman.errors import ApiError, Cause
from steersman_control.registry.managedfields.entries import APPLY, Entry


class Conflict(NamedTuple):
    """A field that an apply would change, and the entry of the manager that owns it."""

    owner: Entry
    path: str


def conflict_error(conflicts: list[Conflict]) -> ApiError:
    """Return the 409 error for some conflicts."""
    causes = []
    paths_by_manager: dict[str, list[str]] = {}
    for conflict in conflicts:
        manager = _format_manager(conflict.owner)
        causes.append(Cause("FieldManagerConflict", f"conflict with {manager}", conflict.path))
        paths_by_manager.setdefault(manager, []).append(conflict.path)
    if len(causes) == 1:
        message = f"Apply failed with 1 conflict: {causes[0].message}: {causes[0].field}"
        return ApiError("Conflict", message, causes=causes)
    lines = []
    for manager, paths in sorted(paths_by_manager.items()):
        lines.append(f"conflicts with {manager}:")
        lines += [f"- {path}" for path in paths]
    return ApiError("Conflict", f"Apply failed with {len(causes)} conflicts: " + "\n".join(lines), causes=causes)


def _format_manager(entry: Entry) -> str:
    text = json.dumps(entry.get("manager", ""), ensure_ascii=False)
    if entry.get("subresource"):
        text += f' with subresource "{entry["subresource"]}"'
    return text if entry["operation"] == APPLY else f"{text} using {entry['apiVersion']}"

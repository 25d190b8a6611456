"""Keeps the cluster's settings when a write to the namespace kube-system does not name them.

The settings are annotations, so a manifest that is only meant to label the namespace would otherwise reset them all.
A replacement therefore keeps each setting that it omits, and so does a patch that drops the annotations as a whole.
A setting is removed by a patch that names it, by an undo, or by an apply whose own earlier manifest had it.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

from steersman.document import Document, annotations_of
from steersman_common import settings
from steersman_control.registry import Resource
from steersman_control.registry.kinds.core import NAMESPACES
from steersman_control.registry.managedfields.fieldset import Fields

NAMESPACE: Final = "kube-system"


def holds_settings(resource: Resource, stored: Document) -> bool:
    return resource is NAMESPACES and stored["metadata"].get("name") == NAMESPACE


def keep(stored: Document, document: Document, named: Collection[str] = ()) -> list[str]:
    """Copy the settings that a new state of kube-system has lost, except the `named` ones. Return the warnings."""
    annotations = annotations_of(document)
    kept = {
        key: value
        for key, value in annotations_of(stored).items()
        if key in settings.ALL and key not in annotations and key not in named
    }
    if not kept:
        return []
    document["metadata"]["annotations"] = {**annotations, **kept}
    command = f"steer annotate namespace {NAMESPACE} steersman.io/NAME-"
    return [f"{NAMESPACE} keeps the cluster's settings that this request omits. To remove one, run `{command}`"]


def named_by(patch: Any) -> set[str]:
    """Return the settings that a valid JSON, merge or strategic patch names."""
    if isinstance(patch, list):
        paths = {operation.get(field) for operation in patch for field in ("path", "from")}
        return {key for key in settings.ALL if f"/metadata/annotations/{key.replace('/', '~1')}" in paths}
    return set((patch.get("metadata") or {}).get("annotations") or ())


def applied_in(fields: Fields) -> set[str]:
    """Return the annotations in a field manager's set."""
    return {field.removeprefix("f:") for field in fields.get("f:metadata", {}).get("f:annotations", {})}

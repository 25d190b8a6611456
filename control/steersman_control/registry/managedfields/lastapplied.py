"""Lets kubectl move between client-side and server-side apply, using the last-applied-configuration annotation."""

from __future__ import annotations

import json
from typing import Final

from steersman.document import Document
from steersman_common.changes import LAST_APPLIED
from steersman_common.text.gojson import go_json
from steersman_control.registry.managedfields import fieldset
from steersman_control.registry.managedfields.comparison import compare
from steersman_control.registry.managedfields.configuration import fields_of
from steersman_control.registry.managedfields.conflicts import Conflict
from steersman_control.registry.managedfields.kind import Kind
from steersman_control.registry.metadata import ANNOTATIONS_LIMIT

KUBECTL: Final = "kubectl"  # the only field manager for which the annotation is read and updated


def without_own_conflicts(kind: Kind, live: Document, conflicts: list[Conflict]) -> list[Conflict]:
    """Drop the conflicts over fields that still have the value of the last client-side apply."""
    try:
        manifest = json.loads(live["metadata"].get("annotations", {}).get(LAST_APPLIED, ""))
        if not isinstance(manifest, dict) or manifest.get("apiVersion") != kind.api_version:
            return conflicts
        unchanged = compare(kind.shape, live, manifest).subtract_from(fields_of(kind.shape, manifest))
    except (ValueError, RecursionError):
        return conflicts  # the annotation holds arbitrary text, not a manifest of this kind
    own_paths = set(fieldset.paths(unchanged))
    return [conflict for conflict in conflicts if conflict.path not in own_paths]


def update_annotation(document: Document, config: Document) -> None:
    """Record a configuration, as it was sent, in an object that has the annotation.

    The annotation is removed if it would exceed the size limit.
    """
    annotations = document["metadata"].get("annotations", {})
    if not annotations.get(LAST_APPLIED):
        return
    annotations[LAST_APPLIED] = go_json(_without_annotation(config)) + "\n"
    size = sum(len(key) + len(value.encode()) for key, value in annotations.items())
    if size > ANNOTATIONS_LIMIT:
        del annotations[LAST_APPLIED]
    if not annotations:
        del document["metadata"]["annotations"]


def _without_annotation(config: Document) -> Document:
    metadata = dict(config.get("metadata") or {})
    annotations = metadata.pop("annotations", None)
    if annotations is not None:
        metadata["annotations"] = {key: value or "" for key, value in annotations.items() if key != LAST_APPLIED}
    return {**config, "metadata": metadata}

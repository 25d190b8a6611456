"""The metadata of resources that are embedded in a custom resource (`x-kubernetes-embedded-resource`).

A definition's schema does not describe this metadata. It is an ObjectMeta, and is pruned like one.
"""

from __future__ import annotations

from typing import Any

from steersman_control.registry import structure
from steersman_control.registry.fielderrors import at
from steersman_control.registry.schemas import META, published


def prune_metadata(resource: dict[str, Any], path: str, unknown: list[str]) -> bool:
    """Drop unknown and empty fields in place, and add the unknown paths to `unknown`. Return whether anything changed."""
    metadata = resource.get("metadata")
    if not isinstance(metadata, dict):
        return False
    try:
        pruned = structure.pruned(published().schema(META + "ObjectMeta"), metadata, at(path, "metadata"), unknown)
    except structure.DecodingError:
        return False  # validation reports it
    resource["metadata"] = pruned
    return bool(pruned != metadata)


def metadata_problem(metadata: dict[str, Any]) -> str:
    """Describe the first field that has the wrong type, or return an empty string."""
    try:
        structure.pruned(published().schema(META + "ObjectMeta"), metadata, "", [])
    except structure.DecodingError as error:
        return str(error)
    return ""

"""The scale subresource (autoscaling/v1 Scale): reads and writes the replica count of any scalable kind."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman.errors import ApiError, bad_request
from steersman_control.registry.codec import copy
from steersman_control.registry.documents import value_at
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.selectors import parsed
from steersman_control.registry.strategy import check_preconditions
from steersman_control.registry.tables import created

SCALES: Final = Resource(  # not served; only used to print a Scale as a Table
    group="autoscaling",
    version="v1",
    kind="Scale",
    plural="scales",
    columns=(
        NAME,
        Column("Desired", "integer", "Desired number of replicas"),
        Column("Available", "integer", "Current number of replicas"),
        AGE,
    ),
    row=lambda document, now: [
        document["metadata"]["name"],
        document["spec"]["replicas"],
        document["status"]["replicas"],
        created(document, now),
    ],
)

_METADATA_FIELDS: Final = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")


def _require_scale(resource: Resource) -> None:
    if "scale" not in resource.subresources:
        raise ApiError("NotFound", f"{resource.qualified} cannot be scaled: they have no scale subresource")


def to_scale(resource: Resource, document: Mapping[str, Any]) -> Document:
    """Return the Scale of an object.

    Raises:
        ApiError: 404, the kind can't be scaled.
    """
    _require_scale(resource)
    meta, paths = document["metadata"], resource.scale_paths
    status: Document = {"replicas": value_at(document, paths.status) or 0}
    if paths.selector is not None:
        status["selector"] = value_at(document, paths.selector) or ""
    elif not resource.is_custom:
        selector = value_at(document, ("spec", "selector"))
        if resource.kind == "ReplicationController":  # its selector is a plain map of labels
            selector = {"matchLabels": selector}
        status["selector"] = str(parsed(selector))
    return {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {name: meta[name] for name in _METADATA_FIELDS if name in meta},
        "spec": {"replicas": value_at(document, paths.spec) or 0},
        "status": status,
    }


def scale_warnings(resource: Resource, document: Mapping[str, Any]) -> list[str]:
    """Return a warning if an object has no replica count for its Scale."""
    if value_at(document, resource.scale_paths.spec) is not None:
        return []
    path = ".".join(resource.scale_paths.spec)
    return [f"{path} is not set, so the scale has 0 replicas. Kubernetes refuses this request: set the field"]


def from_scale(resource: Resource, current: Mapping[str, Any], scale: Mapping[str, Any]) -> Document:
    """Return a copy of the object with the Scale's replica count, ready for `prepare_update`.

    Raises:
        ApiError: 400, the body is not a Scale; 404, the kind cannot be scaled; 409, the uid or resourceVersion does not
            match; 422, the replica count is invalid.
    """
    _require_scale(resource)
    meta, spec = scale.get("metadata") or {}, scale.get("spec") or {}
    if scale.get("kind", "Scale") != "Scale" or not isinstance(meta, dict) or not isinstance(spec, dict):
        raise bad_request("the body of the scale subresource must be an autoscaling/v1 Scale")
    check_preconditions(
        resource, current["metadata"], uid=meta.get("uid", ""), revision=meta.get("resourceVersion", "")
    )
    replicas = spec.get("replicas", 0)
    errors = ErrorList()
    if type(replicas) is not int:
        errors.invalid("spec.replicas", replicas, "must be an integer")
    errors.at_least("spec.replicas", replicas, 0)
    errors.refuse("Scale", current["metadata"]["name"], "autoscaling")
    document = copy(dict(current))
    parent = document
    *parent_path, last = resource.scale_paths.spec
    for name in parent_path:
        parent = parent.setdefault(name, {})
    parent[last] = replicas
    return document

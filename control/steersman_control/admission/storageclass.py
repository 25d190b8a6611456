"""DefaultStorageClass and PersistentVolumeClaimResize admission: defaults a claim's class, and checks its expansion."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from steersman import quantity
from steersman.errors import ApiError
from steersman_common.volumes import classes
from steersman_control.admission.chain import CREATE, UPDATE, Request, View, newest_name
from steersman_control.registry.kinds.storage import is_default


def admit(request: Request, view: View) -> ApiError | None:
    if not request.concerns("persistentvolumeclaims") or request.subresource:
        return None
    if request.operation == CREATE and "DefaultStorageClass" not in view.config.disabled:
        _choose_class(request.subject, view)
    elif request.operation == UPDATE and "PersistentVolumeClaimResize" not in view.config.disabled:
        return _check_expansion(request, view)
    return None


def _choose_class(claim: dict[str, Any], view: View) -> None:
    """Give a claim without a class the newest default class. An explicitly empty name means no class."""
    spec = claim["spec"]
    if "storageClassName" in spec or classes.OLD_CLASS in claim["metadata"].get("annotations", {}):
        return
    if name := default_class(view):
        spec["storageClassName"] = name


def default_class(view: View) -> str:
    """Return the name of the class that a claim without one gets, or ""."""
    return newest_name(filter(is_default, view.objects("StorageClass", "")))


def _storage(claim: Mapping[str, Any]) -> Any:
    return quantity.parse(claim["spec"].get("resources", {}).get("requests", {}).get("storage", "0"))


def _check_expansion(request: Request, view: View) -> ApiError | None:
    assert request.old is not None
    if _storage(request.subject) <= _storage(request.old):
        return None
    if request.old.get("status", {}).get("phase") != "Bound":
        return None  # validation refuses the change, as in Kubernetes
    name = classes.class_name(request.old)
    storage_class = view.find("StorageClass", "", name) if name else None
    if storage_class is None or not storage_class.get("allowVolumeExpansion"):
        return request.forbidden(
            "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize",
        )
    return None

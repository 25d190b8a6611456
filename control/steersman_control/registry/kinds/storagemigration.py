"""The group storagemigration.k8s.io/v1: StorageVersionMigration, a request to store a kind's objects in its newest version.
Source: KEP-4192.
"""

from __future__ import annotations

import datetime as dt
from typing import Any

from steersman.document import Document
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds.core import NAME
from steersman_control.registry.resources import Column, Resource, immutable


def _default(document: Document) -> None:
    document.setdefault("spec", {}).setdefault("resource", {}).setdefault("resource", "")


def _validate(document: Document, errors: ErrorList) -> None:
    if not document["spec"]["resource"]["resource"]:
        errors.required("spec.resource.resource")


def _state(document: Document) -> str:
    """Return the last of the conditions Running, Failed and Succeeded that is true."""
    for condition in reversed(document.get("status", {}).get("conditions", ())):
        if condition.get("status") == "True" and condition.get("type") in ("Running", "Failed", "Succeeded"):
            return str(condition["type"])
    return "Unknown"


def _row(document: Document, _now: dt.datetime) -> list[Any]:
    resource = document["spec"]["resource"]
    return [
        document["metadata"]["name"],
        ".".join(filter(None, (resource["resource"], resource.get("group")))),
        _state(document),
    ]


STORAGE_VERSION_MIGRATIONS = Resource(
    group="storagemigration.k8s.io",
    version="v1",
    kind="StorageVersionMigration",
    plural="storageversionmigrations",
    namespaced=False,
    subresources=("status",),
    default=_default,
    validate=_validate,
    validate_update=immutable("spec"),
    columns=(
        NAME,
        Column("Resource", description="The resource to migrate"),
        Column("Status", description="The state of the migration"),
    ),
    row=_row,
    unconditional_update=False,
    status_metadata=(),
)

RESOURCES = (STORAGE_VERSION_MIGRATIONS,)

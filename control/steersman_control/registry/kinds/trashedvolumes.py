"""The group storage.steersman.io/v1: TrashedVolume (see `steersman_common.volumes.trash`).

The kind is built in, because deleting a CustomResourceDefinition would erase the whole trash.
"""

from __future__ import annotations

import datetime as dt
from typing import Any, Final

import msgspec

from steersman.document import Document
from steersman_common.volumes.trash import GROUP, TrashedVolume
from steersman_control.registry.custom.kinds import CustomKind
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.custom.values import validate
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.resources import Column, immutable
from steersman_control.registry.tables import created

_SPEC: Final = {
    "type": "object",
    "required": ["volumeUID", "expirationTime", "volume"],
    "properties": {
        "namespace": {"type": "string", "description": "The namespace whose users may restore or erase the data."},
        "namespaceUID": {"type": "string", "description": "The UID that this namespace must have."},
        "volumeUID": {"type": "string", "description": "The UID of the deleted PersistentVolume."},
        "node": {"type": "string", "description": "The node that will erase the data."},
        "expirationTime": {"type": "string", "format": "date-time", "description": "When the data will be erased."},
        "volume": {
            "type": "object",
            "x-kubernetes-preserve-unknown-fields": True,
            "description": "The deleted PersistentVolume.",
        },
    },
}
_SCHEMA: Final = StructuralSchema.of(
    {
        "type": "object",
        "description": "The data of a deleted local or shared volume. Deleting this object erases the data.",
        "required": ["spec"],
        "properties": {"spec": _SPEC},
    }
)


def _validate(document: Document, errors: ErrorList) -> None:
    validate(_SCHEMA, document, "", errors)
    try:
        trashed = TrashedVolume.from_dict(document)
        complete = "storage" in trashed.volume.spec.capacity and trashed.path.startswith("/")
    except (msgspec.ValidationError, LookupError, TypeError):
        complete = False
    if not complete:
        errors.forbidden("spec.volume", "must be a PersistentVolume with a capacity, and a local or hostPath source")


def _row(document: Document, now: dt.datetime) -> list[Any]:
    trashed = TrashedVolume.from_dict(document)
    return [trashed.name, trashed.state, trashed.claim, trashed.spec.expiration_time, created(document, now)]


TRASHED_VOLUMES: Final = CustomKind(
    group=GROUP,
    version="v1",
    kind=TrashedVolume.KIND,
    plural=TrashedVolume.PLURAL,
    namespaced=False,
    strategic=False,
    validate=_validate,
    validate_update=immutable("spec.volume", "spec.volumeUID"),
    selectable={"spec.namespace": "", "spec.namespaceUID": ""},
    columns=(
        NAME,
        Column("Status", description="Trashed, Restoring or Erasing"),
        Column("Claim", description="The deleted claim"),
        Column("Expires", description="When the data will be erased"),
        AGE,
    ),
    row=_row,
    openapi=_SCHEMA.raw,
    tree=_SCHEMA,
)

RESOURCES: Final = (TRASHED_VOLUMES,)

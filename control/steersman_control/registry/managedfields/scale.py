"""Translates field ownership between an object and its Scale.

A write to the scale subresource is tracked on the Scale, whose only entries are the owners of the replica count. As in
Kubernetes, this has two consequences:

- If nobody owns the count, the Scale is untracked, and an update does not become its owner.
- Go omits a count of zero from a Scale. Updating to zero therefore removes the field, and leaves it without an owner.
"""

from __future__ import annotations

from typing import Final

from steersman.document import Document
from steersman_control.registry.managedfields import fieldset
from steersman_control.registry.managedfields.entries import Entry, identity, ordered, with_fields
from steersman_control.registry.managedfields.fieldset import Fields
from steersman_control.registry.managedfields.kind import Kind

_SCALE_REPLICAS: Final = fieldset.only("f:spec", "f:replicas")


def tracked_scale(kind: Kind, scale: Document, parent_entries: list[Entry]) -> Document:
    """Return a Scale as Go writes it, with the entries of the owners of its replica count."""
    entries = []
    for entry in parent_entries:
        if _owns_replicas(kind, entry):
            entries.append({**entry, "apiVersion": scale["apiVersion"], "fieldsV1": _SCALE_REPLICAS})
    replicas = scale["spec"]["replicas"]
    return {
        **scale,
        "metadata": {**scale["metadata"], "managedFields": entries},
        "spec": {"replicas": replicas} if replicas else {},
    }


def entries_of_parent(kind: Kind, parent_entries: list[Entry], scale_entries: list[Entry]) -> list[Entry]:
    """Return the scaled object's entries after a write that left its Scale with `scale_entries`."""
    owners = {_manager(entry): entry for entry in scale_entries if fieldset.covers(entry["fieldsV1"], _SCALE_REPLICAS)}
    result = []
    for entry in parent_entries:
        if not _owns_replicas(kind, entry) or _manager(entry) in owners:
            result.append(entry)
        elif remaining := fieldset.difference(entry["fieldsV1"], _replicas_field(kind, entry["apiVersion"])):
            result.append(with_fields(entry, remaining))
    earlier_owners = {_manager(entry) for entry in parent_entries if _owns_replicas(kind, entry)}
    for manager, entry in owners.items():
        if manager not in earlier_owners:
            result.append(
                {**entry, "apiVersion": kind.api_version, "fieldsV1": _replicas_field(kind, kind.api_version)}
            )
    return ordered(result)


def _manager(entry: Entry) -> tuple[str, ...]:
    """Return an entry's identity without its API version, which differs between the object and its Scale."""
    return identity({**entry, "apiVersion": ""})


def _owns_replicas(kind: Kind, entry: Entry) -> bool:
    replicas = _replicas_field(kind, entry["apiVersion"])
    return bool(replicas) and fieldset.covers(entry["fieldsV1"], replicas)


def _replicas_field(kind: Kind, api_version: str) -> Fields:
    """Return the set that contains the replica count. It is empty if the version cannot be scaled."""
    version = kind.version(api_version)
    if version is None:
        return {}
    return fieldset.only(*(f"f:{name}" for name in version.replicas_path))

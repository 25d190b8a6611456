"""Server-side apply: merges a configuration into an object, and computes the new field ownership.

The manager owns exactly the fields of its configuration. Fields that it applied before and now omits are pruned.
Changing another manager's field is a conflict, unless the apply is forced. Managers that apply the same value share
ownership. If the object is untracked, `before-first-apply` first becomes the owner of its existing fields.
"""

from __future__ import annotations

from typing import NamedTuple

from steersman.document import Document
from steersman_control.registry.managedfields import fieldset, lastapplied
from steersman_control.registry.managedfields.configuration import fields_of, merge
from steersman_control.registry.managedfields.conflicts import Conflict, conflict_error
from steersman_control.registry.managedfields.entries import (
    BEFORE_FIRST_APPLY,
    UPDATE,
    Entry,
    FieldManager,
    identity,
    new_entry,
    ordered,
    with_fields,
    without_entries,
)
from steersman_control.registry.managedfields.fieldset import Fields
from steersman_control.registry.managedfields.kind import Kind
from steersman_control.registry.managedfields.ownership import (
    current_fields,
    differences_by_version,
    entries_after_create,
)
from steersman_control.registry.managedfields.pruning import prune


class Applied(NamedTuple):
    """The result of an apply.

    Attributes:
        document: the object before normalization, defaulting and validation, without managedFields. It shares parts
            with the live object and the configuration.
        entries: its managedFields.
        previous_fields: the fields that the manager had applied before.
    """

    document: Document
    entries: list[Entry]
    previous_fields: Fields


async def apply(kind: Kind, live: Document, config: Document, writer: FieldManager, *, force: bool) -> Applied:
    """Apply a configuration that has passed `check.review` to an object.

    If the object does not exist yet, `live` has only apiVersion, kind and empty metadata.

    Raises:
        ApiError: 409, the configuration changes another manager's fields.
    """
    stored: list[Entry] = live["metadata"].get("managedFields", [])
    live = without_entries(live)
    if not stored and live["metadata"].get("uid"):
        stored = entries_after_create(kind, live, writer._replace(manager=BEFORE_FIRST_APPLY, operation=UPDATE))

    previous: Entry | None = None
    others: list[Entry] = []
    for entry in stored:
        current = with_fields(entry, current_fields(kind, entry))
        if identity(entry) == writer.identity:
            previous = current
        else:
            others.append(current)
    previous_fields: Fields = previous["fieldsV1"] if previous is not None else {}

    fields = kind.writable(fields_of(kind.shape, config), writer.subresource)
    same_version = previous is not None and previous["apiVersion"] == kind.api_version
    if same_version and fields == previous_fields:
        own_entry = new_entry(writer, previous_fields, is_ordered=True)
    else:
        own_entry = new_entry(writer, fields)

    document = merge(kind.shape, live, config)
    if previous is not None and not (same_version and fieldset.covers(fields, previous_fields)):
        document = await prune(kind, document, config, previous, [*others, own_entry])

    entries, conflicts = await _take_over(kind, live, document, others, writer.subresource)
    if conflicts and not force:
        if writer.manager == lastapplied.KUBECTL:
            conflicts = lastapplied.without_own_conflicts(kind, live, conflicts)
        if conflicts:
            raise conflict_error(conflicts)
    if fields:
        entries.append(own_entry)
    return Applied(document, ordered(entries), previous_fields)


async def _take_over(
    kind: Kind, old: Document, new: Document, others: list[Entry], subresource: str
) -> tuple[list[Entry], list[Conflict]]:
    """Return the other managers' entries as they would be after a forced apply, and the fields that they lose."""
    entries: list[Entry] = []
    conflicts: list[Conflict] = []
    if not others:
        return entries, conflicts
    differences = await differences_by_version(kind, old, new, others, subresource)
    for entry in others:
        difference = differences.get(entry["apiVersion"])
        if difference is None:
            continue
        contested = fieldset.intersection(difference.changed, entry["fieldsV1"])
        for path in fieldset.paths(contested):
            conflicts.append(Conflict(entry, path))
        if remaining := difference.subtract_from(entry["fieldsV1"]):
            entries.append(with_fields(entry, remaining))
    return entries, conflicts

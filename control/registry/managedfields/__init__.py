"""Server-side apply (KEP-555): who owns which fields of an object, and how a configuration is merged into it.

    fieldset    sets of fields, in managedFields' own representation
    schemas     how a kind's documents divide into fields
    walks       comparing, merging and reducing documents
    check       whether a configuration can be applied at all
    entries     the entries of metadata.managedFields
    ownership   what updates and applies make of them

Everything is pure: the time and the manager's name come in with `FieldManager`.
Conversion between a kind's versions, which may ask a webhook, comes in as functions.

Ownership is computed before admission and before the kind's own preparation, as in Kubernetes: what plug-ins, allocators and
the server add is nobody's.
"""

from control.registry.managedfields.check import errors, message_of
from control.registry.managedfields.entries import (
    APPLY,
    MANAGER_MAX,
    UPDATE,
    Entry,
    FieldManager,
    initial_entries,
    manager_of,
    manager_problem,
    same_but_time,
)
from control.registry.managedfields.ownership import (
    Applied,
    Kind,
    Version,
    applied,
    created,
    differences,
    updated,
    versions_of,
)
from control.registry.managedfields.schemas import Shape, shape_of
from control.registry.managedfields.walks import merged

__all__ = [
    "APPLY",
    "MANAGER_MAX",
    "UPDATE",
    "Applied",
    "Entry",
    "FieldManager",
    "Kind",
    "Shape",
    "Version",
    "applied",
    "created",
    "differences",
    "errors",
    "initial_entries",
    "manager_of",
    "manager_problem",
    "merged",
    "message_of",
    "same_but_time",
    "shape_of",
    "updated",
    "versions_of",
]

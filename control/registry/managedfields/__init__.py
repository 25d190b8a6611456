"""Server-side apply (KEP-555): tracks field ownership, and merges apply configurations into objects.

    fieldset    field sets in the FieldsV1 format
    schemas     how a kind's documents divide into separately owned fields
    walks       comparing and merging documents, and removing fields
    check       validation of an apply configuration
    entries     the entries of metadata.managedFields
    ownership   how updates and applies change these entries

All functions are pure. `FieldManager` supplies the time and the manager's name. Version conversion, which may call a
webhook, is passed in as functions.

As in Kubernetes, ownership is computed before admission and before the kind's create or update logic. Fields that
admission plug-ins, allocators and the server add therefore have no owner.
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

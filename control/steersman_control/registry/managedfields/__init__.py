"""Server-side apply (KEP-555): tracks field ownership, and merges apply configurations into objects.

    ownership       how a create or update changes the owners
    apply           how an apply changes the object and its owners, using:
      check           validation of an apply configuration
      configuration   the fields of a configuration, and merging it into an object
      pruning         removing the fields that a manager no longer applies
      conflicts       the error for fields of other managers
      lastapplied     kubectl's move from client-side apply
    scale           the owners of a Scale
    comparison      the difference between two documents
    entries         the entries of metadata.managedFields
    kind            a kind's versions and subresources
    schemas         how a kind's documents divide into separately owned fields
    fieldset        field sets in the FieldsV1 format

No function does I/O. `FieldManager` supplies the time and the manager's name. Version conversion, which may call a
webhook, is passed in as functions.

As in Kubernetes, ownership is computed before admission and before the kind's create or update logic. Fields that
admission plug-ins, allocators and the server add therefore have no owner.
"""

from steersman_control.registry.managedfields.apply import Applied, apply
from steersman_control.registry.managedfields.check import message_of, review
from steersman_control.registry.managedfields.configuration import merge
from steersman_control.registry.managedfields.entries import (
    APPLY,
    MANAGER_MAX,
    UPDATE,
    Entry,
    FieldManager,
    initial_entries,
    manager_of,
    manager_problem,
    same_but_time,
    without_entries,
)
from steersman_control.registry.managedfields.kind import Kind, Version
from steersman_control.registry.managedfields.ownership import api_versions, entries_after_create, entries_after_update
from steersman_control.registry.managedfields.scale import entries_of_parent, tracked_scale
from steersman_control.registry.managedfields.schemas import Shape, shape_of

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
    "api_versions",
    "apply",
    "entries_after_create",
    "entries_after_update",
    "entries_of_parent",
    "initial_entries",
    "manager_of",
    "manager_problem",
    "merge",
    "message_of",
    "review",
    "same_but_time",
    "shape_of",
    "tracked_scale",
    "without_entries",
]

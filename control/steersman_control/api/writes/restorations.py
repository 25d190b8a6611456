"""Recognises writes that bring back an earlier state, so that stricter validation rules do not refuse them.

A released version may have stored an object that today's rules refuse (`ErrorList.stricter`). An update can keep such a
violation (`steersman_control.registry.strategy`). These writes may also create it anew, and get a warning instead of an error:

- a controller's write, which copies a stored template
- an undo, and a restore from a backup
- the rollback of a workload to a template in its history

A client can pose as an undo or a restore. It then stores only what a released version would have let it store.
"""

from __future__ import annotations

from typing import Any, Final

from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_common.backups.savedobjects import RESTORE_MANAGER
from steersman_control.api.context import cause_of
from steersman_control.ca.identity import Caller
from steersman_control.insight.undo.actors import change_undone_by
from steersman_control.registry import REGISTRY, Resource, decode_stored
from steersman_control.registry.documents import value_at
from steersman_control.registry.fielderrors import StricterCause
from steersman_control.store.interface import Store

PAGE_SIZE: Final = 100  # revisions that are decoded at once
_TEMPLATE: Final = ("spec", "template")
# For each workload, the kind of its revisions, and where a revision holds the pod template.
_HISTORIES: Final = {
    "deployments.apps": ("ReplicaSet", _TEMPLATE),
    "statefulsets.apps": ("ControllerRevision", ("data", *_TEMPLATE)),
    "daemonsets.apps": ("ControllerRevision", ("data", *_TEMPLATE)),
}


def is_restoration(options: pb.WriteOptions, caller: Caller) -> bool:
    """Return whether a write comes from a controller, an undo or a restore."""
    if caller.is_member or options.field_manager == RESTORE_MANAGER:
        return True
    return bool(options.cause.actor and change_undone_by(cause_of(options, caller).actor))


async def is_rollback(store: Store, resource: Resource, document: Document, error: ApiError) -> bool:
    """Return whether a workload's errors are all in its template, and one of its revisions has that template."""
    if resource.qualified not in _HISTORIES:
        return False
    if not all(cause.field.startswith("spec.template.") for cause in error.causes):
        return False
    template = _comparable(value_at(document, _TEMPLATE))
    kind, path = _HISTORIES[resource.qualified]
    metadata = document["metadata"]
    prefix = REGISTRY.find(api_version="apps/v1", kind=kind).namespace_prefix(metadata["namespace"])
    after = ""
    while True:
        page = await store.range(prefix, limit=PAGE_SIZE, after=after)
        for kv in page.kvs:
            if (
                metadata["uid"].encode() in kv.value
                and _comparable(value_at(decode_stored(kv.value), path)) == template
            ):
                return True
        if not page.more:
            return False
        after = page.kvs[-1].key


def _comparable(template: Any) -> tuple[Any, Any]:
    """Return a template's annotations and spec. A revision adds a label and a patch directive to the rest."""
    return value_at(template, ("metadata", "annotations")), value_at(template, ("spec",))


def breaks_only_stricter_rules(error: ApiError) -> bool:
    """Return whether a released version would have accepted the write that failed with this error."""
    return bool(error.causes) and all(isinstance(cause, StricterCause) for cause in error.causes)


def warnings(error: ApiError) -> list[str]:
    return [
        f"{cause.field}: {cause.message}. This was accepted because an earlier version stored it. "
        "Correct it, because Kubernetes and new objects refuse it"
        for cause in error.causes
    ]

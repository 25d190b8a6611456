"""Updates metadata.managedFields on a write, using `registry.managedfields`.

The manager's name comes from the request, or is derived from the client's name. The few objects that were written at
several API versions also need conversions between those versions.
"""

from __future__ import annotations

import dataclasses
import logging
from functools import partial
from typing import Final

from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.api import conversion
from steersman_control.api.context import ApiContext
from steersman_control.ca.identity import Caller
from steersman_control.registry import IGNORE, SCALES, Resource, codec, managedfields, to_scale
from steersman_control.registry.fielderrors import ErrorList

log = logging.getLogger("control.api")

CLIENT_MAX: Final = 256  # a client's name is truncated to this length, because the derived manager name is cached
# Lists that Go writes as null if they are unset. A creator owns them if it sends `[]`, which normalization hides.
_NULL_LISTS: Final = {
    "ClusterRole": ("rules",),
    "EndpointSlice": ("endpoints", "ports"),
    "Role": ("rules",),
}


class ManagedFields:
    """The managed fields of one write.

    Attributes:
        manager: the name of the write's field manager.
    """

    def __init__(self, context: ApiContext, options: pb.WriteOptions, caller: Caller) -> None:
        self._context = context
        self._requested_manager = options.field_manager
        fallback = options.cause.actor or caller.user
        self.manager = self._requested_manager or managedfields.manager_of(
            options.client[:CLIENT_MAX], fallback[:CLIENT_MAX]
        )

    def check(self, options_kind: str, *, apply: bool = False, force: bool = False) -> None:
        """Validate the field manager options.

        Raises ApiError Invalid if the request's field manager options are missing or not allowed.
        """
        errors = ErrorList()
        if self._requested_manager:
            errors.format(
                "fieldManager", self._requested_manager, managedfields.manager_problem(self._requested_manager)
            )
        elif apply:
            errors.required("fieldManager", "is required for apply patch")
        if force and not apply:
            errors.forbidden("force", "may not be specified for non-apply patch")
        errors.refuse(options_kind, "", "meta.k8s.io")

    def created(self, resource: Resource, document: Document, body: bytes, now: str) -> list[managedfields.Entry]:
        """Return the entries of an object that is created as `document`, before admission, at `now` (metav1.Time).

        `body` is the JSON that `document` was decoded from, or empty.
        """
        writer = managedfields.FieldManager(self.manager, managedfields.UPDATE, resource.api_version, "", now)
        if resource.kind in _NULL_LISTS and not resource.is_custom and body:
            document = _with_lists_as_sent(document, _NULL_LISTS[resource.kind], body)
        return managedfields.entries_after_create(resource.ownership, document, writer)

    async def updated(
        self, resource: Resource, old: Document, document: Document, subresource: str, now: str
    ) -> list[managedfields.Entry]:
        """Return the entries of an object that is updated from `old` to `document`, before admission.

        `now` is a metav1.Time.
        """
        stored = old["metadata"].get("managedFields", [])
        sent = document["metadata"].get("managedFields", [])
        if not stored and not sent:
            return []
        kind = self._kind(resource, [*stored, *sent])
        if subresource != "scale":
            writer = managedfields.FieldManager(
                self.manager, managedfields.UPDATE, resource.api_version, subresource, now
            )
            try:
                return await managedfields.entries_after_update(kind, old, document, writer)
            except ApiError as error:  # a conversion webhook is down, and finalizers must still be removable
                log.warning("keeping the managedFields of %s %s: %s", resource.kind, old["metadata"]["name"], error)
                return stored
        writer = managedfields.FieldManager(self.manager, managedfields.UPDATE, SCALES.api_version, subresource, now)
        old_scale = managedfields.tracked_scale(kind, to_scale(resource, old), stored)
        new_scale = managedfields.tracked_scale(kind, to_scale(resource, document), [])
        scale_entries = await managedfields.entries_after_update(SCALES.ownership, old_scale, new_scale, writer)
        return managedfields.entries_of_parent(kind, stored, scale_entries)

    async def applied(
        self, resource: Resource, live: Document, config: Document, subresource: str, *, force: bool
    ) -> managedfields.Applied:
        """Apply a configuration to an object, and return the result with its entries. Raises ApiError Conflict.

        For the scale subresource, the configuration and the resulting document are Scales.
        """
        stored = live["metadata"].get("managedFields", [])
        kind = self._kind(resource, stored)
        now = self._context.time().timestamp
        writer = managedfields.FieldManager(self.manager, managedfields.APPLY, config["apiVersion"], subresource, now)
        if subresource != "scale":
            return await managedfields.apply(kind, live, config, writer, force=force)
        scale = managedfields.tracked_scale(kind, to_scale(resource, live), stored)
        result = await managedfields.apply(SCALES.ownership, scale, config, writer, force=force)
        return result._replace(entries=managedfields.entries_of_parent(kind, stored, result.entries))

    def _kind(self, resource: Resource, entries: list[managedfields.Entry]) -> managedfields.Kind:
        """Return the resource's ownership rules, with conversions for the entries' versions that are still served."""
        api_versions = managedfields.api_versions(entries, but=resource.api_version)
        if not api_versions:
            return resource.ownership
        others: dict[str, managedfields.Version] = {}
        for api_version in api_versions:
            try:
                other = self._context.registry.find(api_version=api_version, kind=resource.kind)
            except ApiError:
                continue  # not served any more
            if other.prefix == resource.prefix:
                others[api_version] = managedfields.Version(
                    other.shape,
                    convert=partial(conversion.convert_version, source=resource, target=other),
                    convert_unpruned=partial(conversion.convert_version, source=resource, target=other, prune=False),
                    convert_back=partial(conversion.convert_version, source=other, target=resource, prune=False),
                    replicas_path=other.ownership.replicas_path,
                )
        return dataclasses.replace(resource.ownership, others=others)


def _with_lists_as_sent(document: Document, names: tuple[str, ...], body: bytes) -> Document:
    """Return the document with some of its empty lists as the request's body has them: `[]` or null."""
    empty = [name for name in names if not document.get(name)]
    if not empty:
        return document
    sent, _ = codec.parse(body, IGNORE)
    return document | {name: sent.get(name) for name in empty}

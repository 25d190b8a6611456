"""Updates metadata.managedFields on a write, using `registry.managedfields`.

The manager's name comes from the request, or is derived from the client's name. The few objects that were written at
several API versions also need conversions between those versions.
"""

from __future__ import annotations

import dataclasses
from functools import partial
from typing import Final

from control.api import conversion
from control.api.context import ApiContext
from control.ca.identity import Caller
from control.registry import Resource, managedfields
from control.registry.fielderrors import ErrorList
from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb

CLIENT_MAX: Final = 256  # a client's name is truncated to this length, because the derived manager name is cached


class ManagedFields:
    """The managed fields of one write."""

    def __init__(self, context: ApiContext, options: pb.WriteOptions, caller: Caller) -> None:
        self._context = context
        self._requested_manager = options.field_manager
        fallback = options.cause.actor or caller.user
        self._manager = self._requested_manager or managedfields.manager_of(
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

    def created(self, resource: Resource, document: Document, now: str) -> list[managedfields.Entry]:
        """Return the entries of an object that is created as `document`, before admission, at `now` (metav1.Time)."""
        return managedfields.created(
            resource.ownership,
            document,
            managedfields.FieldManager(self._manager, managedfields.UPDATE, resource.api_version, "", now),
        )

    async def updated(
        self, resource: Resource, old: Document, document: Document, subresource: str, now: str
    ) -> list[managedfields.Entry]:
        """Return the entries of an object that is updated from `old` to `document`, before admission.

        `now` is a metav1.Time.
        """
        if "managedFields" not in old["metadata"] and "managedFields" not in document["metadata"]:
            return []
        manager = managedfields.FieldManager(
            self._manager, managedfields.UPDATE, resource.api_version, subresource, now
        )
        kind = resource.ownership
        versions = managedfields.versions_of(old, document, resource.api_version)
        if not versions:
            return managedfields.updated(kind, old, document, manager)
        kind = self._with_versions(resource, versions)
        return managedfields.updated(
            kind, old, document, manager, await managedfields.differences(kind, old, document, subresource)
        )

    async def applied(
        self, resource: Resource, live: Document, config: Document, subresource: str, *, force: bool
    ) -> managedfields.Applied:
        """Apply a configuration to an object, and return the result with its entries. Raises ApiError Conflict."""
        versions = managedfields.versions_of(live, live, resource.api_version)
        kind = self._with_versions(resource, versions) if versions else resource.ownership
        now = self._context.time().timestamp
        manager = managedfields.FieldManager(self._manager, managedfields.APPLY, resource.api_version, subresource, now)
        return await managedfields.applied(kind, live, config, manager, force=force)

    def _with_versions(self, resource: Resource, versions: set[str]) -> managedfields.Kind:
        """Return the resource's ownership rules, with conversions to and from those `versions` that are still served."""
        others: dict[str, managedfields.Version] = {}
        resources: dict[str, Resource] = {}
        for version in versions:
            try:
                other = self._context.registry.find(api_version=version, kind=resource.kind)
            except ApiError:
                continue  # not served any more
            if other.prefix == resource.prefix:
                resources[version] = other
                others[version] = managedfields.Version(
                    other.shape, partial(conversion.convert_version, source=resource, target=other)
                )

        async def back(document: Document, version: str) -> Document:
            return await conversion.convert_version(document, resources[version], resource)

        return dataclasses.replace(resource.ownership, others=others, back=back)

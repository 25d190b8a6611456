"""Quotas: what a write adds to a ResourceQuota's `status.used` is stored in the same transaction, so the number is
exact.

A key for each namespace, `/allocations/quotas/NAMESPACE`, orders quotas and what they count. Making, changing or
removing a quota writes it; every write of something that quotas count expects it as it was seen. So no object is
created unseen by a quota that is being made, and no two writes both take the last of a quota. Where a quota is charged
the key is written too: then writes of one batch take turns (`engine.Keys`), and writes of several plan again, with one
succeeding in each round.

A namespace that never had a quota has no such key, and its writes pay for one lookup.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from control.admission import resourcequota
from control.api.context import ApiContext
from control.registry import Resource, decode_stored, encode
from control.registry.kinds.quotas import RESOURCE_QUOTAS
from control.store.interface import Check, Delete, Put
from steersman.errors import ApiError

ORDER: Final = "/allocations/quotas/"

Document = dict[str, Any]
Op = Put | Delete | Check


def order_keys(resource: Resource, namespace: str) -> tuple[str, ...]:
    """What planning a write of this resource depends on beside its own key."""
    return (ORDER + namespace,) if namespace and resourcequota.is_counted(resource) else ()


class QuotaAccounting:
    """Finds what a write changes in the quotas of its namespace."""

    def __init__(self, context: ApiContext) -> None:
        self._context = context

    def ops(
        self, resource: Resource, before: Mapping[str, Any] | None, after: Document | None, *, dry_run: bool = False
    ) -> tuple[Op, ...]:
        """The operations that go with a change from `before` to `after` (None: there is none).

        A quota that is being made or changed gets its status filled in, in place.

        Raises:
            ApiError: 403, a quota is exceeded.
        """
        document = after if after is not None else before
        assert document is not None
        namespace = document["metadata"].get("namespace", "")
        if not namespace or not resourcequota.is_counted(resource):
            return ()
        is_quota = resource.qualified == "resourcequotas"
        if is_quota and before is not None and after is not None:  # nobody else counts
            after["status"] = {**after.get("status", {}), "used": before.get("status", {}).get("used", {})}
        if before is not None and after is not None and _same_usage(resource, before, after):
            return ()
        key = ORDER + namespace
        held = self._context.store.peek(key)
        at = held.mod_revision if held is not None else 0
        found = self._charged(resource, namespace, before, after) if held is not None else []
        if is_quota and _bounds(before) != _bounds(after):
            if after is not None and not dry_run:
                after["status"] = self._counted(after, is_new=before is None)
        elif not found:
            return (Check(key, at),)
        return (Put(key, b"{}", expect=at), *found)

    def _charged(
        self, resource: Resource, namespace: str, before: Mapping[str, Any] | None, after: Document | None
    ) -> list[Op]:
        found: list[Op] = []
        for kv in self._context.store.present(RESOURCE_QUOTAS.namespace_prefix(namespace)).kvs:
            quota = decode_stored(kv.value)
            itself = (after or before or {})["metadata"].get("uid") == quota["metadata"].get("uid")
            if itself:
                continue  # counted when its status is
            # A change of the status alone reports what has already happened, so it is counted but never refused.
            is_report = before is not None and after is not None and before.get("spec") == after.get("spec")
            new = resourcequota.charged(quota, resource, before, after, force=is_report)
            if isinstance(new, ApiError):
                raise new
            if new is not None:
                value, splice = encode(new)
                found.append(Put(kv.key, value, splice, expect=kv.mod_revision))
        return found

    def _objects(self, resource: Resource, namespace: str) -> list[Document]:
        found = self._context.store.present(resource.namespace_prefix(namespace))
        return [decode_stored(kv.value) for kv in found.kvs]

    def _counted(self, quota: Document, *, is_new: bool) -> Document:
        status = resourcequota.counted(quota, self._context.registry.resources, self._objects)
        if is_new:  # it counts itself, and is not there yet
            new = resourcequota.charged({**quota, "status": status}, RESOURCE_QUOTAS, None, quota, force=True)
            assert isinstance(new, dict | None)
            status = status if new is None else new["status"]
        return status


def _same_usage(resource: Resource, before: Mapping[str, Any], after: Mapping[str, Any]) -> bool:
    """Whether a change clearly affects nothing that quotas count. Most changes do not, and this spares adding anything up."""
    if resource.qualified not in ("pods", "services", "persistentvolumeclaims", "resourcequotas"):
        return True
    if resource.qualified == "persistentvolumeclaims" and (
        resourcequota.attributes_classes(before) != resourcequota.attributes_classes(after)
    ):
        return False
    phases = (one.get("status", {}).get("phase") for one in (before, after))
    return bool(before.get("spec") == after.get("spec")) and len(set(phases)) == 1


def _bounds(quota: Mapping[str, Any] | None) -> Any:
    """What a quota limits, and to how much."""
    return None if quota is None else quota.get("spec", {})

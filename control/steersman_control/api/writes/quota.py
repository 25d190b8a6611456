"""Quota accounting. A write updates `status.used` of its ResourceQuotas in the same transaction, so usage is exact.

One key for each namespace, `/allocations/quotas/NAMESPACE`, serializes quota changes and counted writes. Creating,
changing or deleting a quota writes the key, and every counted write requires that it has not changed. So a new quota
misses no concurrently created object, and two writes cannot both use a quota's last unit. A write that charges a quota
also writes the key. Such writes take turns within a batch (`engine.Keys`). Separate requests conflict and are planned
again, and one succeeds in each round.

A namespace that never had a quota has no such key, and its writes pay for one lookup. The key is deleted with its namespace.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman.errors import ApiError
from steersman_control.admission import resourcequota
from steersman_control.api.context import ApiContext
from steersman_control.registry import Resource, decode_stored, encode
from steersman_control.registry.kinds.quotas import RESOURCE_QUOTAS
from steersman_control.store.interface import Check, Delete, Put

ORDER: Final = "/allocations/quotas/"

Op = Put | Delete | Check


def order_keys(resource: Resource, namespace: str) -> tuple[str, ...]:
    """Return the quota ordering key that a write of this resource depends on, if any."""
    return (ORDER + namespace,) if namespace and resourcequota.is_counted(resource) else ()


class QuotaAccounting:
    """Computes a write's effect on the quotas of its namespace."""

    def __init__(self, context: ApiContext) -> None:
        self._context = context

    def ops(
        self, resource: Resource, before: Mapping[str, Any] | None, after: Document | None, *, dry_run: bool = False
    ) -> tuple[Op, ...]:
        """Return the quota operations for a change. `before` is None for a creation, and `after` for a deletion.

        A quota that is being created or changed gets its status filled in, in place.

        Raises:
            ApiError: 403, a quota is exceeded.
        """
        document = after if after is not None else before
        assert document is not None
        if after is None and resource.qualified == "namespaces":
            return self._delete_order_key(document["metadata"]["name"])
        namespace = document["metadata"].get("namespace", "")
        if not namespace or not resourcequota.is_counted(resource):
            return ()
        is_quota = resource.qualified == "resourcequotas"
        if "ResourceQuota" in self._context.admission.disabled:
            return ()
        if not self._context.has_controllers and (is_quota or after is None):
            return ()  # the test writes a quota's status, and nothing lowers it
        if is_quota and before is not None and after is not None:  # clients cannot set `used`
            after["status"] = {**after.get("status", {}), "used": before.get("status", {}).get("used", {})}
        if before is not None and after is not None and _same_usage(resource, before, after):
            return ()
        key = ORDER + namespace
        order_kv = self._context.store.peek(key)
        order_revision = order_kv.mod_revision if order_kv is not None else 0
        may_have_quota = order_kv is not None or not self._context.has_controllers
        charges = self._charged(resource, namespace, before, after) if may_have_quota else []
        if is_quota and _limits(before) != _limits(after):
            if after is not None and not dry_run:
                after["status"] = self._counted(after, is_new=before is None)
        elif not charges:
            return (Check(key, order_revision),)
        return (Put(key, b"{}", expect=order_revision), *charges)

    def _delete_order_key(self, namespace: str) -> tuple[Op, ...]:
        store = self._context.store
        order_kv = store.peek(ORDER + namespace)
        # A quota outlives a namespace whose finalizers were removed by force, and applies again if it is recreated.
        if order_kv is None or store.present(RESOURCE_QUOTAS.namespace_prefix(namespace)).kvs:
            return ()
        return (Delete(order_kv.key, expect=order_kv.mod_revision),)

    def _charged(
        self, resource: Resource, namespace: str, before: Mapping[str, Any] | None, after: Document | None
    ) -> list[Op]:
        """Return the updates of the quotas that a change affects. Raises ApiError if a quota is exceeded."""
        charges: list[Op] = []
        for kv in self._context.store.present(RESOURCE_QUOTAS.namespace_prefix(namespace)).kvs:
            quota = decode_stored(kv.value)
            if not self._context.has_controllers and not quota.get("status", {}).get("hard"):
                continue  # in Kubernetes, a quota applies once it has a status
            is_same_quota = (after or before or {})["metadata"].get("uid") == quota["metadata"].get("uid")
            if is_same_quota:
                continue  # `_counted` includes the quota itself
            # A change of the status alone reports what has already happened, so it is counted but never refused.
            is_report = before is not None and after is not None and before.get("spec") == after.get("spec")
            updated = resourcequota.charged(quota, resource, before, after, force=is_report)
            if isinstance(updated, ApiError):
                raise updated
            if updated is not None:
                value, splice = encode(updated)
                charges.append(Put(kv.key, value, splice, expect=kv.mod_revision))
        return charges

    def _objects(self, resource: Resource, namespace: str) -> list[Document]:
        listing = self._context.store.present(resource.namespace_prefix(namespace))
        return [decode_stored(kv.value) for kv in listing.kvs]

    def _counted(self, quota: Document, *, is_new: bool) -> Document:
        """Compute a quota's status by counting the objects in its namespace."""
        status = resourcequota.counted(quota, self._context.registry.resources, self._objects)
        if is_new:  # a quota counts itself, but is not stored yet
            new = resourcequota.charged({**quota, "status": status}, RESOURCE_QUOTAS, None, quota, force=True)
            assert isinstance(new, dict | None)
            status = status if new is None else new["status"]
        return status


def _same_usage(resource: Resource, before: Mapping[str, Any], after: Mapping[str, Any]) -> bool:
    """Return True if a change cannot affect quota usage. This fast check skips the counting for most changes."""
    if resource.qualified not in ("pods", "services", "persistentvolumeclaims", "resourcequotas"):
        return True
    if resource.qualified == "persistentvolumeclaims" and (
        resourcequota.attributes_classes(before) != resourcequota.attributes_classes(after)
        or resourcequota.allocated_storage(before) != resourcequota.allocated_storage(after)
    ):
        return False
    phases = (document.get("status", {}).get("phase") for document in (before, after))
    return bool(before.get("spec") == after.get("spec")) and len(set(phases)) == 1


def _limits(quota: Mapping[str, Any] | None) -> Any:
    """Return a quota's spec, or None if there is no quota."""
    return None if quota is None else quota.get("spec", {})

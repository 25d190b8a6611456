"""Brings the state that any earlier release has stored up to date. Each new leader runs it.

Labs, manual upgrades and restores skip releases, and run no upgrade check. So the steps decide from the objects alone,
never from a version. They open no port and edit no pod template, so no container restarts.

Each step can be repeated, and the store key `DONE` is written last. An interrupted migration therefore starts again,
and a finished one never overrides what an administrator changes later. A snapshot carries the key with its state.

The steps write to the store directly, so that no webhook or policy can refuse them, and nothing else in an object changes.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from typing import Final

from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman_common import settings
from steersman_common.images.namespaces import DEFAULT_QUOTA, DEFAULT_SHARE, QUOTA, parse_quota
from steersman_common.network import nodebalancer
from steersman_common.pods import failover
from steersman_common.wellknown import UNREACHABLE_TAINT
from steersman_control import registry
from steersman_control.api.context import ApiContext
from steersman_control.controllers.nodes.tainteviction import DEFAULT_TOLERATION, has_default_toleration
from steersman_control.images.quota import stored_bytes
from steersman_control.images.service import ImageRegistry
from steersman_control.member.storeedits import Edit, edited
from steersman_control.registry.kinds.ipaddresses import range_status
from steersman_control.store.interface import Cause, Committed, KeyValue, Put, Txn
from steersman_control.views.kinds import Pod

log = logging.getLogger("control.migration")

DONE: Final = "/cluster/migrated"
CAUSE: Final = Cause(0, "system:migration")
PAGE_SIZE: Final = 200  # objects that are read and written at once


@dataclass(frozen=True, slots=True)
class Migration:
    """The migration of one cluster.

    Attributes:
        has_pool: whether this member has addresses for load balancers.
    """

    context: ApiContext
    images: ImageRegistry
    has_pool: bool

    async def lead(self) -> None:
        """Migrate, and then wait until cancelled. Raises StoreError."""
        await self.run()
        await asyncio.Event().wait()

    async def run(self) -> None:
        """Raises StoreError."""
        if await self.context.store.get(DONE) is None:
            await self._edit_all("Pod", self._mark_default_toleration)
            await self._edit_all("ServiceCIDR", _add_range_status)
            await self._exempt_from_image_quota()
            await self._finish()
        # Serves 0.9.0: in each term, because that release may have run in between, and may run next.
        await self._edit_all("Namespace", _spell_out_settings)

    def _mark_default_toleration(self, document: Document) -> bool:
        """Mark a pod that is older than the mark. It would leave a silent node after seconds, and could run twice."""
        pod = Pod.from_dict(document)
        if pod.finished or DEFAULT_TOLERATION not in pod.spec.tolerations or has_default_toleration(pod):
            return False
        if pod.metadata.controller is None or self._is_toleration_chosen(pod):
            return False
        return _annotate(document, {failover.DEFAULT_TOLERATION: "true"})

    def _is_toleration_chosen(self, pod: Pod) -> bool:
        """Whether a flag or the pod's controller, which may be a custom resource, asks for the pod's toleration."""
        if self.context.admission.unreachable_seconds == failover.REPLACE_AFTER_S:
            return True
        owner = pod.metadata.controller
        assert owner is not None
        try:
            resource = self.context.registry.find(api_version=owner.api_version, kind=owner.kind)
        except ApiError:
            return False
        stored = self.context.store.peek(resource.key(pod.namespace if resource.namespaced else "", owner.name))
        if stored is None:
            return False
        return UNREACHABLE_TAINT in registry.text(registry.decode_stored(stored.value).get("spec"))

    async def _exempt_from_image_quota(self) -> None:
        """In a cluster without a default quota, let the namespaces that are above it already continue to push."""
        if DEFAULT_QUOTA in annotations_of(self.context.find("Namespace", "", "kube-system") or {}):
            return
        quota = parse_quota(DEFAULT_SHARE, await self.images.contents.capacity())
        above = set()
        for namespace in {image.namespace for image in self.images.images() if image.namespace}:
            if await stored_bytes(self.images, self.images.scope(namespace)) > quota:
                above.add(namespace)

        def exempt(document: Document) -> bool:
            if document["metadata"]["name"] not in above or QUOTA in annotations_of(document):
                return False
            return _annotate(document, {QUOTA: "100%"})

        await self._edit_all("Namespace", exempt)

    async def _finish(self) -> None:
        """Write `DONE`. The same transaction enables load balancers on nodes, if that exposes no existing Service."""
        store = self.context.store
        may_balance = not self.has_pool
        async for page in self._pages("Service"):
            if any(registry.decode_stored(kv.value)["spec"].get("type") == "LoadBalancer" for kv in page):
                may_balance = False
        while True:
            puts = [Put(DONE, b"true")]
            stored = await store.get(
                self.context.registry.find(api_version="v1", kind="Namespace").key("", "kube-system")
            )
            if may_balance and stored is not None:
                puts += edited(stored, _balance_on_nodes)
            (result,) = await store.commit([Txn(tuple(puts), CAUSE)])
            if isinstance(result, Committed):
                return

    async def _edit_all(self, kind: str, edit: Edit) -> None:
        """Edit the objects of a kind. One that changes meanwhile is edited again in its new state."""
        async for page in self._pages(kind):
            remaining = page
            while puts := [put for kv in remaining for put in edited(kv, edit)]:
                results = await self.context.store.commit([Txn((put,), CAUSE) for put in puts])
                remaining = tuple(each.current for each in results if not isinstance(each, Committed) and each.current)

    async def _pages(self, kind: str) -> AsyncIterator[tuple[KeyValue, ...]]:
        prefix = registry.REGISTRY.find(kind=kind).prefix
        after = ""
        while page := (await self.context.store.range(prefix, limit=PAGE_SIZE, after=after)).kvs:
            yield page
            after = page[-1].key
            await asyncio.sleep(0)  # the store answers from memory, and heartbeats must not wait for a large cluster


def _annotate(document: Document, annotations: Mapping[str, str]) -> bool:
    document["metadata"]["annotations"] = {**annotations_of(document), **annotations}
    return bool(annotations)


def _add_range_status(service_cidr: Document) -> bool:
    if service_cidr.get("status", {}).get("conditions"):
        return False
    service_cidr["status"] = range_status(service_cidr)
    return True


def _balance_on_nodes(system: Document) -> bool:
    return nodebalancer.ENABLED not in annotations_of(system) and _annotate(system, {nodebalancer.ENABLED: "true"})


def _spell_out_settings(namespace: Document) -> bool:
    if namespace["metadata"]["name"] != "kube-system":
        return False
    missing = settings.spelled_out(annotations_of(namespace))
    if missing:
        log.warning("the stored cluster lacked these defaults, which now apply: %s", ", ".join(sorted(missing)))
    return _annotate(namespace, missing)

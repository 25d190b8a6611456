"""The CustomResourceDefinition controller: accepts names, and deletes a definition's objects before the definition.

When a definition changes, its accepted names and conditions are updated (`registry.custom.naming`). So are those of
each definition in the same group that waits for a name. Other definitions are skipped, because there may be hundreds.
Deleting a definition deletes its objects, and its finalizer is removed when the last object is gone. While finalizers
delay the objects, the definition has the condition Terminating.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import aclosing
from typing import Any, Final

from steersman.clock import rfc3339
from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control import registry
from steersman_control.api.context import ApiContext
from steersman_control.api.handlers import Handlers
from steersman_control.ca.identity import Caller
from steersman_control.registry.custom.definitions import CLEANUP, DEFINITIONS, set_condition
from steersman_control.registry.custom.naming import accepted
from steersman_control.registry.documents import condition
from steersman_control.registry.fielderrors import at
from steersman_control.store.interface import Event, KeyValue

log = logging.getLogger("control.customresources")

RETRY_S: Final = 1.0  # the delay before retrying after a failed write, or while objects remain to be deleted
TYPE: Final = pb.Type(api_version=DEFINITIONS.api_version, kind=DEFINITIONS.kind)


class DefinitionController:
    """Reconciles CustomResourceDefinitions on the leader."""

    def __init__(self, context: ApiContext, handlers: Handlers, caller: Caller) -> None:
        self._context = context
        self._handlers = handlers
        self._caller = caller
        self._groups: dict[str, dict[str, Document]] = {}  # by group and key: names and status

    async def run(self) -> None:
        """Reconcile definitions as they change, until cancelled."""
        store = self._context.store
        changes: Any = store.watch(DEFINITIONS.prefix, store.revision)
        async with aclosing(changes):
            self._groups = {}
            pending: dict[str, None] = {}  # the keys to reconcile, in order of arrival
            for kv in (await store.range(DEFINITIONS.prefix)).kvs:
                self._remember(kv.key, registry.decode_stored(kv.value))
                pending[kv.key] = None
            next_batch = asyncio.ensure_future(anext(changes))
            try:
                while True:
                    pending = {key: None for key in pending if await self._reconcile(key)}
                    done, _ = await asyncio.wait((next_batch,), timeout=RETRY_S if pending else None)
                    if done:
                        for event in next_batch.result().events:
                            pending |= dict.fromkeys(self._affected_keys(event))
                        next_batch = asyncio.ensure_future(anext(changes))
            finally:
                next_batch.cancel()

    def _remember(self, key: str, document: Document) -> None:
        """Remember the parts of a definition that other definitions' names depend on."""
        names = {"names": document["spec"]["names"], "group": document["spec"]["group"]}
        summary = {
            "metadata": {"name": document["metadata"]["name"]},
            "spec": names,
            "status": document.get("status") or {},
        }
        self._groups.setdefault(names["group"], {})[key] = summary

    def _affected_keys(self, event: Event) -> list[str]:
        """Apply an event. Return the keys of the changed definition, and of those in its group that wait for a name."""
        group = event.key.removeprefix(DEFINITIONS.prefix).partition(".")[2]  # a definition is named PLURAL.GROUP
        if event.deleted or event.value is None:
            self._groups.get(group, {}).pop(event.key, None)
            if not self._groups.get(group):
                self._groups.pop(group, None)
        else:
            self._remember(event.key, registry.decode_stored(event.value))
        others = self._groups.get(group, {}).items()
        waiting = [key for key, summary in others if condition(summary, "NamesAccepted").get("status") != "True"]
        return [event.key, *waiting]

    async def _reconcile(self, key: str) -> bool:
        """Reconcile a definition's current state; return whether to retry soon."""
        kv = await self._context.store.get(key)
        if kv is None:
            return False
        document = registry.decode_stored(kv.value)
        try:
            if "deletionTimestamp" in document["metadata"]:
                return await self._finalize(document)
            await self._accept(kv, document)
        except ApiError as error:
            if error.reason not in ("NotFound", "Conflict"):
                log.info("%s: %s: retrying", document["metadata"]["name"], error)
            return True
        except Exception:
            log.exception("cannot reconcile %s: retrying", document["metadata"]["name"])
            return True
        return False

    async def _accept(self, kv: KeyValue, document: Document) -> None:
        others = self._groups.get(document["spec"]["group"], {}).values()
        updated = accepted(document, others, rfc3339(self._context.clock.now()))
        if updated["status"] == document.get("status"):
            return
        updated["metadata"] = {**document["metadata"], "resourceVersion": str(kv.mod_revision)}
        await self._write(updated, "status")
        self._remember(kv.key, updated)

    async def _write(self, document: Document, subresource: str = "") -> None:
        request = pb.UpdateRequest(
            type=TYPE,
            name=document["metadata"]["name"],
            object=pb.Object(json=registry.text(document).encode()),
            subresource=subresource,
        )
        await self._handlers.update(request, self._caller)

    async def _finalize(self, document: Document) -> bool:
        """Delete a definition's objects, and remove its finalizer when none is left. Return whether to retry."""
        metadata = document["metadata"]
        if CLEANUP not in metadata.get("finalizers", ()):
            return False
        group, plural = document["spec"]["group"], document["spec"]["names"]["plural"]
        store, prefix = self._context.store, f"/{group}/{plural}/"
        remaining = 0
        # A definition with the name of a built-in kind is never served, and that kind's objects are not its own.
        if prefix not in registry.REGISTRY.by_prefix:
            for kv in (await store.range(prefix)).kvs:
                await self._delete(prefix, registry.decode_stored(kv.value))
            remaining = len((await store.range(prefix)).kvs)
        if not remaining:
            metadata["finalizers"] = [name for name in metadata["finalizers"] if name != CLEANUP]
            await self._write(document)
            return False
        now = rfc3339(self._context.clock.now())
        before = registry.copy(document)
        message = f"CustomResource deletion is in progress: {remaining} objects are left"
        if not any(version["served"] for version in document["spec"]["versions"]):
            message += ". To delete them, set `served: true` for one version"
        set_condition(document, "Terminating", "True", "InstanceDeletionInProgress", message, now)
        if document != before:
            await self._write(document, "status")
        return True

    async def _delete(self, prefix: str, stored: Document) -> None:
        """Delete an object through its own version, which needs no conversion, or else through any served version."""
        metadata = stored["metadata"]
        served = [kind for kind in self._context.registry.resources if kind.prefix == prefix]
        if not served or "deletionTimestamp" in metadata:
            return
        kind = next((kind for kind in served if kind.api_version == stored.get("apiVersion")), served[0])
        request = pb.DeleteRequest(
            type=pb.Type(api_version=kind.api_version, resource=kind.plural),
            namespace=metadata.get("namespace", ""),
            name=metadata["name"],
        )
        try:
            await self._handlers.delete(request, self._caller)
        except ApiError as error:
            if error.reason != "NotFound":
                log.info("%s: %s", at(kind.plural, request.name), error)

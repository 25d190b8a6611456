"""The CustomResourceDefinition controller: accepts names, and deletes a definition's objects before the definition.

A definition that changed gets the names that are free and its conditions (`registry.custom.naming`), and so does each of its
group that waits for a name; the others are left alone, for there may be hundreds. One that is being deleted has its objects
deleted, and is released when the last of them is gone. Objects may be held back by their finalizers; then the
definition says so in its condition Terminating and waits for them to go.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import aclosing
from typing import Any, Final

from control import registry
from control.api.context import ApiContext
from control.api.handlers import Handlers
from control.identity import Caller
from control.registry.custom.definitions import CLEANUP, DEFINITIONS, condition, set_condition
from control.registry.custom.naming import accepted
from control.registry.fielderrors import at
from control.store.interface import Event, KeyValue
from steersman.clock import rfc3339
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb

log = logging.getLogger("control.customresources")

RETRY_S: Final = 1.0  # after a round in which something could not be written, or objects were still there
Document = dict[str, Any]
TYPE: Final = pb.Type(api_version=DEFINITIONS.api_version, kind=DEFINITIONS.kind)


class DefinitionController:
    """The leader's rounds."""

    def __init__(self, context: ApiContext, handlers: Handlers, caller: Caller) -> None:
        self._context = context
        self._handlers = handlers
        self._caller = caller
        self._groups: dict[str, dict[str, Document]] = {}  # by group and key: names and status

    async def run(self) -> None:
        """Follow the definitions, and the objects of those that are deleted, until cancelled."""
        store = self._context.store
        changes: Any = store.watch(DEFINITIONS.prefix, store.revision)
        async with aclosing(changes):
            self._groups = {}
            pending: dict[str, None] = {}  # keys of those to look at, in the order in which they came
            for kv in (await store.range(DEFINITIONS.prefix)).kvs:
                self._know(kv.key, registry.decode_stored(kv.value))
                pending[kv.key] = None
            waiting = asyncio.ensure_future(anext(changes))
            try:
                while True:
                    pending = {key: None for key in pending if await self._reconcile(key)}
                    done, _ = await asyncio.wait((waiting,), timeout=RETRY_S if pending else None)
                    if done:
                        for event in waiting.result().events:
                            pending |= dict.fromkeys(self._changed(event))
                        waiting = asyncio.ensure_future(anext(changes))
            finally:
                waiting.cancel()

    def _know(self, key: str, document: Document) -> None:
        """Remember the parts of a definition that other definitions' names depend on."""
        names = {"names": document["spec"]["names"], "group": document["spec"]["group"]}
        known = {
            "metadata": {"name": document["metadata"]["name"]},
            "spec": names,
            "status": document.get("status") or {},
        }
        self._groups.setdefault(names["group"], {})[key] = known

    def _changed(self, event: Event) -> list[str]:
        """The definitions that a change matters to: the one that changed, and those that may wait for a name of it."""
        group = event.key.removeprefix(DEFINITIONS.prefix).partition(".")[2]  # a definition is named PLURAL.GROUP
        if event.deleted or event.value is None:
            self._groups.get(group, {}).pop(event.key, None)
        else:
            self._know(event.key, registry.decode_stored(event.value))
        others = self._groups.get(group, {}).items()
        waiting = [key for key, known in others if condition(known, "NamesAccepted").get("status") != "True"]
        return [event.key, *waiting]

    async def _reconcile(self, key: str) -> bool:
        """Reconcile a definition's current state; return whether to retry soon."""
        kv = await self._context.store.get(key)
        if kv is None:
            return False
        document = registry.decode_stored(kv.value)
        try:
            if "deletionTimestamp" in document["metadata"]:
                return await self._clean(document)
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
        self._know(kv.key, updated)

    async def _write(self, document: Document, subresource: str = "") -> None:
        request = pb.UpdateRequest(
            type=TYPE,
            name=document["metadata"]["name"],
            object=pb.Object(json=registry.text(document).encode()),
            subresource=subresource,
        )
        await self._handlers.update(request, self._caller)

    async def _clean(self, document: Document) -> bool:
        """Delete a definition's objects, and release it when none is left; return whether to retry."""
        metadata = document["metadata"]
        if CLEANUP not in metadata.get("finalizers", ()):
            return False
        group, plural = document["spec"]["group"], document["spec"]["names"]["plural"]
        store = self._context.store
        left = await store.range(f"/{group}/{plural}/")
        for kv in left.kvs:
            held = registry.decode_stored(kv.value)["metadata"]
            if "deletionTimestamp" not in held:
                await self._delete(group, plural, kv)
        left = await store.range(f"/{group}/{plural}/")
        if not left.kvs:
            metadata["finalizers"] = [name for name in metadata["finalizers"] if name != CLEANUP]
            await self._write(document)
            return False
        now = rfc3339(self._context.clock.now())
        before = registry.copy(document)
        message = f"CustomResource deletion is in progress: {len(left.kvs)} objects are left"
        set_condition(document, "Terminating", "True", "InstanceDeletionInProgress", message, now)
        if document != before:
            await self._write(document, "status")
        return True

    async def _delete(self, group: str, plural: str, kv: KeyValue) -> None:
        namespace, _, name = kv.key[len(f"/{group}/{plural}/") :].rpartition("/")
        version = registry.decode_stored(kv.value).get("apiVersion", "")
        request = pb.DeleteRequest(
            type=pb.Type(api_version=str(version), resource=plural), namespace=namespace, name=name
        )
        try:
            await self._handlers.delete(request, self._caller)
        except ApiError as error:
            if error.reason != "NotFound":
                log.info("%s: %s", at(plural, name), error)

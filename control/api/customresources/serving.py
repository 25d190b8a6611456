"""Watches the CustomResourceDefinitions in a member's store, and serves the kinds of the Established ones.

The store's watch reports a definition as soon as this member applies it, so a kind is served here as soon as its
definition is seen here to be Established. An unchanged definition keeps its kinds, with their caches, when other
definitions change. A kind whose definition is being deleted can be read and deleted, but no new objects of it can be
created.

Only a definition that changed is looked at again: a cluster may have hundreds, of a megabyte each.

One definition that can't be served (it was accepted by another version of this program, say) is logged and left out;
the others are served.
"""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Callable, Mapping
from contextlib import aclosing
from dataclasses import replace
from typing import Any

from control import registry
from control.api.context import ApiContext
from control.registry.custom.conversion import Converter
from control.registry.custom.definitions import DEFINITIONS, is_established
from control.registry.custom.kinds import CustomKind, kinds_of
from control.watchdog import WATCHDOG, Attempt
from steersman.document import Document
from steersman.errors import ApiError

log = logging.getLogger("control.customresources")

ConverterOf = Callable[[Mapping[str, Any]], Converter | None]


class CustomResources:
    """Keeps the custom kinds in the member's registry up to date.

    Attributes:
        caught_up: whether the definitions that existed at startup are served.
    """

    def __init__(self, context: ApiContext, converter_of: ConverterOf) -> None:
        """`converter_of` returns the converter between a definition's versions, or None if only their names differ."""
        self._context = context
        self._converter_of = converter_of
        self.caught_up = False
        # The fingerprint and the kinds of each definition, by store key.
        self._kinds: dict[str, tuple[str, list[CustomKind]]] = {}

    async def follow(self) -> None:
        """Follow the definitions until cancelled."""
        store = self._context.store
        revision = store.revision
        changes: Any = store.watch(DEFINITIONS.prefix, revision)
        async with aclosing(changes):
            listing = await store.range(DEFINITIONS.prefix, revision=revision)
            changed = [self._update_kinds(kv.key, kv.value) for kv in listing.kvs]
            if any(changed):
                self._serve()
            self.caught_up = True
            async for batch in changes:
                changed = [
                    self._update_kinds(event.key, None if event.deleted else event.value) for event in batch.events
                ]
                if any(changed):
                    self._serve()

    def _update_kinds(self, key: str, value: bytes | None) -> bool:
        """Build the kinds of a definition, and return whether the served kinds changed.

        `value` is None after a deletion.
        """
        cached = self._kinds.get(key)
        definition = registry.decode_stored(value) if value is not None else {}
        if is_established(definition):
            fingerprint = _fingerprint(definition)
            if cached is not None and cached[0] == fingerprint:
                return False
            try:
                metadata = definition["metadata"]
                attempt = Attempt("the API server", metadata.get("uid", ""), metadata.get("generation", 0))
                self._kinds[key] = fingerprint, WATCHDOG.call(attempt, self._build_kinds, definition)
                return True
            except Exception:
                log.exception("cannot serve %s", definition["metadata"]["name"])
        return self._kinds.pop(key, None) is not None

    def _serve(self) -> None:
        kinds = [kind for key in sorted(self._kinds) for kind in self._kinds[key][1]]
        self._context.registry.set_custom(kinds)
        log.info("serving %d custom resource types", len(kinds))

    def _build_kinds(self, definition: Document) -> list[CustomKind]:
        kinds = kinds_of(definition, self._converter_of(definition))
        if "deletionTimestamp" not in definition["metadata"]:
            return kinds
        return [replace(kind, prepare_for_create=_refuse) for kind in kinds]


def _fingerprint(definition: Document) -> str:
    """Return a hash of the parts of a definition that its kinds depend on."""
    parts = {
        "spec": definition["spec"],
        "names": definition["status"].get("acceptedNames"),
        "deleting": "deletionTimestamp" in definition["metadata"],
    }
    return hashlib.sha256(registry.text(parts).encode()).hexdigest()


def _refuse(_: Document) -> None:
    raise ApiError("MethodNotAllowed", "create not allowed while custom resource definition is terminating")

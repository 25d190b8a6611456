"""Watches the CustomResourceDefinitions in a member's store, and serves the kinds of the Established ones.

A kind is served as soon as this member applies its Established definition. An unchanged definition keeps its kinds,
with their caches, when other definitions change. A kind whose definition is being deleted can be read and deleted, but
no new objects of it can be created.

A change of the spec or the names, or a deletion, ends the kinds' `Lifetime`. Requests in flight then switch to the new
kinds (`Registry.current`), and watches end. Asking a lifetime applies the store's pending changes first, so nothing that
was written after the change is served by the old definition.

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
from typing import Any, NamedTuple

from steersman.document import Document
from steersman.errors import ApiError
from steersman_control import registry
from steersman_control.api.context import ApiContext
from steersman_control.registry.custom.conversion import Converter
from steersman_control.registry.custom.definitions import DEFINITIONS, is_established
from steersman_control.registry.custom.kinds import CustomKind, kinds_of
from steersman_control.registry.lifetime import Lifetime
from steersman_control.store.interface import Watch
from steersman_control.watchdog import WATCHDOG, Attempt

log = logging.getLogger("control.customresources")

ConverterOf = Callable[[Mapping[str, Any]], Converter | None]


class _Served(NamedTuple):
    """The kinds of one definition, and the state that they were built from."""

    fingerprint: str
    is_terminating: bool
    lifetime: Lifetime
    kinds: list[CustomKind]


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
        self._served: dict[str, _Served] = {}  # by the definition's store key
        self._watch: Watch | None = None
        self._revision = 0  # the store's revision at the last refresh

    async def follow(self) -> None:
        """Follow the definitions until cancelled."""
        store = self._context.store
        async with aclosing(store.watch(DEFINITIONS.prefix, store.revision)) as changes:
            self.refresh()
            self.caught_up = True
            async for _ in changes:
                self.refresh()

    def refresh(self) -> None:
        """Serve the definitions that the store has now."""
        store = self._context.store
        if self._watch is not None and self._revision == store.revision:
            return
        watch, self._watch = self._watch, None  # a failure below loses the drained events, so the next call starts over
        events = watch.drain() if watch is not None else None
        if watch is None or events is None:
            watch = store.watch(DEFINITIONS.prefix, store.revision)
            watch.drain()  # start the watch before reading the state, so that no change is missed
            self._reload()
        elif events:
            changed = [
                self._update(event.key, None if event.deleted else event.value, event.revision, event.revision)
                for event in events
            ]
            if any(changed):
                self._serve()
        self._watch = watch
        self._revision = store.revision

    def _reload(self) -> None:
        """Read all definitions. The revisions of their changes are unknown, so the worst case is assumed."""
        stored = {kv.key: kv for kv in self._context.store.present(DEFINITIONS.prefix).kvs}
        earliest = self._revision + 1
        for key in self._served.keys() - stored.keys():
            self._update(key, None, earliest, earliest)
        for key, kv in stored.items():
            self._update(key, kv.value, earliest, kv.mod_revision)
        if self._served or self._revision:
            self._serve()

    def _update(self, key: str, value: bytes | None, earliest: int, latest: int) -> bool:
        """Build the kinds of a definition that changed between two revisions. Return whether the kinds changed.

        `value` is None after a deletion.
        """
        old = self._served.get(key)
        definition = registry.decode_stored(value) if value is not None else {}
        new = self._build(definition, old, latest) if is_established(definition) else None
        if new is None:
            self._served.pop(key, None)
        else:
            self._served[key] = new
        if old is not None and (new is None or new.lifetime is not old.lifetime):
            old.lifetime.end(earliest)
        return new is not old

    def _build(self, definition: Document, old: _Served | None, revision: int) -> _Served | None:
        """Return a definition's kinds: `old` if it is still valid, and None if the definition cannot be served."""
        metadata = definition["metadata"]
        fingerprint = _fingerprint(definition)
        is_terminating = "deletionTimestamp" in metadata
        if old is None or old.fingerprint != fingerprint:
            lifetime = Lifetime(revision, self.refresh)
        elif old.is_terminating == is_terminating:
            return old
        else:
            lifetime = old.lifetime  # open watches must see the deletion of the objects
        attempt = Attempt("the API server", metadata.get("uid", ""), metadata.get("generation", 0))
        try:
            kinds = WATCHDOG.call(attempt, self._build_kinds, definition, lifetime)
        except Exception:
            log.exception("cannot serve %s", metadata["name"])
            return None
        return _Served(fingerprint, is_terminating, lifetime, kinds)

    def _build_kinds(self, definition: Document, lifetime: Lifetime) -> list[CustomKind]:
        kinds = [replace(kind, lifetime=lifetime) for kind in kinds_of(definition, self._converter_of(definition))]
        if "deletionTimestamp" not in definition["metadata"]:
            return kinds
        return [replace(kind, prepare_for_create=_refuse) for kind in kinds]

    def _serve(self) -> None:
        kinds = [kind for key in sorted(self._served) for kind in self._served[key].kinds]
        self._context.registry.set_custom(kinds)
        log.info("serving %d custom resource types", len(kinds))


def _fingerprint(definition: Document) -> str:
    """Return a hash of the parts of a definition that decide how its objects are served."""
    parts = {
        "uid": definition["metadata"].get("uid"),
        "spec": definition["spec"],
        "names": definition["status"].get("acceptedNames"),
    }
    return hashlib.sha256(registry.text(parts).encode()).hexdigest()


def _refuse(_: Document) -> None:
    raise ApiError("MethodNotAllowed", "create not allowed while custom resource definition is terminating")

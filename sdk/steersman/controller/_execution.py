"""Makes the writes of a reconciliation one by one, and records its warnings."""

from __future__ import annotations

import logging
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Any, Final

from steersman._mergepatch import create_merge_patch
from steersman._reconciliation.events import Recorder
from steersman._reconciliation.intents import WARNING, Apply, Create, Patch, Write
from steersman._reconciliation.runtime import Runtime
from steersman.client import AsyncClient
from steersman.clock import Clock
from steersman.controller import _writes
from steersman.controller._context import Call, Edit, OwnedChange
from steersman.controller._drift import Repair, describe
from steersman.controller._election import Election
from steersman.controller._settings import Kind
from steersman.controller._watches import Key, Stored
from steersman.controller._writes import HASH_ANNOTATION, StaleError
from steersman.document import Document
from steersman.errors import ApiError

log = logging.getLogger("steersman.controller")

REPEAT_S: Final = 1800.0  # record a lasting warning again after this time, because events expire after an hour


@dataclass(kw_only=True)
class Reconciliation(Call):
    """One call of the user's function, and the progress of its writes."""

    cause: int
    # The changes that arrived during the call, as (revision, may_be_echo).
    triggers: set[tuple[int, bool]] = field(default_factory=set)
    own_revisions: set[int] = field(default_factory=set)
    rewritten: str = ""  # the last object that this call changed, not counting status updates
    terminating: list[Stored] = field(default_factory=list)  # applied objects that somebody has deleted

    @property
    def key(self) -> Key:
        return self.obj.namespace, self.obj.name

    def current(self) -> Stored:
        """Return the newest state of the reconciled object."""
        return self.newest(self.settings.kind, self.obj)

    def newest(self, kind: Kind, obj: Stored) -> Stored:
        current = self.watches.caches[kind].get(obj.namespace, obj.name)
        if current is None or current.uid != obj.uid:
            raise StaleError(f"{obj.kind} {obj.key} was deleted")
        return current


class Executor(Runtime[Key]):
    """The writes of one running controller. `with_status` has the kinds with a status subresource."""

    def __init__(
        self,
        name: str,
        client: AsyncClient,
        recorder: Recorder,
        clock: Clock,
        election: Election,
        with_status: Collection[Kind],
    ) -> None:
        super().__init__(name, client, {}, recorder, clock)
        self._election = election
        self._with_status = with_status
        self._warned: dict[Key, dict[tuple[str, ...], float]] = {}  # when each recent warning was recorded

    def repeat_warnings(self) -> None:
        """Record each lasting warning again, because an event was lost."""
        self._warned.clear()

    def _warn(self, work: Reconciliation, reason: str, message: str) -> None:
        log.warning("%s: %s %s: %s", self.name, work.obj.kind, work.obj.key, message)
        self._record_once(work, WARNING, reason, message)

    def _record_once(self, work: Reconciliation, event_type: str, reason: str, message: str) -> None:
        """Record an event if it is new. Retries would use up the object's rate limit, and so hide the next error."""
        now, warning = self._clock.monotonic(), (work.obj.uid, reason, message)
        recent = {other: at for other, at in self._warned.get(work.key, {}).items() if now - at < REPEAT_S}
        if warning not in recent:
            self._warned[work.key] = recent | {warning: now}
            self._recorder.record(work.reference, event_type, reason, message, cause=work.cause)

    async def _change_owned(self, work: Reconciliation, change: OwnedChange, *, may_repair: bool = True) -> None:
        current = work.watches.caches[change.kind].get(change.namespace, change.name)
        if current is not None:
            _writes.require_owned(current, work.obj, self.name)
        intent: Write | None
        if change.desired is None:
            intent = _writes.delete(current) if current is not None and not current.deleting else None
        else:
            if current is not None and current.deleting and not work.obj.deleting:
                work.terminating.append(current)
            intent = _writes.apply(change.desired, current, self.name)
        if isinstance(intent, Apply) and current is not None and may_repair:
            await self._apply(work, change, current, intent.document)
        elif intent is not None and await self._write(work, change.kind, intent):
            work.rewritten = f"{change.kind.KIND} {change.name}"
            if isinstance(intent, Patch):  # the patch changed only managedFields, so the apply is still due
                await self._change_owned(work, change, may_repair=may_repair)

    async def _apply(self, work: Reconciliation, change: OwnedChange, current: Stored, desired: Document) -> None:
        """Apply an object, and remove the fields that have taken the place of the desired fields."""
        document = current.to_dict()
        repair = Repair(document, desired)

        def patch_to(spec: Any) -> Patch:
            return _writes.patch(current, create_merge_patch({"spec": document["spec"]}, {"spec": spec}))

        async def is_valid(spec: Any) -> bool:
            request = self._request(patch := patch_to(spec), work.cause)
            request.options.dry_run = True
            (result,) = await self._client.batch([request])
            if result.error is not None and result.error.reason not in ("Invalid", "Forbidden", "BadRequest"):
                raise _classified(patch, result.error)
            return result.error is None

        # If the desired object has changed, a missing item may be new, and a similar item may be somebody else's.
        is_same = (
            current.metadata.annotations.get(HASH_ANNOTATION) == desired["metadata"]["annotations"][HASH_ANNOTATION]
        )
        removed = repair.renamed if is_same else []
        if not (removed and await is_valid(repair.without(removed))):
            try:
                await self._change_owned(work, change, may_repair=False)
            except ApiError as error:
                if error.reason != "Invalid" or not (removed := await repair.obstacles(is_valid)):
                    raise
            else:
                # If the apply has changed the object, the next call gets here again.
                if repair.has_filled_values and work.newest(change.kind, current) is current:
                    spec = repair.without(())
                    if await is_valid(spec) and await self._write(work, change.kind, patch_to(spec)):
                        work.rewritten = f"{current.kind} {current.name}"
                return
        await self._write(work, change.kind, patch_to(repair.without(removed)))
        work.rewritten, fields = f"{current.kind} {current.name}", ", ".join(map(describe, removed))
        self._warn(work, "FieldsReplaced", f"{work.rewritten}: removed {fields} to apply the desired state")
        await self._change_owned(work, change, may_repair=False)

    async def _save(self, work: Reconciliation, edit: Edit) -> None:
        """Save the changes outside the status."""
        if await self._patch(work, edit, {name: value for name, value in edit.changes.items() if name != "status"}):
            work.rewritten = f"{edit.original.kind} {edit.original.name}"

    async def _save_status(self, work: Reconciliation, edit: Edit) -> None:
        if "status" in edit.changes:
            subresource = "status" if edit.kind in self._with_status else ""
            await self._patch(work, edit, {"status": edit.changes["status"]}, subresource)

    async def _patch(self, work: Reconciliation, edit: Edit, changes: Document, subresource: str = "") -> bool:
        """Patch an object, unless somebody else has changed the same fields during the call."""
        if not changes:
            return False
        current = work.newest(edit.kind, edit.original)
        if _writes.conflicts(changes, edit.original.to_dict(), current.to_dict()):
            raise StaleError("another client changed the same fields")
        return await self._write(work, edit.kind, _writes.patch(current, changes, subresource))

    async def _set_finalizers(self, work: Reconciliation, finalizers: list[str]) -> None:
        intent = _writes.patch(work.current(), {"metadata": {"finalizers": finalizers}})
        await self._write(work, work.settings.kind, intent)

    async def _write(self, work: Reconciliation, kind: Kind, intent: Write) -> bool:
        """Execute one intent, and wait until the cache shows it. Return whether it changed anything."""
        request = self._request(intent, work.cause)
        (result,) = await self._client.batch([request], timeout=self._election.require_leader())
        self._count(intent, result)
        if result.error is not None:
            raise _classified(intent, result.error)
        assert result.object is not None
        for warning in result.warnings:
            self._warn(work, "ApiWarning", f"{kind.KIND} {result.object.name}: {warning}")
        if result.outcome == "UNCHANGED":
            return False
        work.own_revisions.add(result.object.revision)
        await self._wait_for_cache(work.watches.caches[kind], kind.KIND, result.object.revision)
        return True


def _classified(intent: Write, error: ApiError) -> Exception:
    """Return a StaleError if the write failed only because the cluster has changed, and otherwise the error."""
    if isinstance(intent, Create):
        is_stale = error.reason == "AlreadyExists" or any(
            cause.reason == "NamespaceTerminating" for cause in error.causes
        )
    else:
        is_stale = error.reason in ("Conflict", "NotFound")
    return StaleError(error.message) if is_stale else error

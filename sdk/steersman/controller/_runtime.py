"""Runs a user's controller on the shared runtime.

A user's function may be slow, so several workers each reconcile one object per round. An object's writes are made in
this order, and stop at the first failure: add the finalizer, change the owned objects, save the object, save its status,
and remove the finalizer. A status therefore never reports work that was not done. After a failure, the status gets
only a condition with the error, and the changes of the error handler.
"""

from __future__ import annotations

import asyncio
import collections
import datetime as dt
import logging
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Any, Final

from prometheus_client import Counter

from steersman._reconciliation.events import MESSAGE_MAX, Recorder
from steersman._reconciliation.intents import NOTHING, WARNING, RecordEvent, Result
from steersman.client import AsyncClient
from steersman.clock import Clock
from steersman.controller import _writes
from steersman.controller._calling import call_function
from steersman.controller._conditions import FAILED
from steersman.controller._context import Call, OwnedChange
from steersman.controller._definition import Controller, ErrorHandler, Function
from steersman.controller._election import Election, LeadershipLostError
from steersman.controller._execution import Executor, Reconciliation
from steersman.controller._settings import Kind
from steersman.controller._watches import Key, Stored, Watches
from steersman.controller._writes import StaleError
from steersman.errors import ApiError
from steersman.models._base import has_custom_status

log = logging.getLogger("steersman.controller")

SLOW_S: Final = 60.0  # report a function that is still running after this time
# Consecutive conflicts that are retried quietly, for over a minute; further conflicts are reported as errors.
MAX_CONFLICTS: Final = 14
MAX_REWRITES: Final = 50  # reconciliations in a row that write although their input is unchanged
STUCK_S: Final = 60.0  # report an applied object that is still terminating this long after its grace period
# An error's text may differ in each attempt. After MAX_MESSAGES texts, report only one in each period.
MAX_MESSAGES: Final = 5
MESSAGE_PERIOD_S: Final = 300.0

ERRORS = Counter("steersman_controller_errors_total", "Failed reconciliations", ["controller"])


@dataclass
class _Failure:
    """The reports about one failing generation of an object."""

    version: tuple[str, int]  # the UID and the generation
    message: str = ""
    messages: int = 0
    changed_at: float = 0.0
    is_saved: bool = False

    def admits(self, message: str, now: float) -> bool:
        """Return whether to report a message. Each report is a write, which may wake other failing controllers."""
        if message != self.message:
            if self.messages >= MAX_MESSAGES and now - self.changed_at < MESSAGE_PERIOD_S and self.is_saved:
                return False
            self.message, self.messages, self.changed_at = message, self.messages + 1, now
        return True


class FunctionRuntime(Executor):
    """One running controller. Start `run` once for each worker. `on_error` receives each error after it was logged."""

    keys_per_round = 1

    def __init__(
        self,
        controller: Controller[Any],
        client: AsyncClient,
        recorder: Recorder,
        clock: Clock,
        election: Election,
        with_status: Collection[Kind],
        on_error: Callable[[Exception], None],
    ) -> None:
        self._settings = controller._settings
        super().__init__(self._settings.name, client, recorder, clock, election, with_status)
        self.watches = Watches(self._settings, client, self._changed)
        self._objects = self.watches.caches[self._settings.kind]
        self._controller = controller
        self._on_error = on_error
        self._errors = ERRORS.labels(self.name)
        self._active: dict[Key, Reconciliation] = {}
        self._conflicts = collections.Counter[Key]()
        self._rewrites = collections.Counter[Key]()
        self._failing: dict[Key, _Failure] = {}
        self._sets_ready = False
        self._draining = False

    async def drain(self) -> None:
        """Start no more reconciliations, and wait for the running ones."""
        self._draining = True
        while self._active:
            await asyncio.sleep(0.01)

    def _changed(self, key: Key, revision: int, may_be_echo: bool) -> None:
        """Enqueue a key after a change. If the key is being reconciled, defer the change until that has finished."""
        if key in self._active:
            self._active[key].triggers.add((revision, may_be_echo))
            return
        if not may_be_echo:
            del self._rewrites[key]
        if self._rewrites[key] < MAX_REWRITES:  # otherwise the key waits for its back-off
            self.enqueue(key, revision)

    async def _reconcile_all(self, taken: Sequence[tuple[Key, int]]) -> Sequence[Result | None]:
        ((key, cause),) = taken
        # An active key gets here only through a timer, and the running reconciliation sets a new timer.
        if self._draining or key in self._active:
            return [None]
        self.watches.forget(key)
        obj = self._objects.get(*key)
        if obj is None or not self._selects(obj):
            del self._conflicts[key], self._rewrites[key]
            self._warned.pop(key, None)
            self._failing.pop(key, None)
            return [NOTHING]
        work = self._active[key] = Reconciliation(self._settings, self.watches, obj, self._clock.now(), cause=cause)
        try:
            await self._reconcile(work)
            if work.rewritten:
                self.enqueue(key, work.cause)
        except Exception as error:
            await self._report(key, work, error)
            self._retry(key, cause, None)
            return [None]
        finally:
            del self._active[key]
            for revision, may_be_echo in sorted(work.triggers):
                if revision not in work.own_revisions:  # own writes would bypass the back-off
                    self._changed(key, revision, may_be_echo)
            self._wake.set()  # idle workers must see the new timer
        del self._conflicts[key]
        if self._failing.pop(key, None):
            self._warned.pop(key, None)
        work.plan.again(self._settings.resync_s)
        return [work.plan.result()]

    def _selects(self, obj: Stored) -> bool:
        if obj.deleting:  # even if its labels no longer match
            return self._settings.finalizer in obj.metadata.finalizers
        return self._settings.selector.matches(obj.metadata.labels)

    def _check_convergence(self, key: Key, work: Reconciliation) -> None:
        """Raise after MAX_REWRITES reconciliations in a row that changed more than a status."""
        if not work.rewritten:
            del self._rewrites[key]
            return
        self._rewrites[key] += 1
        if self._rewrites[key] >= MAX_REWRITES:
            raise RuntimeError(
                f"the controller does not converge: it keeps changing {work.rewritten}. Check for random values, "
                "timestamps, or another controller that sets the same fields"
            )

    async def _report(self, key: Key, work: Reconciliation, error: Exception) -> None:
        subject = f"{work.obj.kind} {work.obj.key}"
        if isinstance(error, LeadershipLostError):
            return  # the election raises it too, which ends the process
        if isinstance(error, StaleError) and self._conflicts[key] < MAX_CONFLICTS:
            self._conflicts[key] += 1
            log.info("%s: retrying %s: %s", self.name, subject, error)
            return
        log.error("%s: cannot reconcile %s", self.name, subject, exc_info=error)
        message = f"{type(error).__name__}: {error}"[:MESSAGE_MAX]
        self._errors.inc()
        self._on_error(error)
        version = work.obj.uid, work.obj.metadata.generation
        if key not in self._failing or self._failing[key].version != version:
            self._failing[key] = _Failure(version)
        if not self._failing[key].admits(message, self._clock.monotonic()):
            return
        self._record_once(work, WARNING, FAILED, message)
        try:
            await self._save_failure(work, error, message)
        except (StaleError, LeadershipLostError):
            pass  # the next attempt saves it
        except Exception as problem:
            self._warn(work, "StatusNotSaved", f"cannot report the failure in the status: {problem}")

    async def _save_failure(self, work: Reconciliation, error: Exception, message: str) -> None:
        """Save the error handler's status, with a condition that gives the error."""
        if work.current().metadata.generation != work.obj.metadata.generation and not work.rewritten:
            return  # the error is about an earlier spec
        call = Call(self._settings, self.watches, work.current(), work.now)
        if self._controller._handle_error is not None:
            try:
                await self._handle_error(self._controller._handle_error, work, call, error)
                await self._save_with_condition(work, call, message)
            except (StaleError, LeadershipLostError):
                raise
            except Exception as problem:
                log.exception("%s: the error handler failed", self.name)
                self._record_once(work, WARNING, FAILED, f"the error handler failed: {problem!r}")
                self._on_error(problem)
            else:
                return
        await self._save_with_condition(work, Call(self._settings, self.watches, call.obj, work.now), message)

    async def _save_with_condition(self, work: Reconciliation, call: Call, message: str) -> None:
        handled, failure = call.edit(), self._failing[work.key]
        is_shared = _writes.shares_status(call.obj, self.name)
        # Another controller may remove conditions that it does not know. Adding ours again would never end.
        was_removed = is_shared and failure.is_saved and not call.conditions.has_failure
        # Without a status subresource, each condition would start a new generation, and so need another condition.
        has_conditions = has_custom_status(self._settings.kind) and self._settings.kind in self._with_status
        if has_conditions and call.conditions.are_standard and not was_removed:
            call.conditions.report_failure(message, manages_ready=self._sets_ready or not is_shared)
        try:
            await self._save_status(work, call.edit())
        except ApiError as error:
            if error.reason not in ("BadRequest", "Invalid"):
                raise
            await self._save_status(work, handled)
            self._warn(work, "StatusNotSaved", f"the CustomResourceDefinition must allow status.conditions: {error}")
        failure.is_saved = True

    async def _handle_error(
        self, handler: ErrorHandler[Any], work: Reconciliation, call: Call, error: Exception
    ) -> None:
        self._election.require_leader()
        await call_function(handler, call.model, call.context(), error)
        if call.changes or call.deletes_itself or call.edit().changes.keys() - {"status"}:
            self._warn(work, FAILED, "the error handler may change only the status: its other changes are ignored")
        for event in call.plan.intents:
            assert isinstance(event, RecordEvent)
            self._record_once(work, event.type, event.reason, event.message)

    async def _reconcile(self, work: Reconciliation) -> None:
        finalizer, finalize = self._settings.finalizer, self._controller._finalize
        if not work.obj.deleting:
            if finalize is not None and finalizer not in work.obj.metadata.finalizers:
                await self._set_finalizers(work, [*work.obj.metadata.finalizers, finalizer])
                work.obj = work.current()
            await self._call(self._controller._reconcile, work)
            return
        if finalize is None:
            self._warn(work, "FinalizerSkipped", f"removing {finalizer}: the controller no longer has a finalizer")
        else:
            await self._call(finalize, work)
        if work.plan.requeue_after is None:
            finalizers = work.current().metadata.finalizers
            await self._set_finalizers(work, [name for name in finalizers if name != finalizer])

    async def _call(self, function: Function[Any], work: Reconciliation) -> None:
        """Call the user's function, and make the writes that it asks for."""
        self._election.require_leader()
        message = f"the function is still running after {SLOW_S:g} s"
        timer = asyncio.get_running_loop().call_later(SLOW_S, self._warn, work, "ReconcileSlow", message)
        try:
            with self._reconcile_time.time():
                await call_function(function, work.model, work.context())
        finally:
            timer.cancel()
        self._sets_ready |= work.sets_ready
        for change in work.changes:
            if work.current().deleting and not work.obj.deleting:
                break  # the status is still saved, because the finalizer may need it
            if isinstance(change, OwnedChange):
                await self._change_owned(work, change)
            else:
                await self._save(work, change)
                await self._save_status(work, change)
        if work.deletes_itself and not work.obj.deleting:
            await self._write(work, self._settings.kind, _writes.delete(work.obj))
            if not work.obj.metadata.finalizers:
                return  # nothing is left to save the changes in
            work.rewritten = f"{work.obj.kind} {work.obj.name}"  # so that the finalizer is called next
        await self._save(work, work.edit())
        for obj in work.terminating:  # only now, because a later write may release the object
            _check_not_stuck(work, obj)
        if has_custom_status(self._settings.kind) and not (work.rewritten and self._rewrites[work.key] >= MAX_REWRITES):
            # A function that does not use `set_condition` may set Ready only once.
            work.conditions.clear_failure(restores_ready=not self._sets_ready)
        await self._save_status(work, work.edit())
        self._check_convergence(work.key, work)


def _check_not_stuck(work: Reconciliation, obj: Stored) -> None:
    """Raise if an applied object cannot be created again, because its deletion does not finish."""
    assert obj.metadata.deletion_timestamp
    overdue_s = (work.now - dt.datetime.fromisoformat(obj.metadata.deletion_timestamp)).total_seconds()
    if overdue_s >= STUCK_S:
        holders = ", ".join(obj.metadata.finalizers) or "its node"
        raise RuntimeError(
            f"{obj.kind} {obj.key} was deleted, and cannot be created again while it waits for {holders}"
        )
    work.plan.again(STUCK_S - overdue_s)

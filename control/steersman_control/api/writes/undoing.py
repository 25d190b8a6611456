"""The call `Undo`: plans the inverse of a change, tries it in a simulation, and writes it.

Nothing is written if the plan has conflicts, if a write fails in the simulation, or if the simulation deletes something
that the caller has not confirmed. The plan is made from an unrestricted view, because an undo can destroy objects that
its caller cannot see. The response only counts such objects.

A change is the writes of one user command, and an attempt is an earlier undo of it that was interrupted. `reasons` is
the reader behind `steer why`. It supplies the views, and its `run_rule` runs a function in a thread.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

import msgspec

from steersman.clock import rfc3339
from steersman.errors import ApiError, not_found
from steersman.undoing import CONFIRM_ALL, Loss, Undoing
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.context import ApiContext
from steersman_control.api.reads.reasons import ReasonReader
from steersman_control.api.simulations import Simulations, UndoForecast
from steersman_control.api.writes.undo_writer import UndoWriter, Write
from steersman_control.ca.identity import Caller
from steersman_control.insight.changes import Change
from steersman_control.insight.inloop import in_loop
from steersman_control.insight.undo import attempts, losses, volumes
from steersman_control.insight.undo.actors import undo_actor
from steersman_control.insight.undo.entry import Inverse
from steersman_control.insight.undo.plan import inverse
from steersman_control.insight.undo.timeline import Timeline, timeline_of
from steersman_control.insight.why.cluster.view import View

FORECAST_SHARE: Final = 2 / 3  # the simulation's share of the request timeout; the rest is for the writes
# Clients that do not know `Undoing.confirmation` show this conflict.
UNCONFIRMED: Final = "the undo may delete data or other objects, and needs confirmation: `steer undo --yes`"


class UndoCall:
    """One caller's request to undo a change."""

    def __init__(self, context: ApiContext, reasons: ReasonReader, simulations: Simulations, caller: Caller) -> None:
        self._context = context
        self._reasons = reasons
        self._simulations = simulations
        self._caller = caller
        self._loop = asyncio.get_running_loop()

    async def run(self, request: pb.UndoRequest, write: Write, timeout_s: float) -> Undoing:
        """Undo the change, or report why not. Raises ApiError."""
        reasons = self._reasons
        change = await self._change(request.change, request.started_at)
        view = await reasons.unrestricted_view()
        attempt = await reasons.run_rule(attempts.interrupted_attempt, view, change, self._plan)

        async def replan() -> list[Inverse]:
            plan = await reasons.run_rule(self._plan, await reasons.unrestricted_view(), change, attempt)
            await reasons.run_rule(_require_visible, await reasons.view(self._caller), change, plan)
            return plan

        def may_proceed(plan: Sequence[Inverse]) -> bool:
            return request.partial or not any(entry.step.conflicts for entry in plan)

        result = Undoing(revision=change.revision, actor=change.actor, time=rfc3339(change.time))
        plan = await replan()
        if may_proceed(plan) and (simulated := _writable(plan)):
            forecast = await self._simulations.forecast_undo(self._caller, plan, timeout_s * FORECAST_SHARE)
            plan = [_with_forecast(entry, forecast, simulated) for entry in await replan()]
            if may_proceed(plan):
                result = await self._with_losses(result, change, plan, forecast)
                pods = await reasons.run_rule(losses.temporary_files, view, forecast.removed)
                warnings = [warning for pod, warning in pods if self._may("get", pod)]
                plan[-1:] = [entry.with_step(warnings=(*entry.step.warnings, *warnings)) for entry in plan[-1:]]
        if request.dry_run or not may_proceed(plan):
            return _with_steps(result, plan)
        if result.confirmation and request.confirm not in (CONFIRM_ALL, result.confirmation):
            last = plan[-1].with_step(conflicts=(*plan[-1].step.conflicts, UNCONFIRMED))
            return _with_steps(result, [*plan[:-1], last])
        is_own = attempt is not None and attempt.actor == f"user:{self._caller.user}/{undo_actor(change.revision)}"
        writer = UndoWriter(change.revision, plan, write, replan, attempt.revision if attempt and is_own else 0)
        try:
            await writer.run(keep_going=request.partial)
        except ApiError as error:
            advice = f"The undo may be incomplete. To finish it, run: steer undo {change.revision}"
            raise ApiError(error.reason, f"{error.message}. {advice}") from None
        plan = [entry.with_step(error=writer.errors.get(entry.key, entry.step.error)) for entry in plan]
        done = not any(entry.step.error or entry.step.conflicts for entry in plan)
        return _with_steps(msgspec.structs.replace(result, done=done, undone_by=writer.cause, confirmation=""), plan)

    async def _change(self, change_name: pb.ChangeName, started_at: int) -> Change:
        """Return the change to undo, which the request names by a revision or by an object. Raises ApiError."""
        reasons, revision = self._reasons, change_name.revision
        if change_name.HasField("type"):
            resource = self._context.resource(change_name.type)
            self._context.require(self._caller, "get", resource, change_name.namespace, change_name.name)
            key = resource.key(change_name.namespace, change_name.name)
            if await reasons.run_rule(timeline_of, await reasons.view(self._caller), key) is None:
                raise not_found(resource.plural, change_name.name, group=resource.group)
            revision = await reasons.run_rule(
                attempts.last_change, await reasons.unrestricted_view(), key, self._plan, started_at
            )
        return await reasons.change(await reasons.view(self._caller), pb.ChangeName(revision=revision), self._caller)

    def _plan(self, view: View, change: Change, attempt: Change | None) -> list[Inverse]:
        return volumes.with_data(view, change, inverse(view, change, attempt), self._may_patch)

    async def _with_losses(
        self, result: Undoing, change: Change, plan: Sequence[Inverse], forecast: UndoForecast
    ) -> Undoing:
        """Add the objects that the undo would destroy, and the confirmation that it needs, to the result."""
        view = await self._reasons.unrestricted_view()
        plan = [entry for entry in plan if not entry.step.conflicts]
        since = forecast.revision or view.revision
        doomed = await self._reasons.run_rule(losses.losses, view, change, plan, forecast.removed, since)
        visible = [loss for loss in doomed if self._may("get", loss.timeline)]
        return msgspec.structs.replace(
            result,
            losses=tuple(Loss(object=loss.timeline.reference, reason=loss.reason) for loss in visible),
            hidden_losses=len(doomed) - len(visible),
            forecast_error=forecast.failure,
            confirmation=losses.confirmation_of(change, plan, doomed, simulated=not forecast.failure),
        )

    def _may_patch(self, timeline: Timeline) -> bool:
        """Return whether the caller may get and patch the object. The planner's thread calls this."""
        return in_loop(self._loop, lambda: self._may("get", timeline) and self._may("patch", timeline))

    def _may(self, verb: str, timeline: Timeline) -> bool:
        try:
            self._context.require(self._caller, verb, timeline.resource, timeline.namespace, timeline.name)
        except ApiError:
            return False
        return True


def _require_visible(view: View, change: Change, plan: Sequence[Inverse]) -> None:
    """Raises ApiError unless the caller may read every object of the plan, as it was at the time of the change."""
    for entry in plan:
        timeline = timeline_of(view, entry.key)
        is_recreated = entry.step.action == "create"
        states = (version.after for version in timeline.versions if version.after) if timeline else ()
        if timeline is None or (is_recreated and entry.uid and all(s["metadata"]["uid"] != entry.uid for s in states)):
            raise ApiError(
                "Forbidden",
                f"cannot undo change {change.revision}: it involves objects that you are not allowed to read",
            )


def _writable(plan: Sequence[Inverse]) -> set[str]:
    return {entry.key for entry in plan if entry.is_due and not entry.step.conflicts}


def _with_forecast(entry: Inverse, forecast: UndoForecast, simulated: set[str]) -> Inverse:
    """Add the simulation's conflict or warning, if any, to an entry of the plan."""
    if not entry.is_due or entry.step.conflicts:
        return entry
    if entry.key not in simulated:
        return entry.with_step(conflicts=("it changed while the undo was being simulated: try again",))
    if entry.key in forecast.errors:
        return entry.with_step(conflicts=(forecast.errors[entry.key],))
    if entry.key in forecast.terminating:
        name = f"{entry.step.object.kind} {entry.step.object.name}"
        return entry.with_step(warnings=(f"{name} may remain Terminating: `steer why` shows what it waits for",))
    return entry


def _with_steps(result: Undoing, plan: Sequence[Inverse]) -> Undoing:
    return msgspec.structs.replace(result, steps=tuple(entry.step for entry in plan))

"""Undo: reverts a change with ordinary writes, so that authorization, admission and validation apply.

The inverse is planned by `control.insight.undo`. Its first write stands for the others (they name it as their cause),
so that undoing is a change like any other, which can be undone in turn.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import msgspec

from control.api.reads.reasons import ReasonReader
from control.identity import Caller
from control.insight import undo
from control.insight.undo import Inverse
from steersman.clock import rfc3339
from steersman.errors import ApiError
from steersman.undoing import Step, Undoing
from steersman.v1 import objects_pb2 as pb

Write = Callable[[pb.BatchRequest], Awaitable[pb.BatchResponse]]


async def undo_change(reasons: ReasonReader, request: pb.UndoRequest, caller: Caller, write: Write) -> pb.UndoResponse:
    """Take a change back, if nobody has worked on the same fields since. Raises ApiError."""
    view = await reasons.view(caller)
    change = await reasons.change(view, request.change, caller)
    plan = await reasons.reasoned(undo.inverse, view, change)
    if view.hidden:
        kinds = ", ".join(view.hidden)
        raise ApiError(
            "Forbidden", f"cannot undo the whole change: it may involve {kinds}, which you are not allowed to read"
        )
    found = Undoing(
        revision=change.revision,
        actor=change.actor,
        time=rfc3339(change.time),
        steps=tuple(one.step for one in plan),
    )
    due = [one for one in plan if one.step.action != "none"]
    if not request.dry_run and not any(one.step.conflicts for one in plan):
        found = await _written(found, plan, due, write)
    return pb.UndoResponse(json=found.encode())


async def _written(found: Undoing, plan: list[Inverse], due: list[Inverse], write: Write) -> Undoing:
    cause, errors = 0, dict[int, str]()
    for part in (due[:1], due[1:]):
        if not part:
            continue
        answer = await write(pb.BatchRequest(writes=[_request(one, cause) for one in part]))
        for one, result in zip(part, answer.results, strict=True):
            if result.HasField("error"):
                errors[id(one)] = result.error.message
            elif not cause:
                cause = result.response.object.revision
    steps: list[Step] = [msgspec.structs.replace(one.step, error=errors.get(id(one), "")) for one in plan]
    return msgspec.structs.replace(found, steps=tuple(steps), done=not errors, undone_by=cause)


def _request(one: Inverse, cause: int) -> pb.BatchRequest.Write:
    about = one.step.object
    options = pb.WriteOptions(
        field_validation=pb.WriteOptions.IGNORE, field_manager="steer", cause=pb.Cause(revision=cause, actor="undo")
    )
    if one.document is None:
        return pb.BatchRequest.Write(
            delete=pb.DeleteRequest(
                type=pb.Type(api_version=about.api_version, kind=about.kind),
                namespace=about.namespace,
                name=about.name,
                preconditions=pb.Preconditions(uid=one.uid),
                options=options,
            )
        )
    body = pb.Object(json=msgspec.json.encode(one.document))
    if one.step.action == "create":
        return pb.BatchRequest.Write(create=pb.CreateRequest(object=body, namespace=about.namespace, options=options))
    return pb.BatchRequest.Write(update=pb.UpdateRequest(object=body, options=options))

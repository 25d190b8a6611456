"""The result types of `steer undo` and `AsyncClient.undo`."""

from __future__ import annotations

from typing import Final

from steersman.types.core import ObjectReference
from steersman.types.meta import View

CONFIRM_ALL: Final = "all"  # as `confirm`, accepts any losses


class Step(View, frozen=True):
    """What an undo does to one object.

    Attributes:
        action: "change", "create" (the object was deleted), "delete" (it was created), or "none" (already reverted).
        fields: the fields that are reverted.
        conflicts: why the step cannot be done: later changes to the same fields, or a refusal in the simulation.
        error: why the object was not fully reverted: the write failed, or something cannot be restored.
        warnings: side effects, such as an unfinished Job that starts again.
    """

    object: ObjectReference
    action: str
    fields: tuple[str, ...] = ()
    conflicts: tuple[str, ...] = ()
    error: str = ""
    warnings: tuple[str, ...] = ()


class Loss(View, frozen=True):
    """An object that an undo deletes, although it holds data or the change did not create it."""

    object: ObjectReference
    reason: str


class Undoing(View, frozen=True):
    """The result of reverting one change.

    Attributes:
        revision, actor, time: identify the reverted change.
        done: whether the whole change was undone. False for a dry run, a refusal and a partial result.
        undone_by: the revision of the undo's first write. Undo that revision to redo the change.
        losses: the deletions that need confirmation.
        hidden_losses: the number of further losses that the caller may not read.
        forecast_error: why the undo could not be simulated. The losses may then be incomplete.
        confirmation: set if the undo needs confirmation. Pass it as `confirm` to accept exactly these losses.
    """

    revision: int
    actor: str
    time: str
    steps: tuple[Step, ...] = ()
    done: bool = False
    undone_by: int = 0
    losses: tuple[Loss, ...] = ()
    hidden_losses: int = 0
    forecast_error: str = ""
    confirmation: str = ""

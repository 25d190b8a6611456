"""The result types of `steer undo` and `AsyncClient.undo`."""

from __future__ import annotations

from steersman.types.core import ObjectReference
from steersman.types.meta import View


class Step(View, frozen=True):
    """What an undo does to one object.

    Attributes:
        action: "change", "create" (it was deleted), "delete" (it was created), or "none": it is as before already.
        fields: those that go back to what they were.
        conflicts: why it can't be done: what others did with the same fields since.
        error: the API's refusal, when it was tried.
        warnings: what the undo cannot bring back, such as the data of a claim.
    """

    object: ObjectReference
    action: str
    fields: tuple[str, ...] = ()
    conflicts: tuple[str, ...] = ()
    error: str = ""
    warnings: tuple[str, ...] = ()


class Undoing(View, frozen=True):
    """The result of reverting one change.

    Attributes:
        revision, actor, time: of the change that is taken back.
        done: whether it was; not on a dry run, nor when there are conflicts.
        undone_by: the revision of the first write that took it back: undo that, and the change is there again.
    """

    revision: int
    actor: str
    time: str
    steps: tuple[Step, ...] = ()
    done: bool = False
    undone_by: int = 0

"""The actor that marks the writes of an undo."""

import re
from typing import Final

_UNDO_ACTOR: Final = re.compile(r"user:.*/undo-([0-9]{1,18})")


def undo_actor(revision: int) -> str:
    """The actor of the writes that undo a change. It names the change, so that an interrupted undo can continue."""
    return f"undo-{revision}"


def change_undone_by(actor: str) -> int:
    """The change that a stored actor was undoing; 0 for any other actor."""
    match = _UNDO_ACTOR.fullmatch(actor)
    return int(match[1]) if match else 0

"""Words the advice to undo a change. All advice of that kind comes from here, so none lacks its cost."""

from __future__ import annotations

from steersman_control.insight.why.cluster.view import UndoEffects, View
from steersman_control.insight.why.explanation import listed
from steersman_control.insight.why.fixes import Advice, advise


def cost(effects: UndoEffects) -> str:
    """Name the objects that an undo affects.

    >>> cost(UndoEffects(reverted=["Deployment web"], recreated=[], deleted=["Secret a", "Secret b"]))
    'which reverts Deployment web, and deletes Secret a and Secret b'
    """
    groups = {"reverts": effects.reverted, "recreates": effects.recreated, "deletes": effects.deleted}
    return "which " + ", and ".join(f"{verb} {listed(names)}" for verb, names in groups.items() if names)


def restore(view: View, deletion: int) -> Advice | None:
    """Advise to undo the deletion at a revision, if that is known to be safe."""
    effects = view.undo_effects(deletion)
    if effects is None or not effects.recreated:
        return None
    return advise(f"restore it with an undo, {cost(effects)}", "steer undo {}", deletion)

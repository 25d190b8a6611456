"""Leads from a missing claim to its data in the trash. A claim that is simply created again would be empty."""

from __future__ import annotations

from control.insight.why.fixes import Advice, advise
from control.insight.why.view import View
from steersman.types import Namespace
from steersman_common.trash import TRASHED, TrashedVolume


def how_to_restore(view: View, namespace: str, claim: str, otherwise: str) -> Advice | None:
    """Return how to get a claim's data back, or None if the trash has none. An earlier namespace's data is not offered."""
    if not view.may_list(TrashedVolume, ""):
        text = f"{otherwise}. If the claim was deleted, first look for its data in the trash"
        return advise(text, "steer volume list", namespace=namespace)
    owner = view.get(Namespace, "", namespace)
    wanted = TRASHED, owner and owner.uid, f"{namespace}/{claim}"
    names = [
        volume.name
        for volume in view.list(TrashedVolume)
        if (volume.state, volume.spec.namespace_uid, volume.claim) == wanted
    ]
    if len(names) > 1:
        text = f"the trash has {len(names)} volumes of this claim, so choose one for `steer volume restore`"
        return advise(text, "steer volume list", namespace=namespace)
    text = "a new claim would be empty, so restore its data from the trash"
    return advise(text, "steer volume restore {}", names[0], namespace=namespace) if names else None

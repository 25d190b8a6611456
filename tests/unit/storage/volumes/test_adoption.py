"""What a switch to another copy tells the user."""

from __future__ import annotations

from dataclasses import replace

import pytest

from steersman.types import Node, ObjectMeta
from steersman_common.volumes.data import SALVAGED_FROM
from steersman_common.volumes.listing import ORPHANED, Listing, Volume
from steersman_storage.volumes import adoption


@pytest.mark.parametrize("annotations", [{}, {SALVAGED_FROM: "20270101-abcd"}])
def test_a_switch_does_not_end_the_hold_of_a_salvaged_claim_silently(annotations: dict[str, str]) -> None:
    volume = Volume("pvc-1", "Bound", "node-1", "/volumes/pvc-1", "shop/data")
    claim = {"metadata": {"namespace": "shop", "name": "data", "annotations": annotations}}
    member = adoption.Member(claim, volume, replace(volume, status=ORPHANED, node="node-2"))
    warnings = adoption._warnings(Listing([], {}), [member], Node(metadata=ObjectMeta(name="node-2")))
    assert ["20270101-abcd" in warning for warning in warnings] == [True] * len(annotations)

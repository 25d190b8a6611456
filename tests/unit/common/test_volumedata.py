"""The identity and the state of a volume's data."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_common import localvolumes as local
from steersman_common.volumedata import DATA_ID, State, claim_state, data_id, problem

USED = {local.LAYOUT: local.IMAGE}


def volume(annotations: dict[str, str], name: str = "pvc-1", claim_uid: str = "1") -> dict[str, Any]:
    return {
        "metadata": {"name": name, "annotations": {local.PROVISIONED_BY: local.PROVISIONER, **annotations}},
        "spec": {"local": {"path": "/volumes/pvc-1"}, "claimRef": {"uid": claim_uid}},
    }


def claim(phase: str, volume_name: str = "pvc-1") -> dict[str, Any]:
    return {"metadata": {"uid": "1"}, "spec": {"volumeName": volume_name}, "status": {"phase": phase}}


def test_data_without_an_annotation_keeps_its_id_when_it_is_adopted_under_another_name() -> None:
    assert data_id(volume({})) == data_id(volume({}, name="pvc-1-node-2"))


@pytest.mark.parametrize(
    ("the_claim", "the_volume", "state", "text"),
    [
        (claim("Pending", ""), None, State.EMPTY, "the claim is not bound"),
        (claim("Pending"), None, State.FILLING, "the claim is not bound"),
        (claim("Pending"), volume(USED, claim_uid="earlier"), State.FILLING, "the claim is not bound"),
        (claim("Bound"), volume({}), State.EMPTY, ""),
        (claim("Bound"), volume(USED), State.LIVE, ""),
        (claim("Bound"), volume(USED | {DATA_ID: "pvc-2"}), State.LIVE, "the claim has other data"),
        (claim("Bound"), volume({local.PROBLEM: local.DATA_MISSING}), State.LOST, "the claim's data is missing"),
        (claim("Lost"), None, State.LOST, "the claim's data is missing"),
    ],
)
def test_the_state_of_a_claim(the_claim: Any, the_volume: Any, state: State, text: str) -> None:
    assert (claim_state(the_claim, the_volume), problem(the_claim, the_volume, "pvc-1")) == (state, text)

"""A claim whose last backup is a live copy, in `steer why` and in the metric of its alert."""

from __future__ import annotations

import pytest

from steersman_common.backups.results import ACCEPT_LIVE, LIVE_COPY, OPT_OUT
from steersman_control.insight.state import storage
from tests.unit.control.insight.why.world import Scene


@pytest.mark.parametrize(
    ("annotations", "is_reported"),
    [({}, True), ({ACCEPT_LIVE: "no"}, True), ({ACCEPT_LIVE: "true"}, False), ({OPT_OUT: "false"}, False)],
)
def test_a_live_copy_is_reported_until_the_user_accepts_it(annotations: dict[str, str], is_reported: bool) -> None:
    claim = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data", "annotations": {LIVE_COPY: "no space", **annotations}},
        "spec": {"volumeName": "v"},
        "status": {"phase": "Bound"},
    }
    world = Scene()
    world.put(claim)
    assert (b"is a live copy" in world.why("PersistentVolumeClaim", "data").encode()) == is_reported
    assert bool(storage._live_copy(claim)) == is_reported

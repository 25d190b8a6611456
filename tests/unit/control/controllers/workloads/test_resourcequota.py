from __future__ import annotations

from typing import Any

import msgspec
import pytest

from steersman_control.controllers.workloads.resourcequota import View, reconcile
from steersman_control.views.kinds import ResourceQuota


@pytest.mark.parametrize(
    ("reported", "written"),
    [
        ({"pods": "1", "cpu": "2"}, None),
        ({"pods": "9", "cpu": "2"}, {"pods": "1", "cpu": "2"}),
        ({"memory": "1Gi"}, {"pods": "1", "cpu": "2", "memory": None}),
        ({}, {"pods": "1", "cpu": "2"}),
    ],
)
def test_the_status_shows_the_specs_bounds(now: Any, reported: dict[str, str], written: dict[str, Any] | None) -> None:
    document = {
        "metadata": {"name": "q", "namespace": "default", "uid": "u"},
        "spec": {"hard": {"pods": "1", "cpu": "2"}},
        "status": {"hard": reported},
    }
    result = reconcile(View(ResourceQuota.decode(msgspec.json.encode(document))), now)
    assert [one.status for one in result.intents] == ([] if written is None else [{"hard": written}])

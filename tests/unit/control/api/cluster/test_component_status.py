"""ComponentStatus reports the control plane's health at the time of the request."""

from __future__ import annotations

from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control.api.cluster.component_status import ComponentStatuses
from steersman_control.api.selection import Selection
from steersman_control.registry.kinds.events import COMPONENT_STATUSES
from steersman_control.store.interface import NoLeaderError


def everything() -> Selection:
    return Selection(COMPONENT_STATUSES, "", "")


async def test_all_is_well_when_a_leader_confirms_a_read(api: Any) -> None:
    found = await ComponentStatuses(api.context).list("", api.admin, everything())
    rows = [COMPONENT_STATUSES.row(one, None) for one in found] if COMPONENT_STATUSES.row else []
    assert rows == [
        ["scheduler", "Healthy", "ok", ""],
        ["controller-manager", "Healthy", "ok", ""],
        ["etcd-0", "Healthy", "ok", ""],
    ]


async def test_a_store_without_a_leader_says_so(api: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse() -> int:
        raise NoLeaderError("no leader is known")

    monkeypatch.setattr(api.store, "barrier", refuse)
    api.leadership.leader = ""
    components = ComponentStatuses(api.context)
    store = await components.get("", "etcd-0", api.admin)
    assert store["conditions"] == [{"type": "Healthy", "status": "False", "error": "no leader is known"}]
    assert (await components.get("", "scheduler", api.admin))["conditions"][0]["error"] == "there is no leader"
    with pytest.raises(ApiError, match='"dns" not found'):
        await components.get("", "dns", api.admin)

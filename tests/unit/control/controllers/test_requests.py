"""The count of the controllers' API calls."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest
from prometheus_client import REGISTRY

from steersman.client import AsyncClient
from steersman.clock import ManualClock
from steersman.errors import ApiError
from steersman_control.controllers.requests import counted


async def test_a_refused_call_is_counted_by_its_code_and_still_raises() -> None:
    transport = AsyncMock()
    transport.unary.side_effect = ApiError("NotFound", "no such pod")
    with pytest.raises(ApiError, match="no such pod"):
        await counted(AsyncClient(transport), "test", ManualClock()).get("pods", "web")
    assert REGISTRY.get_sample_value("steersman_client_requests_total", {"client": "test", "code": "404"}) == 1
    duration = "steersman_client_request_duration_seconds_count"
    assert REGISTRY.get_sample_value(duration, {"client": "test", "verb": "GET"}) == 1

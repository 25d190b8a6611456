"""Which of a workload's pods exec, logs and port-forward use."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

import msgspec

from steersman.types import Pod
from steersman_cli.commands.containers import podcontainers


def ready_pod(name: str, **metadata: str) -> Pod:
    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    return msgspec.convert({"metadata": {"name": name, **metadata}, "status": status}, Pod)


async def test_a_terminating_pod_comes_after_its_replacement() -> None:
    old = ready_pod("old", creationTimestamp="2026-01-01T00:00:00Z", deletionTimestamp="2026-01-02T00:00:30Z")
    new = ready_pod("new", creationTimestamp="2026-01-02T00:00:00Z")
    client = Mock(list=AsyncMock(return_value=[old, new]))
    client.get = AsyncMock(return_value={"metadata": {"name": "web"}, "spec": {"selector": {"app": "web"}}})
    assert await podcontainers.pods_of(Mock(), client, Mock(), "web") == [new, old]


async def test_the_timeout_waits_for_a_running_pod_not_for_any_pod() -> None:
    pending = msgspec.convert({"metadata": {"name": "new"}, "status": {"phase": "Pending"}}, Pod)
    running = ready_pod("new")
    client = Mock(list=AsyncMock(side_effect=[[], [pending], [running]]), pause=AsyncMock(return_value=True))
    client.get = AsyncMock(return_value={"metadata": {"name": "web"}, "spec": {"selector": {"app": "web"}}})
    assert await podcontainers.pods_of(Mock(), client, Mock(), "web", timeout=60) == [running]

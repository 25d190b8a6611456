from __future__ import annotations

from pathlib import Path

import pytest

from steersman_node.runtime.interface import ConnectionChanged
from steersman_node.status import updater
from tests.unit.node.sabotage import Node, Trap


@pytest.mark.usefixtures("fake_mounts")
async def test_a_runtime_outage_makes_the_node_not_ready_after_the_grace_period(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(updater, "PERIOD_S", 1e9)  # the periodic update must not be what reports it
    node = Node(tmp_path, Trap())
    await node.start()
    try:
        await node.until(lambda: ("node-1", "NodeReady") in node.recorded, "the node is Ready")
        node.recorded.clear()
        lost_at = node.clock.monotonic()
        node.runtime._publish(ConnectionChanged(connected=False))
        await node.until(lambda: ("node-1", "NodeNotReady") in node.recorded, "the outage is reported")
        assert node.clock.monotonic() - lost_at >= updater.RUNTIME_GRACE_S
        assert node.agent.parts.status.problem() == "container runtime is down"
        node.runtime._publish(ConnectionChanged(connected=True))
        await node.until(lambda: ("node-1", "NodeReady") in node.recorded, "the recovery is reported")
    finally:
        await node.stop()


@pytest.mark.usefixtures("fake_mounts")
async def test_suspected_pressure_is_reported(tmp_path: Path) -> None:
    node = Node(tmp_path, Trap())
    await node.start()
    try:
        await node.until(lambda: ("node-1", "NodeReady") in node.recorded, "the node is Ready")
        node.agent.parts.pod_host.suspected_pressure = {"DiskPressure"}
        conditions = node.agent.parts.status.node_document()["status"]["conditions"]
        assert {entry["type"]: entry["status"] for entry in conditions}["DiskPressure"] == "True"
    finally:
        await node.stop()

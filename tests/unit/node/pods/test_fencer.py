"""The lease outlives the agent, because the control plane's countdown does not restart with the agent."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import Mock

from steersman.clock import ManualClock
from steersman_node.controlplane.fencing import Terms
from steersman_node.controlplane.session import Lease
from steersman_node.pods.checkpoint import Checkpoint
from steersman_node.pods.fencer import Fencer


async def test_a_restart_of_the_agent_does_not_extend_the_lease(tmp_path: Path) -> None:
    clock, workers = ManualClock(), Mock()
    checkpoint = Checkpoint(tmp_path)

    def start_agent(lease_s: float) -> Fencer:
        return Fencer(Lease(lease_s, clock.monotonic()), workers, checkpoint, "boot", clock, asyncio.sleep)

    last_heartbeat = clock.monotonic()
    start_agent(lease_s=10).save_lease()
    await checkpoint.flush()
    clock.advance(60)
    restarted = start_agent(lease_s=0)
    restarted.restore_lease()
    restarted.fence_due_pods()
    workers.fence.assert_called_once_with(Terms(last_heartbeat, lease_s=10))

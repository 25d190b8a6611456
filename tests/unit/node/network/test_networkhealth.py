from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest

from steersman_common.nodes.conditionfields import FailedPath
from steersman_net.diagnosis import Problem
from steersman_node.network.networkhealth import FAILURES, NetworkHealth

BLOCKED = Problem("ForwardingBlocked", "pods cannot reach each other", "allow forwarding")
SILENT_PEERS = Problem(
    "TunnelBlocked", "pods cannot reach the pods on node-2", "open the port", (FailedPath("node-2", False, 0),)
)


@pytest.mark.parametrize(
    ("results", "reported"),
    [
        ([*[BLOCKED] * (FAILURES - 1), None] * 5, []),
        ([*[BLOCKED] * (FAILURES + 5), None], [BLOCKED, None]),
        ([SILENT_PEERS] * 5, [SILENT_PEERS]),
        ([SILENT_PEERS, *[BLOCKED] * (FAILURES - 1), SILENT_PEERS], [SILENT_PEERS]),
        ([*[BLOCKED] * FAILURES, OSError("too many open files"), SILENT_PEERS], [BLOCKED, SILENT_PEERS]),
    ],
)
async def test_only_failures_in_a_row_become_a_problem(results, reported):
    pending, changes = list(results), []

    async def self_test(_paths):
        result = pending.pop(0) if pending else asyncio.CancelledError()
        if isinstance(result, BaseException):
            raise result
        return result

    health = NetworkHealth(
        "node-1", self_test, lambda: 8.0, lambda: changes.append(health.problem), lambda _seconds: asyncio.sleep(0)
    )
    with suppress(asyncio.CancelledError):
        await health.run()
    assert changes == reported

from __future__ import annotations

import asyncio
import socket
from unittest.mock import Mock

import pytest

from steersman_common.nodes.conditionfields import FailedPath, PodNetworkProblem
from steersman_common.transport import httpserver
from steersman_node.checks import readiness
from steersman_node.checks.ports import Port
from steersman_node.checks.readiness import Readiness
from steersman_node.metrics.pages import Pages, PageSources

SMALL = PodNetworkProblem("large packets are lost", "lower the MTU", (FailedPath("b", True, 1250),))
LOST = {"connected": False, "lease_expired": True}


@pytest.mark.parametrize(
    ("state", "statuses", "text"),
    [
        (Readiness("a"), ["ok", "ok"], "a is Ready"),
        (Readiness("a", problem="disk is stalled"), ["error", "skipped"], "a is not Ready: disk is stalled"),
        (Readiness("a", connected=False), ["warning", "skipped"], "reconnecting"),
        (Readiness("a", session_problem="m: revoked", **LOST), ["error", "skipped"], "control plane (m: revoked)"),
        (Readiness("a", network=SMALL, **LOST), ["error", "error"], "large packets are lost. Fix: lower the MTU"),
        (Readiness("a", network=SMALL), ["ok", "error"], "a is Ready"),
    ],
)
async def test_doctor_asks_the_agent(state: Readiness, statuses: list[str], text: str) -> None:
    sources = PageSources("a", str, list, dict, {}, readiness=lambda: state)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        port = Port("0.0.0.0", listener.getsockname()[1], "")
        serving = asyncio.create_task(httpserver.serve(listener, Pages(Mock(), Mock(), sources).public))
        findings = await asyncio.to_thread(readiness.check, port)
        serving.cancel()
        await asyncio.wait([serving])
    assert [finding.status for finding in findings] == statuses
    assert text in str(findings[0])


def test_an_agent_that_does_not_answer_is_not_ok() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert readiness.check(Port(*closed.getsockname(), ""))[0].is_problem

"""The installer finds the agent's health endpoint."""

from __future__ import annotations

import asyncio
import socket

import pytest

from steersman_common.transport import httpserver
from steersman_installer import agent
from steersman_installer.flags import Flags
from steersman_node.settings.listening import DEFAULTS, METRICS_FLAG


async def healthy_agent(request: httpserver.Request) -> httpserver.Response:
    return httpserver.Response(200, httpserver.PLAIN, agent.SESSION_IS_UP if request.path == "metrics" else b"ok")


async def test_the_default_port_is_tried_unless_the_flag_is_set(monkeypatch: pytest.MonkeyPatch) -> None:
    with httpserver.listen("127.0.0.1", 0) as default, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        unanswered = f"127.0.0.1:{closed.getsockname()[1]}"
        monkeypatch.setitem(DEFAULTS, METRICS_FLAG, f"127.0.0.1:{default.getsockname()[1]}")
        serving = asyncio.ensure_future(httpserver.serve(default, healthy_agent))
        problems = [
            await asyncio.to_thread(agent.health_problem, flags, 5)
            for flags in (Flags(), Flags.of(metrics_listen=unanswered))
        ]
        serving.cancel()
        await asyncio.wait([serving])
    assert problems == ["", "the agent has not joined the cluster"]

"""An agent whose link to the member is slow."""

from __future__ import annotations

from typing import Any

import pytest

from bench.slowlink import slow_link
from steersman.v1 import streams_pb2
from steersman_node.controlplane.session import ControlPlane

pytestmark = pytest.mark.release


@pytest.fixture(params=["advertised", "unadvertised"])
async def slow_plane(plane: Any, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Any:
    """A member behind a link that carries 250 kB a second. The link's address may be a load balancer's."""
    async with slow_link(plane.port, megabits=2) as port:
        if request.param == "advertised":
            plane.advertised = f"127.0.0.1:{port}"
        else:
            monkeypatch.setattr(ControlPlane, "dial", lambda self: self._search.next([f"127.0.0.1:{port}"]))
        yield plane


async def test_a_transfer_does_not_end_the_session(slow_plane: Any, host: Any, until: Any, caplog: Any) -> None:
    """Without a connection of its own, this output delays heartbeats for 4 s. The agent waits for 2.5 s."""
    plane, output = slow_plane, bytes(1 << 20)
    await plane.run_pod("web")
    await until(lambda: plane.ready("web"))
    caplog.set_level("INFO", "steersman_node.agent.agent")
    host.runtime.on_exec = lambda _container, _argv: (0, output, b"")
    async with plane.user() as user:
        stream = await user.exec(streams_pb2.ExecStart(namespace="default", pod="web", command=["cat"], stdout=True))
        frames = []
        while (frame := await stream.receive()) is not None:
            frames.append(frame)
    assert b"".join(frame.stdout for frame in frames) == output
    assert frames[-1].HasField("exit")
    assert "the session ended" not in caplog.text

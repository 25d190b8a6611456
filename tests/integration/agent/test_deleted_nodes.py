"""What an agent does when its Node is deleted, which revokes its certificate."""

from __future__ import annotations

from typing import Any

import pytest

from steersman.types import Node
from steersman_node.controlplane import credentials
from steersman_node.controlplane.credentials import JoinError

NAME = "node-1"


async def test_a_deleted_node_stops_its_pods_and_joins_again_only_after_a_restart(
    plane: Any, host: Any, until: Any
) -> None:
    spec = {"nodeName": NAME, "containers": [{"name": "main", "image": "busybox"}]}
    await plane.client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec})
    await until(host.running)
    old = host.identity

    async def stopped() -> bool:
        return not await host.running()

    await plane.client.delete(Node, NAME)
    await until(stopped)
    await host.enrolment.renew_if_due(host.agent.parts.control)
    assert host.enrolment.identity.certificate == old.certificate
    assert not plane.sessions.nodes

    await host.kill()
    plane.heartbeats._last.clear()  # as when the lease has ended
    await host.start()
    await until(lambda: host.agent.parts.control.revoked)
    await host.enrolment.renew_if_due(host.agent.parts.control)
    await until(lambda: plane.sessions.nodes)
    with pytest.raises(JoinError, match="cannot renew its certificate"):
        await credentials.renew_expired(old, plane.address, NAME)

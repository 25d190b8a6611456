"""An agent from before the previous release gets no session."""

from __future__ import annotations

from collections.abc import AsyncIterator
from unittest.mock import Mock

import pytest

from steersman.errors import ApiError
from steersman.v1 import node_pb2
from steersman.version import VERSION
from steersman_common.cluster.versions import PREVIOUS_RELEASE
from steersman_control.sessions import relay_pb2
from steersman_control.sessions.identity import ClusterIdentity
from tests.unit.control.sessions.plane import Agent, Plane, coordinator, running_plane, sessions


@pytest.fixture
async def plane() -> AsyncIterator[Plane]:
    async with running_plane() as plane:
        yield plane


@pytest.mark.parametrize("version", ["0.1.0", "0.8.0", f"{PREVIOUS_RELEASE}.dev0"])
async def test_every_member_refuses_an_older_agent_without_revoking_it(plane: Plane, version: str) -> None:
    hello = node_pb2.Hello(node_name="node-1", agent_version=version)
    with pytest.raises(ApiError, match=f"runs version {version}.* First upgrade to {PREVIOUS_RELEASE}") as refusal:
        ClusterIdentity(plane.store, Mock()).check(hello, b"")
    assert refusal.value.reason != "Unauthorized"  # which makes an agent stop its pods


@pytest.mark.parametrize("version", [PREVIOUS_RELEASE, VERSION, "simulated"])
async def test_other_agents_get_a_session(plane: Plane, version: str) -> None:
    ClusterIdentity(plane.store, Mock()).check(node_pb2.Hello(node_name="node-1", agent_version=version), b"")
    welcome = await Agent(plane, sessions(plane), "node-1", version=version).receive("welcome")
    assert welcome.fences_on_request


async def test_the_leader_refuses_an_older_agent_that_a_follower_has_accepted(plane: Plane) -> None:
    with pytest.raises(ApiError, match=r"runs version 0\.8\.0"):
        await Agent(plane, sessions(plane), "node-1", version="0.8.0").session
    assert not list(await plane.client.list("nodes"))


async def test_a_new_leader_ends_the_session_of_an_older_agent(plane: Plane) -> None:
    leader = coordinator(plane)
    endpoint = Mock(hello=node_pb2.Hello(node_name="node-1", agent_version="0.8.0"))
    leader.resume(endpoint, relay_pb2.Resume())
    assert endpoint.end.call_args.args[0].reason == "AgentTooOld"

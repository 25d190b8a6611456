"""Sessions that go on under another leader, and the choice of the member that serves a node."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from types import SimpleNamespace

import grpc.aio
import pytest

from steersman.errors import ApiError
from steersman.types import ObjectMeta, Pod
from steersman.types.proxy import ProxyHost
from steersman.v1 import node_pb2
from steersman_control.sessions import coordinator as coordinator_module
from steersman_control.sessions import relay_pb2_grpc
from steersman_control.sessions import sessions as sessions_module
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.published import document
from steersman_control.sessions.relay import proxies
from steersman_control.sessions.relay.client import RelayClient
from steersman_control.sessions.relay.server import Relays
from steersman_control.sessions.sessions import Session, Sessions
from steersman_control.transport.rpc import ReferralError
from tests.support.patience import PATIENCE_S, until
from tests.unit.control.sessions.plane import Agent, Plane, coordinator, observed, running_plane, sessions


@pytest.fixture
async def plane() -> AsyncIterator[Plane]:
    async with running_plane() as plane:
        yield plane


async def leaderless(plane: Plane):
    """A member whose leader is gone, and the agent of its one session."""
    leader = coordinator(plane)
    member = sessions(plane, leader)
    agent = Agent(plane, member, "node-1")
    await agent.heartbeat()
    member.detach(leader)
    return member, agent


async def test_the_next_leader_answers_what_an_agent_sent_during_the_election(plane: Plane) -> None:
    pod = await plane.pod("web")
    member, agent = await leaderless(plane)
    agent.send(heartbeat=node_pb2.Heartbeat(sequence=2))
    agent.send(status=node_pb2.StatusReport(sequence=7, pods=[observed(pod, {"phase": "Running"})]))
    await plane.caught_up()
    assert (await plane.client.get(Pod, "web", "default")).status.phase == "Pending"

    member.attach(coordinator(plane))

    assert (await agent.receive("heartbeat_ack")).sequence == 2
    assert (await agent.receive("status_ack")).sequence == 7
    assert (await plane.client.get(Pod, "web", "default")).status.phase == "Running"
    assert member.get("node-1").unanswered == []


async def test_a_leader_with_other_settings_makes_the_agent_connect_again(plane: Plane) -> None:
    member, agent = await leaderless(plane)

    member.attach(coordinator(plane, encrypt_pod_traffic=True))

    with pytest.raises(ApiError, match="the new leader has other settings"):
        await agent.session


async def test_a_session_that_the_agent_has_left_does_not_replace_its_new_one(plane: Plane) -> None:
    member, stale = await leaderless(plane)
    leader = coordinator(plane)
    current = Agent(plane, sessions(plane, leader), "node-1")
    await current.receive("welcome")

    member.attach(leader)

    with pytest.raises(ApiError, match="has another session"):
        await stale.session
    assert (await current.heartbeat()).sequence == 1


async def test_a_member_that_finds_no_leader_lets_its_agents_go(plane: Plane, monkeypatch) -> None:
    monkeypatch.setattr(sessions_module, "LEADERLESS_SHARE", 0)
    _, agent = await leaderless(plane)

    with pytest.raises(ApiError, match="cannot reach a leader"):
        await agent.session


async def test_nodes_are_referred_to_the_followers_until_they_fail_to_reach_them(plane: Plane, monkeypatch) -> None:
    heartbeats = Heartbeats(plane.clock)
    leader = coordinator(plane, heartbeats)
    leader.followers.update({"control-2", "control-3", "silent"})
    for follower in ("control-2", "control-3"):
        heartbeats.relayed(follower, 8.0)

    async def referral(node: str) -> str:
        try:
            await leader.open(Session(node_pb2.Hello(node_name=node, node_json=b'{"metadata": {}}')))
        except ReferralError as error:
            return error.address
        return ""

    assert {await referral(f"node-{number}") for number in range(10)} == {"control-2:7443", "control-3:7443"}
    assert [await referral("control-2"), await referral("control-3")] == ["control-3:7443", "control-2:7443"], (
        "not on their own hosts"
    )
    monkeypatch.setattr(coordinator_module, "REFERRAL_SHARE", 0)
    assert await referral("node-1") == ""


async def test_caches_that_have_caught_up_show_the_latest_write(plane: Plane) -> None:
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "new", "namespace": "default"}}
    stored = await plane.client.create({**pod, "spec": {"containers": [{"name": "c", "image": "i"}]}})

    await asyncio.wait_for(plane.feeds.caught_up(), PATIENCE_S)

    assert plane.feeds.get("Pod", "default/new") is not None
    assert plane.feeds.nodes.revision >= int(stored["metadata"]["resourceVersion"])


async def test_a_follower_publishes_the_proxy_configuration_of_the_leader(plane: Plane) -> None:
    follower, changes = Feeds(plane.client, plane.store), proxies.ProxyChanges(plane.feeds)
    hosts, mirrored = plane.feeds.published["ProxyHost"], follower.published["ProxyHost"]

    def host(name: str):
        return document(ProxyHost(metadata=ObjectMeta(name=name, namespace="http")))

    mirrored.publish("http/old", host("old"))
    assert changes.take() is None, "a new leader has published nothing yet"
    hosts.publish("http/a", host("a"))
    proxies.apply(changes.take(), follower)
    hosts.publish("http/b", host("b"))
    plane.feeds.need_for_proxies([("Secret", "default/tls")], [])
    second = changes.take()
    proxies.apply(second, follower)

    assert [sent.key for sent in second.documents if sent.json] == ["http/b"]
    assert mirrored.documents == hosts.documents
    assert follower.for_proxies == {("Secret", "default/tls")}


def with_followers(plane: Plane, leader, heartbeats: Heartbeats, *names: str) -> None:
    plane.members = ["control-1:7443", "control-2:7443", "control-3:7443"]
    for name in names:
        leader.followers.add(name)
        heartbeats.relayed(name, 8.0)


def let_rounds_pass(leader) -> None:
    for _ in range(1 + coordinator_module.QUIET_ROUNDS):
        leader.hand_over()


async def test_the_leader_hands_its_sessions_over_a_few_at_a_time(plane: Plane, monkeypatch) -> None:
    monkeypatch.setattr(coordinator_module, "HAND_OVERS_AT_ONCE", 1)
    heartbeats = Heartbeats(plane.clock)
    leader = coordinator(plane, heartbeats)
    member = sessions(plane, leader)
    first, second = Agent(plane, member, "node-1"), Agent(plane, member, "node-2")
    await asyncio.gather(first.receive("welcome"), second.receive("welcome"))
    with_followers(plane, leader, heartbeats, "control-2", "control-3")
    let_rounds_pass(leader)

    assert (await first.heartbeat()).reconnect_seconds == pytest.approx(coordinator_module.AT_ONCE_S)
    await second.heartbeat()
    leader.hand_over()

    with pytest.raises(ReferralError, match=r"control-[23]:7443"):
        await first.session
    await second.heartbeat()
    leader.hand_over()
    with pytest.raises(ReferralError):
        await second.session


@pytest.mark.parametrize("reason", ["nodes are joining", "a member is down", "it cannot reach its follower"])
async def test_a_session_stays_with_the_leader_if(reason: str, plane: Plane, monkeypatch) -> None:
    monkeypatch.setattr(coordinator_module, "REFERRAL_SHARE", 0)
    heartbeats = Heartbeats(plane.clock)
    leader = coordinator(plane, heartbeats)
    followers = ["control-2"] if reason == "a member is down" else ["control-2", "control-3"]
    if reason == "it cannot reach its follower":
        with_followers(plane, leader, heartbeats, *followers)
    agent = Agent(plane, sessions(plane, leader), "node-1")
    await agent.receive("welcome")
    with_followers(plane, leader, heartbeats, *followers)
    if reason != "nodes are joining":
        let_rounds_pass(leader)

    await agent.heartbeat()
    leader.hand_over()

    assert leader.endpoint("node-1") is not None
    assert (await agent.heartbeat()).reconnect_seconds != pytest.approx(coordinator_module.AT_ONCE_S)


@pytest.mark.parametrize("leader_notices", [True, False])
async def test_a_session_outlives_a_broken_relay_to_the_same_leader(plane: Plane, monkeypatch, leader_notices) -> None:
    monkeypatch.setattr(relay_pb2_grpc, "SessionRelayStub", lambda call: SimpleNamespace(Relay=lambda: call))
    heartbeats = Heartbeats(plane.clock)
    relays = Relays(coordinator(plane, heartbeats), plane.feeds, heartbeats, plane.lease)
    follower = Sessions(plane.feeds)

    async def connect():
        up, down = asyncio.Queue(), asyncio.Queue()
        call = SimpleNamespace(read=down.get, write=up.put, cancel=lambda: None)
        server = asyncio.create_task(relays.serve("control-2", SimpleNamespace(read=up.get, write=down.put)))
        client = asyncio.create_task(RelayClient(follower, plane.feeds).run(call, lambda: True))
        plane.tasks += [server, client]
        await until(lambda: follower.has_leader, "the relay is open")
        return (down, client), (up, server)

    ends = await connect()
    agent = Agent(plane, follower, "node-1")
    await agent.heartbeat()
    for incoming, task in ends if leader_notices else ends[:1]:
        incoming.put_nowait(grpc.aio.EOF)
        await task
    agent.send(heartbeat=node_pb2.Heartbeat(sequence=2))

    await connect()

    assert (await agent.receive("heartbeat_ack")).sequence == 2
    assert not agent.session.done()

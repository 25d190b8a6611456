"""Three members: any of them answers, one of them decides, and the loss of that one is survived."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import signal

import pytest

from steersman.errors import ApiError
from steersman.v1 import cluster_pb2
from tests.support.patience import PATIENCE_S, wait_until

CONFIG_MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}


async def leader_of(three, client):
    """Who leads, once somebody does."""
    async with asyncio.timeout(PATIENCE_S):
        while not (name := (await client.cluster_status()).leader):
            await asyncio.sleep(0.05)
    return next(member for member in three.members if member.name == name)


async def test_any_member_takes_writes_and_every_member_shows_them(three):
    for number, member in enumerate(three.members):
        async with three.client("admin", member) as client:
            body = {**CONFIG_MAP, "metadata": {"name": f"by-{number}"}}
            created = await client.create(body)
        for other in three.members:
            async with three.client("admin", other) as client:
                assert await client.get("configmaps", f"by-{number}") == created


async def test_a_forwarded_write_is_its_users_not_the_members(three):
    async with three.client() as client:
        leader = await leader_of(three, client)
    follower = next(member for member in three.members if member is not leader)
    async with three.client("admin", follower) as client:
        await client.create(CONFIG_MAP)
        async for event in client.watch("configmaps", three.namespace):
            assert event.object["metadata"]["name"] == "a"
            break
        created = (await client.get("configmaps", "a"))["metadata"]["resourceVersion"]
        async for event in client.watch("configmaps", three.namespace, revision=int(created) - 1):
            assert event.cause.actor == "user:admin"
            break
    async with three.client("alice", follower) as client:
        (result,) = await client.apply({**CONFIG_MAP, "metadata": {"name": "b"}})
        assert result.error is not None
        assert 'User "alice" cannot patch resource "configmaps"' in result.error.message


async def test_every_member_knows_every_address(three):
    async with three.client() as client:
        async with asyncio.timeout(PATIENCE_S):
            while True:
                status = await client.cluster_status()
                addresses = {member.name: member.grpc_address for member in status.members}
                if all(addresses.values()):
                    break
                await asyncio.sleep(0.05)
        assert addresses == {member.name: member.grpc for member in three.members}


async def own(three, client):
    """The tests' ConfigMaps: the namespace has one of its own."""
    return [
        item
        for item in await client.list("configmaps", three.namespace)
        if item["metadata"]["name"] != "kube-root-ca.crt"
    ]


async def test_writes_go_on_after_the_leader_is_killed(three):
    async with three.client() as client:
        leader = await leader_of(three, client)
        others = [member for member in three.members if member is not leader]
    async with three.client("admin", *others) as client:
        await client.create(CONFIG_MAP)
        leader.end(signal.SIGKILL)
        await client.patch("configmaps", "a", {"data": {"k": "v"}}, timeout=PATIENCE_S)
        assert (await client.get("configmaps", "a"))["data"] == {"k": "v"}
        generated = {**CONFIG_MAP, "metadata": {"generateName": "g-"}}
        await client.create(generated)
        assert len(await own(three, client)) == 2


async def test_creations_under_way_when_the_leader_dies_happen_once(three):
    async with three.client() as client:
        leader = await leader_of(three, client)
    followers = [member for member in three.members if member is not leader]
    async with three.client("admin", followers[0]) as client:
        body = {**CONFIG_MAP, "metadata": {"generateName": "g-"}}

        async def create(number: int) -> bool:
            if number == 20:
                leader.end(signal.SIGKILL)
            await client.create(body, timeout=PATIENCE_S)
            return True

        made = await asyncio.gather(*(create(number) for number in range(60)))
        assert len(await own(three, client)) == len(made)


@pytest.mark.release
async def test_leadership_is_handed_over_on_request(three):
    async with three.client() as client:
        leader = await leader_of(three, client)
        target = next(member for member in three.members if member is not leader)
        request = cluster_pb2.TransferLeaderRequest(member=target.name)
        async with asyncio.timeout(PATIENCE_S):
            while await leader_of(three, client) is not target:
                with contextlib.suppress(ApiError):  # it did not take over in time
                    await client.transport.unary("Cluster", "TransferLeader", request)
        await client.create(CONFIG_MAP)


@pytest.mark.release
@pytest.mark.parametrize("stops_leader", [True, False], ids=["leader", "follower"])
async def test_a_stopping_member_fails_no_write(three, stops_leader):
    """Creates and updates cannot be repeated blindly, so each must be finished or refused before it has any effect."""
    async with three.client() as client:
        leader = await leader_of(three, client)
    stopping = next(member for member in three.members if (member is leader) == stops_leader)
    stopped, busy = asyncio.Event(), asyncio.Barrier(13)

    async def write(writer: int) -> None:
        first = writer % 3
        async with three.client("admin", *three.members[first:], *three.members[:first]) as client:
            for number in itertools.count():
                body = {**CONFIG_MAP, "metadata": {"name": f"w{writer}-{number}"}}
                created = await client.create(body, timeout=PATIENCE_S)
                await client.update({**created, "data": {"a": "b"}}, timeout=PATIENCE_S)
                if number == 1:
                    await busy.wait()
                if stopped.is_set():
                    return

    async with asyncio.TaskGroup() as writers:
        for writer in range(12):
            writers.create_task(write(writer))
        await busy.wait()
        assert await asyncio.to_thread(stopping.end) == 0
        stopped.set()


@pytest.mark.release
async def test_a_member_that_is_behind_exports_no_outdated_state(three):
    """Outdated state would end the alerts about what the member has missed. A failed scrape holds them."""
    behind, *others = three.members
    name = three.namespace
    ready = f'kube_node_status_condition{{node="{name}",condition="Ready",status="true"}}'
    conditions = [{"type": "Ready", "status": "True"}]
    async with three.client("admin", behind) as client:
        node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "status": {"conditions": conditions}}
        await client.create(node, timeout=PATIENCE_S)
    assert f"{ready} 1" in behind.ask("/metrics/state", "admin")[1]

    behind.end()
    async with three.client("admin", *others) as client:
        patch = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
        await client.patch("nodes", name, patch, subresource="status", timeout=PATIENCE_S)
    for member in others:
        member.end(signal.SIGKILL)
    behind.start()
    wait_until(behind.answers, three.logs)
    assert behind.ask("/metrics/state", "admin")[0] == 503

    three.start()
    assert f"{ready} 0" in behind.ask("/metrics/state", "admin")[1]

"""A host's paths and restrictions through releases, on simulated pods."""

import asyncio
import base64
import random

import pytest

from steersman.v1.objects_pb2 import CheckProxiesResponse
from steersman_cli.compose.conversion import _ingresses
from steersman_cli.compose.releases import _publication
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.running import UpOptions
from tests.sim.cli.releases import AFTER_MIGRATION, Releases, migration, plain, service
from tests.sim.undo.world import simulated

HOST = "shop.example.com"
OFFICE, VPN = "192.0.2.0/24", "10.0.0.0/8"


def at(path="/", **restrictions):
    return {"x-ports": [{"host": HOST, "port": 8000, "path": path, **restrictions}]}


def shop(world):
    releases = Releases(world)
    releases.secrets |= {user: {"content": f"{user}:$apr1$saltsalt$LrttParrLPdxvgutaSXWJ0"} for user in ("ann", "bob")}
    return releases


async def access(releases):
    """Return the ranges and the user that the host admits. Its Secret must exist."""
    (ingress,) = await releases.client.list("ingresses", "p")
    allow, login = _ingresses.restrictions_of(ingress)
    if login is None:
        return allow, None
    secret = await releases.client.get("secrets", login, "p")
    return allow, base64.b64decode(secret["data"]["auth"]).decode().partition(":")[0]


async def paths(releases):
    return {url.removeprefix(f"https://{HOST}"): name for name, url in await _publication.urls(releases.remover)}


@simulated
async def test_a_restriction_applies_before_the_migration_and_outlasts_failures_and_rollbacks(world):
    releases = shop(world)
    await releases.up(migrate=migration(), web=service(1, **at(), **AFTER_MIGRATION))
    restricted = at(login="ann", allow=[OFFICE])
    await releases.interrupted(
        "service/migrate", migrate=migration("migrates-slowly"), web=service(2, **restricted, **AFTER_MIGRATION)
    )
    assert await access(releases) == ((OFFICE,), "ann")
    assert "Release 1 runs again" in await releases.refused(web=service("crash", **restricted))
    assert await access(releases) == ((OFFICE,), "ann")
    await releases.up(web=service(3, **at(login="bob")))
    assert await access(releases) == ((), "bob")
    await releases.roll_back(1)
    assert await access(releases) == ((), "bob")
    assert any("keeps its restrictions" in line for line in releases.said)
    await releases.up(web=service(1, **at()))
    assert await access(releases) == ((), None)


@simulated
async def test_a_restriction_is_lifted_only_by_success_and_a_rollback_restores_it(world):
    releases = shop(world)
    await releases.up(web=plain(1, **at(login="ann", allow=[OFFICE])))
    await releases.refused(web=plain("crash", **at(allow=["0.0.0.0/0"])))
    assert await access(releases) == ((OFFICE,), "ann")
    await releases.up(web=plain(2, **at()))
    assert await access(releases) == ((), None)
    await releases.roll_back()
    assert await access(releases) == ((OFFICE,), "ann")


@simulated
async def test_waiting_for_a_host_lasts_until_every_node_serves_it(world):
    releases, slow = shop(world), "slow.example.com"
    client, clock = releases.client, asyncio.get_running_loop()
    await releases.up(web=plain(1, **{"x-ports": [f"{HOST}:8000", f"{slow}:8000"]}))
    for ingress in await client.list("ingresses", "p"):
        status = {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}
        await client.update(ingress | {"status": status}, subresource="status")
        metadata = {"name": _ingresses.secret_of(_ingresses.host_of(ingress)), "namespace": "p"}
        await client.create({"apiVersion": "v1", "kind": "Secret", "metadata": metadata})
    unary, asked, loaded_at = client.transport.unary, [], clock.time() + 30

    async def with_a_slow_node(service, method, request, **options):
        if method != "CheckProxies":
            return await unary(service, method, request, **options)
        asked.append(request.host)
        is_loading = request.host == slow and clock.time() < loaded_at
        return CheckProxiesResponse(delays={"node-2": "it is loading"} if is_loading else {})

    client.transport.unary = with_a_slow_node
    with pytest.raises(_publication.NotServedError, match=f"https://{slow} waits for node node-2: it is loading"):
        await _publication.check(client, releases.remover, ["web"], releases.said.append, certificate_s=10)
    assert asked.count(HOST) == 1
    await _publication.check(client, releases.remover, ["web"], releases.said.append, certificate_s=60)
    assert clock.time() >= loaded_at


@simulated
async def test_services_join_and_leave_a_host_one_by_one(world):
    releases = shop(world)
    api = plain(1, **at("/api", login="ann"))
    await releases.up(web=plain(1, **at()), api=api)
    assert await paths(releases) == {"": "web", "/api": "api"}
    await releases.refused(web=plain(1, **at()), api=api, admin=plain("crash", **at("/admin")))
    assert await paths(releases) == {"": "web", "/api": "api"}
    await releases.up(
        UpOptions(remove_orphans=True), named=["web"], web=plain(2, **at("/shop")), api=plain(2, **at("/v2"))
    )
    assert await paths(releases) == {"/shop": "web", "/api": "api"}
    assert await access(releases) == ((), "ann")
    await releases.remover.down(["api"], None, volumes=False, whole=False, grace=None)
    assert await paths(releases) == {"/shop": "web"}
    assert await access(releases) == ((), "ann")
    await releases.up(web=plain(2, **at("/shop")), api=api)
    await releases.remover.down(["web", "api"], None, volumes=False, whole=True, grace=None)
    assert not (await releases.client.list("ingresses", "p")).items


@pytest.mark.release
@pytest.mark.parametrize("seed", range(8))
@simulated
async def test_only_a_successful_up_lets_more_clients_in(world, seed):
    """Random releases of two services on one host. Every version of the Ingress that is written counts."""
    chance = random.Random(seed)
    releases = shop(world)
    await releases.up(web=plain(0, **at()))
    written = []
    update = releases.client.update

    async def spying(document, **options):
        if document["kind"] == "Ingress":
            written.append(_ingresses.restrictions_of(document))
        return await update(document, **options)

    releases.client.update = spying
    for version in range(1, 15):
        allow, user = await access(releases)
        wanted = {"login": chance.choice(["ann", "bob", None]), "allow": chance.choice([[OFFICE], [OFFICE, VPN], None])}
        wanted = {key: value for key, value in wanted.items() if value}
        fails, rolls_back = chance.random() < 0.4, chance.random() < 0.25
        services = {"web": chance.choice([plain, service])("crash" if fails else version, **at(**wanted))}
        if chance.random() < 0.6:
            services["api"] = plain(version, **at(chance.choice(["/api", "/v2"])))
        written.clear()
        try:
            await (releases.roll_back() if rolls_back else releases.up(UpOptions(remove_orphans=True), **services))
        except StartError:
            fails = True
        await asyncio.sleep(5)
        if rolls_back or fails:
            for each in written:
                assert each.login or not user
                assert not allow or (each.allow and set(each.allow) <= set(allow))
        if rolls_back:
            assert user in (None, (await access(releases))[1])
            continue
        assert all(getattr(each, key) for each in written for key in wanted)
        if fails:
            assert (await access(releases))[1] == wanted.get("login", user) or not user
        else:
            assert await access(releases) == (tuple(sorted(wanted.get("allow", ()))), wanted.get("login"))
            assert set((await paths(releases)).values()) == services.keys()


@simulated
async def test_a_host_is_withdrawn_when_one_service_drops_it_and_the_other_is_removed(world):
    releases = shop(world)
    await releases.up(web=plain(1, **at()), api=plain(1, **at("/api")))
    await releases.up(UpOptions(remove_orphans=True), web=plain(1))
    assert await paths(releases) == {}
    assert sum("is no longer public" in line for line in releases.said) == 1

"""`steer user`, and what every member does with revoked credentials."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from steersman.clock import SystemEntropy
from steersman.errors import ApiError
from steersman.v1 import node_pb2
from steersman.v1 import objects_pb2 as pb
from steersman_control.ca import files
from steersman_control.member.member import Member
from steersman_node.controlplane.credentials import new_key
from tests.integration.served import CLOCK, config_map
from tests.support.http2 import connected
from tests.support.patience import PATIENCE_S, until

CONFIG_MAPS = "/api/v1/namespaces/shop/configmaps"


async def listed(steer: Any, name: str) -> dict[str, Any]:
    users = json.loads((await steer("user", "list", "-o", "json")).out)["users"]
    return next((user for user in users if user["name"] == name), {})


async def test_an_added_user_has_the_role_in_one_namespace_and_is_listed(site: Any, steer: Any) -> None:
    site.keep("ann", (await steer("user", "add", "ann", "-n", "shop", "--role", "edit", "--group", "qa")).out)
    await site.everywhere("ann", 200, CONFIG_MAPS)
    assert (await site.rest(0, "ann").get("/api/v1/namespaces/default/configmaps")).status == 403
    ann = await listed(steer, "ann")
    assert (ann["status"], ann["groups"], ann["roles"]) == ("Active", ["qa"], ["shop/edit"])
    assert ann["expires"] in (await steer("user", "list")).out


async def test_revoking_ends_open_watches_and_refuses_every_interface_on_every_member(site: Any, steer: Any) -> None:
    site.keep("bob", (await steer("user", "add", "bob", "-n", "shop", "--role", "edit")).out)
    await site.everywhere("bob", 200, CONFIG_MAPS)
    await site.rest().made(CONFIG_MAPS, config_map("watched"))
    clients = [site.grpc(member, "bob") for member in range(3)]
    request = pb.WatchRequest(type=pb.Type(resource="configmaps"), namespace="shop")
    streams = [client.transport.stream("Objects", "Watch", request) for client in clients]
    timeout = aiohttp.ClientTimeout(total=None)
    rests = [site.rest(member, "bob") for member in range(3)]
    watches = [await rest.session.get(f"{rest.base}{CONFIG_MAPS}?watch=1", timeout=timeout) for rest in rests]
    async with asyncio.timeout(PATIENCE_S), site.rest().watch(f"{CONFIG_MAPS}?watch=1") as bystander:
        for stream in streams:
            await anext(stream)
        assert "user:bob:edit in namespace shop deleted" in (await steer("user", "revoke", "bob")).out
        for client, stream, watch, rest in zip(clients, streams, watches, rests, strict=True):
            with pytest.raises(ApiError, match="was revoked"):
                _ = [event async for event in stream]
            with pytest.raises(aiohttp.ClientError):
                await watch.read()
            with pytest.raises(ApiError, match="was revoked"):
                await client.kinds()
            assert [(await rest.get(path)).status for path in (CONFIG_MAPS, "/v2/")] == [401, 401]
            await client.close()
        await site.rest().made(CONFIG_MAPS, config_map("afterwards"))
        while await bystander.next_summary() != ("ADDED", "afterwards"):
            pass
    assert (await listed(steer, "bob"))["status"] == "Revoked"


async def test_revoking_ends_only_that_users_streams_of_a_shared_connection(site: Any, steer: Any) -> None:
    await steer("create", "rolebinding", "sharing", "-n", "shop", "--clusterrole=view", "--user=uma", "--user=ulf")
    async with connected(site.members[0].config.rest_listen, site.tls("")) as client:
        watches = {}
        for name in ("uma", "ulf"):
            await site.everywhere("", 200, CONFIG_MAPS, Authorization=f"Bearer {name}-token")
            watches[name] = await client.watch(f"{CONFIG_MAPS}?watch=1", [("authorization", f"Bearer {name}-token")])
        await steer("user", "revoke", "uma")
        await client.until(lambda: watches["uma"].reset is not None)
        await site.rest().made(CONFIG_MAPS, config_map("shared"))
        await client.until(lambda: b'"shared"' in watches["ulf"].body)
        assert (await client.ask("GET", CONFIG_MAPS, authorization="Bearer uma-token")).status == 401


@pytest.mark.release
async def test_removing_a_role_binding_ends_only_the_watches_that_depended_on_it(site: Any, steer: Any) -> None:
    site.keep("wes", (await steer("user", "add", "wes", "-n", "shop", "--role", "edit")).out)
    await steer("create", "rolebinding", "wes-views", "-n", "shop", "--clusterrole", "view", "--user", "wes")
    secrets = "/api/v1/namespaces/shop/secrets"
    await site.everywhere("wes", 200, secrets)
    rest, request = site.rest(1, "wes"), pb.WatchRequest(type=pb.Type(resource="secrets"), namespace="shop")
    async with (
        asyncio.timeout(PATIENCE_S),
        site.grpc(2, "wes") as client,
        rest.session.get(f"{rest.base}{secrets}?watch=1") as lost,
        rest.watch(f"{CONFIG_MAPS}?watch=1") as kept,
    ):
        stream = client.transport.stream("Objects", "Watch", request)
        await anext(stream)
        await steer("delete", "rolebinding", "user:wes:edit", "-n", "shop")
        with pytest.raises(ApiError, match='cannot watch resource "secrets"'):
            _ = [event async for event in stream]
        last = json.loads((await lost.read()).splitlines()[-1])
        assert (last["type"], last["object"]["code"]) == ("ERROR", 403)
        await site.rest().made(CONFIG_MAPS, config_map("still-visible"))
        while await kept.next_summary() != ("ADDED", "still-visible"):
            pass


@pytest.mark.release
async def test_adding_a_revoked_user_again_revives_no_old_certificate_or_role(site: Any, steer: Any) -> None:
    files.create_user(site.folder, site.folder / "ca", "cleo", ["system:masters"], CLOCK)
    site.keep("cleo-1", (await steer("user", "add", "cleo", "-n", "shop", "--role", "admin")).out)
    await steer("user", "revoke", "cleo")
    site.keep("cleo-2", (await steer("user", "add", "cleo", "-n", "shop", "--role", "view")).out)
    await site.everywhere("cleo-2", 200)
    files.renew_user(site.folder / "cleo-1.crt", site.folder / "ca", CLOCK)
    for old in ("cleo", "cleo-1"):
        await site.everywhere(old, 401)
    assert (await listed(steer, "cleo"))["roles"] == ["shop/view"]


@pytest.mark.release
async def test_one_certificate_or_all_but_one_can_be_revoked(site: Any, steer: Any) -> None:
    files.create_user(site.folder, site.folder / "ca", "dana", [], CLOCK)
    for name in ("dana-1", "dana-2"):
        site.keep(name, (await steer("user", "add", "dana")).out)
    await steer("user", "revoke", "dana", "--certificate", site.folder / "dana-1.crt")
    await site.everywhere("dana-1", 401)
    await site.everywhere("dana", 200)
    await steer("user", "revoke", "dana", "--keep", site.folder / "dana-2.crt")
    await site.everywhere("dana", 401)
    await site.everywhere("dana-2", 200)
    refused = await steer("user", "revoke", "dana", "--keep", site.folder / "dana-1.crt", code=1)
    assert "already revoked" in refused.err
    assert "belongs to" in (await steer("user", "revoke", "dana", "--keep", site.folder / "admin.crt", code=1)).err


async def test_a_token_is_revoked_with_its_user_until_the_user_is_added_again(site: Any, steer: Any) -> None:
    await site.everywhere("", 200, Authorization="Bearer tom-token")
    assert "check the spelling" in (await steer("user", "revoke", "tom")).err
    await site.everywhere("", 401, Authorization="Bearer tom-token")
    review = await site.rest().made("/apis/authentication.k8s.io/v1/tokenreviews", {"spec": {"token": "tom-token"}})
    assert not review["status"].get("authenticated")
    async with site.grpc(user="alice", token="tom-token") as client:
        with pytest.raises(ApiError, match="was revoked"):
            await client.kinds()
    await steer("user", "add", "tom", "--no-certificate")
    await site.everywhere("", 200, Authorization="Bearer tom-token")


@pytest.mark.release
@pytest.mark.parametrize(
    ("words", "problem"),
    [
        ("add eve --role edit", "either --namespace or --cluster-wide"),
        ("add eve --role editor -n shop", 'role "editor" not found'),
        ("add eve --role edit -n missing", '"missing" not found'),
        ("add eve --group system:members", "reserved"),
        ("add eve --ttl 9000h", "at most 365 days"),
        ("add eve --as alice", "cannot create resource"),
        ("add system:node:eve", "is a node"),
        ("revoke admin", "lock you out"),
        ("revoke system:member:control-1", "reserved"),
        ("revoke eve --as alice", "cannot delete resource"),
    ],
)
async def test_mistakes_are_refused_and_leave_nothing_behind(steer: Any, words: str, problem: str) -> None:
    assert problem in (await steer("user", *words.split(), code=1)).err
    assert not await listed(steer, "eve")


async def test_adding_a_user_needs_the_permission_to_impersonate_that_user(site: Any, steer: Any) -> None:
    rbac = "/apis/rbac.authorization.k8s.io/v1"
    rules = [{"apiGroups": ["cluster", ""], "resources": ["users"], "verbs": ["create", "impersonate"]}]
    await site.rest().made(f"{rbac}/clusterroles", {"metadata": {"name": "recruiter"}, "rules": rules})
    await steer("user", "add", "hr", "--role", "recruiter", "--cluster-wide", "--no-certificate")
    await steer("user", "add", "fred", "--as", "hr")
    refused = await steer("user", "add", "fred", "--group", "system:masters", "--as", "hr", code=1)
    assert "cannot impersonate" in refused.err


@pytest.mark.release
async def test_a_deleted_node_loses_the_api_the_registry_and_renewal(site: Any, steer: Any) -> None:
    key, request = new_key("gone")
    (site.folder / "gone.key").write_bytes(key)
    (site.folder / "gone.crt").write_bytes(
        files.PkiFolder(site.folder / "ca").authority(CLOCK).sign_node(request, "gone")
    )
    await site.rest().made("/api/v1/nodes", {"metadata": {"name": "gone"}})
    await site.everywhere("gone", 200, "/v2/")
    await steer("delete", "node", "gone")
    await site.rest().made("/api/v1/nodes", {"metadata": {"name": "gone"}})  # another machine with the same name
    for path in ("/v2/", "/api/v1/nodes/gone"):
        await site.everywhere("gone", 401, path)
    for member in range(3):
        async with site.grpc(member, "gone") as client:
            with pytest.raises(ApiError, match="was revoked"):
                await client.transport.unary("NodeGateway", "Renew", node_pb2.RenewRequest(csr_pem=request))


@pytest.mark.release
async def test_a_member_that_was_down_refuses_its_first_request(site: Any, steer: Any, tmp_path: Path) -> None:
    await steer("user", "add", "gil", "--file", tmp_path / "gil")
    assert (tmp_path / "gil").stat().st_mode & 0o777 == 0o600
    site.keep("gil", (tmp_path / "gil").read_text())
    await site.members[2].stop()
    await steer("user", "revoke", "gil")
    site.members[2] = Member(site.members[2].config, CLOCK, SystemEntropy())
    await site.members[2].start()
    await until(lambda: site.members[2].leadership.leader)
    assert (await site.rest(2, "gil").get("/api/v1/namespaces/shop")).status == 401

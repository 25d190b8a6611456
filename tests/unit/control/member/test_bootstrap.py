"""What every cluster has from its first moment."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from steersman.errors import ApiError
from steersman_common.foreign.values import local_path_class
from steersman_control.api.cluster.members import MemberAddresses, Members
from steersman_control.member import bootstrap
from steersman_control.store.local import LocalStore
from tests.support.clusters import new_cluster


async def test_an_empty_store_becomes_a_cluster_once():
    store, client = new_cluster()
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
    names = {item["metadata"]["name"] for item in await client.list("namespaces", "")}
    assert names == {"default", "kube-system", "kube-public", "kube-node-lease"}
    assert (await client.get("services", "kubernetes"))["spec"]["clusterIP"] == "10.96.0.1"
    assert (await client.get("services", "kube-dns", "kube-system"))["spec"]["clusterIP"] == "10.96.0.10"
    before = store.revision
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
    assert store.revision == before


async def test_what_was_deleted_comes_back():
    _, client = new_cluster()
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
    await client.delete("services", "kubernetes")
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
    assert await client.get("services", "kubernetes")


async def test_services_that_every_pod_needs_come_back_by_themselves():
    store, client = new_cluster()
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
    members = Members(store, dict, 7443)
    await members.write("a", MemberAddresses("10.0.0.1:7443", "10.0.0.1:6443"), "test")
    status = lambda: SimpleNamespace(members=[SimpleNamespace(name="a", reachable=True)])  # noqa: E731
    tasks = [
        asyncio.create_task(members.follow()),
        asyncio.create_task(bootstrap.keep_services(client, store, "10.96.0.0/16", "10.96.0.10", every_s=0.01)),
        asyncio.create_task(bootstrap.keep_api_published(client, store, members, status)),  # type: ignore[arg-type]
    ]
    await _appears(store, "/discovery.k8s.io/endpointslices/", 0)
    for plural, name, namespace, prefix in (
        ("services", "kubernetes", "default", "/core/services/"),
        ("services", "kube-dns", "kube-system", "/core/services/"),
        ("endpointslices", "kubernetes", "default", "/discovery.k8s.io/endpointslices/"),
    ):
        before = store.revision
        await client.delete(plural, name, namespace)
        await _appears(store, prefix, before)
        assert await client.get(plural, name, namespace)
    for task in tasks:
        task.cancel()


async def _appears(store: LocalStore, prefix: str, after: int) -> None:
    async for batch in store.watch(prefix, after):
        if not batch.events[-1].deleted:
            return


async def test_an_address_that_a_user_holds_stops_nothing():
    _, client = new_cluster()
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
    await client.delete("services", "kube-dns", "kube-system")
    body = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "mine"},
        "spec": {"ports": [{"port": 1}], "clusterIP": "10.96.0.10"},
    }
    await client.create(body)
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
    assert len(await client.list("services", "kube-system")) == 0


async def test_the_apis_endpoints_follow_the_members():
    store, client = new_cluster()
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")

    async def endpoints() -> dict[str, list[str]]:
        slices = await client.list("endpointslices", "default")
        return {
            f"{one['metadata']['name']}:{one['ports'][0]['port']}": [end["addresses"][0] for end in one["endpoints"]]
            for one in slices
        }

    await bootstrap.publish_api(client, ["10.0.0.1:6443", "10.0.0.2:6443"])
    assert await endpoints() == {"kubernetes:6443": ["10.0.0.1", "10.0.0.2"]}
    before = store.revision
    await bootstrap.publish_api(client, ["10.0.0.2:6443", "10.0.0.1:6443"])
    assert store.revision == before
    await bootstrap.publish_api(client, ["10.0.0.1:6443", "10.0.0.1:6444", "host.example:6443"])
    assert await endpoints() == {"kubernetes:6443": ["10.0.0.1"], "kubernetes-6444:6444": ["10.0.0.1"]}
    await bootstrap.publish_api(client, ["10.0.0.3:6443"])
    assert await endpoints() == {"kubernetes:6443": ["10.0.0.3"]}


async def test_who_is_no_member_any_more_is_forgotten():
    store, client = new_cluster()
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
    members = Members(store, dict, 7443)
    for name, host in (("a", "10.0.0.1"), ("b", "10.0.0.2"), ("gone", "10.0.0.4")):
        await members.write(name, MemberAddresses(f"{host}:7443", f"{host}:6443"), "test")
    there = [SimpleNamespace(name="a", reachable=True), SimpleNamespace(name="b", reachable=False)]
    status = lambda: SimpleNamespace(members=there)  # noqa: E731
    following = asyncio.create_task(members.follow())
    keeping = asyncio.create_task(bootstrap.keep_api_published(client, store, members, status))  # type: ignore[arg-type]
    async for batch in store.watch("/discovery.k8s.io/endpointslices/", 0):
        if batch.events[-1].value is not None and b"10.0.0.1" in batch.events[-1].value:
            break
    while "gone" in members.announced:
        await members.changed.wait()
    assert members.grpc_addresses() == ["10.0.0.1:7443", "10.0.0.2:7443"]
    (published,) = await client.list("endpointslices", "default")
    assert [end["addresses"] for end in published["endpoints"]] == [["10.0.0.1"]]
    for task in (keeping, following):
        task.cancel()


async def test_only_a_new_cluster_serves_load_balancers_on_its_nodes():
    for upgraded in (False, True):
        _, client = new_cluster()
        if upgraded:
            await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
        await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10", balance_on_nodes=True)
        system = await client.get("namespaces", "kube-system")
        assert ("steersman.io/load-balancer-on-nodes" in system["metadata"].get("annotations", {})) != upgraded


async def test_the_real_local_path_class_can_replace_the_built_in_one():
    _, client = new_cluster()
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
    real = {"provisioner": "rancher.io/local-path"}
    with pytest.raises(ApiError, match="steer delete storageclass local-path"):
        await client.patch("storageclasses", "local-path", real)
    await client.delete("storageclasses", "local-path")
    await client.create(local_path_class() | real)
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
    assert (await client.get("storageclasses", "local-path"))["provisioner"] == real["provisioner"]

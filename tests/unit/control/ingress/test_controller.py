"""From an Ingress to what nodes are sent, over the real handlers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from typing import Any

import pytest
import yaml
from cryptography import x509
from prometheus_client import REGISTRY

from control.ca.certificates import CertificateAuthority
from control.ingress import ledger, proxyservice
from control.ingress.controller import IngressController
from control.sessions.feed import Feed
from steersman.errors import ApiError
from steersman.types.proxy import ProxyHost, ProxyPorts
from steersman_common import foreign
from steersman_common.foreign.values import ENABLE_LB
from tests.support.patience import until
from tests.unit.control.ingress.asking import rule
from tests.unit.control.sessions.plane import Plane, running_plane

PATHS = [{"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}}]


class Node:
    """What a node's agent would know."""

    def __init__(self, plane: Plane) -> None:
        self.feed: Feed = plane.feeds.open("node-1")
        self.objects: dict[str, bytes] = {}
        self.changed: list[str] = []

    def listen(self) -> None:
        while (message := self.feed.take()) is not None:
            for event in message.changes.events:
                key = f"{event.object.kind}/{event.object.namespace}/{event.object.name}"
                self.changed.append(key)
                if event.object.json:
                    self.objects[key] = event.object.json
                else:
                    del self.objects[key]
            if not self.feed.pending.is_set():
                return

    def has(self, key: str) -> bool:
        self.listen()
        return key in self.objects


@pytest.fixture
async def plane() -> AsyncIterator[Plane]:
    plane = Plane()
    await plane.start()
    await plane.create("Node", "node-1", status={"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]})
    plane.tasks.append(
        asyncio.ensure_future(IngressController(plane.client, plane.feeds, plane.clock, plane._yield).run())
    )
    yield plane
    for task in plane.tasks:
        task.cancel()
    await asyncio.gather(*plane.tasks, return_exceptions=True)


async def comes(ask: Callable[[], Awaitable[Any]], expected: Any = None) -> None:
    """Ask until the answer is as expected; None: until there is any."""

    async def is_expected() -> bool:
        with suppress(ApiError, KeyError):
            return await ask() == expected or expected is None
        return False

    await until(is_expected, f"the answer {expected}")


async def reached_at(plane: Plane, name: str) -> Any:
    return (await plane.client.get("ingresses", name, "default"))["status"]["loadBalancer"]["ingress"]


async def services(plane: Plane) -> Any:
    return [one["metadata"]["name"] for one in await plane.client.list("services", "kube-system")]


async def make(plane: Plane, name: str, **annotations: str) -> None:
    spec = {
        "ingressClassName": "steersman",
        "tls": [{"hosts": [f"{name}.example"], "secretName": "cert"}],
        "rules": [{"host": f"{name}.example", "http": {"paths": PATHS}}],
    }
    metadata = {"name": name, "namespace": "default", "annotations": annotations}
    await plane.client.create(
        {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec}
    )


async def test_nodes_get_hosts_ports_and_certificates_and_an_ingress_gets_its_address(plane: Plane) -> None:
    await plane.create("Secret", "cert", stringData={"tls.crt": "a"})
    node = Node(plane)
    await plane.until(lambda: node.has("ProxyPorts//ports"))
    assert not ProxyPorts.decode(node.objects["ProxyPorts//ports"]).ports, "without an Ingress proxies have no port"
    assert "Secret/default/cert" not in node.objects
    await make(plane, "a")
    await plane.until(lambda: node.has("ProxyHost/https-443/a.example") and node.has("Secret/default/cert"))
    [route] = ProxyHost.decode(node.objects["ProxyHost/https-443/a.example"]).routes
    assert route.backends[0].service == "default/web"
    assert [port.number for port in ProxyPorts.decode(node.objects["ProxyPorts//ports"]).ports] == [80, 443]
    await comes(lambda: reached_at(plane, "a"), [{"ip": "192.0.2.1"}])


@pytest.mark.parametrize("end", ["deletion", "lost leadership"])
async def test_the_expiry_of_a_certificate_is_exported_while_it_is_served(plane: Plane, end: str) -> None:
    def expiry() -> float | None:
        labels = {"namespace": "default", "secret": "cert"}
        return REGISTRY.get_sample_value("steersman_ingress_certificate_expiration_seconds", labels)

    authority, _ = CertificateAuthority.create(plane.clock, "test")
    await plane.create("Secret", "cert", stringData={"tls.crt": "not a certificate"})
    await make(plane, "a")
    for pem in (authority.issue_member("a", ["a.example"]).certificate, authority.certificate_pem):
        await plane.client.patch("secrets", "cert", {"stringData": {"tls.crt": pem.decode()}}, "default")
        expected = x509.load_pem_x509_certificate(pem).not_valid_after_utc.timestamp()
        await plane.until(lambda expected=expected: expiry() == expected)
    if end == "deletion":
        await plane.client.delete("ingresses", "a", "default")
    else:
        plane.tasks[-1].cancel()
    await plane.until(lambda: expiry() is None)


async def test_another_ingress_leaves_the_hosts_of_the_first_alone(plane: Plane) -> None:
    node = Node(plane)
    await make(plane, "a")
    await plane.until(lambda: node.has("ProxyHost/http-80/a.example"))
    node.changed.clear()
    await make(plane, "b")
    await plane.until(lambda: node.has("ProxyHost/http-80/b.example"))
    assert not [key for key in node.changed if "a.example" in key]
    await plane.client.delete("ingresses", "a", "default")
    await plane.until(lambda: not node.has("ProxyHost/http-80/a.example"))


async def test_an_address_of_all_proxies_takes_the_place_of_the_nodes(plane: Plane) -> None:
    await plane.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-system"}})
    await make(plane, "a")
    status = {"status": {"loadBalancer": {"ingress": [{"ip": "198.51.100.7"}]}}}
    patch = plane.client.patch
    await comes(lambda: patch("v1/Service", "ingress", status, "kube-system", subresource="status"))
    await comes(lambda: reached_at(plane, "a"), [{"ip": "198.51.100.7"}])
    [piece] = await plane.client.list("endpointslices", "kube-system")
    assert [one["addresses"] for one in piece["endpoints"]] == [["192.0.2.1"]]
    await plane.client.delete("ingresses", "a", "default")
    await comes(lambda: services(plane), [])


async def test_an_excluded_node_serves_nothing_and_gets_no_tls_key(plane: Plane) -> None:
    await plane.create("Secret", "cert", stringData={"tls.crt": "a"})
    node = Node(plane)
    await make(plane, "a")
    await plane.until(lambda: node.has("ProxyHost/http-80/a.example"))
    await plane.until(lambda: node.has("ProxyPorts//ports"))
    assert not ProxyPorts.decode(node.objects["ProxyPorts//ports"]).excluded
    await plane.until(lambda: node.has("Secret/default/cert"))
    label = {"node.kubernetes.io/exclude-from-external-load-balancers": ""}
    await plane.client.patch("v1/Node", "node-1", {"metadata": {"labels": label}})
    await plane.until(
        lambda: node.has("ProxyPorts//ports") and bool(ProxyPorts.decode(node.objects["ProxyPorts//ports"]).excluded)
    )
    assert not node.has("Secret/default/cert")
    assert not Node(plane).has("Secret/default/cert"), "nor does a new session of the node"
    await plane.client.patch("v1/Node", "node-1", {"metadata": {"labels": dict.fromkeys(label)}})
    await plane.until(lambda: node.has("Secret/default/cert"))


async def test_what_is_not_served_is_an_event_also_after_that_has_expired(plane: Plane) -> None:
    await make(plane, "a", **{"nginx.ingress.kubernetes.io/mirror-target": "https://b.example"})

    async def has_arrived() -> bool:
        return any(b"mirror-target is not supported" in kv.value for kv in plane.store.present("/core/events/").kvs)

    await comes(has_arrived, expected=True)
    for event in await plane.client.list("v1/Event", "default"):
        await plane.client.delete("v1/Event", event["metadata"]["name"], "default")
    await comes(has_arrived, expected=True)


async def on_shop(plane: Plane, namespace: str, name: str, path: str) -> None:
    spec = {"ingressClassName": "steersman", **yaml.safe_load(rule(path, host="shop.example"))}
    metadata = {"name": name, "namespace": namespace}
    await plane.client.apply(
        {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec}
    )


async def test_an_upgrade_keeps_what_was_served_and_each_leader_decides_alike() -> None:
    async with running_plane() as plane:
        for namespace in ("kube-system", "a", "b"):
            await plane.create("Namespace", namespace)
        await plane.create("Node", "node-1", status={"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]})

        async def elect() -> None:
            plane.tasks.append(asyncio.create_task(IngressController(plane.client, plane.feeds, plane.clock).run()))

        async def depose() -> None:
            leader = plane.tasks.pop()
            leader.cancel()
            await asyncio.gather(leader, return_exceptions=True)

        async def routes_after(marker: str) -> set[str]:
            await make(plane, marker)
            await comes(lambda: reached_at(plane, marker))
            host = ProxyHost.decode(plane.feeds.get("ProxyHost", "http-80/shop.example").raw)
            return {f"{route.name} {route.match.path.value}" for route in host.routes}

        await on_shop(plane, "b", "shop", "/")
        await on_shop(plane, "a", "api", "/api")
        await elect()
        served = {"ingress/b/shop /", "ingress/a/api /api"}
        assert await routes_after("upgraded") == served
        await on_shop(plane, "a", "login", "/login")
        await plane.client.patch("ingresses", "shop", {"metadata": {"labels": {"changed": "last"}}}, "b")
        assert await routes_after("refused") == served
        assert not (await plane.client.get("ingresses", "login", "a"))["status"]["loadBalancer"].get("ingress")
        await depose()
        await elect()
        assert await routes_after("elected") == served


async def test_a_translation_follows_the_global_settings_and_the_hosts_other_ingresses(plane: Plane) -> None:
    node = Node(plane)

    async def routes() -> list[tuple[str, int]]:
        node.listen()
        host = ProxyHost.decode(node.objects["ProxyHost/https-443/shop.example"])
        return sorted((route.match.path.kind, route.max_body) for route in host.routes)

    async def create(name: str, annotations: dict[str, str]) -> None:
        spec = yaml.safe_load(rule(f"/{name}", host="shop.example"))
        metadata = {"name": name, "namespace": "default", "annotations": annotations}
        await plane.client.create(
            {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec}
        )

    await create("plain", {})
    await create("regex", {"nginx.ingress.kubernetes.io/use-regex": "true"})
    await comes(routes, [("prefix", 0), ("regex", 0), ("regex", 0)])
    await plane.client.delete("ingresses", "regex", "default")
    await plane.create("Namespace", "kube-system")
    metadata = {"name": "ingress-settings", "namespace": "kube-system"}
    with pytest.raises(ApiError, match="block-cidrs"):
        await plane.client.create(
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"block-cidrs": "x"}}
        )
    data = {"proxy-body-size": "1k", "use-proxy-protocol": "true"}
    await plane.client.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})
    await comes(routes, [("prefix", 1024)])
    assert all(port.clients.proxy_protocol for port in ProxyPorts.decode(node.objects["ProxyPorts//ports"]).ports)


async def test_a_full_ledger_is_saved() -> None:
    async with running_plane() as plane:
        await plane.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-system"}})
        store = ledger.LedgerStore(plane.client)
        for claims in (1, ledger.MAX_CLAIMS):
            await store.save(ledger.Ledger({f"{number:024}": number for number in range(claims)}))
            assert len((await ledger.LedgerStore(plane.client).load()).seniority) == claims


async def test_servicelbs_label_limits_the_nodes_once_the_cluster_has_adopted_it(plane: Plane) -> None:
    await plane.create("Node", "node-2", status={"addresses": [{"type": "InternalIP", "address": "192.0.2.2"}]})
    await plane.client.patch("nodes", "node-2", {"metadata": {"labels": {ENABLE_LB: "true"}}})
    await make(plane, "a")
    await comes(lambda: reached_at(plane, "a"), [{"ip": "192.0.2.1"}, {"ip": "192.0.2.2"}])
    await plane.create("Namespace", "", metadata={"name": "kube-system", "annotations": {foreign.ENABLED: "true"}})
    await comes(lambda: reached_at(plane, "a"), [{"ip": "192.0.2.2"}])


async def test_a_deleted_shared_service_is_recreated(plane: Plane) -> None:
    await plane.create("Namespace", "", metadata={"name": "kube-system"})
    await make(plane, "a")
    await plane.until(lambda: plane.feeds.get("Service", proxyservice.KEY) is not None)
    await comes(lambda: reached_at(plane, "a"))
    await plane.client.delete("services", proxyservice.NAME, "kube-system")
    await comes(lambda: services(plane), [proxyservice.NAME])


async def test_an_older_versions_ledger_is_unchanged_until_a_listener_set_exists() -> None:
    async with running_plane() as plane:
        await plane.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-system"}})
        store = ledger.LedgerStore(plane.client)
        await store.save(ledger.Ledger())
        for has_sets, stored in ((False, None), (True, frozenset())):
            await store.save(ledger.Ledger(listeners=frozenset()), has_listener_sets=has_sets)
            assert (await store.load()).listeners == stored

"""The ingress controller, from an Ingress in the API to its status and to the configuration that an agent receives."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest
from cryptography import x509
from prometheus_client import REGISTRY

from steersman.errors import ApiError
from steersman_common.components import switches
from steersman_common.foreign.values import ENABLE_LB
from steersman_common.network import externaladdresses
from steersman_common.nodes.nodelabels import EXCLUDED
from steersman_control.ca.certificates import CertificateAuthority
from steersman_control.controllers.framework.statusconflicts import UNDONE_MAX
from steersman_control.ingress import ledger, proxyservice
from tests.support import addons
from tests.support.patience import until
from tests.unit.control.ingress.cluster import NODE, NODE_ADDRESS, TLS_SECRET, Agent, IngressCluster
from tests.unit.control.sessions.plane import running_plane

HTTP = "http-80"
HTTPS = "https-443"


@pytest.fixture
async def leaderless() -> AsyncIterator[IngressCluster]:
    """A cluster whose ingress controller has not started."""
    async with running_plane() as plane:
        cluster = IngressCluster(plane)
        await plane.create("Namespace", "kube-system")
        await plane.create("Secret", TLS_SECRET, stringData={"tls.crt": "not a certificate"})
        await cluster.add_node(NODE, NODE_ADDRESS)
        yield cluster
        await cluster.stop_controller()


@pytest.fixture
async def cluster(leaderless: IngressCluster) -> IngressCluster:
    leaderless.start_controller()
    return leaderless


@pytest.fixture
async def agent(leaderless: IngressCluster) -> Agent:
    return Agent(leaderless.plane)


# --- what agents receive ---


async def test_without_an_ingress_an_agent_gets_no_port_and_no_secret(cluster: IngressCluster, agent: Agent) -> None:
    await until(lambda: agent.ports() is not None)
    assert agent.ports().ports == ()
    assert not agent.has_tls_secret()


async def test_an_agent_gets_the_routes_ports_and_secret_of_an_ingress(cluster: IngressCluster, agent: Agent) -> None:
    await cluster.create_ingress("a", "a.example", tls=True)
    (route,) = await until(lambda: agent.routes(HTTPS, "a.example"))
    assert route.backends[0].service == "default/web"
    await until(agent.has_tls_secret)
    assert [port.number for port in agent.ports().ports] == [80, 443]


async def test_a_new_ingress_does_not_resend_other_hosts(cluster: IngressCluster, agent: Agent) -> None:
    await cluster.create_ingress("a", "a.example")
    await until(lambda: agent.routes(HTTP, "a.example"))
    agent.take_changed_keys()
    await cluster.create_ingress("b", "b.example")
    await until(lambda: agent.routes(HTTP, "b.example"))
    assert [key for key in agent.take_changed_keys() if "a.example" in key] == []


async def test_the_host_of_a_deleted_ingress_is_removed(cluster: IngressCluster, agent: Agent) -> None:
    await cluster.create_ingress("a", "a.example")
    await cluster.create_ingress("b", "b.example")
    await until(lambda: agent.routes(HTTP, "a.example") and agent.routes(HTTP, "b.example"))
    await cluster.client.delete("ingresses", "a", "default")
    await until(lambda: not agent.routes(HTTP, "a.example"))
    assert agent.routes(HTTP, "b.example")


async def test_an_excluded_node_has_no_tls_key_until_it_is_included(cluster: IngressCluster, agent: Agent) -> None:
    await cluster.create_ingress("a", "a.example", tls=True)
    await until(lambda: agent.has_tls_secret() and agent.ports() is not None)
    assert not agent.ports().excluded

    await cluster.client.patch("nodes", NODE, {"metadata": {"labels": {EXCLUDED: ""}}})
    await until(lambda: agent.ports().excluded)
    assert not agent.has_tls_secret()
    new_session = Agent(cluster.plane)
    assert not new_session.has_tls_secret()

    await cluster.client.patch("nodes", NODE, {"metadata": {"labels": {EXCLUDED: None}}})
    await until(agent.has_tls_secret)


async def test_use_regex_applies_to_a_hosts_other_ingresses_while_it_exists(
    cluster: IngressCluster, agent: Agent
) -> None:
    def path_kinds() -> list[str]:
        return sorted(route.match.path.kind for route in agent.routes(HTTPS, "shop.example"))

    use_regex = {"nginx.ingress.kubernetes.io/use-regex": "true"}
    await cluster.create_ingress("plain", "shop.example", "/plain")
    await cluster.create_ingress("regex", "shop.example", "/regex", annotations=use_regex)
    await until(lambda: path_kinds() == ["prefix", "regex", "regex"])
    await cluster.client.delete("ingresses", "regex", "default")
    await until(lambda: path_kinds() == ["prefix"])


# --- global settings ---


async def create_settings(cluster: IngressCluster, data: dict[str, str]) -> None:
    metadata = {"name": "ingress-settings", "namespace": "kube-system"}
    await cluster.client.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})


async def test_global_settings_change_existing_routes_and_ports(cluster: IngressCluster, agent: Agent) -> None:
    await cluster.create_ingress("a", "a.example")
    (route,) = await until(lambda: agent.routes(HTTPS, "a.example"))
    assert route.max_body == 0
    await create_settings(cluster, {"proxy-body-size": "1k", "use-proxy-protocol": "true"})
    await until(lambda: agent.routes(HTTPS, "a.example")[0].max_body == 1024)
    assert [port.clients.proxy_protocol for port in agent.ports().ports] == [True, True]


async def test_invalid_access_control_in_the_global_settings_is_refused(cluster: IngressCluster) -> None:
    with pytest.raises(ApiError, match="block-cidrs"):
        await create_settings(cluster, {"block-cidrs": "x"})


# --- addresses ---


async def test_without_a_load_balancer_an_ingress_has_the_nodes_addresses(cluster: IngressCluster) -> None:
    await cluster.create_ingress("a", "a.example")
    await cluster.wait_for_addresses("a", NODE_ADDRESS)


async def lose(cluster: IngressCluster, node: str, time: str) -> None:
    condition = {"type": "Ready", "status": "Unknown", "lastTransitionTime": f"2026-01-01T{time}Z"}
    await cluster.client.patch("nodes", node, {"status": {"conditions": [condition]}}, subresource="status")


async def test_if_every_node_is_silent_the_last_endpoints_and_addresses_stay(cluster: IngressCluster) -> None:
    await cluster.add_node("node-2", "192.0.2.2")
    await cluster.add_node("long-dead", "192.0.2.3")
    await lose(cluster, "long-dead", "09:00:00")
    await cluster.create_ingress("a", "a.example")
    await lose(cluster, NODE, "10:00:00")
    await cluster.wait_for_addresses("a", "192.0.2.2")

    await lose(cluster, "node-2", "10:00:02")
    await cluster.wait_for_addresses("a", NODE_ADDRESS, "192.0.2.2")

    await cluster.stop_controller()
    cluster.start_controller()
    await cluster.create_ingress("b", "b.example")
    await cluster.wait_for_addresses("b", NODE_ADDRESS, "192.0.2.2")
    (endpoint_slice,) = await cluster.client.list("endpointslices", "kube-system")
    assert [endpoint["nodeName"] for endpoint in endpoint_slice["endpoints"]] == [NODE, "node-2"]


async def test_an_excluded_node_does_not_count_as_one_that_still_serves(cluster: IngressCluster) -> None:
    await cluster.add_node("node-2", "192.0.2.2")
    await cluster.client.patch("nodes", "node-2", {"metadata": {"labels": {EXCLUDED: ""}}})
    await lose(cluster, NODE, "10:00:00")
    await cluster.create_ingress("a", "a.example")
    await cluster.wait_for_addresses("a", NODE_ADDRESS)


async def test_an_ingress_has_the_load_balancer_address_of_the_shared_service(cluster: IngressCluster) -> None:
    await cluster.create_ingress("a", "a.example")
    await cluster.wait_for_shared_service()
    status = {"status": {"loadBalancer": {"ingress": [{"ip": "198.51.100.7"}]}}}
    await cluster.client.patch("services", proxyservice.NAME, status, "kube-system", subresource="status")
    await cluster.wait_for_addresses("a", "198.51.100.7")
    (endpoint_slice,) = await cluster.client.list("endpointslices", "kube-system")
    assert [endpoint["addresses"] for endpoint in endpoint_slice["endpoints"]] == [[NODE_ADDRESS]]


async def test_the_shared_service_is_deleted_with_the_last_ingress(cluster: IngressCluster) -> None:
    await cluster.create_ingress("a", "a.example")
    await cluster.wait_for_shared_service()
    await cluster.client.delete("ingresses", "a", "default")
    await cluster.wait_for_shared_service(exists=False)


async def test_a_deleted_shared_service_is_recreated(cluster: IngressCluster) -> None:
    await cluster.create_ingress("a", "a.example")
    await until(lambda: cluster.plane.feeds.get("Service", proxyservice.KEY) is not None)
    await cluster.wait_for_addresses("a", NODE_ADDRESS)
    await cluster.client.delete("services", proxyservice.NAME, "kube-system")
    await cluster.wait_for_shared_service()


async def test_the_servicelb_label_selects_nodes(cluster: IngressCluster) -> None:
    await cluster.add_node("node-2", "192.0.2.2")
    await cluster.client.patch("nodes", "node-2", {"metadata": {"labels": {ENABLE_LB: "true"}}})
    await cluster.create_ingress("a", "a.example")
    await cluster.wait_for_addresses("a", "192.0.2.2")


# --- metrics and events ---


def exported_expiry() -> float | None:
    labels = {"namespace": "default", "secret": TLS_SECRET}
    return REGISTRY.get_sample_value("steersman_ingress_certificate_expiration_seconds", labels)


async def store_certificate_and_wait_for_its_expiry(cluster: IngressCluster, pem: bytes) -> None:
    await cluster.client.patch("secrets", TLS_SECRET, {"stringData": {"tls.crt": pem.decode()}}, "default")
    expiry = x509.load_pem_x509_certificate(pem).not_valid_after_utc.timestamp()
    await until(lambda: exported_expiry() == expiry)


@pytest.mark.parametrize("end", ["deletion", "lost leadership"])
async def test_the_expiry_of_a_certificate_is_exported_while_it_is_served(cluster: IngressCluster, end: str) -> None:
    authority, _ = CertificateAuthority.create(cluster.plane.clock, "test")
    await cluster.create_ingress("a", "a.example", tls=True)
    await store_certificate_and_wait_for_its_expiry(cluster, authority.issue_member("a", ["a.example"]).certificate)
    await store_certificate_and_wait_for_its_expiry(cluster, authority.certificate_pem)
    if end == "deletion":
        await cluster.client.delete("ingresses", "a", "default")
    else:
        await cluster.stop_controller()
    await until(lambda: exported_expiry() is None)


async def test_the_event_for_an_unsupported_annotation_returns_after_it_expires(cluster: IngressCluster) -> None:
    async def warnings() -> list[str]:
        events = await cluster.client.list("v1/Event", "default")
        return [event["metadata"]["name"] for event in events if "mirror-target is not supported" in event["message"]]

    annotations = {"nginx.ingress.kubernetes.io/mirror-target": "https://b.example"}
    await cluster.create_ingress("a", "a.example", annotations=annotations)
    for name in await until(warnings):
        await cluster.client.delete("v1/Event", name, "default")
    await until(warnings)


# --- hosts that several namespaces use ---


async def test_without_a_ledger_the_older_ingress_gets_a_contested_host_and_keeps_it(
    leaderless: IngressCluster, agent: Agent
) -> None:
    cluster = leaderless
    served = {"ingress/b/shop /"}

    async def reconciled_routes(marker: str) -> set[str]:
        """Return the shared host's routes. A new Ingress with an address shows that the controller has run."""
        await cluster.create_ingress(marker, f"{marker}.example")
        await cluster.wait_for_addresses(marker, NODE_ADDRESS)
        return {f"{route.name} {route.match.path.value}" for route in agent.routes(HTTP, "shop.example")}

    await cluster.plane.create("Namespace", "a")
    await cluster.plane.create("Namespace", "b")
    await cluster.create_ingress("shop", "shop.example", "/", namespace="b")
    await cluster.create_ingress("api", "shop.example", "/api", namespace="a")
    cluster.start_controller()
    assert await reconciled_routes("first") == served

    await cluster.create_ingress("login", "shop.example", "/login", namespace="a")
    await cluster.client.patch("ingresses", "shop", {"metadata": {"labels": {"changed": "last"}}}, "b")
    assert await reconciled_routes("refused") == served
    assert await cluster.addresses("login", "a") == []

    await cluster.stop_controller()
    cluster.start_controller()
    assert await reconciled_routes("new-leader") == served


async def test_a_ledger_can_grow_to_its_largest_size(leaderless: IngressCluster) -> None:
    store = ledger.LedgerStore(leaderless.client)
    for count in (1, ledger.MAX_CLAIMS):
        await store.save(ledger.Ledger({f"{number:024}": number for number in range(count)}))
        loaded = await ledger.LedgerStore(leaderless.client).load()
        assert len(loaded.seniority) == count


async def test_an_older_versions_ledger_is_unchanged_until_a_listener_set_exists(leaderless: IngressCluster) -> None:
    store = ledger.LedgerStore(leaderless.client)
    await store.save(ledger.Ledger())
    await store.save(ledger.Ledger(listeners=frozenset()), has_listener_sets=False)
    assert (await store.load()).listeners is None
    await store.save(ledger.Ledger(listeners=frozenset()), has_listener_sets=True)
    assert (await store.load()).listeners == frozenset()


async def test_the_status_lists_a_public_address_once_and_without_private_ones(cluster: IngressCluster) -> None:
    await cluster.add_node("laptop", "100.64.0.7")
    for name, address in (("home-1", "192.168.1.2"), ("home-2", "192.168.1.3")):
        addresses = [{"type": "InternalIP", "address": address}, {"type": "ExternalIP", "address": "203.0.113.1"}]
        await cluster.plane.create("Node", name, status={"addresses": addresses})
    await cluster.create_ingress("a", "a.example")
    await cluster.wait_for_addresses("a", NODE_ADDRESS, "203.0.113.1")

    settings = {"metadata": {"annotations": {externaladdresses.ENABLED: "false"}}}
    await cluster.client.patch("namespaces", "kube-system", settings)
    await cluster.wait_for_addresses("a", "100.64.0.7", NODE_ADDRESS, "203.0.113.1")


@pytest.mark.parametrize("entries", [None, [{"ip": "203.0.113.7"}], [{"hostname": "lb.example"}]])
async def test_an_ingress_stays_served_when_its_status_is_left_to_another_controller(
    cluster: IngressCluster, agent: Agent, entries: object
) -> None:
    async def reports() -> list[int]:
        events = await cluster.client.list("events", "default")
        return [event.get("count", 1) for event in events if event["reason"] == "OtherController"]

    await cluster.create_ingress("web", "web.example")
    patch = {"status": {"loadBalancer": {"ingress": entries}}}
    for _ in range(UNDONE_MAX):
        await cluster.wait_for_addresses("web", NODE_ADDRESS)
        theirs = await cluster.client.patch("ingresses", "web", patch, "default", subresource="status")
    await until(reports, "the conflict is reported")
    await cluster.create_ingress("later", "later.example")
    await cluster.wait_for_addresses("later", NODE_ADDRESS)
    assert await cluster.client.get("ingresses", "web", "default") == theirs
    assert await reports() == [1]
    assert agent.routes(HTTP, "web.example")


async def test_disabled_proxies_withdraw_their_own_address_and_no_other(cluster: IngressCluster) -> None:
    for name in ("ours", "theirs"):
        await cluster.client.create(addons.ingress(name))
        await cluster.wait_for_addresses(name, NODE_ADDRESS)
    await cluster.stop_controller()
    settings = {"metadata": {"annotations": {switches.CHOICES[switches.INGRESS]: switches.DISABLED}}}
    await cluster.client.patch("namespaces", "kube-system", settings)
    status = {"status": {"loadBalancer": {"ingress": [{"ip": "203.0.113.7"}]}}}
    await cluster.client.patch("ingresses", "theirs", status, "default", subresource="status")
    cluster.start_controller()
    await cluster.wait_for_addresses("ours")

    # Behind the built-in load balancer, the owner's controller has the same address.
    status = {"status": {"loadBalancer": {"ingress": [{"ip": NODE_ADDRESS}]}}}
    await cluster.client.patch("ingresses", "ours", status, "default", subresource="status")
    await cluster.create_ingress("later", "later.example")
    await cluster.wait_for_addresses("later", NODE_ADDRESS)
    assert await cluster.addresses("ours") == [NODE_ADDRESS]
    assert await cluster.addresses("theirs") == ["203.0.113.7"]

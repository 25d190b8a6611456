from __future__ import annotations

import random
from typing import Any

import pytest

from steersman._reconciliation.intents import Patch, RecordEvent
from steersman.types import Service
from steersman_common.annotations import ANNOUNCED_BY
from steersman_common.network.holders import held_ports
from steersman_control.controllers.network.addresspool import parse_pool
from steersman_control.controllers.network.loadbalancer import View, addresses, reconcile
from tests.unit.control.controllers.network.balancers import POOL, patched, service


def given(now: Any, *services: Service, pool: Any = POOL) -> tuple[dict[str, str], list[str]]:
    """The addresses that are written, by Service, and the events."""
    intents = reconcile(View(services, pool, frozenset(one.key for one in services)), now).intents
    written = {}
    for one in intents:
        if isinstance(one, Patch) and "status" in one.patch:
            ingress = one.patch["status"]["loadBalancer"]["ingress"]
            if one.done or not ingress:  # otherwise only the ports change
                written[one.name] = ingress[0]["ip"] if ingress else ""
    return written, [one.message for one in intents if isinstance(one, RecordEvent)]


def has(address: str) -> list[dict[str, str]]:
    return [{"ip": address}]


def test_each_gets_an_address_of_its_own_while_there_are_some_and_then_one_with_free_ports(now: Any) -> None:
    services = (service("a", 80), service("b", 80), service("c", 443), service("d", 80))
    written, events = given(now, *services)
    assert written == {"a": "192.0.2.1", "b": "192.0.2.2", "c": "192.0.2.1"}
    (complaint,) = events
    assert complaint.startswith('Failed to allocate IP for "default/d": every address in --load-balancer-addresses ')


def test_an_address_that_someone_else_assigned_stays(now: Any) -> None:
    assert given(now, service("a", ingress=has("198.51.100.7"))) == ({}, [])


def test_a_requested_address_that_left_the_pool_is_withdrawn(now: Any) -> None:
    pinned = service("a", ingress=has("198.51.100.7"), loadBalancerIP="198.51.100.7")
    patch, event = reconcile(View((pinned,), POOL, outdated=frozenset([pinned.key])), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch == {"status": {"loadBalancer": {"ingress": None}}}
    assert isinstance(event, RecordEvent)
    assert "spec.loadBalancerIP 198.51.100.7 is not in" in event.message


def test_a_member_without_a_pool_keeps_assigned_addresses_and_warns(now: Any) -> None:
    keys = frozenset(["default/a"])
    (event,) = reconcile(View((service("a", ingress=has("192.0.2.1")),), parse_pool(""), keys, keys), now).intents
    assert isinstance(event, RecordEvent)
    assert event.message.startswith("192.0.2.1 is not announced")


def test_an_address_is_shared_on_request_where_ports_differ(now: Any) -> None:
    first = service("a", 80, ingress=has("192.0.2.2"))
    assert given(now, first, service("b", 443, loadBalancerIP="192.0.2.2")) == ({"b": "192.0.2.2"}, [])
    assert given(now, first, service("c", 80, loadBalancerIP="192.0.2.2")) == (
        {},
        ['Failed to allocate IP for "default/c": default/a already uses port 80/TCP on 192.0.2.2'],
    )


def test_with_local_traffic_only_services_of_the_same_pods_share(now: Any) -> None:
    local = {"externalTrafficPolicy": "Local", "loadBalancerIP": "192.0.2.1"}
    first = service("a", 80, ingress=has("192.0.2.1"), selector={"app": "web"}, **local)
    assert given(now, first, service("b", 443, selector={"app": "web"}, **local))[0] == {"b": "192.0.2.1"}
    written, (event,) = given(now, first, service("c", 443, selector={"app": "db"}, **local))
    assert not written
    assert "only if they select the same pods" in event


def test_an_address_that_the_pool_lacks_is_refused_by_name(now: Any) -> None:
    written, (event,) = given(now, service("a", loadBalancerIP="203.0.113.1"))
    assert not written
    assert "spec.loadBalancerIP 203.0.113.1 is not in --load-balancer-addresses" in event


def test_who_asks_for_another_address_gets_it(now: Any) -> None:
    assert given(now, service("a", ingress=has("192.0.2.1"), loadBalancerIP="192.0.2.2"))[0] == {"a": "192.0.2.2"}


@pytest.mark.parametrize(
    ("name", "served"), [("steersman.io/load-balancer", True), ("example.com/other", False)], ids=["ours", "another's"]
)
def test_only_services_of_our_class_or_of_none_are_served(now: Any, name: str, served: bool) -> None:
    assert bool(given(now, service("a", loadBalancerClass=name))[0]) is served


def test_who_is_no_load_balancer_any_more_gives_its_address_back(now: Any) -> None:
    former = service("a", ingress=has("192.0.2.1"), annotations={ANNOUNCED_BY: "node-1"}, type="ClusterIP")
    status, annotation = reconcile(View((former,), POOL), now).intents
    assert isinstance(status, Patch)
    assert status.patch == {"status": {"loadBalancer": {"ingress": None}}}
    assert isinstance(annotation, Patch)
    assert annotation.patch == {"metadata": {"annotations": {ANNOUNCED_BY: None}}}


def test_without_a_pool_an_event_says_what_to_do_and_others_are_left_alone(now: Any) -> None:
    written, (event,) = given(now, service("a"), service("b", ingress=has("203.0.113.1")), pool=parse_pool(""))
    assert not written
    assert "--load-balancer-addresses" in event


def test_a_loopback_address_is_a_proxys(now: Any) -> None:
    (patch,) = reconcile(View((service("a"),), parse_pool("127.1.0.2")), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch["status"]["loadBalancer"]["ingress"] == [{"ip": "127.1.0.2", "ipMode": "Proxy"}]


def test_a_service_gets_an_address_of_each_of_its_families_that_the_pool_has(now: Any) -> None:
    pool, both = parse_pool("192.0.2.1-192.0.2.2,fd00:1::/64"), ["IPv4", "IPv6"]
    (patch,) = reconcile(View((service("a", ipFamilies=both, ingress=has("192.0.2.2")),), pool), now).intents
    assert [entry["ip"] for entry in patch.patch["status"]["loadBalancer"]["ingress"]] == ["192.0.2.2", "fd00:1::1"]
    downgraded = service("a", ipFamilies=["IPv6"], ingress=has("192.0.2.2") + has("fd00:1::5"))
    assert given(now, downgraded, pool=pool) == ({"a": "fd00:1::5"}, [])
    assert given(now, service("a", ipFamilies=both, ipFamilyPolicy="PreferDualStack")) == ({"a": "192.0.2.1"}, [])
    _, (event,) = given(now, service("a", ipFamilies=both, ipFamilyPolicy="RequireDualStack"))
    assert event.endswith("--load-balancer-addresses has no IPv6 range")


@pytest.mark.parametrize("seed", range(20))
def test_no_edit_takes_a_port_from_its_holder(now: Any, seed: int) -> None:
    chance, specs, statuses = random.Random(seed), {}, {}

    def services() -> tuple[Service, ...]:
        return tuple(
            service(name, *ports, loadBalancerIP=ip, ingress=statuses.get(name) or ())
            for name, (ports, ip) in specs.items()
        )

    def served() -> dict[tuple[str, int], str]:
        pairs = [
            ((ip, port.port), one.name) for one in services() for ip in addresses(one) for port in held_ports(one, ip)
        ]
        assert len(dict(pairs)) == len(pairs)
        return dict(pairs)

    for _ in range(40):
        edited = chance.choice("abcd")
        others = {
            endpoint: name
            for endpoint, name in served().items()
            if name != edited and specs[name][1] in ("", endpoint[0])
        }
        specs[edited] = chance.sample(range(80, 85), chance.randint(1, 2)), chance.choice(["", *POOL])
        for _ in range(6):
            assert others.items() <= served().items()
            patches = [one for one in reconcile(View(services(), POOL), now).intents if isinstance(one, Patch)]
            statuses |= {patch.name: patch.patch["status"]["loadBalancer"]["ingress"] for patch in patches}
        assert not patches


def test_a_port_of_an_external_ip_is_not_assigned(now: Any) -> None:
    external = service("b", type="ClusterIP", externalIPs=["192.0.2.1"])
    (patch,) = reconcile(View((service("a"),), POOL, external=(external,)), now).intents
    assert patch.patch["status"]["loadBalancer"]["ingress"] == [{"ip": "192.0.2.2", "ipMode": "VIP"}]


def test_an_edit_that_breaks_the_rules_for_sharing_is_reported(now: Any) -> None:
    edited = service("b", 81, ingress=has("192.0.2.1"), externalTrafficPolicy="Local", selector={"app": "b"})
    written, events = given(now, service("a", ingress=has("192.0.2.1")), edited)
    assert not written
    assert events[-1].startswith("traffic may be lost, because default/a already uses 192.0.2.1")


def test_proxies_with_port_443_avoid_an_address_whose_port_80_is_taken_by_external_ips(now: Any) -> None:
    proxies = patched(service("ingress", 443), metadata={"namespace": "kube-system"})
    other = service("other", 80, type="ClusterIP", externalIPs=["192.0.2.1"])
    (patch,) = reconcile(View((proxies,), POOL, external=(other,)), now).intents
    assert patch.patch["status"]["loadBalancer"]["ingress"][0]["ip"] == "192.0.2.2"


def test_dual_stack_services_share_an_ipv6_address(now: Any) -> None:
    families = {"ipFamilies": ["IPv4", "IPv6"], "clusterIPs": ["10.96.0.9", "fd00::9"]}
    services = (service("a", 80, **families), service("b", 443, **families))
    intents = reconcile(View(services, parse_pool("192.0.2.1-192.0.2.2,2001:db8::1-2001:db8::1")), now).intents
    assigned = [[entry["ip"] for entry in patch.patch["status"]["loadBalancer"]["ingress"]] for patch in intents]
    assert assigned == [["192.0.2.1", "2001:db8::1"], ["192.0.2.2", "2001:db8::1"]]


def dual_stack(name: str, port: int, app: str, policy: str, *ips: str, **spec: Any) -> Service:
    return service(
        name,
        port,
        ingress=[{"ip": ip} for ip in ips],
        ipFamilies=["IPv4", "IPv6"],
        clusterIPs=["10.96.0.9", "fd00::9"],
        selector={"app": app},
        externalTrafficPolicy=policy,
        **spec,
    )


@pytest.mark.parametrize(("policy", "is_shared"), [("Local", False), ("Cluster", True)])
def test_shared_addresses_do_not_connect_local_services_with_other_pods(now: Any, policy: str, is_shared: bool) -> None:
    """One node would announce all four Services, and the pods of `shop` and `mail` may have no node in common."""
    services = (
        dual_stack("shop", 1, "shop", "Local", "192.0.2.1", "2001:db8::1"),
        dual_stack("shop-admin", 2, "shop", "Cluster", "192.0.2.2", "2001:db8::1"),
        dual_stack("mail-admin", 3, "mail", "Cluster", "192.0.2.2", "2001:db8::2"),
        dual_stack("mail", 4, "mail", policy, "192.0.2.3"),
    )
    pool = parse_pool("192.0.2.1-192.0.2.3,2001:db8::1-2001:db8::2")
    intents = reconcile(View(services, pool), now).intents
    patches = {intent.name: intent.patch for intent in intents if isinstance(intent, Patch)}
    assert (len(addresses(patched(services[3], **patches.get("mail", {})))) == 2) is is_shared


def test_a_service_can_move_from_the_address_of_one_local_service_to_that_of_another(now: Any) -> None:
    services = (
        dual_stack("shop", 1, "shop", "Local", "192.0.2.1", "2001:db8::1"),
        dual_stack("mail", 2, "mail", "Local", "192.0.2.2", "2001:db8::2"),
        dual_stack("moved", 3, "mail", "Cluster", "192.0.2.1", "2001:db8::3", loadBalancerIP="192.0.2.2"),
    )
    written, _ = given(now, *services, pool=parse_pool("192.0.2.1-192.0.2.2,2001:db8::1-2001:db8::3"))
    assert written == {"moved": "192.0.2.2"}

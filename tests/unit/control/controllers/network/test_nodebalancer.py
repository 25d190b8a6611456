from __future__ import annotations

from typing import Any

import pytest

from steersman.types import Node, Service
from steersman_common.components.services import CLASS
from steersman_common.network.nodebalancer import condition_of
from steersman_control.controllers.network.nodebalancer import CLOUD_FINALIZER, Host, View, reconcile, taken_ports
from steersman_control.ingress.gateway import addresses
from tests.unit.control.controllers.network.balancers import NOW, A, B, patched, served, settled


def service(key: str, *ports: int, **spec: Any) -> Service:
    namespace, _, name = key.rpartition("/")
    return Service.from_dict(
        {
            "metadata": {"name": name, "namespace": namespace or "default"},
            "spec": {"type": "LoadBalancer", "ports": [{"port": port} for port in ports], **spec},
        }
    )


def test_ready_nodes_are_listed_in_a_mode_that_older_agents_ignore():
    (web,) = settled(service("web", 80, 443), hosts=(A, B._replace(ready=False)))
    assert served(web) == {A.address: [80, 443]}
    assert web.status.load_balancer.ingress[0].ip_mode == "Proxy"


def test_a_port_stays_with_its_service_even_while_no_node_is_ready_and_then_passes_on():
    (later,) = settled(service("later", 80))
    older, later = settled(service("earlier", 80, 81), later, hosts=(A._replace(ready=False),))
    assert (served(older), served(later)) == ({A.address: [81]}, {A.address: [80]})
    assert condition_of(older).message == "port 80/TCP is used by Service default/later"
    assert served(settled(older, hosts=(A,))[0]) == {A.address: [80, 81]}


def test_the_ingress_proxies_and_a_service_never_take_a_port_from_each_other():
    proxies = service("kube-system/ingress", 80, 443)
    web, reported = settled(service("web", 80), proxies)
    assert (served(web), served(reported)) == ({}, {})
    assert "the proxies of Ingresses" in condition_of(web).message
    web, reported = settled(*settled(service("web", 80)), proxies)
    assert served(web)
    assert condition_of(reported).message == "port 80/TCP is used by Service default/web"


@pytest.mark.parametrize(("used", "other"), [(443, 80), (80, 443)])
def test_proxies_that_use_one_web_port_also_reserve_the_other(used, other):
    web, _ = settled(service("web", other, 8080), service("kube-system/ingress", used))
    assert served(web) == {A.address: [8080], B.address: [8080]}
    assert "the proxies of Ingresses" in condition_of(web).message


def test_a_service_keeps_a_web_port_that_it_had_before_the_proxies():
    web, proxies = settled(*settled(service("web", 80)), service("kube-system/ingress", 443))
    assert served(web) == {A.address: [80], B.address: [80]}
    assert condition_of(proxies).reason == "Served"


def test_proxies_without_a_web_port_reserve_none():
    web, _ = settled(service("web", 80), service("kube-system/ingress", 5432))
    assert served(web) == {A.address: [80], B.address: [80]}


def test_ssh_the_api_and_the_ports_of_a_host_are_left_out():
    (gitlab,) = settled(service("gitlab", 22, 6443, 80, 443), hosts=(A._replace(ports_in_use=frozenset(["80/TCP"])), B))
    assert served(gitlab) == {A.address: [443], B.address: [80, 443]}
    message = condition_of(gitlab).message
    assert "22/TCP is reserved" in message
    assert "80/TCP is used by another program or a pod's hostPort on a" in message


def test_node_ports_and_external_ips_on_a_node_are_left_out():
    others = [
        patched(service("np"), spec={"type": "NodePort", "ports": [{"port": 1, "nodePort": 30080}]}),
        service("ext", 8080, type="ClusterIP", externalIPs=[A.address]),
        service("elsewhere", 8081, type="ClusterIP", externalIPs=["198.51.100.1"]),
    ]
    node = Node.from_dict({"status": {"addresses": [{"type": "InternalIP", "address": A.address}]}})
    (web,) = settled(service("web", 30080, 8080, 8081), hosts=(A,), taken=taken_ports(others, [node]))
    assert served(web) == {A.address: [8081]}


@pytest.mark.parametrize(("serving", "listed"), [("b", B), ("ab", A)])
def test_a_silent_node_stays_listed_until_a_ready_one_has_a_local_endpoint(serving, listed):
    local = service("local", 80, externalTrafficPolicy="Local")
    (local,) = settled(local, hosts=(A, B._replace(ready=False)), serving={local.key: frozenset(serving)})
    assert served(local) == {listed.address: [80]}


def test_a_restarting_node_is_listed_until_its_time_is_up_and_displaces_no_silent_one():
    restarting = {"b": 30.0}
    (web,) = settled(service("web", 80), hosts=(A, B._replace(ready=False)), restarting=restarting)
    assert served(web).keys() == {A.address, B.address}
    assert reconcile(View((web,), (A, B._replace(ready=False)), restarting=restarting), NOW).requeue_after == 30.0
    (web,) = settled(web, hosts=(A._replace(ready=False), B._replace(ready=False)), restarting=restarting)
    assert served(web).keys() == {A.address, B.address}


@pytest.mark.parametrize("restarting", [{"a": 30.0}, {}])
def test_a_node_that_failed_earlier_is_not_listed_when_the_last_one_falls_silent(restarting):
    (web,) = settled(service("web", 80), hosts=(A, B._replace(ready=False)))
    (web,) = settled(web, hosts=(A._replace(ready=False), B._replace(ready=False)), restarting=restarting)
    assert served(web).keys() == {A.address}


def test_a_failed_node_is_not_listed_for_the_address_that_it_shares_with_the_last_one():
    last, failed = A._replace(second_address="fd00::1"), Host("b", A.address, ready=False, second_address="fd00::2")
    (web,) = settled(service("web", 80, ipFamilies=["IPv4", "IPv6"]), hosts=(last, failed))
    (web,) = settled(web, hosts=(last._replace(ready=False), failed))
    assert served(web).keys() == {A.address, "fd00::1"}


def test_a_local_traffic_policy_and_a_requested_address_select_nodes():
    local, pinned, wrong = settled(
        service("local", 80, externalTrafficPolicy="Local"),
        service("pinned", 81, loadBalancerIP=A.address),
        service("wrong", 82, loadBalancerIP="198.51.100.1"),
        serving={"default/local": frozenset("b")},
    )
    assert (served(local), served(pinned), served(wrong)) == ({B.address: [80]}, {A.address: [81]}, {})
    assert "198.51.100.1 is not the address of a node" in condition_of(wrong).message


@pytest.mark.parametrize(
    ("change", "left"),
    [
        ({"status": {"loadBalancer": {"ingress": [{"ip": "198.51.100.1"}]}}}, {"198.51.100.1": []}),
        ({"metadata": {"finalizers": [CLOUD_FINALIZER]}}, {}),
    ],
)
def test_a_service_that_another_controller_touches_is_left_to_it(change, left):
    (web,) = settled(patched(settled(service("web", 80))[0], **change))
    assert served(web) == left
    assert condition_of(web) is None if left else condition_of(web).reason == "OtherController"


def test_only_services_without_a_class_or_with_ours_are_served():
    other, ours = settled(
        service("other", 80, loadBalancerClass="metallb"), service("ours", 80, loadBalancerClass=CLASS)
    )
    assert (served(other), condition_of(other)) == ({}, None)
    assert served(ours)


def test_nothing_is_exposed_while_the_setting_is_off():
    for before in (service("pending", 80), *settled(service("web", 80))):
        (after,) = settled(before, enabled=False)
        assert (served(after), condition_of(after)) == ({}, None)


def test_a_service_lists_the_nodes_addresses_of_its_own_families():
    services = (
        service("four", 80),
        service("six", 81, ipFamilies=["IPv6"]),
        service("both", 82, ipFamilies=["IPv4", "IPv6"]),
    )
    listed = [list(served(one)) for one in settled(*services, hosts=(A._replace(second_address="fd00::1"), B))]
    assert listed == [[A.address, B.address], ["fd00::1"], [A.address, "fd00::1", B.address]]
    assert condition_of(*settled(services[1])).message == "no node has an IPv6 address"


HOME = Host("home", "100.64.0.7", second_address="fd00::7")
VPS = Host("vps", "203.0.113.1", second_address="fd00::1", public=frozenset({"203.0.113.1"}))


@pytest.mark.parametrize(
    ("spec", "hosts", "serving", "addresses"),
    [
        ({}, (HOME, VPS), (), [VPS.address]),
        ({}, (HOME, VPS._replace(ready=False)), (), [VPS.address]),
        ({}, (HOME,), (), [HOME.address]),
        ({}, (VPS._replace(name="twin"), VPS), (), [VPS.address]),
        ({"ipFamilies": ["IPv4", "IPv6"]}, (HOME, VPS), (), [VPS.address]),
        ({"ipFamilies": ["IPv6"]}, (HOME, VPS), (), ["fd00::7", "fd00::1"]),
        ({"loadBalancerIP": HOME.address}, (HOME, VPS), (), [HOME.address]),
        ({"externalTrafficPolicy": "Local"}, (HOME, VPS), ("home",), [HOME.address]),
    ],
)
def test_a_status_does_not_mix_public_and_private_addresses(spec, hosts, serving, addresses):
    view = {"prefers_public": True, "serving": {"default/web": frozenset(serving)}}
    (web,) = settled(service("web", 80, **spec), hosts=hosts, **view)
    assert [entry.ip for entry in web.status.load_balancer.ingress] == addresses


def test_an_older_cluster_keeps_serving_at_private_addresses():
    (web,) = settled(service("web", 80), hosts=(HOME, VPS))
    assert list(served(web)) == [HOME.address, VPS.address]


def test_a_conflict_does_not_name_the_service_of_another_namespace():
    node = Node.from_dict({"status": {"addresses": [{"type": "InternalIP", "address": A.address}]}})
    external = service("theirs/ext", 8080, type="ClusterIP", externalIPs=[A.address])
    (holder,) = settled(service("theirs/nginx", 80))
    web, _ = settled(service("web", 80, 8080), holder, taken=taken_ports([external], [node]))
    assert condition_of(web).message == (
        "port 80/TCP is used by a Service in another namespace; "
        "port 8080/TCP is used by a Service in another namespace, whose externalIPs name a node"
    )


@pytest.mark.parametrize(
    "metadata",
    [
        {"annotations": {"metallb.io/address-pool": "internal"}},
        {"annotations": {"metallb.universe.tf/address-pool": "internal"}},
        {"annotations": {"service.beta.kubernetes.io/azure-load-balancer-internal": "true"}},
        {"annotations": {"networking.gke.io/load-balancer-type": "Internal"}},
        {"labels": {addresses.MANAGED_BY: addresses.MANAGER}},
    ],
)
def test_a_service_that_asks_for_another_address_stays_pending_and_holds_no_port(metadata):
    document = service("admin", 8443).to_dict()
    document["metadata"] |= metadata
    admin, web = settled(Service.from_dict(document), service("web", 8443))
    assert not served(admin)
    assert "no address pool" in condition_of(admin).message
    assert served(web)

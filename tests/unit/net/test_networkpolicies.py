from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from steersman.types import Namespace, Pod
from steersman.types.networking import NetworkPolicy, PodPeer
from steersman_common.network.networkpolicies import Party, read
from steersman_net.kernel.conntrack import TCP, Entry
from steersman_net.kernel.mesh import INBOUND
from steersman_net.kernel.ruleset import NO_RULES, RuleTable
from steersman_net.networkpolicies import NetworkPolicies, PolicySnapshot, policy_rules
from steersman_net.view import PolicyView
from tests.support.objects import stored_pod


def make_policy(name="p", **spec):
    document = {"metadata": {"name": name, "namespace": "default"}, "spec": {"podSelector": {}, **spec}}
    return NetworkPolicy.from_dict(document)


def make_pod(name, **labels):
    container = {"ports": [{"name": "http", "containerPort": 8080}]}
    return Pod.from_dict(stored_pod(name, labels=labels, container=container))


def make_peer(name, address, **labels):
    return PodPeer.from_dict({"metadata": {"name": name, "namespace": "default", "labels": labels}, "address": address})


def view(policies=(), pods=(), peers=()):
    return PolicyView(
        {one.key: one for one in policies},
        {one.key: one for one in pods},
        {one.key: one for one in peers},
        {"default": Namespace.from_dict({"metadata": {"name": "default"}})},
    )


def lines(**spec):
    (found,) = policy_rules(read(make_policy(**spec))).chains.values()
    return found


def test_a_rule_is_a_line_for_each_peer_and_protocol():
    ports = [{"port": 443}, {"port": 80, "endPort": 90}, {"port": 85, "endPort": 95}, {"port": 53, "protocol": "UDP"}]
    peers = [{"ipBlock": {"cidr": "10.0.0.0/8", "except": ["10.1.0.0/16", "10.1.2.0/24"]}}, {"podSelector": {}}]
    block, block_udp, pods, _ = lines(ingress=[{"from": peers, "ports": ports}])
    assert block == "ip saddr 10.0.0.0/8 ip saddr != { 10.1.0.0/16 } meta l4proto 6 th dport { 80-95, 443 } accept"
    assert block_udp == "ip saddr 10.0.0.0/8 ip saddr != { 10.1.0.0/16 } meta l4proto 17 th dport { 53 } accept"
    assert pods.startswith("ip saddr @pods-default/")
    assert lines(ingress=[{}]) == ("accept",)
    assert lines(ingress=[]) == ()
    assert lines(ingress=[{"from": [{"ipBlock": {"cidr": "0.0.0.0/0"}}], "ports": [{}]}]) == ("meta l4proto 6 accept",)
    assert lines(ingress=[{"from": [{"ipBlock": {"cidr": "2001:db8::/32"}}]}]) == ()


def test_a_pod_is_kept_to_its_policies_as_soon_as_it_has_an_address():
    policies = NetworkPolicies()
    policies.update(view([make_policy()], [make_pod("web")]))
    rules = policies.attach("uid-web", "10.244.1.5")["pod default/web"]
    ((chain, found),) = rules.chains.items()
    assert found[-1] == "drop"
    assert rules.elements == {("ingress", "10.244.1.5"): f"goto {chain}"}
    assert policies.detach("uid-web") == {"pod default/web": NO_RULES}


def test_a_pod_more_is_an_element_more():
    front = [{"from": [{"podSelector": {"matchLabels": {"app": "front"}}}], "ports": [{"port": "http"}]}]
    first = view([make_policy(ingress=front)], [make_pod("web")], [make_peer("a", "10.244.2.1", app="front")])
    policies, table = NetworkPolicies(), RuleTable()
    table.apply(policies.update(first))
    table.apply(policies.attach("uid-web", "10.244.1.5"))
    peers = {**first.peers, "default/b": make_peer("b", "10.244.3.1", app="front")}
    policies.needs_review = False
    (command,) = table.apply(policies.update(PolicyView(first.policies, first.pods, peers, first.namespaces))).commands
    assert command.startswith("add element ip steersman pods-default/app_front")
    assert command.endswith("{ 10.244.3.1 }")
    assert not policies.needs_review, "a pod that comes forbids nothing"
    assert any(name.startswith("ports-TCP/http") and key == "10.244.1.5 . 8080" for name, key in table.elements)


def test_a_policy_that_goes_leaves_nothing():
    policies, table = NetworkPolicies(), RuleTable()
    table.apply(policies.update(view([make_policy(ingress=[{"from": [{"podSelector": {}}]}])], [make_pod("web")])))
    table.apply(policies.attach("uid-web", "10.244.1.5"))
    assert table.chains
    table.apply(policies.update(view([], [make_pod("web")])))
    assert (table.chains, table.sets, table.elements) == ({}, {}, {})


def test_pods_gain_and_lose_access_with_the_labels_of_their_namespace():
    trusted = {"trusted": "yes"}
    policy = make_policy(ingress=[{"from": [{"namespaceSelector": {"matchLabels": trusted}}]}])
    first = view([policy], [make_pod("web")], [make_peer("client", "10.244.2.1")])
    policies, table = NetworkPolicies(), RuleTable()
    for labels in (trusted, {}, trusted):
        namespace = Namespace.from_dict({"metadata": {"name": "default", "labels": labels}})
        table.apply(policies.update(replace(first, namespaces={"default": namespace})))
        assert any(address == "10.244.2.1" for _, address in table.elements) == (labels == trusted)


def flow(client, endpoint, service="10.96.0.7"):
    return Entry((TCP, service, 80), (TCP, endpoint, 8080), b"", (TCP, client, 40000))


def test_open_connections_are_judged_for_the_pods_that_are_here():
    policies = NetworkPolicies()
    allowed = make_policy(ingress=[{"from": [{"podSelector": {"matchLabels": {"app": "front"}}}]}])
    peers = [make_peer("front", "10.244.2.1", app="front"), make_peer("back", "10.244.2.2", app="back")]
    policies.update(view([allowed], [make_pod("web", app="web")], peers))
    policies.attach("uid-web", "10.244.1.5")
    friend, foe = flow("10.244.2.1", "10.244.1.5"), flow("10.244.2.2", "10.244.1.5")
    elsewhere, itself = flow("10.244.2.2", "10.244.2.1"), flow("10.244.1.5", "10.244.1.5")
    by_mesh = [
        Entry((TCP, "10.244.1.5", 8080), (TCP, "10.244.1.1", INBOUND), b"", (TCP, client, 40000))
        for client in ("10.244.2.1", "10.244.2.2")
    ]
    assert policies.snapshot().forbidden([friend, foe, elsewhere, itself, *by_mesh]) == [foe, by_mesh[1]]


def test_open_connections_are_looked_at_only_when_one_may_be_forbidden_now():
    policies, policy = NetworkPolicies(), make_policy()
    policies.attach("uid-web", "10.244.1.5")

    def looks(rules, **labels):
        policies.needs_review = False
        policies.update(view(rules, [make_pod("web", **labels)]))
        return policies.needs_review

    assert not looks([]), "a new namespace"
    assert not looks([], app="a"), "no policy"
    assert looks([policy], app="a")
    assert not looks([policy], app="a"), "the same pod with another status"
    assert looks([policy], app="b")


def in_namespace(name):
    return {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": name}}}


@pytest.mark.parametrize(
    ("peer", "admitted"),
    [
        ({"namespaceSelector": {}}, True),
        (in_namespace("ingress-nginx"), True),
        (in_namespace("edge"), True),
        ({"namespaceSelector": {}, "podSelector": {"matchLabels": {"app.kubernetes.io/name": "ingress-nginx"}}}, True),
        ({"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "front"}}}, False),
        (in_namespace("default"), False),
        ({"podSelector": {}}, False),
    ],
)
def test_the_proxies_count_as_pods_of_an_ingress_controller(peer, admitted):
    first = view([make_policy(ingress=[{"from": [peer]}])], [make_pod("web")])
    labels = {"kubernetes.io/metadata.name": "edge", "steersman.io/ingress-proxy": "true"}
    namespaces = {**first.namespaces, "edge": Namespace.from_dict({"metadata": {"name": "edge", "labels": labels}})}
    policies, table = NetworkPolicies(), RuleTable()
    table.apply(policies.update(replace(first, namespaces=namespaces)))
    table.apply(policies.attach("uid-web", "10.244.1.5"))
    table.apply(policies.update(replace(first, namespaces=namespaces, pod_cidrs=frozenset(["10.244.2.0/24"]))))
    assert any(key == "10.244.2.0" for _, key in table.elements) == admitted
    pod = TCP, "10.244.1.5", 8080
    flow = SimpleNamespace(client=(TCP, "10.244.2.0", 40000), destination=pod, endpoint=pod)
    assert policies.snapshot().forbidden([flow]) == ([] if admitted else [flow])


@pytest.mark.parametrize(
    ("labels", "is_cut"), [({"a": {"team": "a"}}, False), ({"a": {"team": "b"}}, True), ({}, True)]
)
def test_an_open_connection_is_judged_by_the_labels_of_its_clients_namespace(labels, is_cut):
    policy = read(make_policy(ingress=[{"from": [{"namespaceSelector": {"matchLabels": {"team": "a"}}}]}]))
    client, server = "10.244.2.2", "10.244.1.2"
    parties = {client: Party(client, "a/web", "a", {}), server: Party(server, "default/db", "default", {})}
    flow = Entry((TCP, server, 80), (TCP, server, 80), b"", (TCP, client, 40000))
    assert PolicySnapshot((policy,), parties, frozenset({"default/db"}), labels).forbidden([flow]) == [flow] * is_cut

from __future__ import annotations

from typing import Any

import pytest

from steersman.types.networking import NetworkPolicy
from steersman_common.network.networkpolicies import Decision, Party, decide, read

NAMESPACES = {"default": {"team": "a"}, "other": {"team": "b"}}


def policy(name: str, **spec: Any) -> Any:
    document = {"metadata": {"name": name, "namespace": "default"}, "spec": {"podSelector": {}, **spec}}
    return read(NetworkPolicy.from_dict(document))


def party(name: str, namespace: str = "default", address: str = "10.244.1.5", **labels: str) -> Party:
    return Party(address, f"{namespace}/{name}", namespace, labels or {"app": name}, {("TCP", "http"): (8080,)})


WEB, FRONT, STRANGER = party("web"), party("front"), party("front", "other")
OUTSIDE = Party("192.0.2.7")


def decided(policies: Any, source: Party, destination: Party, port: int = 8080, protocol: str = "TCP") -> Decision:
    return decide(policies, source, destination, protocol, port, lambda name: NAMESPACES[name])


def test_what_no_policy_is_about_comes_about() -> None:
    decision = decided([policy("db", podSelector={"matchLabels": {"app": "db"}}, ingress=[])], FRONT, WEB)
    assert decision == Decision(True)
    assert str(decision) == "no NetworkPolicy applies to this connection"


def test_a_policy_without_rules_lets_nobody_in_and_everybody_out() -> None:
    decision = decided([policy("deny")], FRONT, WEB)
    assert decision == Decision(False, "Ingress", "default/deny")
    assert str(decision) == "no rule allows it, and NetworkPolicy default/deny isolates the pod for Ingress"
    assert decided([policy("deny")], WEB, OUTSIDE).allowed


def test_rules_of_all_policies_count_together_and_the_one_that_allows_is_named() -> None:
    allow = policy(
        "front", ingress=[{"ports": [{"port": 1}]}, {"from": [{"podSelector": {"matchLabels": {"app": "front"}}}]}]
    )
    decision = decided([policy("deny"), allow], FRONT, WEB)
    assert decision == Decision(True, "Ingress", "default/front", 1)
    assert str(decision) == "NetworkPolicy default/front allows it: spec.ingress[1]"
    assert not decided([policy("deny"), allow], STRANGER, WEB).allowed, (
        "a pod selector alone is about the policy's own namespace"
    )


@pytest.mark.parametrize(
    ("peer", "allowed"),
    [
        ({"namespaceSelector": {}}, {"front", "stranger"}),
        ({"namespaceSelector": {"matchLabels": {"team": "b"}}}, {"stranger"}),
        ({"namespaceSelector": {"matchLabels": {"team": "b"}}, "podSelector": {"matchLabels": {"app": "x"}}}, set()),
        ({"podSelector": {}}, {"front"}),
        ({"ipBlock": {"cidr": "192.0.2.0/24"}}, {"outside"}),
        ({"ipBlock": {"cidr": "0.0.0.0/0", "except": ["192.0.2.0/28"]}}, {"front", "stranger"}),
    ],
)
def test_peers(peer: Any, allowed: set[str]) -> None:
    clients = {"front": FRONT, "stranger": STRANGER, "outside": OUTSIDE}
    found = {
        name
        for name, client in clients.items()
        if decided([policy("p", ingress=[{"from": [peer]}])], client, WEB).allowed
    }
    assert found == allowed


@pytest.mark.parametrize(
    ("ports", "allowed"),
    [
        ([{"port": 8080}], {("TCP", 8080)}),
        ([{"port": "http"}], {("TCP", 8080)}),
        ([{"port": 8000, "endPort": 9000}], {("TCP", 8080)}),
        ([{"protocol": "UDP"}], {("UDP", 8080)}),
        ([{"port": "dns"}], set()),
        ([], {("TCP", 8080), ("TCP", 1), ("UDP", 8080)}),
    ],
)
def test_ports(ports: Any, allowed: set[tuple[str, int]]) -> None:
    one = policy("p", ingress=[{"ports": ports}])
    tried = [("TCP", 8080), ("TCP", 1), ("UDP", 8080)]
    assert {
        (protocol, port) for protocol, port in tried if decided([one], FRONT, WEB, port, protocol).allowed
    } == allowed


def test_a_connection_needs_leave_at_both_ends() -> None:
    out = policy(
        "out",
        podSelector={"matchLabels": {"app": "front"}},
        policyTypes=["Egress"],
        egress=[{"to": [{"podSelector": {}}]}],
    )
    into = policy("in", podSelector={"matchLabels": {"app": "web"}})
    assert decided([out], FRONT, WEB) == Decision(True, "Egress", "default/out", 0)
    assert decided([out, into], FRONT, WEB) == Decision(False, "Ingress", "default/in")
    assert decided([out], FRONT, OUTSIDE) == Decision(False, "Egress", "default/out")


def test_types_are_ingress_and_egress_where_there_are_rules_for_it() -> None:
    assert set(policy("p").rules) == {"Ingress"}
    assert set(policy("p", egress=[{}]).rules) == {"Ingress", "Egress"}
    assert set(policy("p", egress=[{}], policyTypes=["Egress"]).rules) == {"Egress"}

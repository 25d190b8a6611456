"""Who must know what, counted by differences, compared with the same worked out from everything at once."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from steersman_control.sessions.documents import NamespaceDocument, NetworkPolicyDocument, PodDocument
from steersman_control.sessions.networkpolicies import Mark, PolicyScope
from tests.support.objects import pod

NODES = ("node-1", "node-2")
NAMESPACES, APPS, TEAMS = ("a", "b"), ("web", "db"), ("red", "blue")


class Cache:
    """As `steersman.Cache`, filled by hand."""

    def __init__(self, kind: Any) -> None:
        self.kind, self.objects, self.subscribers = kind, {}, []

    def subscribe(self, changed: Callable[[Any, Any], None]) -> None:
        self.subscribers.append(changed)

    def get(self, namespace: str, name: str) -> Any:
        return self.objects.get(f"{namespace}/{name}" if namespace else name)

    def list(self, namespace: str = "") -> list[Any]:
        return [one for one in self.objects.values() if namespace in ("", one.namespace)]

    def put(self, key: str, document: dict[str, Any] | None) -> None:
        old, new = self.objects.pop(key, None), None
        if document is not None:
            namespace, _, name = key.rpartition("/")
            document["metadata"] = {"name": name, "namespace": namespace, "uid": key, **document.get("metadata", {})}
            new = self.objects[key] = self.kind.decode(msgspec.json.encode(document))
        if old is not None or new is not None:
            for changed in self.subscribers:
                changed(old, new)


class PolicyFeed:
    def __init__(self) -> None:
        self.pods, self.policies, self.namespaces = (
            Cache(kind) for kind in (PodDocument, NetworkPolicyDocument, NamespaceDocument)
        )
        self.known: dict[str, set[Mark]] = {node: set() for node in NODES}
        self.scope = PolicyScope(self.pods, self.policies, self.namespaces, self.notify)  # type: ignore[arg-type]

    def notify(self, nodes: Iterable[str], marks: list[Mark]) -> None:
        """What a feed does with marks."""
        self.marked = [(node, mark) for node in nodes for mark in marks]
        self.pending = [*getattr(self, "pending", []), *self.marked]

    def settle(self) -> None:
        for node, mark in getattr(self, "pending", []):
            (self.known[node].add if self.scope.needed(*mark, node) else self.known[node].discard)(mark)
        self.pending = []

    def wanted(self, node: str) -> set[Mark]:
        """What a node must know, worked out from everything at once."""

        def labels_of(namespace: str) -> Any:
            found = self.namespaces.get("", namespace)
            return found.metadata.labels if found else {}

        def within(group: Any, pod: Any) -> bool:
            return group.holds(pod.namespace, pod.metadata.labels, labels_of)

        pods = self.pods.list()
        here = [one for one in pods if one.node_name == node and one.peer]
        policies = [one for one in self.policies.list() if any(within(one.policy.subjects, pod) for pod in here)]
        peers = {
            pod.key
            for policy in policies
            for group in policy.policy.groups
            for pod in pods
            if pod.peer and pod.peer.address and within(group, pod)
        }
        return {("NetworkPolicy", one.key) for one in policies} | {("PodPeer", key) for key in peers}


def app_pod(node: str, app: str, address: str) -> dict[str, Any]:
    return pod(node=node, status={"podIP": address}) | {"metadata": {"labels": {"app": app}}}


def policy(subject: str, peer: str, team: str) -> dict[str, Any]:
    named: dict[str, Any] = {"podSelector": {"matchLabels": {"app": peer}}}
    if team:
        named["namespaceSelector"] = {"matchLabels": {"team": team}}
    return {"spec": {"podSelector": {"matchLabels": {"app": subject}}, "ingress": [{"from": [named]}]}}


NAMES = st.tuples(st.sampled_from(NAMESPACES), st.sampled_from("xyz")).map("/".join)
PODS = st.builds(app_pod, st.sampled_from(("", *NODES)), st.sampled_from(APPS), st.sampled_from(("", "10.244.1.5")))
POLICIES = st.builds(policy, st.sampled_from(APPS), st.sampled_from(APPS), st.sampled_from(("", *TEAMS)))
LABELS = st.sampled_from(TEAMS).map(lambda team: {"metadata": {"labels": {"team": team}}})
CHANGES = st.one_of(
    st.tuples(st.just("pods"), NAMES, st.none() | PODS),
    st.tuples(st.just("policies"), NAMES, st.none() | POLICIES),
    st.tuples(st.just("namespaces"), st.sampled_from(NAMESPACES), st.none() | LABELS),
)


@given(st.lists(CHANGES, max_size=30))
def test_after_any_course_of_changes_each_node_knows_what_it_must_and_no_more(course: list[Any]) -> None:
    world = PolicyFeed()
    for cache, key, document in course:
        getattr(world, cache).put(key, document)
        world.settle()
        for node in NODES:
            assert world.known[node] == world.wanted(node)
            assert set(world.scope.marks(node)) == world.wanted(node)


def test_a_pod_that_matters_to_no_policy_is_sent_to_no_node() -> None:
    world = PolicyFeed()
    world.policies.put("a/p", policy("web", "db", ""))
    world.pods.put("a/web", app_pod("node-1", "web", "10.244.1.5"))
    world.settle()
    world.pods.put("b/db", app_pod("node-2", "db", "10.244.2.5"))
    assert not world.pending
    world.pods.put("a/db", app_pod("node-2", "db", "10.244.2.6"))
    assert world.pending == [("node-1", ("PodPeer", "a/db"))]
    document = world.scope.peer("a/db")
    assert document is not None
    assert msgspec.json.decode(document.for_nodes)["address"] == "10.244.2.6"
    assert msgspec.json.decode(document.for_nodes)["metadata"]["labels"] == {"app": "db"}


@pytest.mark.parametrize("to", [[], [{"ipBlock": {"cidr": "10.0.0.0/8"}}]])
@pytest.mark.parametrize(("port", "expected"), [("http", True), (80, False)])
def test_egress_to_a_named_port_of_any_pod_needs_all_pods(to: list[Any], port: Any, expected: bool) -> None:
    world = PolicyFeed()
    world.policies.put("a/p", {"spec": {"podSelector": {}, "egress": [{"to": to, "ports": [{"port": port}]}]}})
    world.pods.put("a/web", app_pod("node-1", "web", "10.244.1.5"))
    world.pods.put("b/db", app_pod("node-2", "db", "10.244.2.5"))
    world.settle()
    assert (("PodPeer", "b/db") in world.known["node-1"]) is expected


def test_deleted_policies_and_pods_leave_no_entries() -> None:
    world = PolicyFeed()
    world.pods.put("a/x", app_pod("node-1", "web", "10.244.1.5"))
    world.policies.put("a/x", policy("web", "web", ""))
    world.policies.put("a/x", None)
    world.pods.put("a/x", None)
    assert not {name: table for name, table in vars(world.scope).items() if isinstance(table, dict) and table}

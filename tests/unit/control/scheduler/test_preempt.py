from __future__ import annotations

from typing import Any

import pytest

from steersman.types.policy import PodDisruptionBudget
from steersman_control.scheduler.decide import FilterCache, Profile
from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.nominations import place_or_preempt
from steersman_control.scheduler.pod import PodInfo
from steersman_control.scheduler.preempt import preempt, violating_budgets

ZONE = "topology.kubernetes.io/zone"


def nobody(_pods: Any) -> frozenset[str]:
    return frozenset()


def ask(nodes: NodeTable, pod: PodInfo, violating: Any = nobody) -> tuple[str, list[str]] | None:
    """Where the pod may go, and who has to leave. The table is as it was."""
    before = (sorted(nodes.pods), nodes.used.tolist(), nodes.ports)
    found = preempt(nodes, pod, Profile(), FilterCache(), violating)
    assert (sorted(nodes.pods), nodes.used.tolist(), nodes.ports) == before
    return None if found is None else (found.node, sorted(one.name for one in found.victims))


@pytest.fixture
def full(table: Any, node: Any, pod: Any) -> NodeTable:
    """Two nodes of 4 CPUs without room: pods of priority 1 and 5 on a, of 3 and 3 on b."""
    nodes: NodeTable = table(node("a"), node("b"))
    for name, where, priority in (("a1", "a", 1), ("a5", "a", 5), ("b3", "b", 3), ("b3-too", "b", 3)):
        nodes.place(pod(name, cpu="2", priority=priority), where)
    return nodes


@pytest.mark.parametrize(
    ("cpu", "more", "expected"),
    [
        ("2", {"priority": 10}, ("a", ["a1"])),  # who matters least goes, and nobody else
        ("4", {"priority": 10}, ("b", ["b3", "b3-too"])),  # the most important of a's would be worse
        ("2", {"priority": 2}, ("a", ["a1"])),
        ("4", {"priority": 5}, ("b", ["b3", "b3-too"])),  # a5 matters as much
        ("2", {"priority": 1}, None),
        ("2", {"priority": 10, "preemptionPolicy": "Never"}, None),
        ("5", {"priority": 10}, None),  # no node is that large
        ("2", {"priority": 10, "nodeSelector": {"kubernetes.io/hostname": "b"}}, ("b", ["b3-too"])),
    ],
)
def test_the_least_important_make_room(full: NodeTable, pod: Any, cpu: str, more: Any, expected: Any) -> None:
    assert ask(full, pod("high", cpu=cpu, **more)) == expected


def test_budgets_are_broken_last(full: NodeTable, pod: Any) -> None:
    high = pod("high", cpu="2", priority=10)
    assert ask(full, high, lambda pods: frozenset({"uid-a1"} & {one.uid for one in pods})) == ("b", ["b3-too"])
    assert ask(full, high, lambda pods: frozenset(one.uid for one in pods)) == ("a", ["a1"])


def test_who_goes_already_is_waited_for(full: NodeTable, pod: Any) -> None:
    full.remove("uid-b3")
    full.place(pod("b3", cpu="2", priority=3, deleting=True), "b")
    assert ask(full, pod("high", cpu="2", priority=10)) == ("b", [])
    assert ask(full, pod("high", cpu="4", priority=10)) == ("b", ["b3-too"])


def test_nobody_is_tried_out_where_all_together_leave_too_little(
    full: NodeTable, pod: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(NodeTable, "remove", None)
    assert preempt(full, pod("high", cpu="3", priority=2), Profile(), FilterCache(), nobody) is None


def test_a_port_and_a_neighbour_can_be_what_is_in_the_way(table: Any, node: Any, pod: Any) -> None:
    nodes = table(node("a", labels={ZONE: "z"}), node("b", labels={ZONE: "z"}))
    web = [{"containerPort": 80, "hostPort": 80, "protocol": "TCP"}]
    nodes.place(pod("low", ports=web, labels={"app": "x"}), "a")
    nodes.place(pod("same", ports=web, priority=7), "b")
    assert ask(nodes, pod("high", ports=web, priority=7)) == ("a", ["low"])
    term = {"topologyKey": ZONE, "labelSelector": {"matchLabels": {"app": "x"}}}
    apart = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    assert ask(nodes, pod("shy", priority=7, affinity=apart)) == ("a", ["low"])
    nodes.place(pod("other", labels={"app": "x"}), "b")
    assert ask(nodes, pod("shy", priority=7, affinity=apart)) is None, "who is on b would stay in its zone"


def test_who_is_in_the_way_only_while_other_nodes_are_empty_stays(table: Any, node: Any, pod: Any) -> None:
    nodes = table(node("a", labels={ZONE: "z"}), node("b", labels={ZONE: "y"}))
    web = {"app": "web"}
    nodes.place(pod("a-large", cpu="3"), "a")
    nodes.place(pod("a-web", cpu="1", labels=web), "a")
    for name, cpu, labels in (("b-1", "2", {}), ("b-2", "1", {}), ("b-web", "1", web)):
        nodes.place(pod(name, cpu=cpu, priority=4, labels=labels), "b")
    spread = {"topologyKey": ZONE, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
    spreads = [{**spread, "labelSelector": {"matchLabels": web}}]
    high = pod("high", cpu="3", priority=5, labels=web, topologySpreadConstraints=spreads)
    assert ask(nodes, high) == ("a", ["a-large"])


def test_a_place_is_kept_from_those_who_matter_less(full: NodeTable, pod: Any) -> None:
    full.remove("uid-a1")
    nominations = [(pod("high", cpu="2", priority=10), "a")]
    for priority, node in ((1, ""), (10, ""), (11, "a")):
        other = pod("other", cpu="1", priority=priority)
        decision, _ = place_or_preempt(full, other, Profile(), FilterCache(), nominations, nobody)
        assert decision.node == node
    assert "uid-high" not in full.pods


def test_a_budget_guards_those_beyond_what_it_allows(pod: Any) -> None:
    def budget(uid: str, allowed: int, app: str, **status: Any) -> PodDisruptionBudget:
        return PodDisruptionBudget.from_dict(
            {
                "metadata": {"name": uid, "uid": uid, "namespace": "default"},
                "spec": {"selector": {"matchLabels": {"app": app}}},
                "status": {"disruptionsAllowed": allowed, **status},
            }
        )

    pods = [pod(name, priority=number, labels={"app": "x"}) for number, name in enumerate(("low", "mid", "top"))]
    for budgets, expected in (
        ([], set()),
        ([budget("one", 1, "x")], {"uid-low", "uid-mid"}),
        ([budget("one", 1, "x", disruptedPods={"mid": "2026-01-01T00:00:00Z"})], {"uid-low"}),
        ([budget("other", 0, "y")], set()),
    ):
        assert (
            violating_budgets(pods, lambda namespace, found=budgets: found if namespace == "default" else [])
            == expected
        )

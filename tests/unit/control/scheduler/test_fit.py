"""Where pods that do not exist yet would be scheduled."""

from __future__ import annotations

from steersman_control.scheduler.decide import Profile
from steersman_control.scheduler.fit import nodes_for

APART = {
    "podAntiAffinity": {
        "requiredDuringSchedulingIgnoredDuringExecution": [
            {"topologyKey": "zone", "labelSelector": {"matchLabels": {"app": "db"}}}
        ]
    }
}


def test_the_lost_node_is_never_returned(table, node, pod):
    assert nodes_for(table(node("lost"), node("a")), Profile(), [pod()], [], "lost") == (["a"], "")
    assert nodes_for(table(node("lost")), Profile(), [pod()], [], "lost") == ([], "It fits only on lost.")


def test_assumed_pods_take_capacity(table, node, pod):
    nodes = table(node("a", cpu="1"), node("b", cpu="1"))
    assert nodes_for(nodes, Profile(), [pod(cpu="1")], [(pod(cpu="1"), "a")], "")[0] == ["b"]
    names, reason = nodes_for(nodes, Profile(), [pod(cpu="1")], [(pod(cpu="1"), "a"), (pod(cpu="1"), "b")], "")
    assert (names, "Insufficient cpu" in reason) == ([], True)


def test_all_pods_must_fit_on_the_same_node(table, node, pod):
    nodes = table(node("a", cpu="1"), node("b", cpu="2"))
    assert nodes_for(nodes, Profile(), [pod(cpu="1"), pod(cpu="1")], [], "")[0] == ["b"]


def test_a_pod_on_the_lost_node_does_not_repel_its_replacement_and_stays_in_the_table(table, node, pod):
    nodes = table(node("lost", labels={"zone": "x"}), node("a", labels={"zone": "x"}))
    old = pod("db", labels={"app": "db"}, affinity=APART)
    nodes.place(old, "lost")
    assert nodes_for(nodes, Profile(), [old], [], "")[0] == []
    assert nodes_for(nodes, Profile(), [old], [(pod(), "a")], "lost")[0] == ["a"]
    assert {uid: nodes.names[row] for uid, (row, _) in nodes.pods.items()} == {old.uid: "lost"}

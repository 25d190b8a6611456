from __future__ import annotations

from collections import Counter
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from steersman.types import Namespace, Node
from steersman_control.scheduler.decide import FilterCache, Profile, place
from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.pod import pod_info, pod_requests
from steersman_control.scheduler.scores import inter_pod_affinity
from steersman_control.views.kinds import Pod
from tests.unit.control.scheduler.conftest import schedule, service_of

ZONE = "topology.kubernetes.io/zone"


def test_pods_of_a_service_spread_over_nodes_and_zones(table: Any, node: Any, pod: Any) -> None:
    nodes = table(*(node(f"n{i}", labels={ZONE: f"z{i % 3}"}) for i in range(6)))
    nodes.siblings = service_of({"app": "web"})
    decided = schedule(nodes, [pod(f"p{i}", labels={"app": "web"}) for i in range(6)], Profile())
    assert Counter(one.node for one in decided) == {f"n{i}": 1 for i in range(6)}
    first_three = [nodes.labels[nodes.rows[one.node]][ZONE] for one in decided[:3]]
    assert sorted(first_three) == ["z0", "z1", "z2"]


def test_preferences_decide_among_nodes_that_fit(table: Any, node: Any, pod: Any) -> None:
    soft = {"key": "slow", "effect": "PreferNoSchedule"}
    nodes = table(node("a", taints=[soft]), node("b"), node("c", labels={"disk": "ssd"}))
    term = {"matchExpressions": [{"key": "disk", "operator": "In", "values": ["ssd"]}]}
    preferred = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 10, "preference": term}]}
    (one,) = schedule(nodes, [pod(affinity={"nodeAffinity": preferred})], Profile())
    assert one.node == "c"
    spread = schedule(nodes, [pod(f"p{i}") for i in range(4)], Profile())
    assert "a" not in {one.node for one in spread}


def test_the_emptier_node_is_better(table: Any, node: Any, pod: Any) -> None:
    nodes = table(node("full"), node("empty"))
    nodes.place(pod("busy", cpu="3", memory="6Gi"), "full")
    assert [one.node for one in schedule(nodes, [pod(cpu="500m")], Profile())] == ["empty"]


def test_the_same_pods_get_the_same_nodes(table: Any, node: Any, pod: Any) -> None:
    def decide() -> list[str]:
        nodes = table(*(node(f"n{i}") for i in range(20)))
        return [one.node for one in schedule(nodes, [pod(f"p{i}") for i in range(50)], Profile())]

    assert decide() == decide()
    assert len(set(decide())) == 20


@given(
    cpus=st.lists(st.integers(1, 8), min_size=1, max_size=6),
    requests=st.lists(st.integers(100, 4_000), max_size=40),
)
def test_no_node_is_ever_overbooked(cpus: list[int], requests: list[int]) -> None:
    nodes = NodeTable()
    for number, cpu in enumerate(cpus):
        status = {"allocatable": {"cpu": str(cpu), "memory": "64Gi", "pods": "10"}}
        nodes.set_node(Node.from_dict({"metadata": {"name": f"n{number}"}, "status": status}))
    pods = []
    for number, milli in enumerate(requests):
        container = {"name": "c", "resources": {"requests": {"cpu": f"{milli}m"}}}
        meta = {"name": f"p{number}", "uid": f"u{number}", "namespace": "d"}
        pods.append(pod_info(Pod.from_dict({"metadata": meta, "spec": {"containers": [container]}})))
    decided = schedule(nodes, pods, Profile())
    booked: Counter[str] = Counter()
    for one in decided:
        if one.node:
            booked[one.node] += one.pod.requests["cpu"]
        else:
            need = one.pod.requests["cpu"]
            assert all(refused.count for refused in one.refused)
            assert sum(refused.count for refused in one.refused) >= len(cpus)
            full = (nodes.free("cpu") < need) | (nodes.free("pods") < 1)
            assert full[: len(cpus)].all(), "a pod is refused only if it fits on no node"
    assert all(amount <= cpus[int(name[1:])] * 1000 for name, amount in booked.items())


def test_init_containers_and_sidecars_count_as_kubernetes_counts_them() -> None:
    def container(cpu: str, **more: Any) -> dict[str, Any]:
        return {"name": "c", "resources": {"requests": {"cpu": cpu}}, **more}

    spec = {
        "containers": [container("200m"), container("300m")],
        "initContainers": [container("100m", restartPolicy="Always"), container("900m")],
        "overhead": {"cpu": "50m"},
    }
    assert pod_requests(Pod.from_dict({"metadata": {"name": "p"}, "spec": spec})) == {"cpu": 1050, "pods": 1}
    spec["initContainers"] = [container("900m"), container("100m", restartPolicy="Always")]
    assert pod_requests(Pod.from_dict({"metadata": {"name": "p"}, "spec": spec}))["cpu"] == 950


@pytest.mark.parametrize(("pending", "cpu"), [(None, 3000), ("Deferred", 3000), ("Infeasible", 1000)])
def test_a_pod_that_is_resized_occupies_the_most_of_what_it_asks_for_and_has(pending: str | None, cpu: int) -> None:
    has = {"name": "main", "allocatedResources": {"cpu": "500m"}, "resources": {"requests": {"cpu": "1"}}}
    conditions = [{"type": "PodResizePending", "status": "True", "reason": pending}] if pending else []
    document = {
        "metadata": {"name": "p"},
        "spec": {"containers": [{"name": "main", "resources": {"requests": {"cpu": "3"}}}]},
        "status": {"containerStatuses": [has], "conditions": conditions},
    }
    assert pod_requests(Pod.from_dict(document)) == {"cpu": cpu, "pods": 1}


def weighted(kind: str, app: str, weight: int) -> dict[str, Any]:
    term = {"topologyKey": "zone", "labelSelector": {"matchLabels": {"app": app}}}
    preferred = [{"weight": weight, "podAffinityTerm": term}]
    return {"affinity": {kind: {"preferredDuringSchedulingIgnoredDuringExecution": preferred}}}


def test_pods_go_near_those_they_prefer_and_far_from_others(table: Any, node: Any, pod: Any) -> None:
    nodes = table(*(node(f"{zone}{n}", labels={"zone": zone}) for zone in "abc" for n in (1, 2)), node("none"))
    nodes.place(pod("db", labels={"app": "db"}), "a1")
    nodes.place(pod("noisy", labels={"app": "noisy"}), "b1")
    near = pod("near", **weighted("podAffinity", "db", 10))
    assert place(nodes, near, Profile(), FilterCache()).node in ("a1", "a2")
    for kind, app, bad in (("podAntiAffinity", "noisy", "b"), ("podAntiAffinity", "db", "a")):
        far = pod("far", **weighted(kind, app, 10))
        rated = inter_pod_affinity.rate(far, nodes, nodes.alive)
        worst = {name for name, score in zip(nodes.names, rated, strict=False) if score == 0}
        assert worst == {f"{bad}1", f"{bad}2"}


def test_placed_pods_pull_and_push_those_that_come(table: Any, node: Any, pod: Any) -> None:
    nodes = table(*(node(zone, labels={"zone": zone}) for zone in "abc"))
    web = pod("web", labels={"app": "web"})
    assert inter_pod_affinity.rate(web, nodes, nodes.alive) == 0.0
    nodes.place(pod("fond", **weighted("podAffinity", "web", 5)), "a")
    nodes.place(pod("shy", **weighted("podAntiAffinity", "web", 5)), "b")
    rated = inter_pod_affinity.rate(web, nodes, nodes.alive)
    assert [float(rated[nodes.rows[name]]) for name in "abc"] == [100.0, 0.0, 50.0]
    nodes.remove("uid-fond")
    nodes.remove("uid-shy")
    assert not nodes.weighted_terms


def spread_over_racks(when, **more):
    selector = {"matchLabels": {"app": "a"}}
    constraint = {"topologyKey": "rack", "maxSkew": 1, "whenUnsatisfiable": when, "labelSelector": selector, **more}
    return {"labels": {"app": "a"}, "topologySpreadConstraints": [constraint]}


def test_schedule_anyway_prefers_the_emptier_domain_and_takes_another_when_that_is_full(table, node, pod):
    crowd = [node(f"n{i}", labels={"rack": "1"}) for i in range(8)]
    nodes = table(*crowd, node("lone", pods="3", labels={"rack": "2"}))
    decided = schedule(nodes, [pod(f"p{i}", **spread_over_racks("ScheduleAnyway")) for i in range(10)], Profile())
    assert [one.node for one in decided[:6]].count("lone") == 3
    assert all(one.node for one in decided)


@pytest.mark.parametrize(
    ("policy", "selector", "placed"),
    [
        ({}, {}, 1),
        ({"nodeTaintsPolicy": "Honor"}, {}, 3),
        ({}, {"rack": "1"}, 3),
        ({"nodeAffinityPolicy": "Ignore"}, {"rack": "1"}, 1),
    ],
)
def test_policies_say_whether_a_domain_that_is_closed_to_the_pod_counts(table, node, pod, policy, selector, placed):
    closed = node("b", labels={"rack": "2"}, taints=[{"key": "t", "effect": "NoSchedule"}])
    nodes = table(node("a", labels={"rack": "1"}), closed)
    pods = [pod(f"p{i}", nodeSelector=selector, **spread_over_racks("DoNotSchedule", **policy)) for i in range(3)]
    assert sum(bool(one.node) for one in schedule(nodes, pods, Profile())) == placed


def test_a_namespace_selector_follows_the_labels_of_namespaces(table, node, pod):
    nodes = table(node("a"))
    nodes.place(pod("other", namespace="shop"), "a")
    term = {
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": {},
        "namespaceSelector": {"matchLabels": {"loud": "yes"}},
    }
    shy = pod(affinity={"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}})
    nodes.set_namespace(Namespace.from_dict({"metadata": {"name": "shop", "labels": {"loud": "yes"}}}))
    assert not schedule(nodes, [shy], Profile())[0].node
    nodes.set_namespace(Namespace.from_dict({"metadata": {"name": "shop", "labels": {"loud": "no"}}}))
    assert schedule(nodes, [shy], Profile())[0].node == "a"


@pytest.mark.parametrize(
    ("requested", "pending", "cpu"), [("1", "", 2000), ("3", "Deferred", 3000), ("3", "Infeasible", 2000)]
)
def test_a_pod_level_resize_occupies_the_larger_amount(requested: str, pending: str, cpu: int) -> None:
    conditions = [{"type": "PodResizePending", "status": "True", "reason": pending}] if pending else []
    document = {
        "metadata": {"name": "p"},
        "spec": {"containers": [{"name": "main"}], "resources": {"requests": {"cpu": requested}}},
        "status": {
            "allocatedResources": {"cpu": "1"},
            "resources": {"requests": {"cpu": "2"}},
            "conditions": conditions,
        },
    }
    assert pod_requests(Pod.from_dict(document))["cpu"] == cpu

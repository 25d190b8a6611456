from __future__ import annotations

from typing import Any

from steersman.selectors import parse
from steersman_control.scheduler.pod import PodSelection


def test_a_confirmed_assumption_changes_nothing(table: Any, node: Any, pod: Any) -> None:
    nodes = table(node("a"), node("b"))
    one = pod(cpu="1")
    nodes.place(one, "a")
    nodes.place(one, "a")
    assert nodes.free("cpu")[nodes.rows["a"]] == 3000
    nodes.place(one, "b")
    assert [int(free) for free in nodes.free("cpu")[:2]] == [4000, 3000]
    assert nodes.remove(one.uid)
    assert not nodes.remove(one.uid)
    assert nodes.used.sum() == nodes.nonzero_requested.sum() == 0


def test_pods_may_be_seen_before_their_node(table: Any, node: Any, pod: Any) -> None:
    nodes = table()
    nodes.place(pod(cpu="1"), "late")
    assert nodes.count == 0
    nodes.set_node(node("late"))
    assert (nodes.count, int(nodes.free("cpu")[nodes.rows["late"]])) == (1, 3000)


def test_a_row_is_used_again_only_when_its_node_and_pods_are_gone(table: Any, node: Any, pod: Any) -> None:
    nodes = table(node("a"))
    nodes.place(pod(), "a")
    nodes.remove_node("a")
    assert nodes.count == 0
    nodes.set_node(node("b"))
    assert nodes.rows == {"a": 0, "b": 1}
    nodes.remove("uid-p")
    nodes.set_node(node("c"))
    assert nodes.rows == {"c": 0, "b": 1}
    assert sorted(nodes.named(nodes.alive)) == ["b", "c"]


def test_counts_stay_current_and_survive_growth(table: Any, node: Any, pod: Any) -> None:
    nodes = table(*(node(f"n{i}") for i in range(10)))
    group = PodSelection(parse("app=web"), frozenset({"default"}))
    assert nodes.active(group).sum() == 0
    for number in range(30):
        nodes.set_node(node(f"m{number}"))
        nodes.place(pod(f"p{number}", labels={"app": "web"}), f"m{number}")
    assert nodes.active(group).sum() == 30
    assert nodes.active(group).shape == nodes.alive.shape
    nodes.remove("uid-p7")
    assert nodes.active(group)[nodes.rows["m7"]] == 0


def test_status_reports_keep_static_verdicts(table: Any, node: Any) -> None:
    nodes = table(node("a"))
    before = nodes.generation
    nodes.set_node(node("a", cpu="2"))
    assert nodes.generation == before
    nodes.set_node(node("a", unschedulable=True))
    assert nodes.generation > before


def test_a_resource_may_be_seen_first_on_a_node_or_in_a_pod(table: Any, node: Any, pod: Any) -> None:
    nodes = table(node("a", extended={"example.com/gpu": "2"}))
    nodes.place(pod(requests={"example.com/gpu": "1", "example.com/disk": "3"}), "a")
    assert [int(nodes.free(f"example.com/{name}")[0]) for name in ("gpu", "disk")] == [1, -3]


def test_what_a_pod_requests_as_one_counts_before_its_containers(pod: Any) -> None:
    found = pod(cpu="1", memory="1Gi", resources={"requests": {"memory": "3Gi"}})
    assert (found.requests["cpu"], found.requests["memory"], found.nonzero_memory) == (1000, 3 << 30, 3 << 30)


def test_a_pod_that_names_one_claim_in_two_volumes_leaves_nothing_behind(table: Any, node: Any, pod: Any) -> None:
    nodes = table(node("a"))
    twice = pod(cpu="1", volumes=[{"name": name, "persistentVolumeClaim": {"claimName": "data"}} for name in "ab"])
    nodes.place(twice, "a")
    assert nodes.remove(twice.uid)
    assert (nodes.claim_users, nodes.used.sum()) == ({}, 0)

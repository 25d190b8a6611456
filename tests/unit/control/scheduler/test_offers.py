"""What other schedulers are offered, and what they can reserve."""

import asyncio

import pytest

from steersman_control.scheduler.offers import Offers
from steersman_control.views.kinds import Pod
from tests.support.caches import Caches
from tests.support.objects import stored_pod
from tests.unit.control.scheduler.conftest import make_node as node
from tests.unit.control.scheduler.conftest import make_pod


def pod(name, cpu="1", **fields):
    container = {"resources": {"requests": {"cpu": cpu}}}
    return Pod.from_dict(stored_pod(name, container=container, **{"schedulerName": "mine"} | fields))


@pytest.fixture
def caches():
    return Caches()


@pytest.fixture
def nodes(table):
    return table(node("a", cpu="1"), node("b", cpu="2", labels={"zone": "z"}))


@pytest.fixture
def offers(caches, nodes):
    offers = Offers(nodes, caches.cache(Pod))
    offers.start()
    return offers


async def test_a_scheduler_gets_its_own_pending_pods_the_most_important_first(caches, offers):
    caches.put(
        pod("late", metadata={"creationTimestamp": "2"}),
        pod("soon", "2", metadata={"creationTimestamp": "1"}),
        pod("urgent", priority=1, metadata={"creationTimestamp": "3"}),
        pod("theirs", schedulerName="other"),
        pod("bound", node="a"),
        pod("leaving", metadata={"deletionTimestamp": "1"}),
        pod("failed", status={"phase": "Failed"}),
        pod("gated", schedulingGates=[{"name": "g"}]),
        pod("booked", "0"),
    )
    offers.book([("default", "booked", "uid-booked", "a")], together=False)
    too_small = "0/2 nodes are available: 1 Insufficient cpu (2 requested, at most 1 of 1 free on a)."
    assert [(entry.pod.name, entry.nodes, entry.refused) for entry in await offers.waiting("mine", 60)] == [
        ("urgent", ["a", "b"], ""),
        ("soon", ["b"], too_small),
        ("late", ["a", "b"], ""),
    ]


@pytest.mark.parametrize("before", [[], [pod("p", schedulingGates=[{"name": "g"}])]], ids=["new", "ungated"])
async def test_a_waiting_scheduler_hears_of_a_pod_at_once(caches, offers, before):
    caches.put(*before)
    assert await offers.waiting("mine", 0) == []
    waiting = asyncio.create_task(offers.waiting("mine", 3600))
    await asyncio.sleep(0)
    caches.put(pod("p"))
    await asyncio.sleep(0)
    assert [entry.pod.name for entry in waiting.result()] == ["p"]


def test_free_resources_are_never_negative(nodes, offers):
    nodes.place(make_pod(cpu="3"), "b")
    nodes.set_node(node("b", cpu="2", unschedulable=True))
    free = [
        (name, amounts["cpu"], amounts["pods"], labels, is_cordoned)
        for name, amounts, labels, is_cordoned in offers.free()
    ]
    assert free == [
        ("a", "1", "110", {"kubernetes.io/hostname": "a"}, False),
        ("b", "0", "109", {"kubernetes.io/hostname": "b"}, True),
    ]


def test_each_reservation_is_checked_against_the_earlier_ones(caches, nodes, offers):
    caches.put(pod("p"), pod("q"), pod("picky", "9", nodeSelector={"zone": "y"}), pod("bound", node="a"))
    nodes.place(make_pod("orphan"), "removed")
    answers = {
        ("gone", "uid-gone", "a"): "pod default/gone no longer exists",
        ("p", "earlier", "a"): "pod default/p no longer exists",
        ("bound", "uid-bound", "b"): "pod default/bound is already assigned to a node",
        ("p", "uid-p", "x"): "node x does not exist",
        ("p", "uid-p", "removed"): "node removed does not exist",
        ("p", "uid-p", "a"): "",
        ("p", "uid-p", "b"): "pod default/p is already assigned to a node",
        ("q", "uid-q", "a"): "Insufficient cpu",
        ("picky", "uid-picky", "a"): "node(s) didn't match Pod's node affinity/selector; Insufficient cpu",
    }
    assert offers.book([("default", *placement) for placement in answers], together=False) == list(answers.values())
    assert list(nodes.pods) == ["uid-orphan", "uid-p"]


@pytest.mark.parametrize(
    ("host", "answers"), [("b", ["", ""]), ("a", ["other pods of the group cannot be scheduled", "Insufficient cpu"])]
)
def test_a_group_is_reserved_whole_or_not_at_all(caches, nodes, offers, host, answers):
    caches.put(pod("p"), pod("q"))
    assert offers.book([("default", name, f"uid-{name}", host) for name in "pq"], together=True) == answers
    assert len(nodes.pods) == (0 if any(answers) else 2)

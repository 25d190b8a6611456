"""The edges of the scheduler's smaller rules: taints, selectors, topology, the node table, the queue and preemption."""

import datetime as dt

import pytest

from steersman.clock import ManualClock
from steersman.selectors import parse
from steersman.types.core import NodeSelector, Taint, Toleration
from steersman_common.pods.nodeselector import selects
from steersman_control.scheduler import filters, preempt
from steersman_control.scheduler import nodes as node_table
from steersman_control.scheduler.decide import FilterCache, Profile, passing, place
from steersman_control.scheduler.explain import explain
from steersman_control.scheduler.plugin import ClusterEvent
from steersman_control.scheduler.pod import PodSelection
from steersman_control.scheduler.queue import SchedulingQueue
from steersman_control.scheduler.taints import eviction_time
from tests.unit.control.scheduler.conftest import make_node as node
from tests.unit.control.scheduler.conftest import make_pod as pod

NOW = dt.datetime(2026, 1, 1, 12, tzinfo=dt.UTC)
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
WEB = {"app": "web"}


def feasible(nodes, scheduled, cache=None):
    return "".join(nodes.named(passing(nodes, scheduled, Profile(), cache or FilterCache())[0]))


@pytest.mark.parametrize(
    ("limits", "after_s"),
    [
        ([("a", None), ("b", None)], None),
        ([("a", None)], 0),
        ([("a", 90), ("a", 70), ("a", None), ("b", 20)], 10),
        ([("a", 90), ("b", 20)], 20),
        ([("a", -5), ("b", None)], -60),
    ],
)
def test_the_earliest_limit_of_any_no_execute_taint_evicts(limits, after_s):
    taints = [
        Taint(key="soft", effect="NoSchedule"),
        Taint(key="a", effect="NoExecute", time_added="2026-01-01T11:59:00Z"),
        Taint(key="b", effect="NoExecute"),
    ]
    tolerations = (Toleration(key=key, operator="Exists", toleration_seconds=seconds) for key, seconds in limits)
    assert eviction_time(tolerations, taints, NOW) == (None if after_s is None else NOW + dt.timedelta(seconds=after_s))


def expression(key, operator, *values):
    return {"key": key, "operator": operator, "values": list(values)}


@pytest.mark.parametrize(
    ("term", "expected"),
    [
        ({}, ""),
        ({"matchExpressions": [expression("n", "Lt", "2")]}, "b"),
        ({"matchExpressions": [expression("n", "Gt", "1")]}, "c"),
        ({"matchExpressions": [expression("n", "Exists"), expression("n", "NotIn", "1")]}, "ac"),
        ({"matchFields": [expression("metadata.name", "NotIn", "a")]}, "bc"),
        ({"matchFields": [expression("metadata.name", "In", "gone")]}, ""),
        (
            {
                "matchExpressions": [expression("n", "In", "1")],
                "matchFields": [expression("metadata.name", "NotIn", "a")],
            },
            "b",
        ),
    ],
)
def test_one_node_and_the_whole_table_match_a_term_alike(table, term, expected):
    hosts = [node(name, labels={"n": number}) for name, number in zip("abc", "x12", strict=True)]
    selector = {"nodeSelectorTerms": [term]}
    assert "".join(host.name for host in hosts if selects(NodeSelector.from_dict(selector), host)) == expected
    assert feasible(table(*hosts), pod(affinity={"nodeAffinity": {REQUIRED: selector}})) == expected


def test_cached_verdicts_follow_the_nodes_and_differ_by_pod(table):
    nodes, cache = table(node("a", labels={"x": "1"}), node("b", unschedulable=True)), FilterCache()
    tolerant, selective = pod(tolerations=[{"operator": "Exists"}]), pod(nodeSelector={"x": "2"})
    assert [feasible(nodes, one, cache) for one in (pod(), tolerant, selective, pod(nodeName="b"))] == [
        "a",
        "ab",
        "",
        "",
    ]
    nodes.set_node(node("a", labels={"x": "2"}))
    assert feasible(nodes, selective, cache) == "a"
    nodes.set_node(node("a", labels={"x": "2"}, taints=[{"key": "t", "effect": "NoExecute"}]))
    assert feasible(nodes, selective, cache) == ""


def test_an_explanation_adds_up_one_reason_and_names_the_closest_fit(table):
    taints = [[{"key": "t", "value": "v", "effect": effect}] for effect in ("NoSchedule", "NoExecute")]
    nodes = table(node("a", cpu="1"), node("b", cpu="2"), node("c", taints=taints[0]), node("d", taints=taints[1]))
    nodes.set_node(node("e", cpu="9", pods="1"))
    for name in "pq":
        nodes.place(pod(name), "e")
    decision = place(nodes, pod("new", cpu="3", requests={"example.com/gpu": "0"}), Profile(), FilterCache())
    assert explain(decision) == (
        "0/5 nodes are available: 2 Insufficient cpu (3 requested, at most 2 of 2 free on b), "
        "1 Too many pods (e has 2 of 1), 2 node(s) had untolerated taint {t: v}."
    )
    assert decision.plugins == {"NodeResourcesFit", "TaintToleration"}
    assert [refusal.kind for refusal in decision.refused] == [
        "node(s) had untolerated taint",
        "Insufficient cpu",
        "Too many pods",
    ]


def test_a_sidecars_host_port_is_taken_and_an_init_containers_is_not(table):
    def init(port, **fields):
        return {"name": str(port), "ports": [{"containerPort": 1, "hostPort": port, "hostIP": "10.0.0.1"}], **fields}

    nodes, first = (
        table(node("a"), node("b")),
        pod("first", initContainers=[init(80), init(81, restartPolicy="Always")]),
    )
    nodes.place(first, "a")
    assert [feasible(nodes, pod(ports=init(port)["ports"])) for port in (80, 81)] == ["ab", "b"]
    assert feasible(nodes, first) == "ab"


@pytest.fixture
def zoned(table):
    return table(node("n"), *(node(name, labels={"zone": zone}) for name, zone in ("ax", "bx", "cy")))


def spread(labels=WEB, **fields):
    usual = {
        "topologyKey": "zone",
        "maxSkew": 1,
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": WEB},
    }
    return pod(labels=labels, topologySpreadConstraints=[usual | fields])


@pytest.mark.parametrize(
    ("placed", "new", "expected"),
    [
        ("a", spread(), "c"),
        ("a", spread(labels={}), "abc"),
        ("a", spread(maxSkew=2), "abc"),
        ("ab", spread(maxSkew=2), "c"),
        ("ac", spread(minDomains=2), "abc"),
        ("acn", spread(), "abc"),
        ("", spread(topologyKey="rack"), ""),
    ],
)
def test_the_skew_counts_the_new_pod_only_if_it_matches(zoned, placed, new, expected):
    zoned.place(pod("stranger", labels=WEB, namespace="other"), "c")
    for name in placed:
        zoned.place(pod(name, labels=WEB), name)
    assert feasible(zoned, new) == expected


def related(kind, *apps, name="p", labels=None, **fields):
    terms = [{"topologyKey": "zone", "labelSelector": {"matchLabels": {app: ""}}} | fields for app in apps]
    return pod(name, labels=labels, affinity={kind: {REQUIRED: terms}})


@pytest.mark.parametrize(
    ("new", "expected"),
    [
        (related("podAffinity", "db", labels={"db": ""}), "ab"),
        (related("podAffinity", "db", "cache", labels={"db": "", "cache": ""}), "abc"),
        (related("podAffinity", "cache", "queue", labels={"cache": ""}), ""),
        (related("podAffinity", "db", namespaces=["other"]), "c"),
        (related("podAffinity", "db", namespaceSelector={}), "abc"),
        (related("podAffinity", "db", namespaceSelector={"matchLabels": {"a": "b"}}), ""),
        (related("podAntiAffinity", "db", topologyKey="rack"), "nabc"),
        (related("podAntiAffinity", "homeless"), "nabc"),
    ],
)
def test_the_domains_and_namespaces_of_pod_affinity(zoned, new, expected):
    zoned.place(pod("db", labels={"db": ""}), "a")
    zoned.place(pod("theirs", labels={"db": ""}, namespace="other"), "c")
    zoned.place(pod("homeless", labels={"homeless": ""}), "n")
    assert feasible(zoned, new) == expected


def test_placed_pods_repel_from_their_domains_until_they_are_removed(zoned):
    loners = {name: related("podAntiAffinity", "db", name=name, labels={"db": ""}) for name in "acn"}
    for name, loner in loners.items():
        zoned.place(loner, name)
    assert feasible(zoned, pod(labels={"db": ""})) == "n"
    zoned.remove(loners["a"].uid)
    assert feasible(zoned, pod(labels={"db": ""})) == "nab"


def test_a_node_loses_a_resource_that_it_no_longer_reports(table):
    nodes = table(node("a", extended={"example.com/gpu": "1"}))
    nodes.set_node(node("a"))
    assert feasible(nodes, pod(requests={"example.com/gpu": "1"})) == ""


def test_a_reused_row_has_nothing_of_its_earlier_node(table):
    nodes = table(node("a", unschedulable=True, labels={"x": "1"}, taints=[{"key": "t", "effect": "NoSchedule"}]))
    nodes.remove_node("a")
    nodes.remove_node("a")
    assert (nodes.codes("x")[1], nodes.taint_sets()[1], nodes.free("cpu").sum(), nodes.rows) == ([], [()], 0, {})


def test_a_grown_table_keeps_each_nodes_state(table):
    nodes = table(node("a", unschedulable=True))
    nodes.place(pod(cpu="1", memory="1Ki", labels=WEB), "a")
    web = PodSelection(parse("app=web"), frozenset(["default"]))
    mark, _ = nodes.marks[0], nodes.active(web)
    for number in range(node_table.FIRST_ROWS):
        nodes.set_node(node(f"n{number}"))
    columns = (nodes.free("cpu"), *nodes.nonzero_requested, nodes.unschedulable, nodes.marks, nodes.present(web))
    assert [column[0] for column in columns] == [3000, 1000, 1024, True, mark, 1]
    assert {len(column) for column in columns} == {nodes.size}


def test_counts_are_right_after_their_cache_has_dropped_them(table, monkeypatch):
    monkeypatch.setattr("steersman_control.scheduler.counts.COUNTERS_MAX", 1)
    nodes, web = table(node("a")), PodSelection(parse("app=web"), frozenset(["default"]))
    for number, group in enumerate((web, PodSelection(parse("app"), web.namespaces), web, web), 1):
        nodes.place(pod(f"p{number}", labels=WEB), "a")
        assert nodes.active(group)[0] == number


def test_the_lowest_priority_follows_the_placed_pods(table):
    nodes = table(node("a"))
    for name, priority in (("p", -1), ("q", -1), ("r", 5)):
        nodes.place(pod(name, priority=priority), "a")
    assert [nodes.remove(f"uid-{name}") and nodes.lowest_priority for name in "pqr"] == [-1, 5, 0]


def test_the_queue_counts_each_pod_in_one_place():
    clock = ManualClock()
    queue = SchedulingQueue(clock, filters.DEFAULT)
    assert queue.next_delay() is None
    for name in "abcdefg":
        queue.add(pod(name))
    queue.remove("uid-a")
    b, c, d = queue.pop(3)
    queue.failed(b)
    for queued in (c, d):
        queue.refused(queued, frozenset(["an unknown filter"]))
    assert (queue.lengths(), queue.next_delay()) == ({"active": 3, "backoff": 1, "unschedulable": 2}, 0)
    queue.remove("uid-d")
    queue.refused(d, frozenset())
    assert (queue.requeue_stale(), queue.requeue(ClusterEvent.VOLUMES)) == (0, 1)
    clock.advance(1)
    assert "".join(queued.pod.name for queued in queue.pop(9)) == "bcefg"


def test_a_changed_pod_keeps_its_turn_and_an_old_back_off_does_not_wake_it():
    clock = ManualClock()
    queue = SchedulingQueue(clock, filters.DEFAULT)
    queue.add(pod())
    queue.failed(*queue.pop(1))
    queue.add(pod(cpu="1"))
    (queued,) = queue.pop(1)
    assert queued.pod.requests["cpu"] == 1000
    queue.failed(queued)
    queue.refresh(pod(cpu="2"))
    clock.advance(1)
    assert queue.pop(1) == []
    clock.advance(1)
    assert queue.pop(1)[0].pod.requests["cpu"] == 2000


@pytest.mark.parametrize(
    ("on_a", "on_b"),
    [([3, 3], [3, 1]), ([1, 1, 1], [1, 1]), ([2], [1, 1]), ([0, -5], [0])],
    ids=["the lower sum", "the fewer victims", "the lower maximum", "negative priorities"],
)
@pytest.mark.parametrize("batch", [1, 100])
def test_preemption_prefers_the_less_important_victims_within_a_batch(table, monkeypatch, on_a, on_b, batch):
    monkeypatch.setattr(preempt, "NODES_MAX", batch)
    nodes = table(node("a", cpu="6"), node("b", cpu="6"))
    for name, priorities in (("a", on_a), ("b", on_b)):
        for number, priority in enumerate(priorities):
            nodes.place(pod(f"{name}{number}", cpu=str(6 // len(priorities)), priority=priority), name)
    chosen = preempt.preempt(nodes, pod(cpu="6", priority=9), Profile(), FilterCache(), lambda _: frozenset())
    assert chosen.node == ("a" if batch == 1 else "b")


def test_of_equally_important_pods_the_younger_is_the_victim(table):
    nodes = table(node("a"))
    for name, created in (("a-young", "2"), ("old", "1")):
        nodes.place(pod(name, cpu="2", metadata={"creationTimestamp": created}), "a")
    chosen = preempt.preempt(nodes, pod(cpu="2", priority=1), Profile(), FilterCache(), lambda _: frozenset())
    assert [victim.name for victim in chosen.victims] == ["a-young"]


def test_a_victim_need_not_request_what_the_pod_lacks(table):
    nodes = table(node("a", pods="1"))
    nodes.place(pod("idle"), "a")
    chosen = preempt.preempt(nodes, pod(cpu="1", priority=1), Profile(), FilterCache(), lambda _: frozenset())
    assert [victim.name for victim in chosen.victims] == ["idle"]

"""Each score on small clusters, computed by hand from the formulas of Kubernetes' plug-ins."""

import math

import pytest

from steersman.types.core import ContainerImage
from steersman_control.scheduler.decide import FilterCache, Profile, place, rate
from steersman_control.scheduler.extender import Opinion, Opinions
from steersman_control.scheduler.plugin import Score
from steersman_control.scheduler.scores import (
    balanced_allocation,
    image_locality,
    inter_pod_affinity,
    least_allocated,
    node_affinity,
    pod_topology_spread,
    taint_toleration,
)
from tests.unit.control.scheduler.conftest import make_node as node
from tests.unit.control.scheduler.conftest import make_pod as pod
from tests.unit.control.scheduler.conftest import service_of

ZONE = "topology.kubernetes.io/zone"
WEB = {"app": "web"}
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"


def scores(plugin, rated, nodes, without=""):
    """Return the scores of the feasible nodes, which are all but one."""
    among = nodes.alive.copy()
    if without:
        among[nodes.rows[without]] = False
    return pytest.approx(list((plugin.rate(rated, nodes, among) + 0.0 * among)[among]))


def test_the_resource_scores_count_the_placed_pods_and_the_new_one(table):
    nodes = table(node("a"), node("b"), node("small", cpu="500m", memory="1Gi"), node("none", cpu="0", memory="0"))
    nodes.place(pod("other", cpu="2", memory="1Gi"), "b")
    new = pod(cpu="1", memory="1Gi")  # a: 1/4 and 1/8; b: 3/4 and 1/4
    assert scores(least_allocated, new, nodes) == [81.25, 50, 0, 0]
    assert scores(balanced_allocation, new, nodes) == [93.75, 75, 100, 100]


def test_the_balance_ignores_the_defaults_for_missing_requests(table):
    nodes = table(node("a", cpu="1", memory="1Gi"))
    nodes.place(pod("best-effort"), "a")
    assert scores(balanced_allocation, pod(cpu="500m"), nodes) == [75]
    assert scores(balanced_allocation, pod(), nodes) == [0]


def test_an_image_counts_by_its_size_and_the_share_of_nodes_that_have_it(table):
    nodes = table(node("a"), node("b"), node("c"), node("d"))
    for row in (0, 1):
        nodes.images.replace(row, [ContainerImage(("i:latest",), 1000 * 2**20)])
    half = 100 * (500 - 23) / (1000 - 23)
    assert scores(image_locality, pod(), nodes) == [half, half, 0, 0]
    nodes.remove_node("b")
    assert scores(image_locality, pod(), nodes) == [100 * (1000 / 3 - 23) / (1000 - 23), 0, 0]


def test_a_pod_without_requests_is_scored_with_kubernetes_defaults(table):
    assert scores(least_allocated, pod(), table(node("a", cpu="1", memory="2000Mi"))) == [90]


def test_preferred_node_terms_add_up_and_the_best_feasible_node_gets_100(table):
    nodes = table(*(node(name, labels=dict.fromkeys(name, "")) for name in ("x", "y", "xy", "xyz", "n")))
    terms = [
        {"weight": weight, "preference": {"matchExpressions": [{"key": key, "operator": "Exists"}]}}
        for key, weight in (("x", 1), ("y", 3), ("z", 9))
    ]
    assert scores(node_affinity, pod(affinity={"nodeAffinity": {PREFERRED: terms}}), nodes, "xyz") == [25, 75, 100, 0]
    assert scores(node_affinity, pod(affinity={"nodeAffinity": {PREFERRED: terms[2:]}}), nodes, "xyz") == [0] * 4
    assert scores(node_affinity, pod(affinity={"nodeAffinity": {PREFERRED: terms[:1]}}), nodes, "xyz") == [
        100,
        0,
        100,
        0,
    ]


def test_each_untolerated_soft_taint_lowers_the_score(table):
    def tainted(keys, effect="PreferNoSchedule"):
        return node(keys, taints=[{"key": key, "effect": effect} for key in keys])

    nodes = table(tainted("t"), tainted("at"), tainted("ab"), tainted("abcd"), tainted("h", "NoSchedule"))
    tolerant = pod(tolerations=[{"key": "t", "operator": "Exists"}])
    assert scores(taint_toleration, tolerant, nodes, "abcd") == [100, 50, 0, 100]
    assert scores(taint_toleration, tolerant, table(tainted("t"), tainted("a")), "a") == [100]
    assert scores(taint_toleration, tolerant, table(tainted("a"), tainted("t"))) == [0, 100]


@pytest.fixture
def zoned(table):
    """Two web pods on a1, one on b, and one on a node without a zone. A terminating one is on c."""
    zones = {"a1": "a", "a2": "a", "b": "b", "c": "c"}
    nodes = table(*(node(name, labels={ZONE: zone}) for name, zone in zones.items()), node("none"))
    for number, name in enumerate(("a1", "a1", "b", "none")):
        nodes.place(pod(f"p{number}", owner="rs", labels=WEB), name)
    nodes.place(pod("leaving", owner="rs", labels=WEB, deleting=True), "c")
    return nodes


def normalized(penalties):
    rounded = [round(penalty) for penalty in penalties]
    return [100 * (max(rounded) + min(rounded) - penalty) / max(rounded) for penalty in rounded]


def test_siblings_are_spread_by_node_and_zone_with_logarithmic_weights(zoned):
    zoned.siblings = service_of(WEB)
    by_node, by_zone = math.log(5 + 2), math.log(4 + 2)  # the node without a zone counts as a fourth zone
    penalties = [2 * by_node + 2 * by_zone + 6, 2 * by_zone + 6, by_node + by_zone + 6, 6, by_node + 2]
    assert scores(pod_topology_spread, pod(labels=WEB), zoned) == normalized(penalties)
    assert scores(pod_topology_spread, pod(), zoned) == [100] * 5


def spread(*keys, skew=1, app="web"):
    usual = {"maxSkew": skew, "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": {"matchLabels": {"app": app}}}
    return pod(topologySpreadConstraints=[usual | {"topologyKey": key} for key in keys])


def test_a_soft_constraint_scores_by_the_pods_in_each_domain(zoned):
    assert scores(pod_topology_spread, spread(ZONE), zoned) == [0, 0, 100 / 3, 100, 0]  # penalties 3, 3, 2 and 0
    assert scores(pod_topology_spread, spread(ZONE, app="db"), zoned) == [100, 100, 100, 100, 0]
    assert scores(pod_topology_spread, spread("rack"), zoned) == [0] * 5


def test_soft_constraints_add_up_and_a_larger_skew_flattens_them(zoned):
    by_node, by_zone = math.log(3 + 2), math.log(2 + 2)  # the feasible nodes have two zones
    penalties = [2 * by_node + 2 * by_zone + 4, 2 * by_zone + 4, by_node + by_zone + 4]
    expected = normalized(penalties)
    assert scores(pod_topology_spread, spread(ZONE, "kubernetes.io/hostname", skew=3), zoned, "c") == [*expected, 0]


def term(app, key=ZONE):
    return {"topologyKey": key, "labelSelector": {"matchLabels": {"app": app}}}


def test_pod_affinity_weighs_each_matching_pod_of_a_domain(zoned):
    zoned.place(pod("db", labels={"app": "db"}), "c")
    likes = [{"weight": 2, "podAffinityTerm": term("web")}, {"weight": 9, "podAffinityTerm": term("web", "rack")}]
    affinity = {
        "podAffinity": {PREFERRED: likes},
        "podAntiAffinity": {PREFERRED: [{"weight": 4, "podAffinityTerm": term("db")}]},
    }
    assert scores(inter_pod_affinity, pod(affinity=affinity), zoned) == [
        100,
        100,
        200 / 3,
        0,
        100 / 3,
    ]  # 4, 4, 2, -2, 0
    assert scores(inter_pod_affinity, pod(affinity=affinity), zoned, "c") == [100, 100, 50, 0]


def test_a_placed_pods_required_affinity_attracts_with_weight_one(zoned):
    needy = {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term("db")]}}
    fond = {"podAffinity": {PREFERRED: [{"weight": 4, "podAffinityTerm": term("db")}]}}
    for name, affinity, where in (("n1", needy, "b"), ("n2", needy, "b"), ("f", fond, "c")):
        zoned.place(pod(name, affinity=affinity), where)
    assert scores(inter_pod_affinity, pod(labels={"app": "db"}), zoned) == [0, 0, 50, 100, 0]
    assert scores(inter_pod_affinity, pod(labels=WEB), zoned) == [0] * 5


def test_the_total_is_the_weighted_sum(table):
    nodes = table(node("a"), node("b", cpu="8"))
    uniform, by_cpu = Score("u", lambda *_: 5.0, 2.0), Score("c", lambda _, nodes, __: nodes.free("cpu") / 1000, 3.0)
    total = rate(nodes, pod(), Profile(scores=(uniform, by_cpu, uniform, by_cpu)), nodes.alive)
    assert list(total[:2]) == [44, 68]


async def test_an_extenders_opinions_refuse_and_rank_nodes(table):
    class Extender:
        async def opinions(self, pods):
            refused = {"a": "too hot", "b": "too hot", "c": "", "gone": "too cold"}
            return {pods[0].uid: Opinion(refused, {"d": 1.0, "gone": 100.0})}

    opinions, nodes = Opinions(Extender()), table(*map(node, "abcd"))
    await opinions.ask([pod()])
    profile = opinions.extended(Profile())
    assert list((rate(nodes, pod(), profile, nodes.alive) - rate(nodes, pod(), Profile(), nodes.alive))[:4]) == [
        0,
        0,
        0,
        1,
    ]
    assert place(nodes, pod(nodeName="c"), profile, FilterCache()).node == "c"
    assert place(nodes, pod("unknown", nodeName="a"), profile, FilterCache()).node == "a"
    *_, refusal = place(nodes, pod(nodeName="a"), profile, FilterCache()).refused
    assert (refusal.plugin, refusal.reason, refusal.count, refusal.kind) == (
        "Extender",
        "too hot",
        1,
        "refused by a policy",
    )

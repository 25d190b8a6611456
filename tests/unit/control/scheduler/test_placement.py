"""Where the scheduler puts a pod when several objects decide together. The expected nodes are kube-scheduler's."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from steersman.types import Node, Service
from steersman.types.storage import CSINode, PersistentVolume, StorageClass
from steersman_control.views.kinds import ReplicaSet, ReplicationController, StatefulSet
from tests.unit.control.scheduler.cluster import CLAIM, Cluster
from tests.unit.control.scheduler.conftest import make_node as node

HOSTNAME = "kubernetes.io/hostname"
ZONE = "topology.kubernetes.io/zone"
REGION = "topology.kubernetes.io/region"
OLD_ZONE = "failure-domain.beta.kubernetes.io/zone"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
UNREACHABLE = [{"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule"}]
DB = {"app": "db"}
WEB = {"app": "web"}
IMPORTANT = {"priorityClassName": "system-node-critical"}


@pytest.fixture
async def cluster() -> Cluster:
    """A cluster with the nodes a and b. If nothing else matters, a pod goes to b, which is larger."""
    cluster = Cluster()
    await cluster.namespace()
    cluster.caches.put(node("a", cpu="4"), node("b", cpu="8", memory="80Gi"))
    return cluster


async def node_for(cluster: Cluster, name: str = "new", cpu: str = "100m", **fields: Any) -> str:
    await cluster.add(name, cpu, **fields)
    await cluster.round()
    return cluster.get(name).spec.node_name


async def add_terminating(cluster: Cluster, name: str, **fields: Any) -> None:
    await cluster.add(name, "0", **fields)
    await cluster.client.delete("pods", name, "default")
    await cluster.sync()


async def remove(cluster: Cluster, *names: str) -> None:
    for name in names:
        await cluster.client.delete("pods", name, "default", grace=0)
    await cluster.round(60)


def term(labels: dict[str, str], key: str = HOSTNAME) -> dict[str, Any]:
    return {"topologyKey": key, "labelSelector": {"matchLabels": labels}}


def spread(labels: dict[str, str], **fields: Any) -> list[dict[str, Any]]:
    return [term(labels) | {"maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"} | fields]


# --- pod affinity ---


async def test_anti_affinity_waits_until_a_terminating_pod_is_gone(cluster):
    await add_terminating(cluster, "db", node="b", labels=DB)
    affinity = {"podAntiAffinity": {REQUIRED: [term(DB)]}}
    assert await node_for(cluster, affinity=affinity, nodeSelector={HOSTNAME: "b"}) == ""
    await remove(cluster, "db")
    assert cluster.get("new").spec.node_name == "b"


@pytest.mark.parametrize(
    "rules",
    [{REQUIRED: [term(DB)]}, {PREFERRED: [{"weight": 1, "podAffinityTerm": term(DB)}]}],
    ids=["required", "preferred"],
)
async def test_affinity_follows_a_terminating_pod(cluster, rules):
    await add_terminating(cluster, "db", node="a", labels=DB)
    assert await node_for(cluster, affinity={"podAffinity": rules}) == "a"


async def test_spreading_ignores_terminating_pods(cluster):
    await add_terminating(cluster, "old", node="b", labels=WEB)
    assert await node_for(cluster, labels=WEB, topologySpreadConstraints=spread(WEB)) == "b"


@pytest.mark.parametrize(
    "affinity",
    [{"podAffinity": {REQUIRED: [term(WEB)]}}, {"podAntiAffinity": {REQUIRED: [term(WEB, ZONE)]}}],
    ids=["affinity", "anti-affinity"],
)
async def test_a_terminating_pod_stops_counting_when_its_node_becomes_unreachable(cluster, affinity):
    cluster.caches.put(node("a", labels={ZONE: "x"}, unschedulable=True), node("b", labels={ZONE: "x"}))
    await add_terminating(cluster, "old", node="a", labels=WEB)
    assert await node_for(cluster, labels=WEB, affinity=affinity) == ""
    cluster.caches.put(node("a", labels={ZONE: "x"}, taints=UNREACHABLE))
    await cluster.round(60)
    assert cluster.get("new").spec.node_name == "b"


async def test_the_anti_affinity_of_a_terminating_pod_holds_on_an_unreachable_node(cluster):
    cluster.caches.put(node("a", labels={ZONE: "x"}, taints=UNREACHABLE), node("b", labels={ZONE: "x"}))
    await add_terminating(cluster, "old", node="a", affinity={"podAntiAffinity": {REQUIRED: [term(WEB, ZONE)]}})
    assert await node_for(cluster, labels=WEB) == ""


async def test_a_pod_is_retried_when_the_node_of_the_pod_that_it_avoids_is_deleted(cluster):
    cluster.caches.put(node("a", labels={ZONE: "x"}), node("b", labels={ZONE: "x"}))
    await cluster.add("old", "0", node="a", labels=WEB)
    assert await node_for(cluster, affinity={"podAntiAffinity": {REQUIRED: [term(WEB, ZONE)]}}) == ""
    cluster.caches.delete(node("a"))
    await cluster.round(60)
    assert cluster.get("new").spec.node_name == "b"


async def test_one_pod_must_match_all_affinity_terms(cluster):
    await cluster.add("db", "0", node="b", labels=DB)
    await cluster.add("fast", "0", node="b", labels={"speed": "fast"})
    assert await node_for(cluster, affinity={"podAffinity": {REQUIRED: [term(DB), term({"speed": "fast"})]}}) == ""
    await cluster.add("both", "0", node="a", labels=DB | {"speed": "fast"})
    await cluster.round(60)
    assert cluster.get("new").spec.node_name == "a"


# --- spreading ---


async def test_an_empty_selector_spreads_no_pods(cluster):
    await cluster.add("other", "0", node="b")
    constraints = spread({}, nodeAffinityPolicy="Ignore")
    assert await node_for(cluster, nodeSelector={HOSTNAME: "b"}, topologySpreadConstraints=constraints) == "b"


def service(selector: dict[str, str], name: str = "web", namespace: str = "default") -> Service:
    return Service.from_dict({"metadata": {"name": name, "namespace": namespace}, "spec": {"selector": selector}})


@pytest.mark.parametrize(
    ("services", "expected"),
    [
        ([service(WEB)], "a"),
        ([service(WEB), service({"track": "new"}, "canary")], "b"),  # siblings match all of the pod's Services
        ([service(WEB, namespace="other")], "b"),
        ([service(WEB | {"track": "old"})], "b"),
        ([service({})], "b"),
    ],
)
async def test_the_pods_of_a_service_are_spread(cluster, services, expected):
    cluster.caches.put(*services)
    await cluster.add("first", "0", node="b", labels=WEB)
    assert await node_for(cluster, labels=WEB | {"track": "new"}) == expected


@pytest.mark.parametrize(
    ("kind", "selector"),
    [(ReplicaSet, {"matchLabels": WEB}), (StatefulSet, {"matchLabels": WEB}), (ReplicationController, WEB)],
)
async def test_the_pods_that_an_owner_selects_are_spread(cluster, kind, selector):
    metadata = {"name": "web", "namespace": "default"}
    cluster.caches.put(kind.from_dict({"metadata": metadata, "spec": {"selector": selector}}))
    await cluster.add("first", "0", node="b", labels=WEB)
    owner = {"apiVersion": kind.API_VERSION, "kind": kind.KIND, "name": "web", "uid": "web"}
    assert await node_for(cluster, labels=WEB, owner=owner) == "a"


async def test_a_pod_with_its_own_constraint_gets_no_default_spreading(cluster):
    cluster.caches.put(service(WEB))
    owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": "web"}
    await cluster.add("first", "0", node="b", labels=WEB, owner=owner)
    assert await node_for(cluster, labels=WEB, owner=owner, topologySpreadConstraints=spread(DB)) == "b"


# --- images ---


def with_image(plain: Node, name: str, size: int) -> Node:
    images = Node.from_dict({"status": {"images": [{"names": [name], "sizeBytes": size}]}}).status.images
    return replace(plain, status=replace(plain.status, images=images))


@pytest.mark.parametrize(
    ("name", "size", "expected"), [("i:latest", 2**30, "a"), ("i:latest", 2**20, "b"), ("i:2", 2**30, "b")]
)
async def test_a_node_that_has_a_large_image_is_preferred(cluster, name, size, expected):
    cluster.caches.put(with_image(node("a", cpu="4"), name, size))
    assert await node_for(cluster) == expected


async def test_a_removed_image_no_longer_attracts_pods(cluster):
    cluster.caches.put(with_image(node("a", cpu="4"), "i:latest", 2**30), node("a", cpu="4"))
    assert await node_for(cluster) == "b"


# --- volumes ---


async def add_claim(cluster: Cluster, name: str) -> dict[str, Any]:
    """Create a claim, and return a pod's volume for it."""
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": "static", "resources": {"requests": {"storage": "1"}}}
    document = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}
    await cluster.client.create(document, namespace="default")
    await cluster.sync()
    return {"name": name, "persistentVolumeClaim": {"claimName": name}}


def volume(name: str, labels: dict[str, str], **fields: Any) -> PersistentVolume:
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "1"},
        "storageClassName": "static",
        "csi": {"driver": "disks", "volumeHandle": name},
    }
    return PersistentVolume.from_dict({"metadata": {"name": name, "labels": labels}, "spec": spec | fields})


async def bind(cluster: Cluster, name: str, labels: dict[str, str]) -> None:
    cluster.caches.put(volume(name, labels, claimRef={"uid": cluster.caches.cache(CLAIM).get("default", name).uid}))
    await cluster.client.patch("persistentvolumeclaims", name, {"spec": {"volumeName": name}}, "default")


@pytest.mark.parametrize(
    ("of_volume", "of_b", "expected"),
    [
        ({ZONE: "x"}, {ZONE: "y"}, "a"),
        ({OLD_ZONE: "x"}, {ZONE: "y"}, "a"),
        ({REGION: "r"}, {ZONE: "x"}, "a"),
        ({ZONE: "x__y"}, {ZONE: "y"}, "b"),
        ({ZONE: "x"}, {}, "b"),  # a node without any such label can use every volume
        ({OLD_ZONE: "x"}, {OLD_ZONE: "y", ZONE: "x"}, "a"),
        ({ZONE: "z"}, {ZONE: "y"}, ""),
    ],
)
async def test_a_pod_runs_in_the_zone_and_region_of_its_volume(cluster, of_volume, of_b, expected):
    cluster.caches.put(
        node("a", cpu="4", labels={ZONE: "x", REGION: "r"}), node("b", cpu="8", memory="80Gi", labels=of_b)
    )
    data = await add_claim(cluster, "data")
    await bind(cluster, "data", of_volume)
    assert await node_for(cluster, volumes=[data]) == expected


async def test_a_node_that_several_labels_rule_out_is_counted_once(cluster):
    cluster.caches.put(*(node(name, labels={ZONE: "x", REGION: "r"}) for name in "ab"))
    data = await add_claim(cluster, "data")
    await bind(cluster, "data", {ZONE: "y", REGION: "s"})
    await node_for(cluster, volumes=[data])
    message = cluster.get("new").condition("PodScheduled").message
    assert message == "0/2 nodes are available: 2 node(s) had no available volume zone."


@pytest.mark.parametrize(
    ("limits", "labels", "expected"),
    [
        ({"a": 1, "b": 1}, {}, "b"),
        ({}, {ZONE: "z"}, "b"),
        ({"b": 1}, {}, "a"),  # unlike kube-scheduler, it takes a node that can use the volumes if there is one
        ({}, {ZONE: "x"}, "a"),
    ],
)
async def test_a_pod_is_not_refused_for_the_static_volumes_that_were_bound_for_it(cluster, limits, labels, expected):
    cluster.caches.put(node("a", labels={ZONE: "x"}), node("b", cpu="8", memory="80Gi", labels={ZONE: "y"}))
    static = {"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}
    cluster.caches.put(StorageClass.from_dict({"metadata": {"name": "static"}, **static}))
    for name, count in limits.items():
        spec = {"drivers": [{"name": "disks", "allocatable": {"count": count}}]}
        cluster.caches.put(CSINode.from_dict({"metadata": {"name": name}, "spec": spec}))
    cluster.caches.put(volume("one", labels), volume("two", labels))
    await node_for(cluster, volumes=[await add_claim(cluster, "one"), await add_claim(cluster, "two")])
    await bind(cluster, "one", labels)
    await bind(cluster, "two", labels)
    await cluster.round(60)
    assert cluster.get("new").spec.node_name == expected


# --- preemption ---


async def add_started(cluster: Cluster, name: str, cpu: str, on: str, day: int) -> None:
    await cluster.add(name, cpu, node=on)
    status = {"status": {"startTime": f"2020-01-{day:02}T00:00:00Z"}}
    await cluster.client.patch("pods", name, status, "default", subresource="status")
    await cluster.sync()


@pytest.mark.parametrize("youngest", ["a1", "a2", "b1", "b2"])
async def test_the_pod_that_started_last_is_the_victim_among_equals(cluster, youngest):
    cluster.caches.put(node("b", cpu="4"))
    for name in ("a1", "a2", "b1", "b2"):
        await add_started(cluster, name, "2", name[0], day=2 if name == youngest else 1)
    await node_for(cluster, cpu="2", **IMPORTANT)
    assert [name for name in ("a1", "a2", "b1", "b2") if cluster.get(name).deleting] == [youngest]


async def nominate_to_a(cluster: Cluster, **fields: Any) -> None:
    """Let the pod `first` preempt the pod `victim` on a, while `keeper` fills b."""
    await cluster.add("victim", "4", node="a")
    await cluster.add("keeper", "8", node="b", **IMPORTANT)
    await node_for(cluster, "first", "3", **fields)
    assert cluster.get("first").status.nominated_node_name == "a"


async def test_a_pod_goes_to_its_nominated_node_although_a_better_one_is_free(cluster):
    await nominate_to_a(cluster, **IMPORTANT)
    for name in ("keeper", "victim"):
        await cluster.client.delete("pods", name, "default", grace=0)
    await cluster.round(60)
    assert cluster.get("first").spec.node_name == "a"


async def test_a_nominated_pod_does_not_satisfy_affinity(cluster):
    await nominate_to_a(cluster, labels=DB, **IMPORTANT)
    assert await node_for(cluster, cpu="0", affinity={"podAffinity": {REQUIRED: [term(DB)]}}, **IMPORTANT) == ""
    assert cluster.get("new").status.nominated_node_name == ""


async def test_a_pod_keeps_its_nominated_node_when_pods_terminate_elsewhere(cluster):
    cluster.caches.put(node("b", cpu="4"))
    await add_started(cluster, "older", "4", "a", day=1)
    await add_started(cluster, "younger", "4", "b", day=2)
    await node_for(cluster, cpu="4", **IMPORTANT)
    await cluster.client.delete("pods", "older", "default")
    await cluster.round(60)
    assert cluster.get("new").status.nominated_node_name == "b"

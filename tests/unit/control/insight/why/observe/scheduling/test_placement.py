"""Pods without a node learn which rule keeps them off; those with one, why it is this one."""

from __future__ import annotations

from typing import Any

import pytest

from tests.unit.control.insight.why.world import Scene, above_evidence, node, pod, texts

REQUESTS = {"container": {"resources": {"requests": {"cpu": "4"}}}}


@pytest.mark.parametrize(
    ("spec", "cause", "remedy"),
    [
        (REQUESTS, "it requests 4 cpu, and the largest node has 2", "lower the request"),
        (
            {"container": {"resources": {"requests": {"nvidia.com/gpu": "1"}}}},
            "nvidia.com/gpu, and no node provides",
            "",
        ),
        (
            {"nodeSelector": {"disk": "ssd"}},
            "no node has the label disk=ssd; Pod web: spec.nodeSelector.disk=ssd; Node node-1: metadata.labels.disk=hdd",
            "select an existing value",
        ),
        (
            {"container": {"ports": [{"containerPort": 80, "hostPort": 80}]}},
            "host port 80 is in use on every node",
            "Service",
        ),
        ({"schedulerName": "mine"}, "it is assigned to the scheduler mine", "remove schedulerName"),
        ({"schedulingGates": [{"name": "paid"}]}, 'schedulingGates=[{"name":"paid"}]', "remove"),
        (
            {"volumes": [{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}]},
            "PersistentVolumeClaim data does not exist in namespace default",
            "create it",
        ),
    ],
)
def test_a_pending_pod_names_the_rule_that_no_node_fulfils(spec: dict[str, Any], cause: str, remedy: str) -> None:
    world = Scene()
    world.put(node(labels={"disk": "hdd"}))
    world.put(pod("other", on="node-1", ready=True, container={"ports": [{"containerPort": 1, "hostPort": 80}]}))
    world.put(pod(on="", **spec))
    answer = world.why("Pod", "web")
    assert "Pod web is pending because" in answer.answer
    assert cause in above_evidence(answer)
    assert remedy in answer.remedy


def test_taints_and_cordons_are_named_with_the_command_that_lifts_them() -> None:
    world = Scene()
    world.put(node(taints=[{"key": "gpu", "value": "yes", "effect": "NoSchedule"}]))
    world.put(pod(on=""))
    assert "steer taint node node-1 gpu-" in world.why("Pod", "web").remedy
    world.put(node(unschedulable=True))
    assert world.why("Pod", "web").answer.endswith("uncordon it: steer uncordon node-1.")


def test_without_the_right_to_see_nodes_the_schedulers_own_words_are_quoted() -> None:
    world = Scene()
    world.put(node())
    condition = {"type": "PodScheduled", "status": "False", "message": "0/1 nodes are available: 1 Insufficient cpu."}
    world.put(pod(on="", status={"conditions": [condition]}, **REQUESTS))
    world.forbidden.add("nodes")
    assert "the scheduler reports: 0/1 nodes are available: 1 Insufficient cpu" in world.why("Pod", "web").cause


def test_why_on_this_node_is_decided_again_on_the_state_at_that_time() -> None:
    world = Scene()
    world.put(node("node-1"))
    world.put(node("node-2", cpu="8", memory="16Gi"))
    created = world.put(pod(on=""))
    world.put(pod(on="node-2", ready=True), "scheduler", created)
    world.put(node("node-2", cpu="1", memory="1Gi"))
    answer = texts(world.why("Pod", "web"))
    assert "the scheduler chose node-2: of 2 feasible nodes, it had the most free CPU and memory" in answer
    world.put(pod("pinned", on="node-1", ready=True))
    assert "it is on node-1 because alice created it with spec.nodeName" in texts(world.why("Pod", "pinned"))


def test_the_only_node_that_suits_is_named_with_what_ruled_out_the_others() -> None:
    world = Scene()
    world.put(node("node-1", cpu="8"))
    world.put(node("node-2"))
    created = world.put(pod(on="", **REQUESTS))
    world.put(pod(on="node-1", ready=True, **REQUESTS), "scheduler", created)
    assert "it was the only feasible node (node-2: Insufficient cpu)" in texts(world.why("Pod", "web"))


def test_the_node_that_a_volume_ties_a_pod_to_is_named() -> None:
    world = Scene()
    world.put(node("node-1", unschedulable=True))
    world.put(node("node-2"))
    world.put(node("node-3"))
    world.put("""
        apiVersion: v1
        kind: PersistentVolume
        metadata: {name: v}
        spec:
          claimRef: {namespace: default, name: data, uid: claim}
          nodeAffinity:
            required:
              nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node-1]}]}]
        ---
        apiVersion: v1
        kind: PersistentVolumeClaim
        metadata: {name: data, uid: claim}
        spec: {volumeName: v}
        status: {phase: Bound}
    """)
    world.put(pod(on="", volumes=[{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}]))
    assert "the volume of its claim data is on node node-1, which is cordoned" in world.why("Pod", "web").cause
    assert "on node node-1" in world.why("PersistentVolumeClaim", "data").answer
    world.put(node("node-1"))
    world.put(pod(on="", volumes=[{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}], **REQUESTS))
    assert "it requests 4 cpu" in world.why("Pod", "web").cause
    assert "is on node node-1" in above_evidence(world.why("Pod", "web"))


def test_a_selector_that_matches_no_node_comes_before_the_taints_of_most_nodes() -> None:
    world = Scene()
    world.put(node("node-1"))
    for name in ("node-2", "node-3"):
        world.put(node(name, taints=[{"key": "gpu", "effect": "NoSchedule"}]))
    world.put(pod(on="", nodeSelector={"disk": "ssd"}))
    assert world.why("Pod", "web").cause.startswith("no node has the label disk=ssd")


def test_a_change_to_another_node_is_not_blamed() -> None:
    world = Scene()
    world.put(node("node-1", labels={"disk": "ssd"}, unschedulable=True))
    world.put(node("node-2"))
    world.put(node("node-2", unschedulable=True))
    world.put(pod(on="", nodeSelector={"disk": "ssd"}))
    assert world.why("Pod", "web").cause == "node node-1 is cordoned"


@pytest.mark.parametrize(
    ("selected", "container", "cause"),
    [
        ({}, {"ports": [{"containerPort": 53, "hostPort": 53}]}, "its host port 53 is in use on every eligible node"),
        (
            {},
            {"resources": {"requests": {"cpu": "1"}}},
            "it requests 1 cpu, and no eligible node has more than 500m free",
        ),
        ({"taints": [{"key": "gpu", "effect": "NoSchedule"}]}, {}, "node node-1 has the taint gpu"),
        ({"unschedulable": True}, {}, "node node-1 is cordoned"),
    ],
)
def test_a_node_selector_is_not_blamed_when_a_node_matches_it(
    selected: dict[str, Any], container: dict[str, Any], cause: str
) -> None:
    world = Scene()
    world.put(node("node-1", labels={"disk": "ssd"}, **selected))
    world.put(node("node-2"))
    world.put(node("node-3"))
    busy = {"ports": [{"containerPort": 53, "hostPort": 53}], "resources": {"requests": {"cpu": "1500m"}}}
    world.put(pod("other", ready=True, container=busy))
    world.put(pod(on="", nodeSelector={"disk": "ssd"}, container=container))
    assert cause in world.why("Pod", "web").cause


def test_a_recreated_pod_is_not_explained_by_its_predecessor() -> None:
    world = Scene()
    world.put(node("node-1"))
    world.put(node("node-2"))
    world.put(pod(on="node-1"), "user:bob")
    world.delete("Pod", "web")
    created = world.put(pod(on=""))
    world.put(pod(on="node-2", ready=True), "scheduler", created)
    answer = texts(world.why("Pod", "web"))
    assert "the scheduler chose node-2" in answer
    assert "alice created Pod web" in answer
    assert "bob" not in answer


def _required(kind: str, *apps: str) -> dict[str, Any]:
    terms = [{"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": app}}} for app in apps]
    return {kind: {"requiredDuringSchedulingIgnoredDuringExecution": terms}}


def test_anti_affinity_names_the_terminating_pod_that_it_waits_for() -> None:
    world = Scene()
    world.put(node())
    for name in ("db", "unrelated"):
        world.put(pod(name, ready=True, labels={"app": name}, metadata={"deletionTimestamp": "2030-01-01T00:00:00Z"}))
    world.put(pod(on="", affinity=_required("podAntiAffinity", "db")))
    assert (
        "anti-affinity keeps it waiting until the terminating pod default/db is gone" in world.why("Pod", "web").answer
    )


def test_affinity_terms_that_different_pods_match_are_explained() -> None:
    world = Scene()
    world.put(node())
    for name in ("db", "cache"):
        world.put(pod(name, ready=True, labels={"app": name}))
    world.put(pod(on="", affinity=_required("podAffinity", "db", "cache")))
    assert world.why("Pod", "web").cause.startswith("no single pod matches all 2 terms of its pod affinity")


def test_the_zone_label_of_a_volume_is_named() -> None:
    world = Scene()
    world.put(node(labels={"topology.kubernetes.io/zone": "east"}))
    world.put("""
        apiVersion: v1
        kind: PersistentVolume
        metadata: {name: v, labels: {topology.kubernetes.io/zone: west}}
        spec: {claimRef: {namespace: default, name: data, uid: claim}}
        ---
        apiVersion: v1
        kind: PersistentVolumeClaim
        metadata: {name: data, uid: claim}
        spec: {volumeName: v}
        status: {phase: Bound}
    """)
    world.put(pod(on="", volumes=[{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}]))
    answer = world.why("Pod", "web")
    assert answer.cause == "its volume v has the label topology.kubernetes.io/zone=west, which no node matches"
    assert "steer label pv v topology.kubernetes.io/zone-" in answer.remedy


def _reason_for_small_node(world: Scene, **fields: Any) -> str:
    """Explain why the pod was bound to node-1 although node-2 is larger."""
    world.put(node("node-2", cpu="8", memory="16Gi"))
    created = world.put(pod(on="", **fields))
    world.put(pod(on="node-1", ready=True, **fields), "scheduler", created)
    return texts(world.why("Pod", "web"))


def test_a_node_can_win_by_having_the_image() -> None:
    world, small = Scene(), node("node-1")
    small["status"]["images"] = [{"names": ["nginx:1.27"], "sizeBytes": 2**30}]
    world.put(small)
    assert "it already had the pod's images" in _reason_for_small_node(world)


def test_a_node_can_win_by_having_fewer_pods_of_the_service() -> None:
    world = Scene()
    world.put(node("node-1"))
    world.put("{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}}}")
    world.put(pod("first", on="node-2", ready=True, labels={"app": "web"}))
    assert "it had the fewest matching pods" in _reason_for_small_node(world, labels={"app": "web"})


def test_a_node_can_win_by_nomination() -> None:
    world = Scene()
    world.put(node("node-1"))
    assert "the pod was nominated for it" in _reason_for_small_node(world, status={"nominatedNodeName": "node-1"})


def test_each_resource_that_no_node_has_is_named() -> None:
    world = Scene()
    world.put(node())
    requests = {"cpu": "4", "memory": "8Gi", "ephemeral-storage": "1Gi"}
    world.put(pod(on="", container={"resources": {"requests": requests}}))
    answer = world.why("Pod", "web").answer
    assert [answer.count(f"it requests {amount} {name}") for name, amount in requests.items()] == [1, 1, 0]

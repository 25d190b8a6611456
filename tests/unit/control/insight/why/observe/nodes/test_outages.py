"""What `steer why` and `steer doctor` say about a node's silence."""

from __future__ import annotations

import datetime as dt

import pytest

from steersman.clock import rfc3339
from steersman.types import Node, ReplicaSet
from steersman_common.checks.health import judge_silences
from steersman_common.nodes import silences
from steersman_common.nodes.silences import Silence
from steersman_common.pods import failover
from steersman_control.insight.health import State
from steersman_control.insight.health.workloads import of_replicated
from steersman_control.insight.why.cluster.view import cluster_of
from tests.unit.control.insight.why.world import START, Scene, node, pod, texts

REBOOTED = "node node-1 was silent for 40s: it rebooted"
SILENT = {"type": "Ready", "status": "False", "reason": "NodeNotReady", "lastTransitionTime": rfc3339(START)}


def owned_by(kind: str) -> dict:
    group = "batch" if kind == "Job" else "apps"
    return {
        "ownerReferences": [{"apiVersion": f"{group}/v1", "kind": kind, "name": "web", "uid": kind, "controller": True}]
    }


def add_pod(scene: Scene, name: str, owner: str) -> None:
    document = pod(name, ready=True, labels={"app": "web"})
    document["metadata"] |= owned_by(owner)
    scene.put(document, "controller")
    scene.event("Pod", name, "Started", "", warning=False)


def running(*kinds: str) -> Scene:
    """The pod web-0 and its owners, the outermost first, for a user who may not read nodes."""
    scene = Scene()
    scene.forbidden.add("nodes")
    scene.put(node())
    owner = {}
    for kind in kinds:
        spec = {"replicas": 1, "selector": {"matchLabels": {"app": "web"}}, "template": {"spec": pod(on="")["spec"]}}
        scene.put(
            {
                "apiVersion": "batch/v1" if kind == "Job" else "apps/v1",
                "kind": kind,
                "metadata": {"name": "web", "uid": kind, **owner},
                "spec": spec,
                "status": {"replicas": 1, "readyReplicas": 1, "updatedReplicas": 1, "availableReplicas": 1},
            }
        )
        owner = owned_by(kind)
    add_pod(scene, "web-0", kinds[-1])
    scene.later(600)
    return scene


def evict(scene: Scene, actor: str = "node-controller") -> None:
    scene.change("Pod", "web-0", "node-controller", status={"phase": "Running", "conditions": [SILENT]})
    scene.event("Pod", "web-0", "NodeNotReady", "any wording")
    scene.change("Pod", "web-0", actor, metadata={"deletionTimestamp": rfc3339(scene.now)})


def come_back(scene: Scene, *, has_pod: bool = True) -> None:
    scene.later(20)
    annotations = silences.annotation([Silence(scene.now, 40, silences.REBOOT)])
    scene.change("Node", "node-1", "node:node-1", metadata={"annotations": annotations})
    if has_pod:
        scene.event(
            "Pod", "web-0", "NodeReturned", "any wording", warning=False, silences=annotations[silences.ANNOTATION]
        )
    scene.later(5)


def lose_pod(scene: Scene, actor: str = "node-controller") -> None:
    evict(scene, actor)
    come_back(scene)
    scene.delete("Pod", "web-0", "node:node-1")


def fail_job(scene: Scene) -> None:
    failed = {
        "type": "Failed",
        "status": "True",
        "reason": "BackoffLimitExceeded",
        "lastTransitionTime": rfc3339(scene.now),
    }
    scene.change("Job", "web", "job-controller", status={"failed": 1, "conditions": [failed]})


def test_failed_job_names_the_outage_after_its_pod_is_gone() -> None:
    scene = running("Job")
    lose_pod(scene)
    fail_job(scene)
    assert scene.why("Job", "web").cause == f"pod web-0 was evicted when {REBOOTED}"


def test_failed_job_does_not_blame_an_outage_that_it_survived() -> None:
    scene = running("Job")
    lose_pod(scene)
    add_pod(scene, "web-1", "Job")
    scene.delete("Pod", "web-1", "job-controller")
    fail_job(scene)
    assert scene.why("Job", "web").code == "job-failed"


def test_failed_job_names_a_drain() -> None:
    scene = running("Job")
    drained = {"type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI"}
    scene.change("Pod", "web-0", status={"conditions": [drained]})
    scene.delete("Pod", "web-0")
    fail_job(scene)
    assert scene.why("Job", "web").code == "evicted-by-api"


def test_since_lists_an_eviction_only_within_its_period() -> None:
    scene = running("Deployment", "ReplicaSet")
    before = scene.view().revision
    lose_pod(scene)
    after = scene.view().revision
    add_pod(scene, "web-1", "ReplicaSet")
    answer = scene.why("Deployment", "web", since=before)
    assert "pod web-0 was evicted" in answer.problem
    assert answer.cause == REBOOTED
    assert "silent" not in texts(scene.why("Deployment", "web", since=after))


def test_stateful_set_names_the_outage_of_a_pod_whose_name_was_reused() -> None:
    scene = running("StatefulSet")
    evict(scene)
    scene.delete("Pod", "web-0", "node-controller")
    add_pod(scene, "web-0", "StatefulSet")
    come_back(scene, has_pod=False)
    assert "evicted when node node-1 had stopped sending heartbeats" in texts(scene.why("StatefulSet", "web"))
    scene.forbidden.clear()
    assert f"evicted when {REBOOTED}" in texts(scene.why("StatefulSet", "web"))


@pytest.mark.parametrize(("actor", "cause"), [("node-controller", REBOOTED), ("user:alice", "")])
def test_deleted_pod_names_the_outage_unless_a_user_deleted_it(actor: str, cause: str) -> None:
    scene = running("ReplicaSet")
    lose_pod(scene, actor)
    assert scene.why("Pod", "web-0").cause == cause


def test_surviving_pod_is_fine_and_ready_since_the_return() -> None:
    scene = running("ReplicaSet")
    come_back(scene)
    answer = scene.why("Pod", "web-0")
    assert (answer.state, answer.cause) == ("fine", REBOOTED)
    assert "ready for 5s" in answer.problem


def test_old_silence_of_a_node_is_only_evidence() -> None:
    scene = running("ReplicaSet")
    scene.forbidden.clear()
    come_back(scene)
    assert scene.why("Node", "node-1").cause == REBOOTED
    scene.later(7200)
    answer = scene.why("Node", "node-1")
    assert not answer.cause
    assert REBOOTED in texts(answer)


def test_problem_that_the_agent_reported_is_quoted_afterwards() -> None:
    scene = running("Job")
    scene.forbidden.clear()
    stalled = {"type": "Ready", "status": "False", "message": "the disk hangs"}
    scene.change("Node", "node-1", "node:node-1", status={"conditions": [stalled]})
    scene.delete("Pod", "web-0", "node-controller")
    scene.later(30)
    scene.put(node(), "node:node-1")
    fail_job(scene)
    cause = "node node-1 was not ready for 30s: the disk hangs"
    assert scene.why("Node", "node-1").cause == cause
    assert scene.why("Job", "web").cause == f"pod web-0 was evicted when {cause}"


def supersede(scene: Scene) -> None:
    status = {"phase": "Running", "conditions": [SILENT], "reason": failover.SUPERSEDED, "message": "It is replaced."}
    scene.change("Pod", "web-0", "node-controller", status=status)
    scene.event("Pod", "web-0", "NodeNotReady", "any wording")


def test_controllers_reason_to_wait_is_quoted_during_a_silence() -> None:
    scene = running("Job")
    scene.change("Pod", "web-0", status={"phase": "Running", "conditions": [SILENT | {"message": "It waits."}]})
    assert "it waits" in scene.why("Job", "web").answer


def test_superseded_pod_is_explained_but_does_not_count_for_health() -> None:
    scene = running("ReplicaSet")
    supersede(scene)
    scene.change("ReplicaSet", "web", status={})
    assert "it is replaced" in scene.why("ReplicaSet", "web").answer
    view = scene.view()
    assert of_replicated(view.get(ReplicaSet, "default", "web"), cluster_of(view)).state is State.WAITING


def test_workload_is_fine_once_the_pod_on_a_silent_node_is_replaced() -> None:
    scene = running("ReplicaSet")
    supersede(scene)
    add_pod(scene, "web-1", "ReplicaSet")
    scene.later(20)
    scene.change("Pod", "web-0", "replicaset-controller", metadata={"deletionTimestamp": rfc3339(scene.now)})
    answer = scene.why("ReplicaSet", "web")
    assert (answer.state, answer.cause) == ("fine", "node node-1 had stopped sending heartbeats")
    assert "pod web-0 was replaced" in answer.problem
    scene.delete("Pod", "web-0", "node:node-1")
    assert scene.why("Pod", "web-0").fix == "use Pod web-1, which replaced it"


def test_silent_node_outranks_a_replacement_that_fits_nowhere_else() -> None:
    scene = running("ReplicaSet")
    supersede(scene)
    unschedulable = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "no node fits"}
    replacement = pod("a", on="", labels={"app": "web"}, status={"conditions": [unschedulable]})
    replacement["metadata"] |= owned_by("ReplicaSet")
    scene.put(replacement, "replicaset-controller")
    answer = scene.why("ReplicaSet", "web")
    assert answer.code == "node-silent"
    assert "no node fits" in answer.answer


def test_doctor_reports_only_repeated_recent_unplanned_silences() -> None:
    reboot = Silence(START, 40, silences.REBOOT)
    records = {
        "a": [reboot, reboot],
        "b": [reboot, reboot],
        "old": [Silence(START - dt.timedelta(days=2), 40, silences.REBOOT), reboot],
        "drained": [Silence(START, 40, silences.REBOOT, cordoned=True), reboot],
    }
    nodes = [
        Node.from_dict({"metadata": {"name": name, "annotations": silences.annotation(record)}})
        for name, record in records.items()
    ]
    (finding,) = judge_silences(nodes, START)
    assert finding.message == "a, b: silent 2 times in the last 24 hours, for up to 40s: it rebooted (2x)"


def test_job_names_its_silent_node_and_not_an_earlier_attempt() -> None:
    scene = running("Job")
    scene.change("Pod", "web-0", "node:node-1", status={"phase": "Failed", "reason": "Evicted", "conditions": []})
    add_pod(scene, "web-1", "Job")
    scene.change("Pod", "web-1", "node-controller", status={"phase": "Running", "conditions": [SILENT]})
    scene.change("Pod", "web-1", "node-controller", metadata={"deletionTimestamp": rfc3339(scene.now)})
    assert "has sent no heartbeat" in scene.why("Job", "web").cause

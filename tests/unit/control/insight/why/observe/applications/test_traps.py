"""Applications that look healthy and are not, and answers that depend on the time."""

from __future__ import annotations

import datetime as dt
from typing import Any

import pytest

from steersman.clock import rfc3339
from steersman.document import Document
from steersman_common.pods.oomkills import NODE_OUT_OF_MEMORY
from tests.unit.control.insight.why.situations import OWNER, WEB, deployed, spec
from tests.unit.control.insight.why.world import START, Scene, node, pod, texts

FROM_KEY = {"env": [{"name": "A", "valueFrom": {"configMapKeyRef": {"name": "settings", "key": "a"}}}]}
FROM_ALL = {"envFrom": [{"configMapRef": {"name": "settings"}}]}
MOUNTED = {"volumeMounts": [{"name": "v", "mountPath": "/config"}]}
SUB_PATH = {"volumeMounts": [{"name": "v", "mountPath": "/config/a", "subPath": "a"}]}
VOLUMES = [{"name": "v", "configMap": {"name": "settings"}}]


def settings(**data: str) -> Document:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": data}


def running_deployment(world: Scene, state: Document | None = None, **more: Any) -> None:
    world.put(node())
    owner = {**OWNER, "name": "web-1", "uid": deployed(world, replicas=1)}
    world.put(pod("web-1-a", state, ready=True, labels=WEB, owner=owner, **more))
    world.change("Deployment", "web", status={"readyReplicas": 1})


@pytest.mark.parametrize(
    ("container", "data", "rule"),
    [
        (FROM_KEY, {"a": "2", "b": "1"}, "environment variables"),
        (FROM_ALL, {"a": "1", "b": "2"}, "environment variables"),
        (SUB_PATH, {"a": "2", "b": "1"}, "subPath"),
        (FROM_KEY, {"a": "1", "b": "2"}, ""),
        (SUB_PATH, {"a": "1", "b": "2"}, ""),
        (MOUNTED, {"a": "2", "b": "2"}, ""),
    ],
)
def test_configuration_is_outdated_only_if_the_container_reads_it_once(
    container: Document, data: dict[str, str], rule: str
) -> None:
    world = Scene()
    world.put(settings(a="1", b="1"))
    running_deployment(world, container=container, volumes=VOLUMES)
    world.later(60)
    world.put(settings(**data))
    answer = world.why("Deployment", "web")
    assert answer.severity == world.why("ConfigMap", "settings").severity == ("info" if rule else "")
    if rule:
        assert answer.cause.startswith("ConfigMap settings changed")
        assert rule in answer.cause
        assert answer.remedy == "restart the pods: steer rollout restart deployment/web -n default"
    else:
        assert "checked: its status" in texts(answer)
    world.put(settings(a="1", b="1"))
    assert not world.why("Deployment", "web").severity


def test_a_killed_child_process_is_found_behind_a_ready_pod() -> None:
    world = Scene()
    running_deployment(world, container={"resources": {"limits": {"memory": "24Mi"}}})
    world.later(30)
    world.event("Pod", "web-1-a", "OOMKilling", "A process was OOM-killed", container="c")
    answer = world.why("Deployment", "web")
    assert answer.state == "wrong"
    assert "child process" in answer.cause
    assert "24Mi" in answer.cause


def test_the_limit_is_not_blamed_for_a_child_process_that_the_node_killed() -> None:
    world = Scene()
    running_deployment(world, container={"resources": {"limits": {"memory": "24Mi"}}})
    world.later(30)
    world.event("Pod", "web-1-a", "OOMKilling", f"A process was OOM-killed. {NODE_OUT_OF_MEMORY}", container="c")
    answer = world.why("Deployment", "web")
    assert (answer.code, "child process" in answer.cause) == ("node-out-of-memory", True)


def test_a_ready_container_is_in_a_crash_loop_until_it_outlives_its_previous_run() -> None:
    world = Scene()
    ended = {"exitCode": 1, "startedAt": rfc3339(START - dt.timedelta(seconds=30)), "finishedAt": rfc3339(START)}
    running_deployment(world, {"restartCount": 5, "lastState": {"terminated": ended}})
    world.later(20)
    assert world.why("Deployment", "web").state == "wrong"
    world.later(60)
    recovered = world.why("Deployment", "web")
    assert recovered.state == "fine"
    assert "restarted 5 times" in recovered.answer


def test_reboots_are_no_crash_loop() -> None:
    world = Scene()
    ended = {
        "exitCode": 137,
        "reason": "ContainerStatusUnknown",
        "startedAt": rfc3339(START),
        "finishedAt": rfc3339(START),
    }
    running_deployment(world, {"restartCount": 2, "lastState": {"terminated": ended}})
    answer = world.why("Deployment", "web")
    assert answer.state == "fine"
    assert "reboot" in answer.answer


def test_a_rollout_is_not_stuck_while_its_new_pod_may_be_starting() -> None:
    world = Scene()
    running_deployment(world)
    owner = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": "uid-web", "controller": True}
    annotations = {"deployment.kubernetes.io/revision": "2"}
    metadata = {"name": "web-2", "uid": "uid-new", "ownerReferences": [owner], "annotations": annotations}
    world.put({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata, "spec": spec(replicas=1)})
    running = {"state": {"running": {"startedAt": rfc3339(START)}}}
    probe = {"readinessProbe": {"tcpSocket": {"port": 80}}}
    world.put(pod("web-2-a", running, labels=WEB, owner={**OWNER, "name": "web-2", "uid": "uid-new"}, container=probe))
    world.event("Pod", "web-2-a", "Unhealthy", "Readiness probe failed: connection refused", container="c")
    world.later(1)
    assert world.why("Deployment", "web").answer.startswith("Deployment web is rolling out")
    world.later(30)
    assert world.why("Deployment", "web").answer.startswith("Deployment web is stuck in a rollout")


@pytest.mark.parametrize(
    ("minutes", "changed", "missed"),
    [(29, 0, False), (30, 0, False), (31, 0, True), (40, 35, False), (91, 35, True)],
)
def test_a_run_is_missed_when_it_was_due_under_the_current_schedule(minutes: int, changed: int, missed: bool) -> None:
    world = Scene()
    annotations = {"steersman.io/schedule-changed": rfc3339(START + dt.timedelta(minutes=changed))}
    spec = {"schedule": "30 * * * *", "startingDeadlineSeconds": 5}
    metadata = {"name": "report", "annotations": annotations}
    world.put({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": metadata, "spec": spec})
    world.later(minutes * 60)
    answer = world.why("CronJob", "report")
    assert answer.state == ("wrong" if missed else "fine")
    assert ("missed its run" in answer.answer and "startingDeadlineSeconds" in answer.cause) == missed


def test_a_preempted_pod_names_the_pod_that_took_its_place() -> None:
    world = Scene()
    created = world.put(pod("urgent", priority=1000) | {"metadata": {"name": "urgent", "uid": "uid-urgent"}})
    disruption = {"type": "DisruptionTarget", "status": "True", "reason": "PreemptionByScheduler"}
    world.put(pod("batch", status={"conditions": [disruption]}))
    world.delete("Pod", "batch", "scheduler", created)
    assert world.why("Pod", "batch").cause == "it was preempted by pod urgent, which has the higher priority 1000"


def test_a_template_that_names_an_absent_node_is_the_cause_even_without_pods() -> None:
    world = Scene()
    deployed(world, template={"metadata": {"labels": WEB}, "spec": {"nodeName": "worker-7"}})
    assert world.why("Deployment", "web").cause.startswith("its nodeName is worker-7, and that node does not exist")


def test_a_terminating_namespace_names_the_object_that_holds_it() -> None:
    world = Scene()
    deleted = {"deletionTimestamp": rfc3339(START)}
    world.put(settings())
    world.change("ConfigMap", "settings", metadata={"finalizers": ["example.com/cleanup"], **deleted})
    world.change("Namespace", "default", metadata=deleted)
    world.later(60)
    answer = world.why("Namespace", "default")
    assert answer.cause.startswith("ConfigMap settings cannot be deleted: its finalizer example.com/cleanup")
    assert answer.remedy.endswith("""-p '{"metadata":{"finalizers":null}}' -n default""")

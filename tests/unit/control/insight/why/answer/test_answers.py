"""Objects that are gone, going, elsewhere or unknown; claims and nodes; what changed; and honest ignorance."""

from __future__ import annotations

from typing import Any

import pytest

from tests.unit.control.insight.why.world import START, Scene, node, pod, texts

GOING = {"deletionTimestamp": "2026-01-01T12:00:00Z"}


def test_a_deleted_object_shows_by_whom_and_what_began_it() -> None:
    world = Scene()
    world.put(pod(ready=True))
    changed = world.put("{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {replicas: '1'}}", "user:bob")
    marked = world.change(
        "Pod", "web", "replicaset-controller", changed, metadata={**GOING, "deletionGracePeriodSeconds": 30}
    )
    world.delete("Pod", "web", "node:node-1", marked)
    world.later(120)
    answer = world.why("Pod", "web")
    assert answer.state == "gone"
    assert "Pod web was deleted 2m ago by the replicaset controller because bob created ConfigMap c" in answer.answer
    world.put("{apiVersion: v1, kind: Secret, metadata: {name: s}}")
    revision = world.delete("Secret", "s")
    assert (
        world.why("Secret", "s").remedy == f"restore it with an undo, which recreates Secret s: steer undo {revision}"
    )


def test_a_preempted_pod_says_that_another_needed_its_place() -> None:
    world = Scene()
    target = {"type": "DisruptionTarget", "status": "True", "reason": "PreemptionByScheduler", "message": "preempting"}
    world.put(pod(ready=True, status={"conditions": [target]}))
    world.delete("Pod", "web", "scheduler")
    assert "it was preempted by a pod with higher priority" in world.why("Pod", "web").answer


def test_what_is_not_there_is_looked_for_elsewhere() -> None:
    world = Scene()
    world.put("{apiVersion: v1, kind: Namespace, metadata: {name: prod}}")
    world.put("{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: prod}}")
    world.put("{apiVersion: v1, kind: ConfigMap, metadata: {name: colors}}")
    assert "it is in namespace prod" in world.why("ConfigMap", "settings").answer
    assert world.why("ConfigMap", "colours").remedy == "did you mean colors?"
    assert "because namespace qa does not exist" in world.why("ConfigMap", "settings", "qa").answer
    unknown = world.why("ConfigMap", "x")
    assert (unknown.state, unknown.cause) == ("unknown", "")
    assert "it is not in the history" in texts(unknown)


def test_an_object_that_does_not_go_names_what_holds_it() -> None:
    world = Scene()
    held = {"kind": "ConfigMap", "apiVersion": "v1"}
    world.put({**held, "metadata": {"name": "c", "finalizers": ["example.com/wait"], **GOING}})
    world.later(60)
    answer = world.why("ConfigMap", "c")
    assert "its finalizer example.com/wait has not been removed" in answer.cause
    assert 'steer patch configmap/c --type merge -p \'{"metadata":{"finalizers":null}}\'' in answer.remedy
    claim = {"kind": "PersistentVolumeClaim", "apiVersion": "v1"}
    world.put(
        {**claim, "metadata": {"name": "data", "finalizers": ["kubernetes.io/pvc-protection"], **GOING}, "spec": {}}
    )
    world.put(pod(ready=True, volumes=[{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}]))
    assert "pod web still uses it" in world.why("PersistentVolumeClaim", "data").answer
    world.put(node(ready=False))
    world.change("Pod", "web", metadata=GOING)
    assert "steer node recover node-1" in world.why("Pod", "web").remedy
    assert "steer why pod/web" in world.why("PersistentVolumeClaim", "data").remedy


def test_a_claim_without_a_volume_names_the_class_or_the_volume_that_is_missing() -> None:
    world = Scene()
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}}
    body = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    world.put({**claim, "spec": {**body, "storageClassName": "fast"}})
    assert "uses StorageClass fast, which does not exist" in world.why("PersistentVolumeClaim", "data").cause
    world.put(
        "{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: local}, provisioner: example.com/a}"
    )
    remedy = world.why("PersistentVolumeClaim", "data").remedy
    assert "create that class, or delete the claim and recreate it with an existing class (local)" in remedy
    world.put({**claim, "spec": body})
    volume = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "10Mi"}}
    world.put({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "v"}, "spec": volume})
    answer = world.why("PersistentVolumeClaim", "data")
    assert "PersistentVolume v does not match claim data: its capacity is 10Mi" in answer.cause


def test_a_node_says_why_it_is_not_ready_or_why_it_cannot_be_drained() -> None:
    world = Scene()
    world.put(node(ready=False))
    assert "its agent has stopped sending heartbeats" in world.why("Node", "node-1").answer
    world.put(node())
    world.put(node(unschedulable=True))
    world.put(pod(ready=True, labels={"app": "web"}))
    status = {"disruptionsAllowed": 0, "currentHealthy": 1, "desiredHealthy": 1, "expectedPods": 1}
    budget = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "keep"}}
    world.put({**budget, "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}}, "status": status})
    answer = world.why("Node", "node-1")
    assert "PodDisruptionBudget keep blocks the eviction of pod web: it needs 1 healthy pod and has 1" in answer.cause
    assert "alice changed Node node-1: spec.unschedulable" in texts(answer)
    assert "blocks node drains" in world.why("PodDisruptionBudget", "keep").answer


def test_the_change_that_came_before_it_broke_is_named_first() -> None:
    world = Scene()
    settings = "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {colour: %s}}"
    world.put(settings % "red")
    env = {"envFrom": [{"configMapRef": {"name": "settings"}}]}
    began = world.put(pod(ready=True, container=env))
    world.later(60)
    revision = world.put(settings % "blue")
    world.later(5)
    world.put(pod(container=env), "node:node-1")
    world.later(120)
    answer = world.why("Pod", "web", since=began)
    assert answer.answer == (
        "Pod web has been unhealthy for 2m. The cause is not known, but before that, alice changed ConfigMap "
        "settings: data.colour: red -> blue; if the change to ConfigMap settings was a mistake, run an undo, "
        "which reverts ConfigMap settings. Preview it first: "
        f"steer undo {revision} --dry-run -n default."
    )
    assert "has not changed" in world.why("Pod", "web", since=revision + 1).answer


def test_any_kind_gets_an_honest_answer() -> None:
    world = Scene()
    crd = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "a.b.c"}}
    clash = {"type": "NamesAccepted", "status": "False", "reason": "PluralConflict", "message": '"a" is already in use'}
    world.put({**crd, "spec": {}, "status": {"conditions": [clash]}})
    assert 'NamesAccepted=False because "a" is already in use' in world.why("CustomResourceDefinition", "a.b.c").answer
    world.put("{apiVersion: v1, kind: ConfigMap, metadata: {name: c}}")
    answer = world.why("ConfigMap", "c")
    assert answer.answer == "ConfigMap c has no known problems."
    assert "no pod uses it" in texts(answer)
    assert answer.time == START.isoformat().replace("+00:00", "Z")


@pytest.mark.parametrize("selector", [{}, {"matchExpressions": [{"key": "app", "operator": "Exists"}]}])
def test_a_budget_blocks_a_drain_whatever_the_form_of_its_selector(selector: dict[str, Any]) -> None:
    world = Scene()
    world.put(node(unschedulable=True))
    world.put(pod(ready=True, labels={"app": "web"}))
    status = {"disruptionsAllowed": 0, "currentHealthy": 1, "desiredHealthy": 1, "expectedPods": 1}
    budget = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "keep"}}
    world.put({**budget, "spec": {"minAvailable": 1, "selector": selector}, "status": status})
    assert "PodDisruptionBudget keep blocks the eviction of pod web" in world.why("Node", "node-1").cause


def test_an_old_warning_does_not_count_against_a_healthy_budget() -> None:
    world = Scene()
    status = {"disruptionsAllowed": 1, "currentHealthy": 2, "desiredHealthy": 1, "expectedPods": 2}
    budget = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "keep"}}
    world.put({**budget, "spec": {"minAvailable": 1, "selector": {}}, "status": status})
    world.event("PodDisruptionBudget", "keep", "NoPods", "No matching pods found")
    assert world.why("PodDisruptionBudget", "keep").state == "fine"


def test_a_killed_sidecar_does_not_count_against_a_succeeded_pod() -> None:
    world = Scene()
    killed = {"name": "sidecar", "ready": False, "restartCount": 0, "state": {"terminated": {"exitCode": 255}}}
    sidecar = {"name": "sidecar", "image": "proxy", "restartPolicy": "Always"}
    world.put(pod(initContainers=[sidecar], status={"phase": "Succeeded", "initContainerStatuses": [killed]}))
    assert world.why("Pod", "web").answer == "Pod web completed successfully."


def test_changes_are_found_in_a_cycle_of_owners() -> None:
    world = Scene()
    began = world.put(pod())
    for name, owner in ("ab", "ba"):
        owners = [{"apiVersion": "v1", "kind": "ConfigMap", "name": owner, "uid": owner}]
        world.put({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "ownerReferences": owners}})
    assert "2 changes" in world.why("ConfigMap", "a", since=began).answer

"""Explains why a Deployment, ReplicaSet, StatefulSet or DaemonSet lacks ready pods, or why its rollout is stuck."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from control.insight.why import podnetwork, pods, refusals
from control.insight.why.explanation import Explanation, Grade, by_severity, label, listed, several, warnings
from control.insight.why.fixes import Fix, advise, fix_spec
from control.insight.why.story import fields, finding, is_person
from control.insight.why.view import View
from steersman.answers import Finding
from steersman.selectors import Selector, from_label_selector, from_labels
from steersman.types import (
    DaemonSet,
    Deployment,
    KubeObject,
    Node,
    Pod,
    ReplicaSet,
    ReplicationController,
    StatefulSet,
)
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.meta import Condition
from steersman_common.shell import shell_command

Replicated = Deployment | ReplicaSet | ReplicationController | StatefulSet
FAILED_CREATE: Final = "FailedCreate"
REVISION_LABEL: Final = "controller-revision-hash"  # label of a StatefulSet's pods
REPLACED_S: Final = 3600  # for this long, a failed pod that was replaced is still reported
NO_NETWORK: Final = "has pods without a working network"


def examine(view: View, workload: Replicated) -> Iterator[Explanation]:
    """Explain a workload's number of ready pods, and the state of its rollout."""
    desired, ready = workload.spec.replicas, workload.status.ready_replicas
    state = f"has {ready} of {several(desired, 'pod')} ready"
    target = label(workload.KIND, workload.name)
    if isinstance(workload, Deployment) and workload.spec.paused:
        yield Explanation(
            grade=Grade.DEGRADED if ready >= desired else Grade.WRONG,
            state="is not rolling out changes",
            cause="it is paused",
            remedy=Fix(
                "resume it",
                target,
                {"spec": {"paused": False}},
                command=shell_command("steer rollout resume {}", target),
                operational=True,
            ),
        )
    if not desired:
        yield _scaled_to_zero(view, workload)
        return
    if absent := pods.absent_node(view, workload.spec.template.spec.node_name, target):
        yield absent.behind(state)
    owners = _pod_owners(view, workload)
    owner_uids = {pod_owner.uid for pod_owner in owners}
    workload_pods = [
        pod
        for pod in _pods(view, workload)
        if (owner := pod.metadata.controller) is not None and owner.uid in owner_uids
    ]
    refused = next(iter(by_severity(filter(None, (refusal(view, pod_owner, state) for pod_owner in owners)))), None)
    if refused is not None and ready < desired:
        yield refused
    elif refused is not None and refused.grade is Grade.WRONG:
        yield refused.behind("is stuck in a rollout")
    elif refused is not None and isinstance(workload, Deployment) and workload.status.updated_replicas < desired:
        yield refused.behind("is rolling out")
    problem = _unready_problem(view, workload, owners, workload_pods, state)
    if problem is not None:
        yield problem
    yield from podnetwork.of_pods(view, workload_pods, NO_NETWORK)
    if isinstance(workload, StatefulSet):
        yield from _not_rolled_out(workload, workload_pods)
    if ready_pod_problem := pods.worst_of_ready(view, workload_pods, state):
        yield ready_pod_problem
    if ready >= desired:
        yield Explanation(grade=Grade.FINE, state=f"has {desired} of {several(desired, 'pod')} ready")
    elif refused is None and problem is None:
        count = len([pod for pod in workload_pods if not pod.deleting])
        yield Explanation(
            grade=Grade.WAITING,
            state=state,
            cause=f"{count} of its pods {'has' if count == 1 else 'have'} been created so far",
        )


def _unready_problem(
    view: View, workload: Replicated, owners: Sequence[KubeObject], workload_pods: Sequence[Pod], state: str
) -> Explanation | None:
    """Explain unready pods. Pods of the newest template come first, because they block a rollout."""
    updated_pods = workload_pods
    if isinstance(workload, Deployment) and owners:
        newest = max(
            owners, key=lambda owner: int(owner.metadata.annotations.get("deployment.kubernetes.io/revision") or 0)
        )
        updated_pods = [
            pod
            for pod in workload_pods
            if pod.metadata.controller is not None and pod.metadata.controller.uid == newest.uid
        ]
    problem = pods.worst_of_unready(view, updated_pods)
    if problem is None and len(updated_pods) < len(workload_pods):
        problem = pods.worst_of_unready(view, workload_pods)
    if problem is None:
        return None
    active = [pod for pod in workload_pods if not pod.finished]
    if len(active) >= workload.spec.replicas and all(pod.ready and pod in updated_pods for pod in active):
        age_s = min(view.seconds_since(pod.metadata.creation_timestamp) for pod in active)
        grade = max(problem.grade, Grade.DEGRADED if age_s < REPLACED_S else Grade.PAST)
        return replace(problem, grade=grade, state=f"{state}, but an earlier pod {problem.state}")
    if isinstance(workload, Deployment) and any(
        not pod.finished and not pod.deleting for pod in workload_pods if pod not in updated_pods
    ):
        progress = "is stuck in a rollout" if problem.grade is Grade.WRONG else "is rolling out"
        state = f"{progress}, with {workload.status.updated_replicas} of {workload.spec.replicas} pods updated,"
    changed = change_of(view, workload, "spec.template")
    return problem.behind(state, *([changed] if changed is not None else []))


def _not_rolled_out(workload: StatefulSet, members: Sequence[Pod]) -> Iterator[Explanation]:
    """Explain the pods that a StatefulSet's update strategy keeps at an old template."""
    strategy = workload.spec.update_strategy
    newest = workload.status.update_revision
    old = [pod for pod in members if pod.metadata.labels.get(REVISION_LABEL, newest) != newest and not pod.deleting]
    partition = strategy.rolling_update.partition if strategy.rolling_update is not None else 0
    first = workload.spec.ordinals.start
    below_partition = [pod.name for pod in old if int(pod.name.rpartition("-")[2]) < first + partition]
    if old and strategy.type == "OnDelete":
        yield _on_delete(old[0], len(old))
    elif below_partition:
        yield Explanation(
            grade=Grade.WAITING if len(below_partition) < len(members) else Grade.DEGRADED,
            state=f"keeps pod {listed(below_partition)} at the old template",
            cause=f"its updateStrategy has the partition {partition}",
            remedy=fix_spec(
                "to update all pods, set the partition to 0",
                workload,
                updateStrategy={"rollingUpdate": {"partition": 0}},
            ),
        )


def _on_delete(pod: Pod, count: int) -> Explanation:
    return Explanation(
        grade=Grade.DEGRADED,
        state=f"keeps {several(count, 'pod')} at the old template",
        cause="its updateStrategy is OnDelete",
        remedy=advise("delete the pods one at a time", "steer delete pod {}", pod.name, namespace=pod.namespace),
    )


def change_of(view: View, obj: KubeObject, path: str) -> Finding | None:
    """Return the last change that a user made to a field, not counting the object's creation."""
    resource = view.resource(type(obj))
    if resource is None:
        return None
    writes = view.current_writes(resource, obj.namespace, obj.name)
    for index, write in enumerate(writes[:-1]):
        if is_person(write.cause.actor):
            changed = fields(writes[index + 1].kv.value, write.kv.value)
            if any(field.path.startswith(path) for field in changed):
                return finding(resource, obj.namespace, obj.name, writes, index)
    return None


def _scaled_to_zero(view: View, workload: Replicated) -> Explanation:
    changed = change_of(view, workload, "spec.replicas")
    scalers = [
        hpa.name
        for hpa in view.list(HorizontalPodAutoscaler, workload.namespace)
        if (hpa.spec.scale_target_ref.kind, hpa.spec.scale_target_ref.name) == (workload.KIND, workload.name)
    ]
    hint = f" (which disables its autoscaler {listed(scalers)})" if scalers else ""
    return Explanation(
        grade=Grade.PAST,
        state="runs no pods",
        cause=f"it is scaled to 0{hint}",
        remedy=advise(
            "scale it up",
            "steer scale {} --replicas 1",
            label(workload.KIND, workload.name),
            namespace=workload.namespace,
        ),
        findings=(changed,) if changed is not None else (),
    )


def refusal(view: View, pod_owner: Any, state: str) -> Explanation | None:
    """Explain why the API rejects a workload's new pods. Return None if it does not."""
    condition: Condition | None = next(
        (
            entry
            for entry in getattr(pod_owner.status, "conditions", ())
            if entry.type == "ReplicaFailure" and entry.status == "True"
        ),
        None,
    )
    message = condition.message if condition is not None else ""
    if condition is None:
        failures = [event for event in view.events(pod_owner.uid, pod_owner.namespace) if event.reason == FAILED_CREATE]
        successes = [
            event for event in view.events(pod_owner.uid, pod_owner.namespace) if event.reason == "SuccessfulCreate"
        ]
        if not failures or (successes and (successes[-1].last_timestamp or "") > (failures[-1].last_timestamp or "")):
            return None
        message = failures[-1].message
    explanation = refusals.of_controller(view, pod_owner.namespace, message, state)
    verb = "can't" if explanation.grade is Grade.WRONG else "could not"
    return explanation.behind(state, Finding(text=f"{pod_owner.KIND} {pod_owner.name} {verb} create pods: {message}"))


def _pod_owners(view: View, workload: Replicated) -> Sequence[Any]:
    """Return the direct owners of a workload's pods: a Deployment's ReplicaSets, or else the workload itself."""
    if not isinstance(workload, Deployment):
        return (workload,)
    sets = view.list(ReplicaSet, workload.namespace)
    return [
        replica_set
        for replica_set in sets
        if (owner := replica_set.metadata.controller) is not None and owner.uid == workload.uid
    ]


def _pods(view: View, workload: Replicated) -> Sequence[Pod]:
    selector: Selector = (
        from_labels(workload.spec.selector)
        if isinstance(workload, ReplicationController)
        else from_label_selector(workload.spec.selector)
    )
    return view.list(Pod, workload.namespace, selector)


def examine_daemon_set(view: View, workload: DaemonSet) -> Iterator[Explanation]:
    """Explain how many nodes run a ready pod of a DaemonSet."""
    status = workload.status
    desired, ready = status.desired_number_scheduled, status.number_ready
    nodes = view.list(Node)
    state = f"has {ready} of {several(desired, 'pod')} ready"
    eligible = Finding(text=f"nodes that match its node selector, affinity and tolerations: {desired} of {len(nodes)}")
    refused = refusal(view, workload, state)
    if refused is not None and (refused.grade is Grade.WRONG or ready < desired):
        yield refused
    if not desired:
        selector = workload.spec.template.spec.node_selector
        labels = ",".join(f"{key}={value}" for key, value in selector.items())
        yield Explanation(
            grade=Grade.WRONG,
            state="runs no pods",
            cause=f"no node has the labels {labels}" if labels else "no node matches its affinity and tolerations",
            remedy=fix_spec("label a node, or fix its scheduling constraints", workload),
        )
        return
    workload_pods = view.list(Pod, workload.namespace, from_label_selector(workload.spec.selector))
    if (
        workload.spec.update_strategy.type == "OnDelete"
        and workload_pods
        and status.updated_number_scheduled < len(workload_pods)
    ):
        oldest = min(workload_pods, key=lambda pod: pod.metadata.creation_timestamp)
        yield _on_delete(oldest, len(workload_pods) - status.updated_number_scheduled)
    if ready_pod_problem := pods.worst_of_ready(view, workload_pods, state):
        yield ready_pod_problem
    problem = pods.worst_of_unready(view, workload_pods)
    if problem is not None:
        yield problem.behind(state, eligible)
    elif ready >= desired:
        yield Explanation(
            grade=Grade.FINE,
            state=f"has a ready pod on {desired} of {several(desired, 'eligible node')}",
            findings=(eligible,),
        )
    elif refused is None:
        yield Explanation(grade=Grade.WAITING, state=state, findings=(eligible, *warnings(view, workload)))
    yield from podnetwork.of_pods(view, workload_pods, NO_NETWORK)

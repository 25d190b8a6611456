"""Explains why a Deployment, ReplicaSet, StatefulSet or DaemonSet lacks ready pods, or why its rollout is stuck."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from steersman.answers import Finding
from steersman.selectors import from_label_selector
from steersman.types import (
    DaemonSet,
    Deployment,
    Event,
    KubeObject,
    Node,
    Pod,
    StatefulSet,
)
from steersman_common.pods import stopping
from steersman_common.text.shell import shell_command
from steersman_common.wellknown import DEPLOYMENT_REVISION
from steersman_control.controllers.framework.ownerreferences import controlled_by
from steersman_control.insight.health.sleep import waiting_autoscaler
from steersman_control.insight.health.workloads import Replicated, exit_codes, failed_create, pod_owners, selector_of
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import (
    Explanation,
    Field,
    Grade,
    context,
    label,
    note,
    several,
    symptom,
    waiting,
)
from steersman_control.insight.why.fixes import Fix, fix_spec, scale_up
from steersman_control.insight.why.observe.access import refusals
from steersman_control.insight.why.observe.nodes import deadnodes, podnetwork
from steersman_control.insight.why.observe.pods import pods, prerequisites
from steersman_control.insight.why.observe.pods.containers import RUN_AGAIN
from steersman_control.insight.why.observe.scheduling import placement
from steersman_control.insight.why.observe.workloads import decisions
from steersman_control.insight.why.ranking import by_severity, with_others

REPLACED_S: Final = 3600  # for this long, a failed pod that was replaced is still a note
NO_NETWORK: Final = "has pods without a working network"


def examine(view: View, workload: Replicated) -> Iterator[Explanation]:
    """Explain a workload's number of ready pods, and the state of its rollout."""
    if stopping.is_workload_stopped(workload.metadata.annotations):
        yield pods.stopped()
        return
    desired = workload.spec.replicas
    ready = workload.status.ready_replicas
    state = f"has {ready} of {several(desired, 'pod')} ready"
    target = label(workload.KIND, workload.name)
    if isinstance(workload, Deployment) and workload.spec.paused:
        cause = Cause("paused", "it is paused")
        yield note(
            "is not rolling out changes",
            cause,
            Fix(
                "resume it",
                target,
                {"spec": {"paused": False}},
                command=shell_command("steer rollout resume {}", target),
                operational=True,
            ),
            Field("spec.paused", workload.KIND, workload.name),
        )
    if not desired:
        field = Field("spec.replicas", workload.KIND, workload.name)
        cause = Cause("scaled-to-zero", "it is scaled to 0")
        idle = note("runs no pods", cause, scale_up(target, workload.namespace), field)
        if autoscaler := waiting_autoscaler(Ref.of(workload), cluster_of(view)):
            cause = Cause(
                "scaled-to-zero", "its autoscaler {name} has scaled it to 0 until there is load", name=autoscaler
            )
            idle = note("is asleep", cause, "", field)
        yield replace(idle, grade=Grade.PAST)
        return
    if absent := pods.absent_node(view, workload.spec.template.spec.node_name, target):
        yield absent.behind(state if ready < desired else "is stuck in a rollout")
    owners = pod_owners(workload, cluster_of(view))
    workload_pods = []
    for pod in view.list(Pod, workload.namespace, selector_of(workload)):
        # How a pod of an abandoned template has ended says nothing about the workload.
        if any(controlled_by(pod, owner) and (owner.spec.replicas or not pod.finished) for owner in owners):
            workload_pods.append(pod)
    if ready >= desired:  # a replaced pod stays until its node returns, and does no harm
        workload_pods = [pod for pod in workload_pods if not (pod.deleting and deadnodes.is_on_silent_node(pod))]
    if codes := exit_codes(owners, [pod for pod in workload_pods if not (pod.deleting or pod.finished)]):
        yield _exited(codes, state)
        if ready + len(codes) >= desired:
            return
    rejections = by_severity(filter(None, (refusal(view, each, state) for each in owners if each.spec.replicas)))
    refused = rejections[0] if rejections else None
    if refused is not None:
        key = graph.key(view, workload.KIND, workload.namespace, workload.name)
        refused = with_others(refused, prerequisites.of_template(view, key, workload.spec.template.spec))
    if refused is not None and ready < desired:
        yield refused
    elif refused is not None and refused.grade is Grade.WRONG:
        yield (
            refusals.in_rollout(refused)
            if isinstance(workload, Deployment)
            else refused.behind("is stuck in a rollout")
        )
    elif refused is not None and isinstance(workload, Deployment) and workload.status.updated_replicas < desired:
        yield refused.behind("is rolling out")
    problem = _unready_problem(view, workload, owners, workload_pods, state)
    obstacles = list(_with_wait(view, workload, workload_pods, problem, state if ready < desired else "is rolling out"))
    yield from obstacles
    yield from podnetwork.of_pods(view, workload_pods, NO_NETWORK)
    if ready_pod_problem := pods.worst_of_ready(view, workload_pods, state):
        yield ready_pod_problem
    if ready >= desired:
        yield Explanation(grade=Grade.FINE, state=f"has {desired} of {several(desired, 'pod')} ready")
    elif refused is None and not obstacles and not (isinstance(workload, Deployment) and workload.spec.paused):
        yield replace(waiting(state, _created_pods(view, workload, workload_pods)), is_symptom=True)


def _created_pods(view: View, workload: KubeObject, members: Sequence[Pod]) -> Cause:
    """Count a workload's pods, unless the caller may not list them."""
    namespace = workload.namespace
    if not view.may_list(Pod, namespace):
        return Cause("hidden", "you may not list pods in namespace {namespace}", namespace=namespace)
    if isinstance(workload, Deployment) and not view.may_list("ReplicaSet", namespace):
        return Cause("hidden", "you may not list ReplicaSets in namespace {namespace}", namespace=namespace)
    count = sum(not pod.deleting for pod in members)
    return Cause("awaiting-controller", "its controller has created {pods} so far", pods=several(count, "pod"))


def _with_wait(
    view: View, workload: KubeObject, members: Sequence[Pod], problem: Explanation | None, state: str
) -> Iterator[Explanation]:
    """Yield the problem of a workload's pods, and what its controller waits for."""
    wait = decisions.wait_of(view, workload)
    is_leaving = problem is not None and problem.pod is not None and problem.pod.deleting and not problem.pod.finished
    if wait is None:
        yield from [problem] if problem else []
    elif problem is None or (is_leaving and problem.grade is Grade.WAITING):
        yield decisions.explain(view, workload, wait, members, state)
    else:
        yield replace(problem, details=(*problem.details, context(wait.reason)))


def of_target(view: View, target: Ref) -> tuple[graph.Key, Explanation] | None:
    """Explain a workload whose problem is not in one of its pods."""
    kind: Any
    for kind in (Deployment, StatefulSet, DaemonSet):
        if (
            target.kind == kind.KIND
            and not target.group
            and (workload := view.get(kind, target.namespace, target.name))
        ):
            first = by_severity(examine_daemon_set(view, workload) if kind is DaemonSet else examine(view, workload))[0]
            if first.cause and not (first.pod or first.is_symptom):
                cause = first.cause.wrapped("{object} lacks pods: {cause}", object=target)
                return graph.key(view, target.kind, target.namespace, target.name), replace(first, cause=cause)
    return None


def _unready_problem(
    view: View, workload: Replicated, owners: Sequence[KubeObject], workload_pods: Sequence[Pod], state: str
) -> Explanation | None:
    """Explain unready pods. Pods of the newest template come first, because they block a rollout."""
    updated_pods = workload_pods
    if isinstance(workload, Deployment) and owners:
        newest = max(owners, key=lambda owner: int(owner.metadata.annotations.get(DEPLOYMENT_REVISION) or 0))
        updated_pods = [pod for pod in workload_pods if controlled_by(pod, newest)]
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
    return problem.behind(state)


def refusal(view: View, pod_owner: Any, state: str) -> Explanation | None:
    """Explain why the API rejects a workload's new pods. Return None if it does not."""
    report = failed_create(pod_owner, cluster_of(view))
    if report is None:
        return None
    message = report.message
    key = graph.key(view, pod_owner.KIND, pod_owner.namespace, pod_owner.name)
    reporter = report if isinstance(report, Event) else pod_owner
    explanation = refusals.of_controller(view, key, message, int(reporter.metadata.resource_version))
    verb = "can't" if explanation.grade is Grade.WRONG else "could not"
    return explanation.behind(state, Finding(text=f"{pod_owner.KIND} {pod_owner.name} {verb} create pods: {message}"))


def _exited(codes: Mapping[str, int], state: str) -> Explanation:
    """Explain the worst of the Compose containers that have exited for good, and whose pods are gone."""
    name = max(codes, key=lambda name: codes[name] != 0)
    cause = Cause(
        "compose-container-exited",
        "the container of pod {pod} exited with code {code}, and its Compose restart policy leaves it exited",
        pod=name,
        code=codes[name],
    )
    return (symptom if codes[name] else note)(state, cause, RUN_AGAIN)


def examine_daemon_set(view: View, workload: DaemonSet) -> Iterator[Explanation]:
    """Explain how many nodes run a ready pod of a DaemonSet."""
    if stopping.is_workload_stopped(workload.metadata.annotations):
        yield pods.stopped()
        return
    status = workload.status
    desired = status.desired_number_scheduled
    ready = status.number_ready
    nodes = view.list(Node)
    state = f"has {ready} of {several(desired, 'pod')} ready"
    total = f" of {len(nodes)}" if view.may_list(Node, "") else ""
    eligible = Finding(text=f"nodes that match its node selector, affinity and tolerations: {desired}{total}")
    refused = refusal(view, workload, state)
    if refused is not None and (refused.grade is Grade.WRONG or ready < desired):
        yield refused
    skipped = by_severity(decisions.skipped_nodes(view, workload))
    if not desired:
        cause = (
            skipped[0].cause
            if len(skipped) == 1
            else Cause("no-node-matches", "no node meets its scheduling constraints")
        )
        fix = fix_spec("label a node, or change its nodeSelector, affinity or tolerations", workload)
        fields = [*map(Field, ("nodeName", "nodeSelector", "affinity", "tolerations"))]
        fields += placement.node_fields(view, workload.spec.template.spec.node_selector)
        yield note("runs no pods", cause, fix, *fields)
        yield from skipped
        return
    workload_pods = view.list(Pod, workload.namespace, from_label_selector(workload.spec.selector))
    if ready_pod_problem := pods.worst_of_ready(view, workload_pods, state):
        yield ready_pod_problem
    problem = pods.worst_of_unready(view, workload_pods)
    rolling = state if ready < desired else "is rolling out"
    obstacles = list(_with_wait(view, workload, workload_pods, problem and problem.behind(state, eligible), rolling))
    yield from obstacles
    yield from (skip.behind(f"{state}, and {skip.state}") for skip in skipped)
    if problem is None and ready >= desired:
        yield Explanation(
            grade=Grade.FINE,
            state=f"has a ready pod on {desired} of {several(desired, 'eligible node')}",
            findings=(eligible,),
        )
    elif refused is None and not obstacles:
        yield Explanation(grade=Grade.WAITING, state=state, cause=Cause("awaiting-controller"), findings=(eligible,))
    yield from podnetwork.of_pods(view, workload_pods, NO_NETWORK)

"""Explains the state of a pod (pending, not started, not ready, terminated or healthy), and which object to edit."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from steersman.answers import Finding
from steersman.clock import rfc3339
from steersman.selectors import from_label_selector
from steersman.types import KubeObject, Node, Pod
from steersman.types.meta import LabelSelector, OwnerReference
from steersman_common.annotations import EXPECTED_UNREADY, JOB_FAILED
from steersman_common.backups.savedobjects import controller_of
from steersman_common.pods import failover, stopping
from steersman_common.pods.references import claim_names
from steersman_common.volumes.trash import IN_THE_WAY
from steersman_common.wellknown import NODE_NOT_READY
from steersman_control.insight.health import Health, Reason, State, standby
from steersman_control.insight.health.pods import of_pod, setup_failure
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause, quoted, with_quote
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import (
    Explanation,
    Field,
    Grade,
    as_clause,
    context,
    finding_of,
    label,
    listed,
    note,
    presumed,
    several,
    symptom,
    waiting,
    wrong,
)
from steersman_control.insight.why.fixes import Fix, advise_check, expect_unready, in_namespace
from steersman_control.insight.why.observe.nodes import deadnodes, outages, podnetwork
from steersman_control.insight.why.observe.objects import configuration, deletion, missing
from steersman_control.insight.why.observe.pods import containers, prerequisites, rejections
from steersman_control.insight.why.observe.scheduling import placement
from steersman_control.insight.why.observe.storage import capacity, claims
from steersman_control.insight.why.ranking import rank, strongest, with_others
from steersman_control.views import kinds as views

MAX_EXAMINED_PODS: Final = 10  # further failing pods usually have the same problem
MAX_OWNERS: Final = 4  # followed upwards from a pod; references may form a cycle
SELECTING_KINDS: Final = (
    "apps/v1/Deployment",
    "apps/v1/StatefulSet",
    "apps/v1/DaemonSet",
    "apps/v1/ReplicaSet",
    "batch/v1/Job",
)
USUAL_START_S: Final = 10  # after this long, "it is starting" no longer explains an unready pod


def workload_of(view: View, pod: KubeObject) -> str:
    """Name the workload whose template defines this pod for a command, such as "deployment/web", or else the pod."""
    owner = _top_owner(view, pod)
    if owner is None:
        return label("pod", pod.name)
    resource = view.resource(f"{owner.api_version}/{owner.kind}")
    is_ambiguous = resource is not view.resource_named(owner.kind)
    return label(resource.qualified if resource and is_ambiguous else owner.kind, owner.name)


def workload_ref(view: View, pod: KubeObject) -> Ref:
    """Refer to the workload whose template defines this pod, or else to the pod."""
    owner = _top_owner(view, pod)
    return Ref.of(pod) if owner is None else Ref.to(owner.api_version, owner.kind, pod.namespace, owner.name)


def _top_owner(view: View, pod: KubeObject) -> OwnerReference | None:
    owner = pod.metadata.controller
    if owner is None:
        return None
    for _ in range(MAX_OWNERS - 1):
        document = view.get(f"{owner.api_version}/{owner.kind}", pod.namespace, owner.name)
        parent = controller_of(document) if document else None
        if not parent:
            break
        owner = OwnerReference.from_dict(parent)
    return owner


def members(view: View, document: dict[str, Any]) -> list[Pod]:
    """The pods of a workload, or the pod itself. Empty for other kinds."""
    kind = f"{document['apiVersion']}/{document['kind']}"
    if kind in SELECTING_KINDS:
        selector = from_label_selector(LabelSelector.from_dict(document["spec"].get("selector") or {}))
        return view.list(Pod, document["metadata"]["namespace"], selector)
    return [Pod.from_dict(document)] if kind == "v1/Pod" else []


def running(view: View, document: dict[str, Any]) -> list[Pod]:
    """Return up to MAX_EXAMINED_PODS running pods of a workload, skipping pods on unreachable nodes."""
    candidates = (pod for pod in members(view, document) if pod.status.phase == "Running" and not pod.deleting)
    return [pod for pod in candidates if _node_unreachable(view, pod) is None][:MAX_EXAMINED_PODS]


def works(view: View, pod: Pod) -> bool:
    """Whether a pod is ready, and not merely between two crashes."""
    return pod.ready and all(problem.grade > Grade.WAITING for problem in containers.examine(view, pod, ""))


def examine(view: View, pod: Pod) -> Iterator[Explanation]:
    """Explain the state of a pod."""
    workload = workload_of(view, pod)
    health = of_pod(pod, cluster_of(view))
    may_wait = health.reason in (Reason.NOT_READY, Reason.STANDBY, Reason.UNSCHEDULABLE)
    for observed in _examine(view, pod, workload):
        explanation = (
            _with_intent(view, pod, workload, observed, health)
            if may_wait and observed.grade <= Grade.WAITING
            else observed
        )
        yield replace(
            explanation if pod.deleting else explanation.within(health),  # its fault can explain its deletion
            pod=pod,
            cause=explanation.cause.about(Ref.of(pod)),
            origin=explanation.origin or workload_ref(view, pod),
            remedy=in_namespace(explanation.remedy, pod.namespace),
        )


def _with_intent(view: View, pod: Pod, workload: str, problem: Explanation, health: Health) -> Explanation:
    """Say that a pod waits on purpose, or how its owner can declare that."""
    if health.reason is Reason.STANDBY:
        cause = Cause(
            "standby", "pod {pod} waits on purpose, as {annotation} says", pod=pod.name, annotation=EXPECTED_UNREADY
        )
        return replace(note(problem.state, cause), details=(context(problem.cause),), findings=problem.findings)
    if health.state is State.UNKNOWN and not pod.spec.node_name:
        remedy = expect_unready("free capacity for it, or else", workload, pod.namespace)
        return replace(problem, remedy=remedy, details=(context(health.message),))
    peer = standby.active_peer(pod, cluster_of(view)) if problem.grade is Grade.WRONG else None
    if peer is None:
        return problem  # its Service is down, or a rollout is stuck
    hints = [f"Service {peer.service.name} still answers, from pod {peer.pod.name}"]
    if health.reason is Reason.NOT_READY:
        hints.append(f"if this pod is unready on purpose, annotate {workload} with {EXPECTED_UNREADY}=true")
    return replace(problem, grade=Grade.DEGRADED, details=tuple(map(context, hints)))


def _examine(view: View, pod: Pod, workload: str) -> Iterator[Explanation]:
    if pod.status.phase == "Succeeded":
        yield Explanation(grade=Grade.FINE, state="completed successfully")
        return
    if pod.status.phase == "Failed" and pod.status.reason and JOB_FAILED not in pod.metadata.annotations:
        yield rejections.ended(view, pod, workload)
        return
    if stopping.is_stopped(pod) and not pod.deleting:
        yield stopped()
        return
    if not pod.spec.node_name:
        unbound = view.get(views.Pod, pod.namespace, pod.name)
        assert unbound is not None
        yield with_others(placement.pending(view, unbound, workload), prerequisites.of_pod(view, pod, workload))
        return
    if not pod.status.container_statuses and (absent := absent_node(view, pod.spec.node_name, workload)):
        yield absent
        return
    unreachable = _node_unreachable(view, pod)
    if unreachable is not None:
        yield replace(unreachable, origin=Ref.node(pod.spec.node_name))
        return
    yield from prerequisites.millibytes(view, pod, workload)
    if not pod.deleting and setup_failure(
        pod, cluster_of(view)
    ):  # how its containers last ended is not what keeps them from starting
        container_problems = [_not_ready(view, pod, workload)]
    else:
        container_problems = list(containers.examine(view, pod, workload))
    if not pod.ready and all(problem.grade > Grade.NOTE or problem.has_recovered for problem in container_problems):
        container_problems.append(_not_ready(view, pod, workload))
    unmet = list(prerequisites.of_pod(view, pod, workload))
    yield from (with_others(problem, unmet) for problem in container_problems)
    yield from configuration.outdated(view, pod, workload)
    yield from podnetwork.of_pods(view, [pod], "has no working network")
    for shortage in capacity.of_claims(view, pod.namespace, claim_names(pod)):
        if not any(explanation.cause.includes(shortage.cause) for explanation in container_problems):
            is_broken = shortage.cause.code in capacity.UNWRITABLE
            yield shortage if is_broken else replace(shortage, grade=Grade.PAST, state="may run out of disk space")
    if pod.ready:
        ready_condition = pod.condition("Ready")
        since = ready_condition.last_transition_time if ready_condition is not None else ""
        # A returning agent restores the condition's old time, as a kubelet does.
        returns = [rfc3339(silence.ended) for silence in outages.silences_of(view, pod)]
        age = view.age(max([since or "", *returns]))
        yield Explanation(grade=Grade.FINE, state=f"is running on {pod.spec.node_name} and has been ready for {age}")


def stopped() -> Explanation:
    """Explain a pod or workload whose containers somebody has stopped."""
    cause = Cause("compose-stopped", "`steer compose stop` or `kill` has stopped it")
    return replace(note("is not running", cause, "start it with `steer compose start`"), grade=Grade.PAST)


def absent_node(view: View, name: str, workload: str) -> Explanation | None:
    """Explain a nodeName whose node does not exist. Such pods are deleted, so a workload may have none to examine."""
    if not name or not view.is_missing(Node, "", name):
        return None
    cause = Cause("node-not-found", "its nodeName is {node}, and that node does not exist", node=name)
    return wrong("cannot start", cause, Fix("change nodeName", workload), Field("nodeName"))


def _node_unreachable(view: View, pod: Pod) -> Explanation | None:
    """Explain a pod whose node was deleted or sends no heartbeats."""
    ready = pod.condition("Ready")
    if ready is None or ready.reason != NODE_NOT_READY:
        return None
    name = pod.spec.node_name
    if view.is_missing(Node, "", name):
        remedy = "wait for the cluster to delete the pod"
        remedy += " and replace it" if pod.metadata.controller else ", then create it again"
        cause = Cause("node-deleted", "its node {node} was deleted", node=name)
        rejoin = deadnodes.recover(name, f"rejoin node {name}")
        return wrong("is marked as not ready", cause, rejoin if claim_names(pod) else remedy)
    node = view.get(Node, "", name)
    node_ready = node.condition("Ready") if node is not None else None
    since = (
        f" for more than {view.age(node_ready.last_transition_time)}"
        if node_ready is not None and node_ready.status != "True"
        else ""
    )
    cause = Cause("node-silent", "its node {node} has sent no heartbeat{since}", node=name, since=since)
    silent = wrong("is marked as not ready", cause, deadnodes.recover(name))
    # The controller has written into the status what happens to the pod, and why.
    decision = pod.status.message if failover.is_superseded(pod) else ready.message
    if pod.deleting or not decision:
        return silent
    return replace(silent, details=(context(f"pod {pod.name}: {as_clause(decision)}"),))


def _not_ready(view: View, pod: Pod, workload: str) -> Explanation:
    """Explain an unready pod whose container statuses show no problem."""
    if pod.deleting and (document := view.get("Pod", pod.namespace, pod.name)):
        return next(deletion.terminating(view, graph.key(view, "Pod", pod.namespace, pod.name).resource, document))
    statuses = pod.status.container_statuses
    have_ended = statuses and all(status.state.terminated is not None for status in statuses)
    failed = setup_failure(pod, cluster_of(view))
    if have_ended and failed is None:
        cause = Cause("stopping-sidecars", "its containers have ended, and its sidecars are being stopped")
        return waiting("is finishing", cause)
    events = view.events(pod.uid, pod.namespace)
    is_running = any(status.state.running is not None for status in pod.status.container_statuses)
    is_pulling = bool(events) and events[-1].reason == "Pulling"  # which follows the mounts and the sandbox
    if failed is not None and failed.reason != "FailedCreatePodSandBox" and not claims.is_held(view, pod):
        if IN_THE_WAY in failed.message:
            cause = quoted("volume-waits-for-trash", failed.message)
            text = (
                "wait, or erase trash that you no longer need. If the earlier claim was deleted by mistake, stop the "
                "workload, delete the new claim, and give the trashed volume's name to `steer volume restore`"
            )
            remedy = advise_check(text, "steer volume list", namespace=pod.namespace)
            return wrong("cannot start", cause, remedy)
        quote = wrong(
            "",
            quoted("mount-failed", failed.message),
            "correct the volume's settings, or provide what it needs on the node",
            *claims.volumes_in(pod, failed.message),
        )
        absent = missing.of_pod(view, pod, workload, failed.message) or quote
        return absent.behind("cannot start", finding_of(failed))
    if problem := claims.of_pod(view, pod.namespace, sorted(claim_names(pod))):
        return claims.with_correction(view, pod, workload, problem).behind("cannot start")
    if failed is not None:
        cause = Cause("sandbox-failed", "its node can't create the pod sandbox: {message}", message=failed.message)
        remedy = advise_check("check the node's network and container runtime", "steer why node/{}", pod.spec.node_name)
        return symptom("cannot start", cause, remedy, error=failed.message)
    if not is_running and (rejection := rejections.delayed(view, pod, workload)):
        return rejection
    condition = pod.condition("Ready")
    if condition is not None and condition.reason == "ReadinessGatesNotReady":
        gates = listed(gate.condition_type for gate in pod.spec.readiness_gates)
        text = "check that the controller that sets this condition is running"
        cause = Cause(
            "readiness-gate", "nothing has set the condition of its readiness gate {gates} to True", gates=gates
        )
        return waiting("is not ready", cause, text, Field("readinessGates"))
    started = pod.status.start_time or pod.metadata.creation_timestamp
    age_s = view.seconds_since(started)
    state = "is not ready yet"
    if is_pulling:
        cause = Cause(
            "pulling-image",
            "the node of pod {pod} is {message} (for {age})",
            pod=pod.name,
            message=as_clause(events[-1].message),
            age=view.age(started),
        )
        return waiting(state, cause)
    observed = Cause(
        "starting", "the containers of pod {pod} are starting (for {age})", pod=pod.name, age=view.age(started)
    )
    if age_s < USUAL_START_S:
        return waiting(state, observed)
    failures = (event for event in reversed(events) if event.type == "Warning" and event.reason != "FailedScheduling")
    error = next((event.message for event in failures), "")  # of an earlier attempt
    remedy = advise_check("read its events", "steer describe pod {}", pod.name, namespace=pod.namespace)
    slow = symptom(
        state, with_quote(observed.wrapped("{cause}, after"), error) if error else observed, remedy, error=error
    )
    hooked = next((entry for entry in pod.spec.containers if entry.lifecycle and entry.lifecycle.post_start), None)
    if hooked and not error and any(event.reason == "Started" for event in events):
        cause = Cause(
            "post-start-hook-running",
            "the postStart hook of container {container} has not returned, and the pod waits for it",
            container=hooked.name,
        )
        fix = Fix("make the hook return, or move its work into the container's command", workload)
        slow = presumed(state, cause, fix, Field.of(pod, hooked, "lifecycle.postStart"))
    if not is_running and (unmet := missing.of_pod(view, pod, workload, "")):  # before the node has reported it
        slow = unmet.behind(state)
    return slow


def worst_of_unready(view: View, pods: Sequence[Pod]) -> Explanation | None:
    """Return the most severe explanation among unready pods, noting how many share its cause."""
    unready = [pod for pod in pods if not pod.ready and pod.status.phase != "Succeeded"]
    # A superseded pod comes first: without its silent node, no replacement would be needed.
    unready.sort(key=lambda pod: (pod.deleting, pod.finished, not failover.is_superseded(pod)))
    return _most_severe(view, unready, Grade.NOTE)


def worst_of_ready(view: View, pods: Sequence[Pod], state: str) -> Explanation | None:
    """The most severe explanation among ready pods, for their workload. Pods that restarted are examined first."""
    ready = [pod for pod in pods if pod.ready and not pod.deleting]
    ready.sort(key=lambda pod: -sum(status.restart_count for status in pod.status.container_statuses))
    problem = _most_severe(view, ready, Grade.PAST)
    if problem is None:
        return None
    return problem.behind(f"{state}, but a pod {problem.state}")


def _most_severe(view: View, pods: Sequence[Pod], mildest: Grade) -> Explanation | None:
    """Return the pods' most severe explanation, if it is at least as severe as `mildest`."""
    problems = []
    for pod in pods[:MAX_EXAMINED_PODS]:
        first = strongest(examine(view, pod))
        if first is not None and first.grade <= mildest:
            problems.append((pod, first))
    if not problems:
        return None
    pod, worst = min(problems, key=lambda problem: rank(problem[1]))
    by_code = {problem.cause.code: problem for _, problem in problems if problem.cause.code != worst.cause.code}
    worst = with_others(worst, by_code.values())
    same = sum(explanation.cause == worst.cause for _, explanation in problems)
    others = f" (same cause in {several(same - 1, 'other pod')})" if same > 1 else ""
    text = f"Pod {pod.name} {worst.state.rstrip(',')}{others}"
    return replace(worst, findings=(Finding(text=text, object=label("pod", pod.name), findings=worst.findings),))

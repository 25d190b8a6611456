"""Explains the state of a pod (pending, not started, not ready, terminated or healthy), and which object to edit."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from control import views
from control.insight.why import capacity, claims, configuration, containers, placement, podnetwork
from control.insight.why.explanation import Explanation, Grade, by_severity, finding_of, label, several, warnings
from control.insight.why.missing import created_since, how_to_fix, missing, origin_in
from control.insight.why.view import View
from steersman import quantity
from steersman._shared.annotations import JOB_FAILED
from steersman.answers import Finding
from steersman.references import claim_names
from steersman.types import KubeObject, Node, Pod

MAX_EXAMINED_PODS: Final = 10  # of many pods in trouble: the others have the same problem
LONGEST_START_S: Final = 120  # without an event that explains it, a longer start is not normal
LEAST_MEMORY_BYTES: Final = 1 << 20  # no container starts with less
# What ended a pod, by the reason in its condition DisruptionTarget.
DISRUPTIONS: Final = {
    "PreemptionByScheduler": "it was preempted by a pod with higher priority",
    "EvictionByEvictionAPI": "it was evicted through the Eviction API, for example by a drain",
    "DeletionByTaintManager": "its node got a NoExecute taint that it does not tolerate",
    "DeletionByPodGC": "its node no longer exists",
    "TerminationByKubelet": "its node was low on resources or was shut down",
}


def place_of(view: View, pod: KubeObject) -> str:
    """Where the fields of a pod are fixed: at the object that makes it, or that makes what makes it."""
    found, owner = label("pod", pod.name), pod.metadata.controller
    for _ in range(4):
        if owner is None:
            break
        found = label(owner.kind, owner.name)
        document = view.get(f"{owner.api_version}/{owner.kind}", pod.namespace, owner.name)
        owners = (document or {"metadata": {}})["metadata"].get("ownerReferences") or ()
        above = next((one for one in owners if one.get("controller")), None)
        owner = type(owner).from_dict(above) if above is not None else None
    return found


def examine(view: View, pod: Pod) -> Iterator[Explanation]:
    """Why a pod is as it is."""
    place = place_of(view, pod)
    for explanation in _examine(view, pod, place):
        yield replace(explanation, origin=explanation.origin or place)


def _examine(view: View, pod: Pod, place: str) -> Iterator[Explanation]:
    if pod.status.phase == "Succeeded":
        yield Explanation(grade=Grade.FINE, state="completed successfully")
        return
    if pod.status.phase == "Failed" and pod.status.reason and JOB_FAILED not in pod.metadata.annotations:
        yield _ended_by_node(view, pod, place)
        return
    if not pod.spec.node_name:
        waiting = view.get(views.Pod, pod.namespace, pod.name)
        assert waiting is not None
        yield placement.pending(view, waiting, place)
        return
    if not pod.status.container_statuses and (absent := absent_node(view, pod.spec.node_name, place)):
        yield absent
        return
    silent = _node_unreachable(view, pod)
    if silent is not None:
        yield replace(silent, origin=label("node", pod.spec.node_name))
        return
    if millibytes := _millibytes(pod, place):
        yield millibytes
    found = list(containers.examine(view, pod, place))
    yield from found
    if not pod.ready and not any(one.grade < Grade.PAST for one in found):
        yield _not_ready(view, pod, place)
    yield from configuration.outdated(view, pod, place)
    yield from podnetwork.of_pods(view, [pod], "has no working network")
    for shortage in capacity.of_claims(view, pod.namespace, claim_names(pod)):
        if not any(shortage.cause in explanation.cause for explanation in found):
            is_broken = shortage.state == capacity.NOT_WRITABLE
            yield shortage if is_broken else replace(shortage, grade=Grade.PAST, state="may run out of disk space")
    if pod.ready:
        since = pod.condition("Ready")
        age = view.age(since.last_transition_time) if since is not None else ""
        yield Explanation(grade=Grade.FINE, state=f"is running on {pod.spec.node_name} and has been ready for {age}")


def absent_node(view: View, name: str, place: str) -> Explanation | None:
    """A nodeName that names no node. The cluster deletes such pods, so a workload may have none to examine."""
    if not name or not view.is_missing(Node, "", name):
        return None
    cause = f"its nodeName is {name}, and that node does not exist"
    return Explanation(grade=Grade.WRONG, state="cannot start", cause=cause, remedy=how_to_fix(place, "nodeName"))


def _millibytes(pod: Pod, place: str) -> Explanation | None:
    """A memory limit with the suffix m, where Mi was meant."""
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        limit = str(container.resources.limits.get("memory", ""))
        if limit.endswith("m") and quantity.parse(limit) < LEAST_MEMORY_BYTES:
            return Explanation(
                grade=Grade.WRONG,
                state="has no effective memory limit" if pod.ready else "cannot start",
                cause=f"the memory limit of container {container.name} is {limit}, and m means thousandths of a byte",
                remedy=how_to_fix(place, f"the limit to {limit[:-1]}Mi"),
            )
    return None


def _ended_by_node(view: View, pod: Pod, place: str) -> Explanation:
    """A pod that its node terminated, or never started."""
    message = pod.status.message or pod.status.reason
    remedies = {
        "Evicted": _eviction_remedy(message, place),
        "DeadlineExceeded": "increase activeDeadlineSeconds, or make the pod finish sooner",
        "PodOSNotSupported": f"nodes run only Linux pods: {how_to_fix(place, 'os.name to linux, with Linux images')}",
        "NodePorts": "remove hostPort, or let the scheduler choose the node",
    }
    state = "was evicted" if pod.status.reason == "Evicted" else "failed"
    return Explanation(
        grade=Grade.WRONG,
        state=state,
        cause=f"{message[:1].lower()}{message[1:]}".rstrip("."),
        remedy=remedies.get(pod.status.reason, ""),
        findings=warnings(view, pod),
    )


def _eviction_remedy(message: str, place: str) -> str:
    """A pod that exceeded its own limit needs a higher limit. Requests matter only when the node runs low."""
    if message.startswith("Usage of EmptyDir volume"):
        return f"raise that volume's sizeLimit in {place}, or write less to it"
    if "ephemeral local storage usage exceeds" in message or "local ephemeral storage limit" in message:
        return f"raise resources.limits.ephemeral-storage in {place}, or write less to its files, logs and emptyDirs"
    return "reduce its usage, or set resource requests that cover its needs"


def _node_unreachable(view: View, pod: Pod) -> Explanation | None:
    """A pod whose node is not heard from."""
    ready = pod.condition("Ready")
    if ready is None or ready.reason != views.NODE_NOT_READY:
        return None
    name = pod.spec.node_name
    if view.is_missing(Node, "", name):
        return Explanation(
            grade=Grade.WAITING,
            state="is marked as not ready",
            cause=f"its node {name} was deleted",
            remedy="wait for the cluster to delete the pod"
            + (" and replace it" if pod.metadata.controller else ", then create it again"),
        )
    node = view.get(Node, "", name)
    node_ready = node.condition("Ready") if node is not None else None
    since = (
        f" for {view.age(node_ready.last_transition_time)}"
        if node_ready is not None and node_ready.status != "True"
        else ""
    )
    return Explanation(
        grade=Grade.WRONG,
        state="is marked as not ready",
        cause=f"its node {name} has sent no heartbeat{since}",
        remedy=f"restore the node, or delete it: steer delete node {name}",
        findings=(Finding(text=ready.message),),
    )


def _not_ready(view: View, pod: Pod, place: str) -> Explanation:
    """A pod that no container keeps from being ready, as far as their statuses show."""
    events = view.events(pod.uid, pod.namespace)
    failed = next((one for one in reversed(events) if one.reason in ("FailedMount", "FailedAttachVolume")), None)
    running = any(one.state.running is not None for one in pod.status.container_statuses)
    if failed is not None and not running:
        if fixed := created_since(view, pod, failed.message):
            return fixed
        cause, remedy = missing(view, pod, failed.message, place)
        return Explanation(
            grade=Grade.WRONG,
            state="cannot start",
            cause=cause or f"a volume can't be mounted: {failed.message}",
            remedy=remedy,
            findings=(finding_of(failed),),
            origin=origin_in(failed.message),
        )
    if trouble := claims.of_pod(view, pod.namespace, sorted(claim_names(pod))):
        return trouble.behind("cannot start")
    sandbox = next((one for one in reversed(events) if one.reason == "FailedCreatePodSandBox"), None)
    if sandbox is not None and not running:
        return Explanation(
            grade=Grade.WRONG,
            state="cannot start",
            cause=f"its node can't create the pod sandbox: {sandbox.message.partition(': ')[2] or sandbox.message}",
            findings=(finding_of(sandbox),),
        )
    condition = pod.condition("Ready")
    if condition is not None and condition.reason == "ReadinessGatesNotReady":
        gates = [one.condition_type for one in pod.spec.readiness_gates]
        return Explanation(
            grade=Grade.WAITING,
            state="is not ready",
            cause=f"its readiness gate {', '.join(gates)} is not True",
            remedy="check that the controller that sets this condition is running",
            findings=(Finding(text=condition.message),),
        )
    doing = events[-1] if events else None
    begun = view.age(pod.status.start_time or pod.metadata.creation_timestamp)
    what = f"the containers of pod {pod.name} " + ("are starting" if not running else "have just started")
    if doing is not None and doing.reason == "Pulling":
        what = f"the image of pod {pod.name} is being pulled: {doing.message.partition(' image ')[2]}"
    elif view.seconds_since(pod.status.start_time or pod.metadata.creation_timestamp) > LONGEST_START_S:
        ruled_out = Finding(
            text="ruled out: scheduling, the node's heartbeat, image pulls, volumes, crashes and probes"
        )
        return Explanation(
            grade=Grade.WRONG,
            state="is not ready",
            cause=f"pod {pod.name} has not become ready in {begun}, for an unknown reason",
            remedy=f"read its events: steer describe pod {pod.name}",
            findings=(ruled_out, *warnings(view, pod)),
            undecided=True,
        )
    return Explanation(
        grade=Grade.WAITING,
        state="is not ready yet",
        cause=f"{what} (for {begun})",
        findings=(finding_of(doing),) if doing is not None else (),
    )


def notes(view: View, pod: Pod) -> Iterator[Finding]:
    """What else one may ask about a pod: why it is on its node."""
    found = view.get(views.Pod, pod.namespace, pod.name)
    reason = placement.chosen(view, found) if found is not None else None
    if reason is not None:
        yield reason


def in_trouble(view: View, pods: Sequence[Pod]) -> Explanation | None:
    """The most severe explanation among pods that are not ready, with how many it holds for."""
    unready = [pod for pod in pods if not pod.ready and pod.status.phase != "Succeeded"]
    return _most_severe(view, sorted(unready, key=lambda pod: (pod.deleting, pod.finished)), Grade.WAITING)


def despite_ready(view: View, pods: Sequence[Pod], state: str) -> Explanation | None:
    """The most severe explanation among ready pods, for their workload. Pods that restarted are examined first."""
    ready = [pod for pod in pods if pod.ready and not pod.deleting]
    ready.sort(key=lambda pod: -sum(status.restart_count for status in pod.status.container_statuses))
    trouble = _most_severe(view, ready, Grade.PAST)
    if trouble is None:
        return None
    return trouble.behind(f"{state}, but a pod {trouble.state.removeprefix('is running, but ')}")


def _most_severe(view: View, pods: Sequence[Pod], mildest: Grade) -> Explanation | None:
    troubles = []
    for pod in pods[:MAX_EXAMINED_PODS]:
        first = next(iter(by_severity(examine(view, pod))), None)
        if first is not None and first.grade <= mildest:
            troubles.append((pod, first))
    if not troubles:
        return None
    pod, worst = min(troubles, key=lambda trouble: (trouble[1].grade, trouble[1].undecided))
    same = sum(explanation.cause == worst.cause for _, explanation in troubles)
    others = f" (same cause in {several(same - 1, 'other pod')})" if same > 1 else ""
    text = f"Pod {pod.name} {worst.state.rstrip(',')}{others}"
    return replace(worst, findings=(Finding(text=text, object=label("pod", pod.name), findings=worst.findings),))

"""Builds a pod's status from the agent's local state, as the kubelet does. Pure.

The agent owns the whole status except for the conditions that others write (PodScheduled, DisruptionTarget, readiness
gates). Those are copied from the agent's last version of the pod, and the leader updates them from the latest version.
Sources: k8s.io/kubernetes/pkg/kubelet/kubelet_pods.go and status/generate.go (conditions).
"""

from __future__ import annotations

from collections.abc import Iterable
from operator import attrgetter

from steersman.document import Document
from steersman.types.core import Container, Pod, VolumeMount
from steersman_common.annotations import JOB_FAILED
from steersman_common.images import namespaces
from steersman_common.kubelet.amounts import applied_pod
from steersman_common.kubelet.devices import resources_status
from steersman_common.kubelet.phase import (
    FINISHED,
    default_waiting_state,
    incomplete_init_containers,
    is_sidecar,
    phase,
)
from steersman_common.kubelet.state import (
    ConditionLocal,
    ContainerLocal,
    PodLocal,
    ResizeLocal,
    Running,
    Terminated,
    Waiting,
)
from steersman_common.pods import handover, stopping
from steersman_common.pods.containeroptions import HEALTHY
from steersman_common.pods.podfeatures import UNSUPPORTED
from steersman_common.pods.resources import pod_totals, qos_class

READY_TO_START = "PodReadyToStartContainers"
INITIALIZED, READY, CONTAINERS_READY = "Initialized", "Ready", "ContainersReady"
RESIZE_PENDING, RESIZE_IN_PROGRESS = "PodResizePending", "PodResizeInProgress"
ALL_RESTARTING = "AllContainersRestarting"
OWN_CONDITIONS = (
    ALL_RESTARTING,
    READY_TO_START,
    INITIALIZED,
    READY,
    CONTAINERS_READY,
    RESIZE_PENDING,
    RESIZE_IN_PROGRESS,
    HEALTHY,
    handover.STARTING,
    stopping.STOPPED_CONDITION,
)
LOW_ON_RESOURCE = "The node was low on resource"  # starts the message of a node-pressure eviction
NODE_SHUTDOWN = "Pod was terminated in response to imminent node shutdown."
REJECTED = "Pod was rejected: "  # starts the message of a pod that was not admitted
RUNTIME_PREFIX = "containerd://"
MAX_LOG_MESSAGE = 2_048  # bytes of a termination message that is taken from the log
MAX_LOG_LINES = 80
MAX_POD_MESSAGES = 12 << 10  # bytes of termination messages, which a pod's containers share equally

Verdict = tuple[bool, str, str]  # whether a condition holds, with its reason and message


def deadline_failure(pod: Pod) -> tuple[str, str]:
    """Return the reason and message of a pod that has reached its activeDeadlineSeconds."""
    if failure := pod.metadata.annotations.get(JOB_FAILED):
        return "JobFailed", f"Pod was stopped because its Job failed: {failure}"
    return "DeadlineExceeded", "Pod was active on the node longer than the specified deadline"


def _verdicts(pod: Pod, local: PodLocal, current_phase: str) -> dict[str, Verdict]:
    """Evaluate the pod's conditions, by type."""
    verdicts: dict[str, Verdict] = {READY_TO_START: (local.sandbox_ready, "", "")}
    if local.fulfilled is not None:
        verdicts[READY_TO_START] = (local.sandbox_ready, stopping.TAKES_REQUESTS, "")
        reason = stopping.reason_for(local.fulfilled.serial)
        verdicts[stopping.STOPPED_CONDITION] = (local.fulfilled.is_stop, reason, "")
    if local.unsupported:
        verdicts[READY_TO_START] = (False, UNSUPPORTED, local.unsupported)
    if _can_restart_all(pod):
        verdicts[ALL_RESTARTING] = _restart_verdict(local, current_phase)
    if current_phase == "Succeeded":
        completed = (False, "PodCompleted", "")
        return verdicts | {INITIALIZED: (True, "PodCompleted", ""), READY: completed, CONTAINERS_READY: completed}
    waiting = incomplete_init_containers(pod, local)
    verdicts[INITIALIZED] = (
        (False, "ContainersNotInitialized", f"containers with incomplete status: [{' '.join(waiting)}]")
        if waiting
        else (True, "", "")
    )
    if current_phase == "Failed" or local.ended is not None:
        failed = (False, "PodFailed", "")
        return verdicts | {READY: failed, CONTAINERS_READY: failed}
    unready = [name for name, state in _readiness_containers(pod, local) if state is None or not state.is_serving]
    containers = (False, "ContainersNotReady", f"containers with unready status: [{' '.join(unready)}]")
    gates = _closed_gates(pod)
    if unready:
        verdicts[READY] = containers
    elif gates:
        verdicts[READY] = (False, "ReadinessGatesNotReady", "\n".join(gates))
    else:
        verdicts[READY] = (True, "", "")
    verdicts[CONTAINERS_READY] = containers if unready else (True, "", "")
    if healths := {state.health for state in local.containers.values() if state.health}:
        worst = min(healths, key=("Unhealthy", "Starting", "Healthy").index)
        verdicts[HEALTHY] = (worst == "Healthy", worst, "")
    if local.open_ports is not None:
        message = "This pod replaces one on a silent node. It gets traffic only for the ports that it has opened."
        verdicts[handover.STARTING] = (True, handover.reason_for(local.open_ports), message)
    return verdicts


def _can_restart_all(pod: Pod) -> bool:
    containers = (*pod.spec.init_containers, *pod.spec.containers)
    return any(rule.action == "RestartAllContainers" for spec in containers for rule in spec.restart_policy_rules)


def _restart_verdict(local: PodLocal, current_phase: str) -> Verdict:
    if current_phase in FINISHED:
        return False, "PodCompleted" if current_phase == "Succeeded" else "PodFailed", ""
    if local.restarting:
        return True, "RestartAllContainersStarted", "container exited with restart policy rule"
    return False, "", ""


def _readiness_containers(pod: Pod, local: PodLocal) -> Iterable[tuple[str, ContainerLocal | None]]:
    """Yield the containers that count for readiness: sidecars and regular containers."""
    for container in pod.spec.init_containers:
        if is_sidecar(container):
            yield container.name, local.init.get(container.name)
    for container in pod.spec.containers:
        yield container.name, local.containers.get(container.name)


def _closed_gates(pod: Pod) -> list[str]:
    """Return a message for each readiness gate that is not True."""
    closed = []
    for gate in pod.spec.readiness_gates:
        condition = pod.condition(gate.condition_type)
        if condition is None:
            closed.append(f'corresponding condition of pod readiness gate "{gate.condition_type}" does not exist.')
        elif condition.status != "True":
            closed.append(
                f'the status of pod readiness gate "{gate.condition_type}" is not "True", but {condition.status}'
            )
    return closed


def _state(state: Waiting | Running | Terminated | None, max_message: int) -> Document:
    match state:
        case Waiting(reason=reason, message=message):
            return {"waiting": {"reason": reason} | ({"message": message} if message else {})}
        case Running(started_at=started):
            return {"running": {"startedAt": started}}
        case Terminated():
            document: Document = {"exitCode": state.exit_code}
            if state.signal:
                document["signal"] = state.signal
            document["reason"] = state.reason
            if state.message:
                document["message"] = state.message.encode()[:max_message].decode(errors="ignore")
            document |= {"startedAt": state.started_at, "finishedAt": state.finished_at}
            if state.container_id:
                document["containerID"] = RUNTIME_PREFIX + state.container_id
            return {"terminated": document}
    return {}


def _container_status(
    container: Container, local: ContainerLocal | None, default: Waiting, max_message: int
) -> Document:
    if local is None:
        local = ContainerLocal(container.name, image=container.image, state=default)
    document: Document = {
        "name": container.name,
        "state": _state(local.paused or (default if local.is_post_start_pending else local.state), max_message),
        "lastState": _state(local.last, max_message),
    }
    document |= {
        "ready": local.is_serving,
        "restartCount": local.restart_count - 1 if local.is_restart_pending else local.restart_count,
        "image": namespaces.plain(local.image) if local.image_id else local.image or container.image,
        "imageID": namespaces.plain(local.image_id),
    }
    if local.container_id:
        document["containerID"] = RUNTIME_PREFIX + local.container_id
    document["started"] = bool(local.started)
    if local.container_id:
        if container.resources.requests:
            document["allocatedResources"] = container.resources.requests
        applied = local.applied if isinstance(local.state, Running) else None
        document["resources"] = (applied or container.resources).to_dict()
    if local.user is not None:
        user = {"uid": local.user.uid, "gid": local.user.gid, "supplementalGroups": list(local.user.groups)}
        document["user"] = {"linux": user}
    if local.stop_signal:
        document["stopSignal"] = local.stop_signal
    if container.volume_mounts:
        document["volumeMounts"] = [_mount_status(mount) for mount in container.volume_mounts]
    return document


def _mount_status(mount: VolumeMount) -> Document:
    """Return a VolumeMountStatus. Submounts of a read-only mount stay writable without recursiveReadOnly."""
    document: Document = {"name": mount.name, "mountPath": mount.mount_path}
    if mount.read_only:
        document |= {
            "readOnly": True,
            "recursiveReadOnly": "Disabled" if mount.recursive_read_only == "Disabled" else "Enabled",
        }
    return document


def _resize_condition(kind: str, resize: ResizeLocal) -> Document:
    document: Document = {
        "type": kind,
        "status": "True",
        "lastTransitionTime": resize.since,
        "observedGeneration": resize.generation,
    }
    return document | {key: text for key, text in (("reason", resize.reason), ("message", resize.message)) if text}


def record_transitions(pod: Pod, local: PodLocal, now: str) -> None:
    """Update the transition times in `local.conditions`."""
    _record_transitions(local, _verdicts(pod, local, phase(pod, local)), now)


def _record_transitions(local: PodLocal, verdicts: dict[str, Verdict], now: str) -> None:
    for kind, (is_true, _, _) in verdicts.items():
        status = "True" if is_true else "False"
        transition = local.conditions.get(kind)
        if transition is None or transition.status != status:
            local.conditions[kind] = ConditionLocal(status, now)


def pod_status(pod: Pod, local: PodLocal, *, host_ip: str, now: str, second_host_ip: str = "") -> Document:
    """Build the PodStatus, and update the transition times in `local.conditions`.

    `pod` must have the allocated resources, not the desired ones.
    """
    current_phase = phase(pod, local)
    conditions: list[Document] = []
    verdicts = _verdicts(pod, local, current_phase)
    _record_transitions(local, verdicts, now)
    for kind, (_, reason, message) in verdicts.items():
        transition = local.conditions[kind]
        condition: Document = {"type": kind, "status": transition.status, "lastTransitionTime": transition.since}
        if reason:
            condition["reason"] = reason
        if message:
            condition["message"] = message
        if pod.metadata.generation:
            condition["observedGeneration"] = pod.metadata.generation
        conditions.append(condition)
    conditions += [_resize_condition(kind, resize) for kind, resize in sorted(local.resizes.items())]
    conditions += [c.to_dict() for c in pod.status.conditions if c.type not in OWN_CONDITIONS]
    if pod.condition("PodScheduled") is None:  # it was created with a nodeName
        conditions.append({"type": "PodScheduled", "status": "True", "lastTransitionTime": local.start_time})
    if local.ended is not None and local.ended[1].startswith((LOW_ON_RESOURCE, NODE_SHUTDOWN)):
        conditions = [condition for condition in conditions if condition["type"] != "DisruptionTarget"]
        details = {"reason": "TerminationByKubelet", "message": local.ended[1]}
        since = local.conditions[READY].since
        conditions.append({"type": "DisruptionTarget", "status": "True", "lastTransitionTime": since, **details})

    status_document: Document = {
        "phase": current_phase,
        "conditions": conditions,
        "hostIP": host_ip,
        "hostIPs": [{"ip": ip} for ip in (host_ip, second_host_ip) if ip],
        "startTime": local.start_time,
        "qosClass": qos_class(pod),
    }
    if pod.metadata.generation:
        status_document["observedGeneration"] = pod.metadata.generation
    if local.ended is not None and current_phase == "Failed":
        status_document["reason"], status_document["message"] = local.ended
        if local.ended[1].startswith(REJECTED):  # `get pods` would show a waiting container's reason instead
            return status_document
    if (allocated := pod_totals(pod)).requests:
        status_document["allocatedResources"] = allocated.requests
        applied = pod if current_phase in FINISHED else applied_pod(pod, local)
        status_document["resources"] = (allocated if applied is pod else pod_totals(applied)).to_dict()
    address, second = (host_ip, second_host_ip) if pod.spec.host_network else (local.ip, local.second_ip)
    if address:
        status_document |= {"podIP": address, "podIPs": [{"ip": ip} for ip in (address, second) if ip]}
    return status_document | _container_statuses(pod, local)


def _container_statuses(pod: Pod, local: PodLocal) -> Document:
    """Return the three lists of container statuses. As in Kubernetes, only init containers keep the spec's order."""
    spec, by_name = pod.spec, attrgetter("name")
    groups = {
        "initContainerStatuses": (list(spec.init_containers), local.init),
        "containerStatuses": (sorted(spec.containers, key=by_name), local.containers),
        "ephemeralContainerStatuses": (sorted(spec.ephemeral_containers, key=by_name), local.ephemeral),
    }
    max_message = MAX_POD_MESSAGES // max(1, sum(len(containers) for containers, _ in groups.values()))
    default = Waiting(UNSUPPORTED, local.unsupported) if local.unsupported else default_waiting_state(pod)
    statuses: Document = {}
    for field, (containers, states) in groups.items():
        for container in containers:
            status = _container_status(container, states.get(container.name), default, max_message)
            if states is local.containers and _is_start_abandoned(pod, local, status):
                status["state"] = {"waiting": {"reason": "ContainerCreating"}}
            if devices := local.devices.get(container.name):
                status["allocatedResourcesStatus"] = resources_status(devices)
            statuses.setdefault(field, []).append(status)
    return statuses


def _is_start_abandoned(pod: Pod, local: PodLocal, status: Document) -> bool:
    """Return whether a regular container of a stopping pod shows PodInitializing, although it was being started.

    Such a container gets another reason, from which the leader knows to end it (see `steersman_control.sessions.podstatus`).
    """
    is_stopping = pod.deleting or local.ended is not None
    if not is_stopping or status["state"].get("waiting", {}).get("reason") != "PodInitializing":
        return False
    # After a reboot, the regular containers have a state even while the init containers run.
    init_states = (local.init.get(spec.name) for spec in pod.spec.init_containers if not is_sidecar(spec))
    return status["name"] in local.containers and all(state is not None and state.succeeded for state in init_states)

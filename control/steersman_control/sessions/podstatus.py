"""Builds the pod status to store from an agent's report and the stored pod. Pure.

The leader does this, and not the agent, because only the leader has the newest conditions of other components. It also
completes the status of a failed or deleted pod.

Source: k8s.io/kubernetes/pkg/kubelet/status (mergePodStatus, TerminatePod, hasPodInitialized).
"""

from __future__ import annotations

from collections.abc import Callable

from steersman.document import Document
from steersman.v1 import objects_pb2 as pb
from steersman_common.wellknown import CONTAINER_STATUS_UNKNOWN
from steersman_control.sessions.documents import AGENT_CONDITIONS

FINISHED = ("Succeeded", "Failed")
RESIZE_CONDITIONS = ("PodResizePending", "PodResizeInProgress")
FALSE_WHEN_FINISHED = ("Ready", "ContainersReady", "AllContainersRestarting")
FOREIGN_FIELDS = ("resourceClaimStatuses", "extendedResourceClaimStatus", "nodeAllocatableResourceClaimStatuses")
# The state of a container whose exit nobody saw, or that never started.
STATUS_UNKNOWN = {
    "exitCode": 137,
    "reason": CONTAINER_STATUS_UNKNOWN,
    "message": "The container could not be located when the pod was terminated",
}


def agent_options(node: str, observed: int) -> pb.WriteOptions:
    """Return the options of a write for a node's agent, which acted on the revision `observed`."""
    return pb.WriteOptions(
        field_manager="kubelet",
        field_validation=pb.WriteOptions.IGNORE,
        cause=pb.Cause(revision=observed, actor=f"node:{node}"),
    )


def merged_status(reported: Document, stored: Document) -> Document:
    """Return the reported status, with the stored conditions and fields that other components own."""
    conditions = reported.get("conditions") or ()
    agent_conditions = [condition for condition in conditions if condition.get("type") in AGENT_CONDITIONS]
    foreign = [
        condition for condition in stored.get("conditions") or () if condition.get("type") not in AGENT_CONDITIONS
    ]
    if not any(condition.get("type") == "PodScheduled" for condition in foreign):  # it was created with a nodeName
        foreign += [condition for condition in conditions if condition.get("type") == "PodScheduled"]
    if generation := reported.get("observedGeneration"):
        foreign = [
            {**condition, "observedGeneration": generation} if condition.get("type") == "PodScheduled" else condition
            for condition in foreign
        ]
    for condition in conditions:
        # Jobs' pod failure policies need this condition.
        if (condition.get("type"), condition.get("reason")) == ("DisruptionTarget", "TerminationByKubelet"):
            foreign = [*(other for other in foreign if other.get("type") != "DisruptionTarget"), condition]
    if reported.get("phase") == "Failed":
        reported = _with_containers(reported, _not_waiting)
    kept = {field: stored[field] for field in FOREIGN_FIELDS if field in stored}
    return {**reported, **kept, "conditions": [*agent_conditions, *foreign]}


def final_status(status: Document, stored_phase: str, now: str) -> Document:
    """Return the last status of a deleted pod that its node has cleaned up.

    The phase is terminal, whatever the restart policy: Succeeded if every regular container exited with 0.
    """
    final = _with_containers(status, _terminated)
    regular = final.get("containerStatuses")
    if stored_phase in FINISHED:
        final["phase"] = stored_phase
    elif status.get("phase") not in FINISHED:
        succeeded = regular and all(_exit_code(container) == 0 for container in regular)
        final["phase"] = "Succeeded" if succeeded else "Failed"
    reason = "PodCompleted" if final["phase"] == "Succeeded" else "PodFailed"
    final["conditions"] = [
        _false(condition, reason, now) if condition.get("type") in FALSE_WHEN_FINISHED else condition
        for condition in status.get("conditions") or ()
        if condition.get("type") not in RESIZE_CONDITIONS
    ]
    if final["phase"] == "Succeeded":
        final["conditions"] = [
            {**condition, "reason": reason} if condition.get("type") == "Initialized" else condition
            for condition in final["conditions"]
        ]
    return final


def _with_containers(status: Document, end: Callable[[Document], Document]) -> Document:
    """Return a status in which `end` has been applied to each container that is not waiting for an init container."""
    ended = dict(status)
    init = status.get("initContainerStatuses") or []
    regular = status.get("containerStatuses") or []
    if init:
        reached = max((index for index, container in enumerate(init) if _has_run(container)), default=0) + 1
        ended["initContainerStatuses"] = [*map(end, init[:reached]), *init[reached:]]
    if regular and _was_initialized(init, regular):
        ended["containerStatuses"] = [end(container) for container in regular]
    return ended


def _was_initialized(init: list[Document], regular: list[Document]) -> bool:
    """Return whether the regular containers were due before the pod began to stop.

    The kubelet reads that from the status before the stop. Agents also report during a stop, in which an init container
    may exit with any code, so only the regular containers tell: one has run, or waits for something else.
    """
    if not init or any(map(_has_run, regular)):
        return True
    reasons = {container["state"]["waiting"].get("reason") for container in regular}
    return _has_run(init[-1]) and reasons != {"PodInitializing"}


def _not_waiting(container: Document) -> Document:
    """End a container that will not start any more. A running one is left to its agent, which reports the exit."""
    if "waiting" not in container.get("state", {}):
        return container
    if container.get("lastState"):
        return {**container, "state": container["lastState"]}
    return _terminated(container)


def _has_run(container: Document) -> bool:
    return "waiting" not in container.get("state", {}) or bool(container.get("lastState"))


def _exit_code(container: Document) -> int | None:
    code: int | None = container.get("state", {}).get("terminated", {}).get("exitCode")
    return code


def _terminated(container: Document) -> Document:
    if "terminated" in container.get("state", {}):
        return container
    return {**container, "state": {"terminated": STATUS_UNKNOWN}, "ready": False, "started": False}


def _false(condition: Document, reason: str, now: str) -> Document:
    """Return the condition with the status False, the given reason and no message."""
    changed = {} if condition.get("status") == "False" else {"lastTransitionTime": now}
    return (
        {key: value for key, value in condition.items() if key != "message"}
        | {"status": "False", "reason": reason}
        | changed
    )

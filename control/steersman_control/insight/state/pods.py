"""The metric families of pods, named as in kube-state-metrics. Pure functions."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_control.insight.state.families import (
    COUNTER,
    Family,
    KindFamilies,
    Labels,
    Sample,
    Series,
    amounts,
    at,
    conditions,
    controller,
    created,
    info,
    owners,
    seconds,
    state,
    time,
)

PHASES: Final = ("Pending", "Succeeded", "Failed", "Unknown", "Running")
REASONS: Final = ("Evicted", "NodeAffinity", "NodeLost", "Shutdown", "UnexpectedAdmissionError")
QOS: Final = ("BestEffort", "Burstable", "Guaranteed")


def _labels(document: Document) -> Labels:
    metadata = document["metadata"]
    return {"namespace": metadata["namespace"], "pod": metadata["name"], "uid": metadata["uid"]}


def _info(document: Document) -> Labels:
    spec, status = document["spec"], document.get("status") or {}
    kind, name = controller(document)
    return {
        "host_ip": status.get("hostIP", ""),
        "pod_ip": status.get("podIP", ""),
        "node": spec.get("nodeName", ""),
        "created_by_kind": kind,
        "created_by_name": name,
        "priority_class": spec.get("priorityClassName", ""),
        "host_network": str(bool(spec.get("hostNetwork"))).lower(),
    }


def _unschedulable(document: Document) -> Iterable[Sample]:
    for condition in at("status", "conditions")(document) or ():
        if condition.get("type") == "PodScheduled" and condition.get("reason") == "Unschedulable":
            yield {}, 1.0


def _reason(document: Document) -> Iterable[Sample]:
    reason = at("status", "reason")(document)
    return tuple(({"reason": option}, float(option == reason)) for option in REASONS)


def _completion(document: Document) -> Iterable[Sample]:
    ends = [
        status.get("state", {}).get("terminated", {}).get("finishedAt")
        for status in at("status", "containerStatuses")(document) or ()
    ]
    if ends and all(ends):
        yield {}, max(map(seconds, ends))


def _claims(document: Document) -> Iterable[Sample]:
    for volume in document["spec"].get("volumes") or ():
        claim = volume.get("persistentVolumeClaim")
        if claim:
            yield {"volume": volume["name"], "persistentvolumeclaim": claim.get("claimName", "")}, 1.0


# --- containers ---------------------------------------------------------------------------------------------------


def _per_container(statuses_field: str, value_of: Any) -> Series:
    """Export a sample for each container status, unless `value_of` returns None."""

    def series(document: Document) -> Iterable[Sample]:
        for status in at("status", statuses_field)(document) or ():
            amount = value_of(status)
            if amount is not None:
                yield {"container": status["name"]}, float(amount)

    return series


def _state_reason(statuses_field: str, state_field: str, kind: str) -> Series:
    """Export the reason of a container state. `state_field` is "state" or "lastState"."""

    def series(document: Document) -> Iterable[Sample]:
        for status in at("status", statuses_field)(document) or ():
            reason = ((status.get(state_field) or {}).get(kind) or {}).get("reason")
            if reason:
                yield {"container": status["name"], "reason": reason}, 1.0

    return series


def _container_info(statuses_field: str, spec_field: str) -> Series:
    def series(document: Document) -> Iterable[Sample]:
        images = {spec["name"]: spec.get("image", "") for spec in document["spec"].get(spec_field) or ()}
        for status in at("status", statuses_field)(document) or ():
            yield (
                {
                    "container": status["name"],
                    "image_spec": images.get(status["name"], ""),
                    "image": status.get("image", ""),
                    "image_id": status.get("imageID", ""),
                    "container_id": status.get("containerID", ""),
                },
                1.0,
            )

    return series


def _resources(spec_field: str, section: str) -> Series:
    def series(document: Document) -> Iterable[Sample]:
        node = document["spec"].get("nodeName", "")
        for spec in document["spec"].get(spec_field) or ():
            resources: Mapping[str, Any] = spec.get("resources") or {}
            for name, unit, amount in amounts(resources.get(section)):
                yield {"container": spec["name"], "node": node, "resource": name, "unit": unit}, amount

    return series


def _in_state(kind: str) -> Any:
    return lambda status: kind in (status.get("state") or {})


def _started(status: Document) -> float | None:
    started_at = (status.get("state", {}).get("running") or status.get("state", {}).get("terminated") or {}).get(
        "startedAt"
    )
    return seconds(started_at) if started_at else None


def _exit_code(status: Document) -> int | None:
    exit_code: int | None = (status.get("lastState", {}).get("terminated") or {}).get("exitCode")
    return exit_code


def _last_end(status: Document) -> float | None:
    finished_at = (status.get("lastState", {}).get("terminated") or {}).get("finishedAt")
    return seconds(finished_at) if finished_at else None


def _containers(prefix: str, statuses_field: str, spec_field: str) -> tuple[Family, ...]:
    subject = "the init container" if "init" in prefix else "the container"
    return (
        Family(f"{prefix}_info", f"Image and ID of {subject}.", _container_info(statuses_field, spec_field)),
        Family(
            f"{prefix}_status_waiting",
            f"Whether {subject} is waiting.",
            _per_container(statuses_field, _in_state("waiting")),
        ),
        Family(
            f"{prefix}_status_waiting_reason",
            f"Reason why {subject} is waiting.",
            _state_reason(statuses_field, "state", "waiting"),
        ),
        Family(
            f"{prefix}_status_running",
            f"Whether {subject} is running.",
            _per_container(statuses_field, _in_state("running")),
        ),
        Family(
            f"{prefix}_status_terminated",
            f"Whether {subject} has terminated.",
            _per_container(statuses_field, _in_state("terminated")),
        ),
        Family(
            f"{prefix}_status_terminated_reason",
            f"Reason why {subject} terminated.",
            _state_reason(statuses_field, "state", "terminated"),
        ),
        Family(
            f"{prefix}_status_last_terminated_reason",
            "Reason of the previous termination.",
            _state_reason(statuses_field, "lastState", "terminated"),
        ),
        Family(
            f"{prefix}_status_last_terminated_exitcode",
            "Exit code of the previous termination.",
            _per_container(statuses_field, _exit_code),
        ),
        Family(
            f"{prefix}_status_last_terminated_timestamp",
            "Time of the previous termination, as a Unix timestamp.",
            _per_container(statuses_field, _last_end),
        ),
        Family(
            f"{prefix}_status_ready",
            f"Whether {subject} is ready.",
            _per_container(statuses_field, lambda status: status.get("ready", False)),
        ),
        Family(
            f"{prefix}_status_restarts_total",
            f"Number of restarts of {subject}.",
            _per_container(statuses_field, lambda status: status.get("restartCount", 0)),
            COUNTER,
        ),
        Family(f"{prefix}_state_started", "Start time, as a Unix timestamp.", _per_container(statuses_field, _started)),
        Family(f"{prefix}_resource_requests", f"Resource requests of {subject}.", _resources(spec_field, "requests")),
        Family(f"{prefix}_resource_limits", f"Resource limits of {subject}.", _resources(spec_field, "limits")),
    )


PODS: Final = KindFamilies(
    "Pod",
    _labels,
    (
        Family("kube_pod_info", "Node, addresses and creator of the pod.", info(_info)),
        created("kube_pod"),
        Family("kube_pod_start_time", "Start time, as a Unix timestamp.", time("status", "startTime")),
        Family("kube_pod_completion_time", "Completion time, as a Unix timestamp.", _completion),
        Family("kube_pod_deletion_timestamp", "Deletion deadline, as a Unix timestamp.", time("metadata", "deletionTimestamp")),
        Family("kube_pod_owner", "Owners of the pod.", owners),
        Family("kube_pod_restart_policy", "Restart policy of the pod.",
               info(lambda d: {"type": d["spec"].get("restartPolicy", "")})),
        Family("kube_pod_status_phase", "Phase of the pod.", state("phase", PHASES, "status", "phase")),
        Family("kube_pod_status_ready", "Whether the pod is ready.", conditions(only="Ready")),
        Family("kube_pod_status_scheduled", "Whether the pod is scheduled.", conditions(only="PodScheduled")),
        Family("kube_pod_status_unschedulable", "Whether the pod is unschedulable.", _unschedulable),
        Family("kube_pod_status_reason", "Status reason of the pod.", _reason),
        Family("kube_pod_status_qos_class", "QoS class of the pod.", state("qos_class", QOS, "status", "qosClass")),
        Family("kube_pod_spec_volumes_persistentvolumeclaims_info", "Claims that the pod uses.", _claims),
        *_containers("kube_pod_container", "containerStatuses", "containers"),
        *_containers("kube_pod_init_container", "initContainerStatuses", "initContainers"),
    ),
)  # fmt: skip

"""Pod helpers for all workload controllers: creating a pod from a template, its readiness, and the order of deletion.

A pod counts while it is `active`. Source of the rules: k8s.io/kubernetes/pkg/controller.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, Protocol

import msgspec

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Create, Delete, Failure, Plan, RecordEvent
from steersman._wallclock import elapsed_s
from steersman.document import Document
from steersman.types import KubeObject
from steersman_common.pods import handover
from steersman_common.wellknown import DELETION_COST
from steersman_control.controllers.framework.ownerreferences import controller_reference
from steersman_control.views.kinds import Pod

BURST: Final = 500  # pods created or deleted in one round: larger steps would hold other work up too long
PENDING_LIMIT: Final = 10_000  # the most Pending pods per owner; more are created as these start
GENERATED_BASE_MAX: Final = 58  # a generated pod name has 5 more characters, and 63 is the most a host name may have


def creatable(owner: KubeObject, missing: int, pending: int, failure: Failure | None, plan: Plan) -> int:
    """Return how many missing pods to create in this round. After a rejected creation, try only one.

    The limit on pending pods ties the number of pods to the cluster's capacity, however large `replicas` is.
    """
    if missing > 0 and pending >= PENDING_LIMIT:
        message = (
            f"{PENDING_LIMIT} pods are Pending, and no more are created until they start. Add nodes, or request fewer "
            "pods"
        )
        plan.add(RecordEvent(reference(owner), WARNING, "TooManyPendingPods", message), message)
    burst = 1 if failure is not None and failure.verb == "create" else BURST
    return max(min(missing, burst, PENDING_LIMIT - pending), 0)


def pod_document(owner: KubeObject, template: Document, *, name: str = "") -> Document:
    """Build a pod from a template, with `owner` as its controller.

    Without a `name`, the pod's name is generated from the owner's.
    """
    meta = template.get("metadata") or {}
    metadata = {key: meta[key] for key in ("labels", "annotations", "finalizers") if meta.get(key)}
    metadata["generateName"] = f"{owner.name[: GENERATED_BASE_MAX - 1]}-"
    if name:
        metadata["name"] = name
    metadata |= {"namespace": owner.namespace, "ownerReferences": [controller_reference(owner)]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template.get("spec") or {}}


def template_of(raw: msgspec.Raw) -> Document:
    """Decode a view's raw pod template."""
    document: Document = msgspec.json.decode(raw)
    return document


def create_pod(owner: KubeObject, document: Document) -> Create:
    """Create a pod, and record an event on its owner."""
    owner_ref = reference(owner)
    return Create(
        document,
        owner.namespace,
        done=RecordEvent(owner_ref, NORMAL, "SuccessfulCreate", "Created pod: {name}"),
        failed=RecordEvent(owner_ref, WARNING, "FailedCreate", "Error creating: "),
    )


def delete_pod(owner: KubeObject, pod: Pod) -> Delete:
    """Delete exactly that pod, and record an event on its owner."""
    owner_ref = reference(owner)
    return Delete.of(
        pod,
        done=RecordEvent(owner_ref, NORMAL, "SuccessfulDelete", f"Deleted pod: {pod.name}"),
        failed=RecordEvent(owner_ref, WARNING, "FailedDelete", f"Error deleting pod {pod.name}: "),
    )


class Readiness(Protocol):
    """The readiness of a `Pod` or a `PodState`."""

    @property
    def ready(self) -> bool: ...

    @property
    def ready_since(self) -> str: ...


def is_available(pod: Readiness, min_ready_seconds: int, now: dt.datetime, plan: Plan) -> bool:
    """Return whether a pod has been ready for minReadySeconds. If it is still waiting, requeue for that time."""
    if not pod.ready:
        return False
    if min_ready_seconds == 0 or not pod.ready_since:
        return True
    remaining_s = min_ready_seconds - elapsed_s(pod.ready_since, now)
    if remaining_s > 0:
        plan.again(remaining_s)
    return remaining_s <= 0


_PHASES: Final = {"Pending": 0, "Unknown": 1, "Running": 2}


def deletion_rank(pod: Pod, pods_by_node: Mapping[str, int]) -> tuple[Any, ...]:
    """Return a sort key that puts the best pod to delete first.

    In order of precedence, it prefers pods that are unscheduled, pending, unready, on a silent node, starting
    replacements, lower in deletion cost, without a running container, on a crowded node, ready for less time, restarted
    more often, and younger.

    Kubernetes does not look for a running container. Here a rebooted node's pod competes with its own replacement,
    which is closer to being ready.
    """
    try:
        cost = int(pod.metadata.annotations.get(DELETION_COST, "0"))
    except ValueError:
        cost = 0
    restarts = max((status.restart_count for status in pod.status.container_statuses), default=0)
    return (
        bool(pod.spec.node_name),
        _PHASES.get(pod.status.phase, 1),
        pod.ready,
        pod.silent,
        not handover.is_starting(pod),
        cost,
        pod.ready or any(status.state.running is not None for status in pod.status.container_statuses),
        -pods_by_node.get(pod.spec.node_name, 0),
        _Newest(pod.ready_since),
        -restarts,
        _Newest(pod.metadata.creation_timestamp),
        pod.name,
    )


@dataclass(frozen=True, slots=True)
class _Newest:
    """Sorts RFC 3339 times newest first."""

    time: str

    def __lt__(self, other: _Newest) -> bool:
        return self.time > other.time

"""Finds the pods of a workload, including those that are gone. Events name them, and the history has their content."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import islice
from typing import Final, NamedTuple

from steersman.types import KubeObject, Pod
from steersman_common.backups.savedobjects import controller_of
from steersman_control.insight.why.clues import graph, story
from steersman_control.insight.why.cluster.view import View
from steersman_control.store.history import PastWrite

MAX_PODS: Final = 50  # those with the newest events
PREFIX_LENGTH: Final = 40  # a pod's name starts with this much of its workload's name, even if that is shortened


class PastPod(NamedTuple):
    """A pod as it is now, or as it was at the request for its `deletion`."""

    pod: Pod
    deletion: PastWrite | None


def of_workload(view: View, workload: KubeObject, reasons: Collection[str] = ()) -> list[PastPod]:
    """Return the pods that have an event, or one with any of these `reasons`. The newest event comes first."""
    return list(islice(_of_workload(view, workload, reasons), MAX_PODS))


def _of_workload(view: View, workload: KubeObject, reasons: Collection[str]) -> Iterator[PastPod]:
    prefix = workload.name[:PREFIX_LENGTH]
    markers = [f'"reason":"{reason}"'.encode() for reason in reasons] or [f'"name":"{prefix}'.encode()]
    resource = graph.key(view, "v1/Event", workload.namespace, "").resource
    events = view.search_kind(resource, workload.namespace, markers)
    names: dict[str, str] = {}  # by UID
    for event in sorted(events, key=lambda event: event.get("lastTimestamp") or "", reverse=True):
        about = event.get("involvedObject") or {}
        if about.get("kind") == Pod.KIND and about.get("uid") and about.get("name", "").startswith(prefix):
            names[about["uid"]] = about["name"]
    for uid, name in names.items():
        past = find(view, workload.namespace, name, uid)
        if past is not None and _belongs_to(view, past.pod, workload):
            yield past


def find(view: View, namespace: str, name: str, uid: str) -> PastPod | None:
    """Look up a pod, also if another one has its name by now."""
    current = view.get(Pod, namespace, name)
    if current is not None and current.uid == uid and not current.deleting:
        return PastPod(current, None)
    marker = f'"uid":"{uid}"'.encode()
    last: bytes | None = None
    for write in reversed(view.writes(*graph.key(view, "Pod", namespace, name))):
        if marker in write.kv.value:
            last = write.kv.value
        if last is not None and (write.deleted or story.DELETION_MARK in last):
            return PastPod(Pod.decode(last), write)
    return None


def _belongs_to(view: View, pod: Pod, workload: KubeObject) -> bool:
    owner = pod.metadata.controller
    if owner is None:
        return False
    if owner.uid == workload.uid:
        return True
    kind = f"{owner.api_version}/{owner.kind}"
    if kind not in ("apps/v1/ReplicaSet", "batch/v1/Job"):
        return False
    document = graph.last_state(view, graph.key(view, kind, pod.namespace, owner.name))
    parent = controller_of(document) if document else None
    return bool(parent and parent["uid"] == workload.uid)

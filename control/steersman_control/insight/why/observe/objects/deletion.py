"""Explains who deleted an object and why, or what keeps an object in the terminating state."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from steersman.answers import Finding
from steersman.clock import parse_time, rfc3339
from steersman.document import Document
from steersman.types import Node, Pod
from steersman.types.meta import PartialObject
from steersman_common.backups.savedobjects import controller_of
from steersman_common.managers import git_manager_of
from steersman_common.pods import failover
from steersman_common.pods.references import claim_names
from steersman_common.wellknown import CLAIM_FINALIZER, VOLUME_FINALIZER
from steersman_control.insight.health.conventions.conditions import conditions_of
from steersman_control.insight.health.deletion import is_overdue
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import NO_CAUSE, Cause, quoted
from steersman_control.insight.why.clues import pastpods, undoing
from steersman_control.insight.why.clues.story import DELETION_MARK, deletion_request, is_person, root, story, writer
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, Grade, as_clause, label, listed
from steersman_control.insight.why.fixes import Remedy, advise, advise_check
from steersman_control.insight.why.observe.nodes import deadnodes, outages
from steersman_control.registry import Resource
from steersman_control.store.history import PastWrite

# The cause of a pod's termination, by the reason of its DisruptionTarget condition.
DISRUPTIONS: Final = {
    "PreemptionByScheduler": Cause("preempted", "it was preempted by a pod with higher priority"),
    "EvictionByEvictionAPI": Cause("evicted-by-api", "it was evicted through the Eviction API, for example by a drain"),
    "DeletionByTaintManager": Cause("evicted-by-taint", "its node got a NoExecute taint that it does not tolerate"),
    "DeletionByPodGC": Cause("node-deleted", "its node no longer exists"),
    "TerminationByKubelet": Cause("terminated-by-node", "its node was low on resources or was shut down"),
}
# The cause and the remedy for each built-in finalizer.
KNOWN_FINALIZERS: Final = {
    VOLUME_FINALIZER: (Cause("volume-in-use", "it is still bound to a claim"), "delete the claim first"),
    "batch.kubernetes.io/job-tracking": (
        Cause("awaiting-job-tracking", "its Job has not counted it yet"),
        "wait for the Job to count it",
    ),
    "foregroundDeletion": (Cause("awaiting-dependents", "its dependents are deleted first"), ""),
    "orphan": (Cause("awaiting-dependents", "its dependents are being orphaned"), ""),
}


def gone(view: View, resource: Resource, namespace: str, name: str, writes: Sequence[PastWrite]) -> Explanation:
    """Explain an object's deletion. `writes` is its history, newest first, starting with its removal."""
    write = deletion_request(writes)
    last_version = _last_version(writes)
    finding = story(view, resource, namespace, name, write.kv.mod_revision)
    age = view.age(write.time)
    cause = NO_CAUSE
    conditions = conditions_of(last_version.get("status"))
    disruption = next((entry for entry in conditions if entry.get("type") == "DisruptionTarget"), None)
    if disruption is not None and disruption.get("reason") in DISRUPTIONS:
        cause = _preemption(view, write, namespace) or DISRUPTIONS[disruption["reason"]]
    missed_since = write.time
    if resource.qualified == "pods":
        past = pastpods.find(view, namespace, name, last_version["metadata"].get("uid", ""))
        if past is not None and (outage := outages.eviction(view, past)):
            cause = outage.cause
            ready = past.pod.condition("Ready")
            if failover.is_superseded(past.pod) and ready is not None and ready.last_transition_time:
                missed_since = parse_time(ready.last_transition_time)  # the replacement is older than the deletion
    root_cause = root(finding) if finding is not None else None
    state = f"was deleted {age} ago by {writer(write.cause.actor)}"
    if not cause and root_cause is not None and root_cause is not finding:
        cause = quoted("deleted-after-change", root_cause.text)
    remedy: Remedy = ""
    if successor := _successor(view, resource, namespace, last_version, missed_since):
        remedy = f"use {successor}, which replaced it"
    elif is_person(write.cause.actor) and not controller_of(last_version):
        remedy = restore_in_git(writes) or undoing.restore(view, write.kv.mod_revision) or ""
    findings = [finding] if finding is not None else []
    if disruption is not None:
        findings.append(Finding(text=f"{disruption.get('reason')}: {disruption.get('message', '')}"))
    return Explanation(grade=Grade.PAST, state=state, cause=cause, remedy=remedy, findings=tuple(findings))


def restore_in_git(writes: Sequence[PastWrite]) -> str:
    """Return the remedy for a deleted object that Argo CD or Flux would prune again after an undo, or else ""."""
    manager = git_manager_of(_last_version(writes)) if writes and writes[0].deleted else None
    return f"restore it. {manager.warning}" if manager else ""


def _last_version(writes: Sequence[PastWrite]) -> Document:
    document: Document = msgspec.json.decode(
        next((past.kv.value for past in writes if past.kv.value), b'{"metadata":{}}')
    )
    return document


def _preemption(view: View, deletion: PastWrite, namespace: str) -> Cause | None:
    """Name the pod for which the scheduler deleted another, if the caller may see it."""
    trigger = view.written(deletion.cause.revision) if deletion.cause.actor == "scheduler" else None
    for _, *place in filter(None, map(view.resolve_key, trigger.keys if trigger else ())):
        if pod := view.get(Pod, *place):
            name = pod.name if pod.namespace == namespace else pod.key
            return Cause(
                "preempted",
                "it was preempted by pod {pod}, which has the higher priority {priority}",
                pod=name,
                priority=pod.spec.priority,
            )
    return None


def _successor(view: View, resource: Resource, namespace: str, last_version: Document, removed: dt.datetime) -> str:
    """Name the newest object that the same controller has created since `removed`, or return ""."""
    owner = controller_of(last_version)
    siblings = view.list(f"{resource.api_version}/{resource.kind}", namespace) if owner else []
    others = [obj["metadata"] for obj in siblings if controller_of(obj) == owner]
    others = [metadata for metadata in others if metadata["creationTimestamp"] >= rfc3339(removed)]
    newest = max(others, key=lambda metadata: str(metadata["creationTimestamp"]), default=None)
    return f"{resource.kind} {newest['name']}" if newest is not None else ""


def terminating(view: View, resource: Resource, document: Document) -> Iterator[Explanation]:
    """Explain why an object is still terminating."""
    metadata = document["metadata"]
    if not metadata.get("deletionTimestamp"):
        return
    namespace = metadata.get("namespace", "")
    name = metadata["name"]
    writes = view.current_writes(resource, namespace, name)
    marked = [write for write in writes if DELETION_MARK in write.kv.value]
    findings = []
    if marked:
        finding = story(view, resource, namespace, name, marked[-1].kv.mod_revision)
        findings += [finding] if finding is not None else []
    grade, cause, remedy = _blocker(view, resource, document)
    since = f"has been terminating for {view.age(marked[-1].time)}" if marked else "is terminating"
    yield Explanation(grade=grade, state=since, cause=cause, remedy=remedy, findings=tuple(findings))


def _blocker(view: View, resource: Resource, document: Document) -> tuple[Grade, Cause, Remedy]:
    """Return the grade, cause and remedy for whatever delays an object's deletion."""
    metadata = document["metadata"]
    if resource.kind == "Namespace":
        return _content_blocker(view, metadata["name"]) or _namespace_blocker(document)
    finalizers = metadata.get("finalizers") or []
    for finalizer in finalizers:
        if finalizer == CLAIM_FINALIZER:
            users = [
                pod
                for pod in view.list(Pod, metadata["namespace"])
                if metadata["name"] in claim_names(pod) and not pod.finished
            ]
            if users:
                text = "stop the workload of that pod, or see what delays the pod"
                remedy = advise_check(text, "steer why pod/{}", users[0].name, namespace=metadata["namespace"])
                cause = Cause("claim-in-use", "pod {pods} still uses it", pods=listed([pod.name for pod in users]))
                return (
                    Grade.WRONG,
                    cause,
                    remedy,
                )
        elif finalizer in KNOWN_FINALIZERS:
            return Grade.WAITING, *KNOWN_FINALIZERS[finalizer]
        elif not is_overdue(PartialObject.from_dict(document).metadata, cluster_of(view)):
            cause = Cause(
                "awaiting-finalizer", "its finalizer {finalizer} has not been removed yet", finalizer=finalizer
            )
            return Grade.WAITING, cause, "wait for the finalizer's controller"
        else:
            name = label(resource.qualified if resource.group else resource.singular, metadata["name"])
            patch = '{"metadata":{"finalizers":null}}'
            text = "check that the finalizer's controller is running, or remove all finalizers"
            remedy = advise(
                text, "steer patch {} --type merge -p {}", name, patch, namespace=metadata.get("namespace", "")
            )
            cause = Cause(
                "finalizer-not-removed", "its finalizer {finalizer} has not been removed", finalizer=finalizer
            )
            return (
                Grade.WRONG,
                cause,
                remedy,
            )
    if resource.kind == "Pod":
        return _pod_blocker(view, Pod.from_dict(document))
    return Grade.WAITING, Cause("terminating"), ""


def _pod_blocker(view: View, pod: Pod) -> tuple[Grade, Cause, Remedy]:
    """Return the grade, cause and remedy for a pod that its node has not stopped yet."""
    node = view.get(Node, "", pod.spec.node_name) if pod.spec.node_name else None
    if pod.spec.node_name and node is None and view.is_missing(Node, "", pod.spec.node_name):
        cause = Cause("node-deleted", "its node {node} no longer exists", node=pod.spec.node_name)
        return (
            Grade.WAITING,
            cause,
            "the pod will be removed within a minute",
        )
    if node is not None and not node.ready:
        cause = Cause(
            "node-not-ready", "node {node} is not ready and cannot confirm that the pod has stopped", node=node.name
        )
        if deadnodes.is_silent(node) and claim_names(pod):
            return Grade.WRONG, cause, deadnodes.recover(node.name)
        text = "restore the node or, if it is permanently shut down, force the deletion"
        return Grade.WRONG, cause, advise(text, "steer delete pod {} --force", pod.name, namespace=pod.namespace)
    grace = pod.metadata.deletion_grace_period_seconds or 0
    statuses = (*pod.status.init_container_statuses, *pod.status.container_statuses)
    if running := [status.name for status in statuses if status.state.running is not None]:
        cause = Cause(
            "grace-period",
            "container {containers} has not exited yet, and the grace period is {grace} s",
            containers=listed(running),
            grace=grace,
        )
        return Grade.WAITING, cause, "wait, or make the program exit on SIGTERM and its preStop hook return"
    cause = Cause("grace-period", "its containers have a grace period of {grace} s before they are killed", grace=grace)
    return (
        Grade.WAITING,
        cause,
        "",
    )


def _content_blocker(view: View, namespace: str) -> tuple[Grade, Cause, Remedy] | None:
    """The object in a terminating namespace whose deletion is stuck."""
    for resource in view.kinds():
        if not resource.namespaced:
            continue
        for document in view.list(f"{resource.api_version}/{resource.kind}", namespace):
            if document["metadata"].get("deletionTimestamp"):
                grade, cause, remedy = _blocker(view, resource, document)
                # For a claim in use, report the pod instead.
                if grade is Grade.WRONG and CLAIM_FINALIZER not in document["metadata"].get("finalizers", ()):
                    ref = Ref.to(resource.api_version, resource.kind, namespace, document["metadata"]["name"])
                    return grade, cause.wrapped("{object} cannot be deleted: {cause}", object=ref), remedy
    return None


def _namespace_blocker(document: Document) -> tuple[Grade, Cause, Remedy]:
    """Return the grade, cause and remedy that a terminating namespace's conditions give."""
    active = [entry for entry in conditions_of(document.get("status")) if entry.get("status") == "True"]
    message = "; ".join(as_clause(entry.get("message", "")) for entry in active)
    cause = quoted("namespace-not-empty", message) or Cause("namespace-not-empty", "its objects are deleted first")
    if any(entry["type"].endswith("Failure") for entry in active):
        return Grade.WRONG, cause, advise("restore or delete the API or webhook that fails", "steer get apiservices")
    return Grade.WAITING, cause, ""

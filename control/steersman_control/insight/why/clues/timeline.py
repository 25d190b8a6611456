"""Reads from the history what changed, who changed it, when the trouble began, and when a node failed."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator, Sequence
from contextlib import closing
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

import msgspec

from steersman.answers import Finding
from steersman.clock import rfc3339
from steersman.document import Document
from steersman.types import Job, Node
from steersman_common.backups.savedobjects import JOB_UID_LABELS, controller_of
from steersman_common.changes import Change
from steersman_control.insight.health import Health, Reason, State
from steersman_control.insight.health.cluster import time_of
from steersman_control.insight.health.conventions.conditions import conditions_of
from steersman_control.insight.health.jobs import failure_of
from steersman_control.insight.health.result import HEALTHY
from steersman_control.insight.why.clues import graph, story
from steersman_control.insight.why.clues.graph import Key
from steersman_control.insight.why.cluster.view import View, per_view
from steersman_control.store.history import PastWrite
from steersman_control.store.interface import CompactedError

WORKED_S: Final = 60  # a pod without probes is ready for a moment, even if it then crashes
MAX_WRITES: Final = 100  # the most versions of one object that are decoded,
MAX_BYTES: Final = 1 << 20  # and their total size, unless there are only two
ASSIGNED_PATHS: Final = ("spec.clusterIP", "spec.clusterIPs[0]", "spec.clusterIPs")  # set while an object is created
CRASHES: Final = (Reason.CRASH_LOOPING, Reason.FAILED)  # one failure, before and after the last attempt
# The metadata that affects how an object behaves.
ACTIVE_METADATA: Final = {
    **dict.fromkeys(("Node", "Namespace", "Pod"), "metadata.labels"),
    **dict.fromkeys(("Ingress", "StorageClass"), "metadata.annotations"),
}


class Edit(NamedTuple):
    """A client's change that is still in effect. `verb` is "created", "recreated", "moved", "changed" or "deleted"."""

    key: Key
    write: PastWrite
    verb: str
    differences: Sequence[Change] = ()

    @property
    def revision(self) -> int:
        return self.write.kv.mod_revision

    def finding(self) -> Finding:
        details = story.summary(self.differences, secret=self.key.resource.kind == "Secret")
        return Finding(
            text=f"{story.writer(self.write.cause.actor)} {self.verb} {self.key}{details and ': '}{details}",
            object=f"{self.key.resource.singular}/{self.key.name}",
            time=rfc3339(self.write.time),
            revision=self.revision,
        )


def newest(writes: Sequence[PastWrite]) -> Sequence[PastWrite]:
    """Return as many of an object's writes as an answer may decode."""
    sizes = accumulate(len(write.kv.value) for write in writes[:MAX_WRITES])
    return writes[: max(2, sum(size <= MAX_BYTES for size in sizes))]


@per_view
def edits(view: View, key: Key) -> list[Edit]:
    """Return an object's edits, newest first. A recreated object is compared with its predecessor."""
    return list(_edits(view, key, newest(view.writes(*key))))


def _edits(view: View, key: Key, writes: Sequence[PastWrite]) -> Iterator[Edit]:
    if writes and writes[0].deleted:
        request = story.deletion_request(writes)
        if story.is_person(request.cause.actor):
            yield Edit(key, request, "deleted")
        return
    versions = [write for write in writes if not write.deleted and not story.is_replaced(write)]
    seen = set[str]()
    for write, before in pairwise(versions):
        if story.is_move(writes, write):
            yield Edit(key, write, "moved")
        elif story.is_person(write.cause.actor):
            lasting = {change.path for change in story.fields(before.kv.value, versions[0].kv.value, view)} - seen
            changed = story.fields(before.kv.value, write.kv.value, view)
            seen.update(change.path for change in changed)
            active = [change for change in changed if change.path in lasting and _has_effect(key, change.path)]
            if write.kv.create_revision != before.kv.create_revision:
                assigned = _assigned_paths(versions, before.kv.create_revision)
                active = [change for change in active if change.path not in assigned]
                if active or key.resource.kind == "PersistentVolumeClaim":  # a new claim has other data
                    yield Edit(key, write, "recreated", active)
            elif active:
                yield Edit(key, write, "changed", active)
    for first in versions[-1:]:
        if first.kv.create_revision == first.kv.mod_revision and story.is_person(first.cause.actor):
            yield Edit(key, first, "created")


def _assigned_paths(versions: Sequence[PastWrite], created: int) -> set[str]:
    """Return the fields that the cluster wrote into the object that was created at a revision."""
    paths = set(ASSIGNED_PATHS)
    for write, before in pairwise(version for version in versions if version.kv.create_revision == created):
        if not story.is_person(write.cause.actor):
            paths.update(change.path for change in story.fields(before.kv.value, write.kv.value))
    return paths


def _has_effect(key: Key, path: str) -> bool:
    if any(label in path for label in JOB_UID_LABELS):  # a recreated Job has another UID
        return False
    if path.startswith("metadata."):
        return path.startswith(ACTIVE_METADATA.get(key.resource.kind, ()))
    return ".metadata.annotations" not in path  # such as the time of a restart


@per_view
def onset(view: View, key: Key) -> PastWrite | None:
    """Return the write since which an object is unhealthy. None if it is healthy, or reports no health."""
    first = None
    for write in newest(view.current_writes(*key)):
        healthy = _is_healthy(msgspec.json.decode(write.kv.value))
        if healthy:
            break
        if healthy is not None:
            first = write
    return first


def follows_failure(view: View, failing: Key, write: PastWrite) -> bool:
    """Whether an object's failure is known to have begun before a write."""
    began = onset(view, failing)
    if began is not None and began.kv.mod_revision < write.kv.mod_revision:
        return True
    failed_at = _job_failure_time(view, failing)
    if failed_at is not None and failed_at < write.time.replace(microsecond=0):
        return True
    workload, _ = graph.template_of(view, failing)
    return had_failed_before(view, workload, write)


def had_failed_before(view: View, workload: Key, write: PastWrite) -> bool:
    """Whether a workload's health was already wrong just before a write, for the same reason as now.

    A new pod or run therefore begins no new failure, and neither does the short readiness in a crash loop.
    """
    now = _health(view, workload)
    if now is None or now.state is not State.WRONG:
        return False
    try:
        before = _health_before(view, workload, write)
    except CompactedError:
        return False
    if before is None or before.state is not State.WRONG:
        return False
    return before.reason is now.reason or (before.reason in CRASHES and now.reason in CRASHES)


def _job_failure_time(view: View, key: Key) -> dt.datetime | None:
    """Return when a Job, or the Job of a pod, failed. A restored Job has failed before its creation."""
    owner = controller_of(graph.last_state(view, key) or {"metadata": {}})
    if key.kind == "batch/v1/Job":
        name = key.name
    elif owner.get("kind") == Job.KIND:
        name = owner["name"]
    else:
        return None
    job = view.get(Job, key.namespace, name)
    failure = failure_of(job) if job is not None else None
    return time_of(failure.last_transition_time) if failure is not None else None


def last_revision_before(view: View, key: Key, write: PastWrite) -> int:
    """Return the revision just before a write, or before an object's deletion if it was deleted then."""
    earlier = [version for version in view.writes(*key) if version.kv.mod_revision < write.kv.mod_revision]
    is_deleted = bool(earlier) and earlier[0].deleted
    return (story.deletion_request(earlier) if is_deleted else write).kv.mod_revision - 1


def _health_before(view: View, key: Key, write: PastWrite) -> Health | None:
    """Judge an object just before a write. If it was deleted then, as before a restore, judge its last state."""
    earlier = [version for version in view.writes(*key) if version.kv.mod_revision < write.kv.mod_revision]
    if not earlier:
        return None
    if earlier[0].deleted:
        write = story.deletion_request(earlier)
    elif (write.time - earlier[0].time).total_seconds() >= WORKED_S and _is_complete(earlier[0]):
        return HEALTHY  # the usual case, which needs no reading of the past pods
    with closing(view.at(write.kv.mod_revision - 1)) as past:
        past.now = write.time
        return _health(past, key)


def _health(view: View, key: Key) -> Health | None:
    document = view.get(key.kind, key.namespace, key.name)
    return graph.health_of(view, key, document) if document else None


def has_worked_since(view: View, workload: Key, edit: Edit) -> bool:
    """Whether all pods of a workload were up to date and ready for a while, after an edit."""
    until = view.now
    for write in newest(view.current_writes(*workload)):
        if write.kv.mod_revision <= edit.revision:
            break
        if not _is_complete(write):
            until = write.time
        elif (until - write.time).total_seconds() >= WORKED_S:
            return True
    return False


def _is_complete(write: PastWrite) -> bool:
    """Whether a version of a workload reports that all its pods are up to date and ready."""
    document = msgspec.json.decode(write.kv.value)
    if document["apiVersion"] != "apps/v1":
        return False
    status = document.get("status", {})
    is_observed = status.get("observedGeneration") == document["metadata"].get("generation")
    return is_observed and status.get("updatedReplicas", -1) == status.get("replicas") and bool(_is_healthy(document))


def _is_healthy(document: Document) -> bool | None:
    if document["apiVersion"] == "apps/v1" and "replicas" in document.get("spec", ()):
        return bool(document.get("status", {}).get("readyReplicas", 0) >= document["spec"]["replicas"])
    statuses = {str(entry.get("type")): entry.get("status") for entry in conditions_of(document.get("status"))}
    return next((statuses[name] == "True" for name in ("Ready", "Available", "PodScheduled") if name in statuses), None)


class Unreadiness(NamedTuple):
    """A time in which a node's agent reported that it cannot run pods."""

    began: dt.datetime
    ended: dt.datetime
    message: str


@per_view
def unready_periods(view: View, node: str) -> list[Unreadiness]:
    """Return the times in which a node that had been ready reported a problem, and then recovered without a silence."""
    periods = []
    began: dt.datetime | None = None
    previous = message = ""
    for write in reversed(newest(view.current_writes(*graph.key(view, "Node", "", node)))):
        ready = Node.decode(write.kv.value).condition("Ready")
        if ready is None or ready.status == previous:
            continue
        if ready.status == "True" and began is not None:
            periods.append(Unreadiness(began, write.time, message))
        began = write.time if (previous, ready.status) == ("True", "False") else None
        previous = ready.status
        message = ready.message
    return periods


@per_view
def last_reboot(view: View, node: str) -> dt.datetime | None:
    """Return when a node first reported its current boot ID, if the history has an earlier one."""
    writes = newest(view.current_writes(*graph.key(view, "Node", "", node)))
    statuses = ((write.time, msgspec.json.decode(write.kv.value).get("status", {})) for write in writes)
    boots = ((time, status.get("nodeInfo", {}).get("bootID")) for time, status in statuses)
    return next((time for (time, boot), (_, earlier) in pairwise(boots) if earlier and boot != earlier), None)

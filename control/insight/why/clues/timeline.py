"""Reads from the history what changed, who changed it, when the trouble began, and when a node failed."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator, Sequence
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

import msgspec

from control.insight.health.conventions.conditions import conditions_of
from control.insight.why.clues import graph, story
from control.insight.why.clues.graph import Key
from control.insight.why.cluster.view import View, per_view
from control.store.history import PastWrite
from steersman.answers import Finding
from steersman.clock import rfc3339
from steersman.document import Document
from steersman.types import Node
from steersman_common.changes import Change

WORKED_S: Final = 60  # a pod without probes is ready for a moment, even if it then crashes
MAX_WRITES: Final = 100  # the most versions of one object that are decoded,
MAX_BYTES: Final = 1 << 20  # and their total size, unless there are only two
ASSIGNED_PATHS: Final = ("spec.clusterIP", "spec.clusterIPs[0]", "spec.clusterIPs")  # set while an object is created
# The metadata that affects how an object behaves.
ACTIVE_METADATA: Final = {
    **dict.fromkeys(("Node", "Namespace", "Pod"), "metadata.labels"),
    **dict.fromkeys(("Ingress", "StorageClass"), "metadata.annotations"),
}


class Edit(NamedTuple):
    """A client's change that is still in effect. `verb` is "created", "recreated", "changed" or "deleted"."""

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


def _newest(writes: Sequence[PastWrite]) -> Sequence[PastWrite]:
    sizes = accumulate(len(write.kv.value) for write in writes[:MAX_WRITES])
    return writes[: max(2, sum(size <= MAX_BYTES for size in sizes))]


@per_view
def edits(view: View, key: Key) -> list[Edit]:
    """Return an object's edits, newest first. A recreated object is compared with its predecessor."""
    return list(_edits(key, _newest(view.writes(*key))))


def _edits(key: Key, writes: Sequence[PastWrite]) -> Iterator[Edit]:
    if writes and writes[0].deleted:
        request = story.deletion_request(writes)
        if story.is_person(request.cause.actor):
            yield Edit(key, request, "deleted")
        return
    versions = [write for write in writes if not write.deleted]
    seen = set[str]()
    for write, before in pairwise(versions):
        if story.is_person(write.cause.actor):
            lasting = {change.path for change in story.fields(before.kv.value, versions[0].kv.value)} - seen
            changed = story.fields(before.kv.value, write.kv.value)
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
    if path.startswith("metadata."):
        return path.startswith(ACTIVE_METADATA.get(key.resource.kind, ()))
    return ".metadata.annotations" not in path  # such as the time of a restart


def onset(view: View, key: Key) -> PastWrite | None:
    """Return the write since which an object is unhealthy. None if it is healthy, or reports no health."""
    first = None
    for write in _newest(view.current_writes(*key)):
        healthy = _is_healthy(msgspec.json.decode(write.kv.value))
        if healthy:
            break
        if healthy is not None:
            first = write
    return first


def has_worked_since(view: View, workload: Key, edit: Edit) -> bool:
    """Whether all pods of a workload were up to date and ready for a while, after an edit."""
    until = view.now
    for write in _newest(view.current_writes(*workload)):
        if write.kv.mod_revision <= edit.revision:
            break
        document = msgspec.json.decode(write.kv.value)
        status = document.get("status", {})
        is_observed = status.get("observedGeneration") == document["metadata"].get("generation")
        is_complete = is_observed and status.get("updatedReplicas", -1) == status.get("replicas")
        if not (is_complete and _is_healthy(document)):
            until = write.time
        elif (until - write.time).total_seconds() >= WORKED_S:
            return True
    return False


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
    for write in reversed(_newest(view.current_writes(*graph.key(view, "Node", "", node)))):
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
    writes = _newest(view.current_writes(*graph.key(view, "Node", "", node)))
    statuses = ((write.time, msgspec.json.decode(write.kv.value).get("status", {})) for write in writes)
    boots = ((time, status.get("nodeInfo", {}).get("bootID")) for time, status in statuses)
    return next((time for (time, boot), (_, earlier) in pairwise(boots) if earlier and boot != earlier), None)

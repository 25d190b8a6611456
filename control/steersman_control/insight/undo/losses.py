"""Finds an undo's losses: the deletions that the user must confirm.

A deletion is a loss if it destroys data, or an object that the undone change did not create.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_control.insight.changes import Change
from steersman_control.insight.undo.entry import Inverse
from steersman_control.insight.undo.plan import TRASH
from steersman_control.insight.undo.timeline import CLAIMS, VOLUMES, Timeline, owners_of, timeline_of, versions_of
from steersman_control.insight.undo.volumes import fate_of_data
from steersman_control.insight.why.clues.story import is_person, writer
from steersman_control.insight.why.cluster.view import View

_WITH_DATA: Final = (
    VOLUMES,
    TRASH,
    "volumesnapshots.snapshot.storage.k8s.io",
    "volumesnapshotcontents.snapshot.storage.k8s.io",
)


class Doomed(NamedTuple):
    """An object that an undo would delete."""

    timeline: Timeline
    uid: str
    reason: str


def losses(view: View, change: Change, plan: Sequence[Inverse], removed: Sequence[str], since: int) -> list[Doomed]:
    """Return a plan's losses. `removed` are the keys that the plan deleted when simulated at the revision `since`."""
    planned = {entry.key: entry.uid for entry in plan if entry.step.action == "delete"}
    timelines = filter(None, (timeline_of(view, key) for key in (*planned, *removed, *_reclaimed(view, plan))))
    doomed = {timeline.key: (timeline, timeline.now) for timeline in timelines if timeline.now}
    gone = {*doomed, *(document["metadata"]["uid"] for _, document in doomed.values())}
    recent = view.search(since, lambda _, cause: is_person(cause.actor)) if doomed else ()
    for timeline, _ in versions_of(view, recent):  # objects that users wrote while the simulation ran
        if timeline.now and timeline.containers(timeline.now) & gone:
            doomed[timeline.key] = timeline, timeline.now
            gone.add(timeline.now["metadata"]["uid"])
    return [
        Doomed(timeline, document["metadata"]["uid"], reason)
        for timeline, document in (doomed[key] for key in sorted(doomed))
        if not (timeline.resource.qualified == VOLUMES and document["spec"].get("claimRef", {}).get("uid") in gone)
        and (reason := _reason(view, change, timeline, document, planned))
    ]


def temporary_files(view: View, removed: Sequence[str]) -> list[tuple[Timeline, str]]:
    """Return a warning for each deleted pod that has an emptyDir. Any rollout does this, so it needs no confirmation."""
    pods = (timeline_of(view, key) for key in removed if key.startswith("/core/pods/"))
    return [
        (pod, f"pod {pod.name} loses the files in its emptyDir {', '.join(names)}")
        for pod in pods
        if pod and pod.now and pod.now["spec"].get("nodeName")
        if (names := [volume["name"] for volume in pod.now["spec"].get("volumes", ()) if "emptyDir" in volume])
    ]


def confirmation_of(change: Change, plan: Sequence[Inverse], doomed: Sequence[Doomed], *, simulated: bool) -> str:
    """The token that confirms exactly these losses; "" if the undo needs no confirmation."""
    if not doomed and (simulated or not any(map(_may_delete, plan))):
        return ""
    facts = change.revision, simulated, [(loss.uid, loss.reason) for loss in doomed]
    return hashlib.sha256(repr(facts).encode()).hexdigest()[:16]


def _may_delete(entry: Inverse) -> bool:
    """Return whether an entry can cause deletions. Other entries are safe without a simulation."""
    step = entry.step
    if step.action in ("delete", "none"):
        return step.action == "delete"
    return step.object.kind in (
        "StatefulSet",
        "ReplicaSet",
        "ReplicationController",
        "Node",
        "Pod",
        "Job",
        "CronJob",
    ) or any(path.startswith(("metadata.ownerReferences", "metadata.finalizers")) for path in step.fields)


def _reclaimed(view: View, plan: Sequence[Inverse]) -> Iterator[str]:
    """Yield the Released volumes whose reclaim policy reverts to Delete. The simulation has no storage drivers."""
    for entry in plan:
        if entry.document is not None and "spec.persistentVolumeReclaimPolicy" in entry.step.fields:
            volume = view.get("v1/PersistentVolume", "", entry.step.object.name) or {}
            is_released = volume.get("status", {}).get("phase") == "Released"
            if is_released and entry.document["spec"].get("persistentVolumeReclaimPolicy") == "Delete":
                yield entry.key


def _reason(view: View, change: Change, timeline: Timeline, document: Document, planned: Mapping[str, str]) -> str:
    """Why the deletion of an object needs confirmation; "" if it does not."""
    creation, is_generated = timeline.creation, timeline.is_generated(document)
    if timeline.resource.qualified == CLAIMS and not is_generated:
        return fate_of_data(view, document)
    if timeline.resource.qualified == TRASH and timeline.key not in planned:
        return ""  # its data has been restored
    if timeline.resource.qualified in _WITH_DATA:
        return "its data may be erased"
    if timeline.key in planned:
        return ""
    if timeline.is_namespace_default:
        return "" if is_generated else "it has been edited"
    if creation is not None and is_person(creation.actor):
        return f"{writer(creation.actor)} created it (revision {creation.revision})"
    is_older = creation is None or creation.revision < change.revision
    is_adopted = is_older and any(owner["uid"] in planned.values() for owner in owners_of(document))
    return "" if is_generated and not is_adopted else "the change did not create it"

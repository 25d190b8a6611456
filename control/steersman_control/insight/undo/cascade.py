"""Finds the objects that a change deleted indirectly: namespace contents, custom resources and dependents.

A controller's write names only the latest revision that woke the controller, which may belong to another change. So
these objects are recognized by their relation to a deleted object instead.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from steersman.document import Document
from steersman_control.ca.identity import MEMBER_PREFIX
from steersman_control.controllers.cleanup import garbagecollector, namespace
from steersman_control.insight.changes import Change, consequences
from steersman_control.insight.undo.timeline import Timeline, Version, owners_of, timeline_of, versions_of
from steersman_control.insight.why.clues.story import is_person
from steersman_control.insight.why.cluster.view import View

MAX_REPLICAS: Final = 10_000  # the most pods that are looked up for one StatefulSet; `replicas` can be far larger


def is_cleaner(actor: str) -> bool:
    """Return whether an actor performs cascading deletions.

    These actors are the garbage collector, the namespace controller, and the CRD controller, which uses the member's
    name.
    """
    return actor in (namespace.NAME, garbagecollector.NAME) or actor.startswith(MEMBER_PREFIX)


def cascade(view: View, change: Change) -> Iterator[tuple[Timeline, Version]]:
    """The writes by which controllers deleted or orphaned objects because of a change."""
    # For each deleted object, by key and by UID: the revisions in which its dependents can be deleted.
    deleted: dict[str, range] = {}

    def note(timeline: Timeline, version: Version) -> None:
        if version.before is not None and (version.starts_deletion or version.after is None):
            creations = (v.revision for v in timeline.versions if v.creates and v.revision > version.revision)
            deleted[timeline.key] = range(change.revision, next(creations, view.revision + 1))
            deleted[version.before["metadata"]["uid"]] = range(change.revision, view.revision + 1)

    for timeline, version in versions_of(view, change.writes):
        note(timeline, version)
        for pod, deletion in _scaled_away(view, timeline, version):
            note(pod, deletion)
    cleanups = view.search(change.revision, lambda _, cause: is_cleaner(cause.actor)) if deleted else ()
    for timeline, version in versions_of(view, cleanups):
        if _follows(timeline, version, deleted):
            note(timeline, version)
            yield timeline, version
    yield from _evictions(view, change)


def lost_owners(version: Version) -> list[Document]:
    """The owner references that a write removed."""
    if version.before is None or version.after is None:
        return []
    return [owner for owner in owners_of(version.before) if owner not in owners_of(version.after)]


def _follows(timeline: Timeline, version: Version, deleted: Mapping[str, range]) -> bool:
    """Whether a write deleted or orphaned an object because its namespace, CRD or owner is in `deleted`."""
    if version.before is not None and version.starts_deletion:
        related = timeline.containers(version.before)
    else:
        related = {owner["uid"] for owner in lost_owners(version)}
    return any(version.revision in deleted.get(other, ()) for other in related)


def _scaled_away(view: View, timeline: Timeline, version: Version) -> Iterator[tuple[Timeline, Version]]:
    """Yield the pod deletions of a StatefulSet's scale-down. With `whenScaled: Delete`, those pods own their claims."""
    if timeline.resource.qualified != "statefulsets.apps" or version.before is None or version.after is None:
        return
    before, after = _ordinals(version.before), _ordinals(version.after)
    prefix = f"/core/pods/{timeline.namespace}/{timeline.name}-"
    for ordinal in before[:MAX_REPLICAS]:
        if ordinal not in after and (pod := timeline_of(view, f"{prefix}{ordinal}")):
            deletions = [write for write in pod.versions if write.revision > version.revision and write.starts_deletion]
            yield from ((pod, deletion) for deletion in deletions[:1])


def _ordinals(stateful_set: Document) -> range:
    start = stateful_set["spec"].get("ordinals", {}).get("start", 0)
    return range(start, start + stateful_set["spec"].get("replicas", 1))


def _evictions(view: View, change: Change) -> Iterator[tuple[Timeline, Version]]:
    """The deletions of pods whose node the change deleted or tainted."""
    nodes = {key for write in change.writes for key in write.keys if key.startswith("/core/nodes/")}
    writes = (write for write in consequences(view, change) if not is_person(write.cause.actor)) if nodes else ()
    for timeline, version in versions_of(view, writes):
        pod = version.before if timeline.resource.qualified == "pods" and version.starts_deletion else None
        if pod is not None and f"/core/nodes/{pod['spec'].get('nodeName')}" in nodes:
            yield timeline, version

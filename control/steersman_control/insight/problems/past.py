"""Reads from the history the failures that writes have reported, and the change before a problem.

That change is the last write of a client to the problem's object, or to one that the object names, such as a ConfigMap.
This module loads parts of `steer why`, so a leader imports it only at the first problem.
"""

from __future__ import annotations

import asyncio
import datetime as dt
from collections.abc import Iterator
from itertools import islice
from typing import Final

from steersman.types import Node, Pod
from steersman_control.insight.health import Cluster, State, health_of
from steersman_control.insight.health.snapshot import name_of
from steersman_control.insight.problems import signs
from steersman_control.insight.problems.record import Change, Subject, milliseconds
from steersman_control.insight.problems.signs import Failure, Sign
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.clues import graph, story, timeline
from steersman_control.insight.why.cluster.source import LoopSource, StateSource
from steersman_control.insight.why.cluster.view import View
from steersman_control.registry import Registry
from steersman_control.registry.kinds.core import NAMESPACES
from steersman_control.store.history import History, PastWrite

MAX_AGE_MS: Final = 86_400_000  # the store knows an object's last write for ever, but an old one explains nothing
MAX_OBJECTS: Final = 20  # that one object names
MAX_COMPARED: Final = 20  # writes of clients to one object
MAX_AUTHOR_LENGTH: Final = 128


def view_at(
    history: History, registry: Registry, loop: asyncio.AbstractEventLoop, revision: int, now: dt.datetime
) -> View:
    """Return a view of all objects, for a thread."""
    return View(LoopSource(StateSource(history, None, lambda *_: True, revision, lambda: 0), loop), registry, now)


def failure_at(view: View, registry: Registry, key: str) -> Failure | None:
    """Judge the object that was written at the view's revision, with the other objects as they were then."""
    written = view.written(view.revision)
    place = view.resolve_key(key)
    if written is None or place is None:
        return None
    resource, namespace, name = place
    document = view.get(name_of(resource), namespace, name)
    if document is None:
        return None
    versions = [write.kv.value for write in view.writes(*place)[:2] if not write.deleted]
    if resource.kind == Node.KIND and signs.has_rebooted(*versions):
        node = Subject.of(resource, name)
        return Failure(Sign(node, node, signs.REBOOTED, is_certain=True), milliseconds(written.time), view.revision)
    cluster = Cluster(view, written.time)
    ref = Ref.to(resource.api_version, resource.kind, namespace, name)
    health = health_of(resource, document, cluster)
    if resource.kind == Pod.KIND and health.state is not State.WRONG and len(versions) == 2:
        health = signs.of_restart(Pod.decode(versions[0]), Pod.decode(versions[1]), cluster) or health
    sign = signs.of_health(registry, resource, ref, health, cluster)
    return Failure(sign, milliseconds(written.time), view.revision) if sign is not None and sign.is_certain else None


def change_before(view: View, namespace: str, subject: Subject, start: int) -> Change | None:
    """Return the last change up to the view's revision, if the history has one and the subject was not failing already."""
    resource = view.stored_kind(subject.group, subject.kind)
    if resource is None or resource.namespaced != bool(namespace):
        return None
    key = graph.Key(resource, namespace, subject.name)
    named = (use.target for use in graph.uses(view, key) if use.target.namespace == namespace)
    first = max((write.kv.create_revision for write in view.writes(NAMESPACES, "", namespace)), default=0)
    edits = [
        (write, verb, target)
        for target in dict.fromkeys((key, *islice(named, MAX_OBJECTS)))
        for write, verb in islice(_edits(view, target), 1)
        if write.kv.mod_revision >= first and start - milliseconds(write.time) <= MAX_AGE_MS
    ]
    edits.sort(key=lambda edit: -edit[0].kv.mod_revision)
    earlier = (edit for edit in edits if not timeline.had_failed_before(view, key, edit[0]))
    last = next(earlier, None)
    if last is None:
        return None
    write, verb, target = last
    author = story.writer(write.cause.actor)[:MAX_AUTHOR_LENGTH]
    return Change(author, verb, Subject.of(target.resource, target.name), milliseconds(write.time))


def _edits(view: View, key: graph.Key) -> Iterator[tuple[PastWrite, str]]:
    """Yield the writes of clients, newest first. Those to the status or only to the metadata do not count."""
    writes = view.writes(*key)
    by_clients = (index for index, write in enumerate(writes) if story.is_person(write.cause.actor))
    for index in islice(by_clients, MAX_COMPARED):
        write = writes[index]
        if story.is_inner_step(writes, index):
            continue
        if write.deleted:
            yield write, "deleted"
        elif write.kv.create_revision == write.kv.mod_revision:
            yield write, "created"
        elif index + 1 < len(writes):
            paths = [change.path for change in story.fields(writes[index + 1].kv.value, write.kv.value)]
            if "metadata.deletionTimestamp" in paths:
                yield write, "deleted"
            elif any(not path.startswith("metadata.") for path in paths):
                yield write, "changed"
        elif "status" not in key.resource.subresources:  # without the earlier version, it may be a status report
            yield write, "changed"

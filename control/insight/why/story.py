"""Reconstructs who caused a write: the chain of writes that led to it, back to the first.

Each write in the log names the revision that its author had observed. Writes that only reported something (a status) are
passed over, so that what remains reads as a story: the agent removed a pod, because its ReplicaSet was scaled down, because
alice changed the Deployment.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import msgspec

from control.insight.why.view import View
from control.registry import Resource
from control.store.history import PastWrite
from steersman._shared.backups import SCHEDULE_USER
from steersman.answers import Finding
from steersman.changes import ABSENT, Change, changes
from steersman.clock import rfc3339

MAX_CHAIN_LENGTH: Final = 24  # followed; a story of this many steps goes round in circles
FIELDS_PER_WRITE: Final = 2  # shown for each write
MAX_VALUE_LENGTH: Final = 40  # characters of a value
# What controllers note on objects: no news to people.
BOOKKEEPING_PATHS: Final = (
    "status",
    "metadata.annotations[deployment.kubernetes.io/",
    "metadata.annotations[steersman.io/",
)


def writer(actor: str) -> str:
    """Who wrote, as people say it.

    >>> [writer(one) for one in ("user:alice/steer", "user:system:serviceaccount:a:b", "node:n1", "job-controller")]
    ['alice', 'service account a/b', 'the agent of node n1', 'the job controller']
    """
    kind, _, name = actor.partition(":")
    name = name.partition("/")[0]
    if kind == "node":
        return f"the agent of node {name}"
    if kind == "user" and name.startswith("system:serviceaccount:"):
        return f"service account {name.removeprefix('system:serviceaccount:').replace(':', '/')}"
    if kind == "user" and name.startswith("system:node:"):
        return f"the agent of node {name.removeprefix('system:node:')}"
    if kind == "user":
        return name
    if actor.startswith("system:member:"):
        return f"member {actor.removeprefix('system:member:')}"
    return f"the {actor.replace('-', ' ')}" if actor else "an unknown client"


def is_person(actor: str) -> bool:
    """Whether a write was begun from outside the control plane."""
    return actor.startswith("user:") and not actor.startswith(("user:system:node:", f"user:{SCHEDULE_USER}"))


def fields(before: bytes, after: bytes) -> list[Change]:
    """What a write changed that is news to people."""
    found = changes(msgspec.json.decode(before), msgspec.json.decode(after))
    return [one for one in found if not one.path.startswith(BOOKKEEPING_PATHS)]


def describe_write(resource: Resource, name: str, writes: Sequence[PastWrite], number: int) -> str:
    """What a write did: "scaled …"; "" if it only reported status. `writes` are the object's, newest first, `number` is
    its place.
    """
    write = writes[number]
    what = f"{resource.kind} {name}"
    if write.deleted:
        return f"removed {what}"
    if write.kv.create_revision == write.kv.mod_revision:
        return f"created {what}"
    if number + 1 >= len(writes):
        return f"changed {what}"
    differences = fields(writes[number + 1].kv.value, write.kv.value)
    if not differences:
        return ""
    if any(one.path == "metadata.deletionTimestamp" for one in differences):
        return f"deleted {what}"
    return f"changed {what}: {summary(differences, secret=resource.kind == 'Secret')}"


def summary(differences: Sequence[Change], *, secret: bool = False) -> str:
    """Changed fields in a few words."""
    texts = []
    for one in differences[:FIELDS_PER_WRITE]:
        values = [_short(one.before), _short(one.after)]
        shown = "" if secret or not all(values) else f": {values[0]} -> {values[1]}"
        texts.append(f"{one.path}{shown}")
    left = len(differences) - FIELDS_PER_WRITE
    return ", ".join(texts) + (f" and {left} more" if left > 0 else "")


def _short(value: Any) -> str:
    """A plain value; "" for one that is too long to show."""
    if value is ABSENT or value is None:
        return "<none>"
    text = value if isinstance(value, str) else msgspec.json.encode(value).decode()
    return text if len(text) <= MAX_VALUE_LENGTH and not isinstance(value, dict | list) else ""


def finding(resource: Resource, namespace: str, name: str, writes: Sequence[PastWrite], number: int) -> Finding | None:
    """A write as a finding, without what led to it; None: it only reported status."""
    text = describe_write(resource, name, writes, number)
    if not text:
        return None
    write = writes[number]
    return Finding(
        text=f"{writer(write.cause.actor)} {text}",
        object=f"{resource.singular}/{name}" + (f" in {namespace}" if namespace else ""),
        time=rfc3339(write.time),
        revision=write.kv.mod_revision,
    )


def story(view: View, resource: Resource, namespace: str, name: str, revision: int) -> Finding | None:
    """The write of an object at a revision, with what led to it."""
    writes = view.writes(resource, namespace, name)
    number = next((at for at, one in enumerate(writes) if one.kv.mod_revision == revision), None)
    if number is None:
        return None
    steps = [finding(resource, namespace, name, writes, number)]
    if not is_person(writes[number].cause.actor):  # of a person's write, the cause says only what it belongs to
        steps += behind(view, writes[number].cause.revision)
    found: Finding | None = None
    for step in reversed(steps):
        if step is not None:
            found = msgspec.structs.replace(step, findings=(found,)) if found is not None else step
    return found


def behind(view: View, revision: int) -> list[Finding]:
    """The writes that led to one that had observed `revision`, nearest first."""
    steps: list[Finding] = []
    for _ in range(MAX_CHAIN_LENGTH):
        written = view.written(revision)
        if written is None:
            break
        step = _step(view, revision, written.keys)
        if step is not None and not (steps and steps[-1].text == step.text):
            steps.append(step)
        if is_person(written.cause.actor) or not 0 < written.cause.revision < revision:
            break
        revision = written.cause.revision
    return steps


def _step(view: View, revision: int, keys: Sequence[str]) -> Finding | None:
    for key in keys:
        place = view.place_of(key)
        if place is None or place[0].kind == "Event":
            continue
        writes = view.writes(*place)
        for number, write in enumerate(writes):
            if write.kv.mod_revision == revision:
                return finding(*place, writes, number)
    return None


def author(view: View, resource: Resource, namespace: str, name: str) -> Finding | None:
    """The last change of an object that a person made."""
    writes = view.writes(resource, namespace, name)
    for number, write in enumerate(writes):
        if is_person(write.cause.actor):
            found = finding(resource, namespace, name, writes, number)
            if found is not None:
                return found
    return None


def root(found: Finding) -> Finding:
    """Where a story began."""
    while found.findings:
        found = found.findings[-1]
    return found

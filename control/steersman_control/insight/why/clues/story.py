"""Reconstructs who caused a write: the chain of writes that led to it, back to the first.

Each write in the log records the revision that its author had observed. Status updates are skipped, so the chain reads
as a story: the agent removed a pod, because its ReplicaSet was scaled down, because alice changed the Deployment.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile
from typing import Any, Final

import msgspec

from steersman.answers import Finding
from steersman.clock import rfc3339
from steersman.document import Document
from steersman_common.backups.results import RECOVERY_USER, SCHEDULE_USER
from steersman_common.changes import ABSENT, LAST_APPLIED, Change, changes, walk
from steersman_common.volumes.local import UNPROTECTED
from steersman_common.wellknown import NODE_USER_PREFIX
from steersman_control.insight.why.clues.composevariables import Hidden, inlined
from steersman_control.insight.why.cluster.view import View
from steersman_control.registry import Resource
from steersman_control.store.history import PastWrite

MAX_CHAIN_LENGTH: Final = 24  # a longer chain is probably a feedback loop
FIELDS_PER_WRITE: Final = 2  # shown for each write
MAX_VALUE_LENGTH: Final = 80  # characters of a value
DELETION_MARK: Final = b'"deletionTimestamp":'
REPLACEMENT_MARK: Final = f'"{UNPROTECTED}":'.encode()
# Fields that controllers maintain. Changes to them are not shown.
BOOKKEEPING_PATHS: Final = (
    "status",
    "metadata.annotations[deployment.kubernetes.io/",
    "metadata.annotations[steersman.io/",
)


def writer(actor: str) -> str:
    """Return a readable name for the actor of a write.

    >>> [writer(actor) for actor in ("user:alice/steer", "user:system:serviceaccount:a:b", "node:n1", "job-controller")]
    ['alice', 'service account a/b', 'the agent of node n1', 'the job controller']
    """
    kind, _, name = actor.partition(":")
    name = name.partition("/")[0]
    if kind == "node":
        return f"the agent of node {name}"
    if kind == "user" and name.startswith("system:serviceaccount:"):
        return f"service account {name.removeprefix('system:serviceaccount:').replace(':', '/')}"
    if kind == "user" and name.startswith(NODE_USER_PREFIX):
        return f"the agent of node {name.removeprefix(NODE_USER_PREFIX)}"
    if kind == "user" and name == RECOVERY_USER:
        return "`steer node recover`"
    if kind == "user":
        return name
    if actor.startswith("system:member:"):
        return f"member {actor.removeprefix('system:member:')}"
    return f"the {actor.replace('-', ' ')}" if actor else "an unknown client"


def is_person(actor: str) -> bool:
    """Return whether an actor is an API client, and not a node or a part of the control plane."""
    kind, _, name = actor.partition(":")
    return kind == "user" and not name.startswith((NODE_USER_PREFIX, SCHEDULE_USER, RECOVERY_USER))


def fields(before: bytes, after: bytes, view: View | None = None) -> list[Change]:
    """Return the changed fields, except for status and bookkeeping annotations.

    With `view`, the variables of a Compose service are compared by their values.
    """
    versions = [_with_empty_maps(before), _with_empty_maps(after)]
    if view is not None:
        versions = [inlined(view, version["metadata"].get("namespace", ""), version) for version in versions]
    differences = changes(*versions)
    return [change for change in differences if not change.path.startswith(BOOKKEEPING_PATHS)]


def _with_empty_maps(value: bytes) -> Document:
    """Decode an object, so that a comparison also names the only key of its data or annotations."""
    document: Document = {"data": {}} | msgspec.json.decode(value)
    document.setdefault("metadata", {}).setdefault("annotations", {})
    return document


def is_replaced(write: PastWrite) -> bool:
    """Whether a version of a PersistentVolume is prepared for its replacement by one on another node."""
    return write.kv.key.startswith("/core/persistentvolumes/") and REPLACEMENT_MARK in write.kv.value


def is_move(writes: Sequence[PastWrite], write: PastWrite) -> bool:
    """Whether one of an object's writes creates the replacement of a PersistentVolume."""
    if write.kv.create_revision != write.kv.mod_revision:
        return False
    earlier = (past for past in writes if past.kv.mod_revision < write.kv.mod_revision and not past.deleted)
    predecessor = next(earlier, None)
    return predecessor is not None and is_replaced(predecessor)


def is_inner_step(writes: Sequence[PastWrite], index: int) -> bool:
    """Whether `writes[index]` is a step that one of our commands takes on its way, and not a change that a user asked for.

    These are the preparation of a move and its rollback, and the metadata that a restore or an undo adds to its creations.
    """
    write = writes[index]
    if write.deleted or write.kv.create_revision == write.kv.mod_revision or index + 1 == len(writes):
        return False
    before = writes[index + 1]
    if is_replaced(write) or is_replaced(before):
        return True
    creation = next((past for past in writes if past.kv.mod_revision == write.kv.create_revision), None)
    if creation is None or write.cause.actor != creation.cause.actor:
        return False
    if write.cause.revision != (creation.cause.revision or creation.kv.mod_revision):  # another command
        return False
    return all(change.path.startswith("metadata.") for change in fields(before.kv.value, write.kv.value))


def deletion_request(writes: Sequence[PastWrite]) -> PastWrite:
    """Return the write that set deletionTimestamp, or else the removal, with which `writes` starts."""
    return [writes[0], *takewhile(lambda write: DELETION_MARK in write.kv.value and not write.deleted, writes[1:])][-1]


def describe_write(resource: Resource, name: str, writes: Sequence[PastWrite], index: int) -> str:
    """Describe `writes[index]`, such as "created Pod web". Return "" for a status update.

    `writes` is the object's history, newest first.
    """
    write = writes[index]
    subject = f"{resource.kind} {name}"
    if write.deleted:
        return f"removed {subject}"
    if write.kv.create_revision == write.kv.mod_revision:
        return f"moved {subject}" if is_move(writes, write) else f"created {subject}"
    if index + 1 >= len(writes):
        return f"changed {subject}"
    differences = fields(writes[index + 1].kv.value, write.kv.value)
    if not differences:
        is_applied = is_person(write.cause.actor) and _last_applied(writes[index + 1]) != _last_applied(write)
        return f"changed {subject}: its last applied configuration" if is_applied else ""
    if any(change.path == "metadata.deletionTimestamp" for change in differences):
        return f"deleted {subject}"
    return f"changed {subject}: {summary(differences, secret=resource.kind == 'Secret')}"


def _last_applied(write: PastWrite) -> str | None:
    annotations: dict[str, str] = _with_empty_maps(write.kv.value)["metadata"]["annotations"]
    return annotations.get(LAST_APPLIED)


def summary(differences: Sequence[Change], *, secret: bool = False) -> str:
    """Summarize changed fields. With `secret`, omit their values."""
    texts = []
    for change in differences[:FIELDS_PER_WRITE]:
        values = [short(change.before), short(change.after)]
        transition = "" if secret or not all(values) else f": {values[0]} -> {values[1]}"
        texts.append(f"{change.path}{transition}")
    omitted = len(differences) - FIELDS_PER_WRITE
    return ", ".join(texts) + (f" and {omitted} more" if omitted > 0 else "")


def short(value: Any) -> str:
    """Format a value. Return "" for a long one, and for one with a part from a Secret."""
    if value is ABSENT or value is None:
        return "<none>"
    if any(isinstance(part, Hidden) for _, part in walk({"value": value})):
        return ""
    text = value if isinstance(value, str) else msgspec.json.encode(value).decode()
    return text if len(text) <= MAX_VALUE_LENGTH and "\n" not in text else ""


def finding(resource: Resource, namespace: str, name: str, writes: Sequence[PastWrite], index: int) -> Finding | None:
    """Convert `writes[index]` to a finding without its causes. Return None for a status update."""
    text = describe_write(resource, name, writes, index)
    if not text:
        return None
    write = writes[index]
    return Finding(
        text=f"{writer(write.cause.actor)} {text}",
        object=f"{resource.singular}/{name}" + (f" in {namespace}" if namespace else ""),
        time=rfc3339(write.time),
        revision=write.kv.mod_revision,
    )


def story(view: View, resource: Resource, namespace: str, name: str, revision: int) -> Finding | None:
    """Describe an object's write at a revision, with its causes as nested findings."""
    writes = view.writes(resource, namespace, name)
    index = next((position for position, write in enumerate(writes) if write.kv.mod_revision == revision), None)
    if index is None:
        return None
    steps = [finding(resource, namespace, name, writes, index)]
    if not is_person(writes[index].cause.actor):  # a user's write has no cause: the revision only groups related writes
        steps += _causes(view, writes[index].cause.revision)
    chain: Finding | None = None
    for step in reversed(steps):
        if step is not None:
            chain = msgspec.structs.replace(step, findings=(chain,)) if chain is not None else step
    return chain


def _causes(view: View, revision: int) -> list[Finding]:
    """Return the write at `revision` and the writes that led to it, newest first."""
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
        location = view.resolve_key(key)
        if location is None or location[0].kind == "Event":
            continue
        writes = view.writes(*location)
        for index, write in enumerate(writes):
            if write.kv.mod_revision == revision:
                return finding(*location, writes, index)
    return None


def author(view: View, resource: Resource, namespace: str, name: str) -> Finding | None:
    """Return the last change that a user made to an object."""
    writes = view.writes(resource, namespace, name)
    for index, write in enumerate(writes):
        if is_person(write.cause.actor) and not is_inner_step(writes, index):
            change = finding(resource, namespace, name, writes, index)
            if change is not None:
                return change
    return None


def root(step: Finding) -> Finding:
    """Return the root cause in a chain of findings."""
    while step.findings:
        step = step.findings[-1]
    return step

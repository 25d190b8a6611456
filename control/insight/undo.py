"""Computes the inverse of a change: modified fields are restored, created objects deleted, and deleted objects
recreated.

Only the fields that the change wrote are touched, and only where they still have the value that it gave them; others'
later changes stay. Where somebody wrote the same field since, that is a conflict, and nothing at all is undone. What a
deletion took with it (the contents of a namespace, what was owned) is made again, too, except for objects that a
controller recreates by itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import msgspec

from control.insight import helmreleases
from control.insight.changes import Change, consequences
from control.insight.why.claims import of_named_volume
from control.insight.why.source import Written
from control.insight.why.story import is_person, writer
from control.insight.why.view import View
from control.registry import Resource
from control.store.history import PastWrite
from steersman.changes import ABSENT, LAST_APPLIED, NAMES, changes
from steersman.types.core import ObjectReference
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim
from steersman.undoing import Step

Document = dict[str, Any]
CLEANERS: Final = ("namespace-controller", "garbage-collector")  # who deletes what a deletion takes with it
# Of metadata, what people write; the rest is the system's and stays as it is.
USER_METADATA: Final = ("labels", "annotations", "finalizers", "ownerReferences")
SERVER_METADATA: Final = (
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "managedFields",
    "deletionTimestamp",
)
DERIVED: Final = frozenset(("Event", "Endpoints", "EndpointSlice", "Lease", "PodMetrics"))


@dataclass(frozen=True, slots=True)
class Inverse:
    """What to write for one object. `document` is whole; None: delete the object, `uid` and `revision` identifying it.

    `managed_fields` are those of a deleted object that was applied server-side. Without them, its manager's next apply
    would conflict with the undo.
    """

    step: Step
    document: Document | None = None
    uid: str = ""
    revision: int = 0
    managed_fields: tuple[Document, ...] = ()


def inverse(view: View, of: Change) -> list[Inverse]:
    """The inverse of a change, deletions last and in the reverse order."""
    found: dict[str, Inverse] = {}
    for one in _concerned(view, of):
        for key in one.keys:
            place = view.place_of(key)
            if place is None or key in found or place[0].kind in DERIVED:
                continue
            writes = view.writes(*place)
            made = _of_object(place, writes, [write.revision for write in of.writes], one.revision)
            if made is not None:
                found[key] = _sparing_release(made)
    made_again = [one for one in found.values() if one.step.action == "create"]
    made_again.sort(key=lambda one: one.step.object.kind not in ("Namespace", "CustomResourceDefinition"))
    changed = [one for one in found.values() if one.step.action in ("change", "none")]
    deleted = [
        _sparing(view, one, found) if one.step.object.kind == "Namespace" else one
        for one in found.values()
        if one.step.action == "delete"
    ]
    return [*made_again, *changed, *reversed(deleted)]


def with_warnings(view: View, plan: Sequence[Inverse]) -> list[Inverse]:
    """The plan, with a warning for each recreated claim that does not get its data back."""
    return [
        replace(entry, step=msgspec.structs.replace(entry.step, warnings=(warning,)))
        if (warning := _data_warning(view, entry))
        else entry
        for entry in plan
    ]


def _data_warning(view: View, entry: Inverse) -> str:
    if entry.document is None or (entry.step.action, entry.step.object.kind) != ("create", PersistentVolumeClaim.KIND):
        return ""
    claim = PersistentVolumeClaim.from_dict(entry.document)
    if problem := of_named_volume(view, claim):
        return f"undo does not restore volumes, so the claim stays Pending. {problem[0]}; {problem[1]}"
    if claim.spec.volume_name and view.get(PersistentVolume, "", claim.spec.volume_name) is None:  # it is hidden
        return (
            f"undo does not restore volumes. If volume {claim.spec.volume_name} was deleted with the claim, its data is "
            f"gone: restore a backup with `steer backup restore --claim {claim.key}`"
        )
    return ""


def _concerned(view: View, of: Change) -> Iterator[Written]:
    """The writes to take back: the change's own, and the deletions that it led to.

    In history written before 0.3.0, a cleaner may name an unrelated revision as its cause. So its writes count only
    in the namespaces of the change, or if the change has a cluster-scoped object.
    """
    yield from of.writes
    own = {one.revision for one in of.writes}
    scopes = {_scope(view, key) for one in of.writes for key in one.keys}
    for one in consequences(view, of):
        if one.revision not in own and one.cause.actor in CLEANERS:
            yield one._replace(keys=tuple(key for key in one.keys if "" in scopes or _scope(view, key) in scopes))


def _scope(view: View, key: str) -> str | None:
    """The namespace that a key is in or stands for; "" for other cluster-scoped objects, None if it is no object."""
    place = view.place_of(key)
    return None if place is None else place[2] if place[0].kind == "Namespace" else place[1]


def _of_object(
    place: tuple[Resource, str, str], writes: Sequence[PastWrite], own: Sequence[int], revision: int
) -> Inverse | None:
    """The inverse of what a change did to one object; None: it did nothing that has to be undone."""
    resource, namespace, name = place
    number = next((at for at, write in enumerate(writes) if write.kv.mod_revision == revision), None)
    if number is None:
        return None
    # Of several writes of one change, the first one's past and the last one's outcome count.
    mine = [at for at, write in enumerate(writes) if write.kv.mod_revision in own] or [number]
    newest, oldest = min(mine), max(mine)
    before = _document(writes[oldest + 1]) if oldest + 1 < len(writes) else None
    after, now = _document(writes[newest]), _document(writes[0])
    about = ObjectReference(api_version=resource.api_version, kind=resource.kind, namespace=namespace, name=name)
    created = writes[oldest].kv.create_revision == writes[oldest].kv.mod_revision and not writes[oldest].deleted
    if before is None and not created:
        text = "its previous state is no longer in the history"
        return Inverse(Step(object=about, action="change", conflicts=(text,)))
    if after is not None and after["metadata"].get("deletionTimestamp"):
        after = None  # it was on its way out from then on
    if before is None:
        return _delete(about, writes, newest, now)
    if after is None:
        return _create(about, before, now, resource)
    return _change(about, before, after, now, writes[:newest])


def _delete(about: ObjectReference, writes: Sequence[PastWrite], newest: int, now: Document | None) -> Inverse:
    """What the change made is deleted, unless other people have worked on it since."""
    if now is None or now["metadata"].get("deletionTimestamp"):
        return Inverse(Step(object=about, action="none"))
    later = [write for write in writes[:newest] if is_person(write.cause.actor)]
    reasons = tuple(
        f"{writer(write.cause.actor)} has changed it since (revision {write.kv.mod_revision})" for write in later[:3]
    )
    metadata = now["metadata"]
    return Inverse(
        Step(object=about, action="delete", conflicts=reasons), None, metadata["uid"], int(metadata["resourceVersion"])
    )


def _sparing_release(entry: Inverse) -> Inverse:
    """Only Helm changes the records of a release. A deleted record may be recreated, unless it would block upgrades."""
    about, action = entry.step.object, entry.step.action
    release = helmreleases.release_of(about.name) if about.kind in ("Secret", "ConfigMap") else ""
    labels = entry.document["metadata"].get("labels", {}) if entry.document else {}
    if not release or action == "none" or (action == "create" and not helmreleases.is_pending(labels)):
        return entry
    reason = (
        f"it stores the Helm release {release}, which undo would leave inconsistent. Use "
        f"`steer package rollback {release} -n {about.namespace}`, or `steer package uninstall` after a first install"
    )
    return replace(entry, step=msgspec.structs.replace(entry.step, conflicts=(reason,)))


def _sparing(view: View, namespace: Inverse, found: Mapping[str, Inverse]) -> Inverse:
    """A namespace is not deleted while it holds what other changes put into it."""
    name, others = namespace.step.object.name, []
    for resource in view.kinds():
        if not resource.namespaced or resource.kind in DERIVED:
            continue
        for one in view.list(f"{resource.api_version}/{resource.kind}", name):
            metadata = one["metadata"]
            writes = view.writes(resource, name, metadata["name"])
            if resource.key(name, metadata["name"]) not in found and writes and is_person(writes[-1].cause.actor):
                others.append(f"it contains {resource.kind} {metadata['name']}, which was created by another change")
    step = msgspec.structs.replace(namespace.step, conflicts=(*namespace.step.conflicts, *others[:3]))
    return replace(namespace, step=step)


def _create(about: ObjectReference, before: Document, now: Document | None, resource: Resource) -> Inverse | None:
    """What the change deleted is made again, as it was."""
    metadata = before["metadata"]
    if any(owner.get("controller") for owner in metadata.get("ownerReferences") or ()):
        return None  # its controller makes another
    if now is not None and now["metadata"]["uid"] != metadata["uid"]:
        return Inverse(
            Step(object=about, action="create", conflicts=("another object with this name has been created since",))
        )
    if now is not None:
        return Inverse(
            Step(object=about, action="create", conflicts=("it is still terminating: try again when it is gone",))
        )
    kept = {
        key: value for key, value in metadata.items() if key not in (*SERVER_METADATA, "deletionGracePeriodSeconds")
    }
    kept.pop("ownerReferences", None)  # owners that went, too, have other uids now
    document = {key: value for key, value in before.items() if key != "status"} | {"metadata": kept}
    if resource.kind == "Namespace":
        document.pop("spec", None)
    if resource.kind == "Pod":
        document["spec"] = {key: value for key, value in before["spec"].items() if key != "nodeName"}
    if resource.kind == "PersistentVolume" and (held := document["spec"].get("claimRef")):
        document["spec"] = {**document["spec"], "claimRef": {k: v for k, v in held.items() if k != "uid"}}
    managers = tuple(metadata.get("managedFields") or ())
    applied = any(entry.get("operation") == "Apply" for entry in managers)
    return Inverse(Step(object=about, action="create"), document, managed_fields=managers if applied else ())


def _change(
    about: ObjectReference, before: Document, after: Document, now: Document | None, later: Sequence[PastWrite]
) -> Inverse:
    """The fields that the change wrote go back."""
    if now is None:
        return Inverse(Step(object=about, action="none", conflicts=("it has been deleted since",)))
    conflicts: list[str] = []
    requested = [_user_fields(one) for one in (before, after, now)]
    restored = _back("", requested[0], requested[1], requested[2], conflicts)
    fields = tuple(one.path for one in changes(requested[2], restored))
    if conflicts:
        reasons = tuple(f"{path}: {_who(path, later)}" for path in conflicts)
        return Inverse(Step(object=about, action="change", fields=fields, conflicts=reasons))
    if not fields:
        return Inverse(Step(object=about, action="none"))
    ours = restored.pop("metadata")
    if LAST_APPLIED in (ours.get("annotations") or {}):
        ours["annotations"][LAST_APPLIED] = str(ours["annotations"][LAST_APPLIED])
    metadata = {key: value for key, value in now["metadata"].items() if key not in USER_METADATA} | ours
    document = {**restored, "metadata": metadata, **({"status": now["status"]} if "status" in now else {})}
    return Inverse(Step(object=about, action="change", fields=fields), document)


def _user_fields(document: Document) -> Document:
    """What users specify in an object: without its status and what the system notes."""
    metadata = {key: value for key, value in document["metadata"].items() if key in USER_METADATA}
    if LAST_APPLIED in (metadata.get("annotations") or {}):  # a manifest in itself
        applied = metadata["annotations"][LAST_APPLIED]
        metadata["annotations"] = {**metadata["annotations"], LAST_APPLIED: _Applied(applied)}
    return {key: value for key, value in document.items() if key != "status"} | {"metadata": metadata}


class _Applied(str):
    """The manifest that `apply` noted: text that is compared field by field."""

    __slots__ = ()


def _back(path: str, before: Any, after: Any, now: Any, conflicts: list[str]) -> Any:
    """A field with the change from `before` to `after` taken back, whatever else was changed in it."""
    if before in (after, now):
        return now
    if now == after:
        return before
    if all(isinstance(one, _Applied) for one in (before, after, now)):
        was, became, is_now = (msgspec.json.decode(str(one)) for one in (before, after, now))
        return msgspec.json.encode(
            _back(path, was, became, is_now, [])
        ).decode()  # conflicts are reported for the fields themselves
    if all(isinstance(one, Mapping) for one in (before, after, now)):
        keys = dict.fromkeys((*now, *before, *after))
        merged = {
            key: _back(
                f"{path}.{key}" if path else key,
                before.get(key, ABSENT),
                after.get(key, ABSENT),
                now.get(key, ABSENT),
                conflicts,
            )
            for key in keys
        }
        return {key: value for key, value in merged.items() if value is not ABSENT}
    if all(isinstance(one, list) for one in (before, after, now)) and (name := _name(before, after, now)):
        was, became, present = ({str(item[name]): item for item in one} for one in (before, after, now))
        restored = [
            _back(f"{path}[{key}]", was.get(key, ABSENT), became.get(key, ABSENT), present.get(key, ABSENT), conflicts)
            for key in dict.fromkeys((*present, *was, *became))
        ]
        return [item for item in restored if item is not ABSENT]
    if not isinstance(now, _Applied):
        conflicts.append(path)
    return now


def _name(*lists: Iterable[Any]) -> str | None:
    """The field that names every item of some lists, each once."""
    for name in NAMES:
        if all(
            all(isinstance(item, Mapping) and isinstance(item.get(name), str | int) for item in one)
            and len({str(item[name]) for item in one}) == len(list(one))
            for one in lists
        ):
            return name
    return None


def _who(path: str, later: Sequence[PastWrite]) -> str:
    """Who wrote a field last; `later` are the writes since the change, newest first."""
    for number, write in enumerate(later[:-1]):
        if write.deleted or later[number + 1].deleted:
            continue
        found = changes(_document(later[number + 1]) or {}, _document(write) or {})
        if any(one.path.startswith(path) or path.startswith(one.path) for one in found):
            return f"{writer(write.cause.actor)} has changed it since (revision {write.kv.mod_revision})"
    if later:
        write = later[-1]
        return f"{writer(write.cause.actor)} has changed it since (revision {write.kv.mod_revision})"
    return "its current state differs from the result of the change"


def _document(write: PastWrite) -> Document | None:
    return msgspec.json.decode(write.kv.value) if write.kv.value and not write.deleted else None

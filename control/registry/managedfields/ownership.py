"""How a write changes who owns what: updates, which own what they changed, and server-side apply, which owns what it
specifies.

Update (every write but apply): fields that the write changed or added are its manager's and nobody else's; fields that it
removed are nobody's. Objects whose ownership is not tracked (they predate tracking, or it was reset) stay so until the
first apply; then `before-first-apply` owns all their fields.

Apply: the configuration is laid over the object; what the same manager applied before but now omits is removed, unless
somebody else owns it; where the result differs from the object in somebody else's fields, that is a conflict, unless
forced. Fields with equal values are shared.

Managers may have written at other versions of the kind; both documents are then converted, and their fields compared, in that
version (`Convert`). A version that is not served any more has no owners.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, reduce
from typing import Any, Final, NamedTuple

from control.registry.managedfields import entries as managers
from control.registry.managedfields import fieldset, walks
from control.registry.managedfields.entries import APPLY, BEFORE_FIRST_APPLY, UPDATE, Entry, FieldManager, identity
from control.registry.managedfields.fieldset import Fields
from control.registry.managedfields.schemas import KeyMissingError, Shape
from steersman.changes import LAST_APPLIED
from steersman.errors import ApiError, Cause

Document = dict[str, Any]
KUBECTL: Final = "kubectl"  # the manager whose client-side and server-side applies are one person's

_STATUS: Final = fieldset.only("f:status")


@cache
def _by_status(metadata: tuple[str, ...]) -> Fields:
    """What a status update can change."""
    return reduce(fieldset.union, (fieldset.only("f:metadata", f"f:{name}") for name in metadata), _STATUS)


class Version(NamedTuple):
    """A kind at one version: how its documents divide into fields, and one document's representation in it."""

    shape: Shape
    convert: Callable[[Document], Awaitable[Document]]  # from the version of the request


@dataclass(frozen=True)
class Kind:
    """The kind that is written, at the version of the request.

    Attributes:
        api_version, shape: the version's name and how its documents divide.
        others: the kind's other versions that are served and have owners.
        back: a document of another version in the request's.
        has_status: whether status has its own subresource: then status can only be owned through it.
        status_metadata: the parts of metadata that this subresource can change, too.
    """

    api_version: str
    shape: Shape
    has_status: bool = False
    status_metadata: tuple[str, ...] = ()
    others: Mapping[str, Version] | None = None
    back: Callable[[Document, str], Awaitable[Document]] | None = None

    def writable(self, fields: Fields, subresource: str) -> Fields:
        """Without what a write through this subresource cannot change."""
        if subresource == "status":
            return fieldset.within(fields, _by_status(self.status_metadata))
        return fieldset.without(fields, _STATUS) if self.has_status else fields


Difference = tuple[Fields, Fields]  # changed or added, removed


def created(kind: Kind, document: Document, who: FieldManager) -> list[Entry]:
    """The entries of an object that is created, without apply, as `document` (decoded, with defaults)."""
    fields = kind.writable(walks.added(kind.shape, document), "")
    return [managers.new_entry(who, fields)] if fields else []


def updated(
    kind: Kind,
    old: Document,
    document: Document,
    who: FieldManager,
    elsewhere: Mapping[str, Difference | None] | None = None,
) -> list[Entry]:
    """The entries after an update from `old` to `document`; each document brings those it came with.

    `elsewhere` has the difference in each other version that has owners (None: not served any more).
    """
    stored: list[Entry] = old["metadata"].get("managedFields", [])
    present = stored
    if not who.subresource:
        present = managers.initial_entries(stored, document["metadata"].get("managedFields"))
    if not present:
        return []
    changed, removed = walks.compared(kind.shape, old, document)
    changed, removed = kind.writable(changed, who.subresource), kind.writable(removed, who.subresource)
    if not changed and not removed and not elsewhere:
        return present
    return managers.ordered(managers.capped(_taken(kind, present, (changed, removed), who, elsewhere)))


def _taken(
    kind: Kind,
    present: Sequence[Entry],
    difference: Difference,
    who: FieldManager,
    elsewhere: Mapping[str, Difference | None] | None,
) -> list[Entry]:
    """The entries after an update has taken over the fields that it changed."""
    changed, removed = difference
    result: list[Entry] = []
    mine = who.identity
    found = False
    for entry in present:
        fields: Fields = entry["fieldsV1"]
        if identity(entry) == mine:
            found = True
            kept = fieldset.difference(fields, removed)
            if changed:
                kept = kept if fieldset.covers(kept, changed) else fieldset.union(kept, fieldset.ordered(changed))
                entry = {**entry, "time": who.time, "fieldsV1": kept}
            elif kept != fields:
                entry = {**entry, "fieldsV1": kept}
            if kept:
                result.append(entry)
            continue
        here = _difference_for(kind, entry, difference, elsewhere or {})
        if here is None:
            continue  # nobody can write at that version any more
        if fields.keys().isdisjoint(here[0]) and fields.keys().isdisjoint(here[1]):
            result.append(entry)  # the owners of a spec, when a status changes
            continue
        kept = fieldset.difference(fieldset.difference(fields, here[0]), here[1])
        if kept:
            result.append(entry if kept == fields else {**entry, "fieldsV1": kept})
    if changed and not found:
        result.append(managers.new_entry(who, changed))
    return result


def _difference_for(
    kind: Kind, entry: Entry, difference: Difference, elsewhere: Mapping[str, Difference | None]
) -> Difference | None:
    """The difference in the version that an entry's fields belong to."""
    version = entry["apiVersion"]
    return difference if version == kind.api_version else elsewhere.get(version)


async def differences(kind: Kind, old: Document, document: Document, subresource: str) -> dict[str, Difference | None]:
    """How two documents differ in the other versions that have owners. Empty for almost all objects."""
    found: dict[str, Difference | None] = {}
    for version in versions_of(old, document, kind.api_version):
        other = (kind.others or {}).get(version)
        if other is None:
            found[version] = None
            continue
        before, after = await other.convert(old), await other.convert(document)
        changed, removed = walks.compared(other.shape, before, after)
        found[version] = kind.writable(changed, subresource), kind.writable(removed, subresource)
    return found


def versions_of(old: Document, document: Document, own: str) -> set[str]:
    """The other versions at which somebody owns fields."""
    entries = (*old["metadata"].get("managedFields", ()), *document["metadata"].get("managedFields", ()))
    return {entry.get("apiVersion", "") for entry in entries if isinstance(entry, dict)} - {own, ""}


class Applied(NamedTuple):
    """What applying makes of an object: its document, before defaults and validation, and its entries."""

    document: Document
    entries: list[Entry]


class _Conflict(NamedTuple):
    entry: Entry
    path: str


async def applied(kind: Kind, live: Document, config: Document, who: FieldManager, *, force: bool) -> Applied:
    """Apply a configuration to an object.

    `live` is the object (of one that is to be made: its apiVersion, kind and empty metadata); `config` is checked
    (`check.errors`) and in canonical spelling, without defaults.

    Raises:
        ApiError: 409, fields are somebody else's and the configuration has other values for them; 400, a list's member
            has no key.
    """
    stored: list[Entry] = live["metadata"].get("managedFields", [])
    body = _without_entries(live)
    config = _without_entries(config)
    if not stored and body["metadata"].get("uid"):
        earlier = FieldManager(BEFORE_FIRST_APPLY, UPDATE, kind.api_version, "", who.time)
        stored = created(kind, body, earlier)
    try:
        outcome = await _apply(kind, body, config, stored, who)
    except KeyMissingError as error:
        raise ApiError("BadRequest", f"failed to apply: {error}") from None
    if outcome.conflicts and not force:
        left = _unexpected(kind, body, outcome.conflicts, who)
        if left:
            raise conflict(left)
    result = managers.ordered(outcome.entries)
    document = outcome.document
    if managers.same_but_time(result, stored) and document == body:
        result = stored
    if who.manager == KUBECTL:
        _update_last_applied(document, config)
    return Applied(document, result)


class _Outcome(NamedTuple):
    document: Document
    entries: list[Entry]
    conflicts: list[_Conflict]


async def _apply(kind: Kind, live: Document, config: Document, stored: list[Entry], who: FieldManager) -> _Outcome:
    applied = kind.writable(walks.owned(kind.shape, config), who.subresource)
    last = next((entry for entry in stored if identity(entry) == who.identity), None)
    others = [entry for entry in stored if entry is not last]
    merged = walks.merged(kind.shape, live, config)
    if last is not None:
        owners = [*others, managers.new_entry(who, applied)]
        merged = await _pruned(kind, merged, last, owners)
    difference = walks.compared(kind.shape, live, merged)
    difference = kind.writable(difference[0], who.subresource), kind.writable(difference[1], who.subresource)
    elsewhere = await differences(
        kind, {**live, "metadata": {**live["metadata"], "managedFields": others}}, merged, who.subresource
    )
    result: list[Entry] = []
    conflicts: list[_Conflict] = []
    for entry in others:
        here = _difference_for(kind, entry, difference, elsewhere)
        if here is None:
            continue
        fields: Fields = entry["fieldsV1"]
        contested = fieldset.intersection(fields, here[0])
        conflicts += [_Conflict(entry, path) for path in fieldset.paths(contested)]
        kept = fieldset.difference(fieldset.difference(fields, contested), here[1])
        if kept:
            result.append(entry if kept == fields else {**entry, "fieldsV1": kept})
    if applied:
        result.append(managers.new_entry(who, applied))
    return _Outcome(merged, result, conflicts)


async def _pruned(kind: Kind, merged: Document, last: Entry, owners: list[Entry]) -> Document:
    """The merged document without what its applier applied before and neither it nor anybody else owns now.

    Every owner's fields are looked up in the version that names them; the documents are kept in the request's.
    """
    version = last["apiVersion"]
    if version != kind.api_version and version not in (kind.others or {}):
        return merged  # it is no longer possible to know what was applied
    shape, present = await _at(kind, merged, version)
    before = walks.with_structs(shape, last["fieldsV1"])
    pruned = await _from(kind, walks.reduced(shape, present, before), version)
    owned_at: dict[str, Fields] = {}
    for entry in owners:
        owned_at[entry["apiVersion"]] = fieldset.union(owned_at.get(entry["apiVersion"], {}), entry["fieldsV1"])
    for at, fields in sorted(owned_at.items()):
        if at == kind.api_version or at in (kind.others or {}):
            shape, present = await _at(kind, merged, at)
            _, left = await _at(kind, pruned, at)
            kept = fieldset.union(walks.named(shape, left), walks.with_structs(shape, fields))
            unowned = fieldset.difference(walks.named(shape, present), kept)
            pruned = await _from(kind, walks.reduced(shape, present, unowned), at)
    shape, present = await _at(kind, merged, version)
    _, left = await _at(kind, pruned, version)
    gone = fieldset.difference(walks.named(shape, present), walks.named(shape, left))
    return await _from(kind, walks.reduced(shape, present, fieldset.intersection(gone, before)), version)


async def _at(kind: Kind, document: Document, version: str) -> tuple[Shape, Document]:
    """A document of the request's version in another one."""
    if version == kind.api_version:
        return kind.shape, document
    other = (kind.others or {})[version]
    return other.shape, await other.convert(document)


async def _from(kind: Kind, document: Document, version: str) -> Document:
    if version == kind.api_version or kind.back is None:
        return document
    return await kind.back(document, version)


def _without_entries(document: Document) -> Document:
    metadata = document.get("metadata") or {}
    if "managedFields" not in metadata:
        return {**document, "metadata": metadata}
    return {**document, "metadata": {key: value for key, value in metadata.items() if key != "managedFields"}}


def _unexpected(kind: Kind, live: Document, conflicts: list[_Conflict], who: FieldManager) -> list[_Conflict]:
    """The conflicts, except those between kubectl and the fields that its own client-side apply set."""
    if who.manager != KUBECTL:
        return conflicts
    try:
        last = json.loads(live["metadata"].get("annotations", {}).get(LAST_APPLIED, ""))
        if not isinstance(last, dict) or last.get("apiVersion") != kind.api_version:
            return conflicts
        mine = walks.owned(kind.shape, last)
        changed, removed = walks.compared(kind.shape, last, live)
    except (ValueError, AttributeError, RecursionError):
        return conflicts  # the annotation holds arbitrary text, not a manifest of this kind
    allowed = set(fieldset.paths(fieldset.difference(fieldset.difference(mine, changed), removed)))
    return [found for found in conflicts if found.path not in allowed]


def _update_last_applied(document: Document, config: Document) -> None:
    """Keep the annotation of client-side apply, if there is one, in step with what was applied."""
    annotations = document["metadata"].get("annotations") or {}
    if not annotations.get(LAST_APPLIED):
        return
    metadata = dict(config["metadata"])
    annotations = {key: value for key, value in (metadata.get("annotations") or {}).items() if key != LAST_APPLIED}
    metadata["annotations"] = annotations
    if not annotations:
        del metadata["annotations"]
    text = json.dumps({**config, "metadata": metadata}, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    document["metadata"] = {**document["metadata"], "annotations": {**annotations, LAST_APPLIED: text + "\n"}}


def conflict(conflicts: list[_Conflict]) -> ApiError:
    """The refusal, in Kubernetes' words."""
    causes = [Cause("FieldManagerConflict", f"conflict with {_shown(entry)}", path) for entry, path in conflicts]
    if len(conflicts) == 1:
        text = f"Apply failed with 1 conflict: {causes[0].message}: {conflicts[0].path}"
    else:
        by_manager: dict[str, list[str]] = {}
        for entry, path in conflicts:
            by_manager.setdefault(_shown(entry), []).append(path)
        lines = []
        for shown in sorted(by_manager):
            lines += [f"conflicts with {shown}:", *(f"- {path}" for path in by_manager[shown])]
        text = f"Apply failed with {len(conflicts)} conflicts: " + "\n".join(lines)
    return ApiError("Conflict", text, causes=causes)


def _shown(entry: Entry) -> str:
    text = json.dumps(entry.get("manager", ""), ensure_ascii=False)
    if entry.get("subresource"):
        text += f' with subresource "{entry["subresource"]}"'
    return text if entry["operation"] == APPLY else f"{text} using {entry['apiVersion']}"

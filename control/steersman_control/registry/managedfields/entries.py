"""Creates, validates, sorts and limits the entries of metadata.managedFields.

An entry is plain decoded JSON: manager, operation (Apply or Update), apiVersion, time, fieldsType, fieldsV1 and
subresource. Two writes share an entry if they have the same manager, operation and subresource. Updates must also have
the same apiVersion.

Valid entries that a client sends replace the stored entries. kubectl relies on this to migrate an object from
client-side to server-side apply. `[]` and `[{}]` clear the entries. If any sent entry is invalid, all are ignored.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final, NamedTuple

from steersman.document import Document
from steersman_control.registry.managedfields import fieldset
from steersman_control.registry.managedfields.fieldset import Fields

Entry = dict[str, Any]

APPLY, UPDATE = "Apply", "Update"
BEFORE_FIRST_APPLY: Final = "before-first-apply"  # owns the fields that an object had before ownership was tracked
ANCIENT_CHANGES: Final = "ancient-changes"
UPDATERS_MAX: Final = 10  # Update entries per object, as in Kubernetes; beyond this, the oldest are merged
MANAGER_MAX: Final = 128  # bytes of a manager's name


class FieldManager(NamedTuple):
    """The manager of a write, and the other details that its managedFields entry records."""

    manager: str
    operation: str
    api_version: str
    subresource: str
    time: str  # metav1.Time

    @property
    def identity(self) -> tuple[str, str, str, str]:
        version = "" if self.operation == APPLY else self.api_version
        return self.manager, self.operation, version, self.subresource


def identity(entry: Entry) -> tuple[str, str, str, str]:
    """Return the key that identifies an entry."""
    operation = entry.get("operation", "")
    version = "" if operation == APPLY else entry.get("apiVersion", "")
    return entry.get("manager", ""), operation, version, entry.get("subresource", "")


def new_entry(writer: FieldManager, fields: Fields, *, is_ordered: bool = False) -> Entry:
    """Return a manager's entry. `is_ordered` says that the fields need no sorting."""
    entry: Entry = {
        "manager": writer.manager,
        "operation": writer.operation,
        "apiVersion": writer.api_version,
        "time": writer.time,
        "fieldsType": "FieldsV1",
        "fieldsV1": fields if is_ordered else fieldset.ordered(fields),
    }
    if writer.subresource:
        entry["subresource"] = writer.subresource
    return entry


def with_fields(entry: Entry, fields: Fields) -> Entry:
    """Return an entry with other fields."""
    return entry if fields is entry["fieldsV1"] else {**entry, "fieldsV1": fields}


def without_entries(document: Document) -> Document:
    """Return a shallow copy of an object without its managedFields."""
    metadata = dict(document["metadata"])
    metadata.pop("managedFields", None)
    return {**document, "metadata": metadata}


def initial_entries(stored: list[Entry], sent: Any) -> list[Entry]:
    """Return the entries that a write starts from: those that the client sent if they are valid, else the stored ones."""
    if sent is None or sent == stored:
        return stored
    if sent in ([], [{}]):
        return []
    if any(problem_of(entry) is not None for entry in sent):
        return stored
    return [{**entry, "fieldsV1": fieldset.without_unknown_elements(entry.get("fieldsV1") or {})} for entry in sent]


def problem_of(entry: Any) -> str | None:
    """Return why an entry is invalid, or None."""
    if not isinstance(entry, dict):
        return "an entry must be an object"
    if entry.get("operation") not in (APPLY, UPDATE):
        return "operation must be Apply or Update"
    if not entry.get("apiVersion"):
        return "apiVersion must not be empty"
    if entry.get("fieldsType") != "FieldsV1":
        return "fieldsType must be FieldsV1"
    return fieldset.problem_of(entry.get("fieldsV1") or {})


def ordered(entries: list[Entry]) -> list[Entry]:
    """Sort entries as Kubernetes does: Apply before Update, then by time and manager."""
    return sorted(
        entries,
        key=lambda entry: (
            entry["operation"],
            entry.get("time", ""),
            entry.get("manager", ""),
            entry.get("apiVersion", ""),
            entry.get("subresource", ""),
        ),
    )


def capped(entries: list[Entry]) -> list[Entry]:
    """Merge each version's oldest Update entries into "ancient-changes", to bring their number down to UPDATERS_MAX."""
    updaters = [entry for entry in entries if entry["operation"] == UPDATE]
    excess = len(updaters) - UPDATERS_MAX
    if excess <= 0:
        return entries
    updaters.sort(key=lambda entry: (entry.get("time", ""), identity(entry)))
    oldest: dict[str, Entry] = {}
    buckets: dict[str, Entry] = {}
    merged_entries: list[Entry] = []
    for entry in updaters:
        if excess <= 0:
            break
        version = entry["apiVersion"]
        if version not in oldest:
            oldest[version] = entry
            continue
        bucket = buckets.get(version)
        if bucket is None:
            merged_entries.append(oldest[version])
            bucket = {**oldest[version], "manager": ANCIENT_CHANGES}
            bucket.pop("subresource", None)
        fields = fieldset.union(bucket["fieldsV1"], entry["fieldsV1"])
        buckets[version] = {**bucket, "fieldsV1": fields, "time": entry.get("time", "")}
        merged_entries.append(entry)
        excess -= 1
    remaining = [entry for entry in entries if all(entry is not merged for merged in merged_entries)]
    return [*remaining, *buckets.values()]


def same_but_time(left: list[Entry], right: list[Entry]) -> bool:
    """Whether two lists of entries differ at most in their times. Such a write is a no-op."""
    if len(left) != len(right):
        return False
    by_identity = {identity(entry): entry for entry in right}
    for entry in left:
        other = by_identity.get(identity(entry))
        if other is None or {**entry, "time": ""} != {**other, "time": ""}:
            return False
    return True


def manager_problem(name: str) -> str | None:
    """Return why a manager's name is invalid, or None."""
    if len(name.encode()) > MANAGER_MAX:
        return f"may not be more than {MANAGER_MAX} bytes"
    if not name.isprintable():
        return "should only contain printable characters"
    return None


@lru_cache(1024)  # a client names itself the same way each time
def manager_of(client: str, default: str) -> str:
    """Return the default field manager for a request: the client's user agent up to the first slash."""
    shortened = client.partition("/")[0]
    name = "".join(character for character in shortened if character.isprintable()) or default
    return name.encode()[:MANAGER_MAX].decode(errors="ignore")

"""metadata.managedFields: who last set which fields, as clients read and sometimes write it.

An entry is kept as the decoded JSON it is: manager, operation (Apply, Update), apiVersion, time, fieldsType,
fieldsV1, subresource. Two writes of one manager share an entry when operation and subresource are the same and, of
updates, the version.

Entries that a client sends replace the stored ones if they can be read (kubectl rewrites them when an object moves from
client-side to server-side apply); `[]` and `[{}]` mean "forget all". Entries that cannot be read are treated as if none
had been sent.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final, NamedTuple

from control.registry.managedfields import fieldset
from control.registry.managedfields.fieldset import Fields

Entry = dict[str, Any]

APPLY, UPDATE = "Apply", "Update"
BEFORE_FIRST_APPLY: Final = "before-first-apply"  # owns the fields that an object had before ownership was tracked
ANCIENT_CHANGES: Final = "ancient-changes"
UPDATERS_MAX: Final = 10  # entries of updates that an object keeps: Kubernetes' number; the oldest are merged
MANAGER_MAX: Final = 128  # bytes of a manager's name


class FieldManager(NamedTuple):
    """A write, as far as ownership is concerned."""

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
    """What makes two entries the same one."""
    operation = entry.get("operation", "")
    version = "" if operation == APPLY else entry.get("apiVersion", "")
    return entry.get("manager", ""), operation, version, entry.get("subresource", "")


def new_entry(who: FieldManager, fields: Fields) -> Entry:
    """A new entry."""
    entry: Entry = {
        "manager": who.manager,
        "operation": who.operation,
        "apiVersion": who.api_version,
        "time": who.time,
        "fieldsType": "FieldsV1",
        "fieldsV1": fieldset.ordered(fields),
    }
    if who.subresource:
        entry["subresource"] = who.subresource
    return entry


def initial_entries(present: list[Entry], given: Any) -> list[Entry]:
    """The entries that a write starts from: those of its document if it has any, else the stored ones."""
    if given is None or given == present:
        return present
    if given in ([], [{}]):
        return []
    if any(problem_of(entry) is not None for entry in given):
        return present
    return [{**entry, "fieldsV1": fieldset.without_unknown_elements(entry.get("fieldsV1") or {})} for entry in given]


def problem_of(entry: Any) -> str | None:
    """What makes an entry unreadable."""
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
    """As Kubernetes shows them: appliers first, then by time and name."""
    return sorted(
        entries,
        key=lambda e: (
            e["operation"],
            e.get("time", ""),
            e.get("manager", ""),
            e.get("apiVersion", ""),
            e.get("subresource", ""),
        ),
    )


def capped(entries: list[Entry]) -> list[Entry]:
    """The entries with the oldest updaters of a version merged until there are few enough."""
    updaters = [entry for entry in entries if entry["operation"] == UPDATE]
    excess = len(updaters) - UPDATERS_MAX
    if excess <= 0:
        return entries
    updaters.sort(key=lambda e: (e.get("time", ""), identity(e)))
    first: dict[str, Entry] = {}
    buckets: dict[str, Entry] = {}
    gone: list[Entry] = []
    for entry in updaters:
        if excess <= 0:
            break
        version = entry["apiVersion"]
        if version not in first:
            first[version] = entry
            continue
        bucket = buckets.get(version)
        if bucket is None:
            gone.append(first[version])
            bucket = {**first[version], "manager": ANCIENT_CHANGES}
            bucket.pop("subresource", None)
        fields = fieldset.union(bucket["fieldsV1"], entry["fieldsV1"])
        buckets[version] = {**bucket, "fieldsV1": fields, "time": entry.get("time", "")}
        gone.append(entry)
        excess -= 1
    kept = [entry for entry in entries if all(entry is not lost for lost in gone)]
    return [*kept, *buckets.values()]


def same_but_time(left: list[Entry], right: list[Entry]) -> bool:
    """Whether only times differ; such a write is a no-op."""
    if len(left) != len(right):
        return False
    found = {identity(entry): entry for entry in right}
    for entry in left:
        other = found.get(identity(entry))
        if other is None or {**entry, "time": ""} != {**other, "time": ""}:
            return False
    return True


def manager_problem(name: str) -> str | None:
    """What is wrong with a manager's name."""
    if len(name.encode()) > MANAGER_MAX:
        return f"may not be more than {MANAGER_MAX} bytes"
    if not name.isprintable():
        return "should only contain printable characters"
    return None


@lru_cache(1024)  # a client names itself the same way each time
def manager_of(client: str, otherwise: str) -> str:
    """The manager of a request that names none: what its client's name begins with, up to the slash."""
    shortened = client.partition("/")[0]
    name = "".join(character for character in shortened if character.isprintable()) or otherwise
    return name.encode()[:MANAGER_MAX].decode(errors="ignore")

"""The stored record of a problem, under `/problems/NAMESPACE/ID`.

A record is not an object, so no client can write it. It holds names, times and reasons, and never a message, a log line
or the value of a field. Every part has a bounded size. Add fields only with a default: older members ignore them.

A record has its namespace's UID, and readers ignore those with another.
"""

from __future__ import annotations

import datetime as dt
import hashlib
import logging
from collections.abc import Iterable
from typing import Final

import msgspec

from steersman_control.registry import Resource
from steersman_control.store.interface import KeyValue

log = logging.getLogger(__name__)

PREFIX: Final = "/problems/"  # no API group has this name
CLUSTER: Final = "-"  # stands for the namespace of cluster-scoped objects
KEEP_MS: Final = 30 * 86_400_000  # after a problem's last end


class Subject(msgspec.Struct, frozen=True, array_like=True, order=True):
    """An object in a record's namespace, or a node. Its permissions can be checked even if its kind is gone."""

    api_version: str
    kind: str
    plural: str
    name: str

    @classmethod
    def of(cls, resource: Resource, name: str) -> Subject:
        return cls(resource.api_version, resource.kind, resource.plural, name)

    @property
    def group(self) -> str:
        return self.api_version.rpartition("/")[0]

    @property
    def is_node(self) -> bool:
        return (self.api_version, self.kind) == ("v1", "Node")


class Change(msgspec.Struct, frozen=True, array_like=True):
    """A client's write. `verb` is "created", "changed" or "deleted"."""

    author: str
    verb: str
    subject: Subject
    time: int


class Container(msgspec.Struct, frozen=True, array_like=True):
    """A container that has failed, and whose log may say why."""

    pod: str
    pod_uid: str
    name: str


class Record(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, rename="camel"):
    """A problem and its repetitions. Times are in milliseconds since the epoch.

    Attributes:
        subject: the object in which the problem starts. A node in a namespace stands for its effects there.
        namespace_uid: tells the namespace from an earlier one of the same name.
        first_start: the start of the first occurrence.
        start, end: of the latest occurrence. `end` is 0 while it lasts.
        reasons, warnings: the reasons of health and of Warning events, in the order of their appearance.
        change: the latest change that came before an occurrence.
        affected: for a node in a namespace, some workloads that had pods there, such as "deployment/web".
        failed_run: when the last Job of the latest occurrence failed.
    """

    subject: Subject
    namespace_uid: str = ""
    first_start: int
    start: int
    end: int = 0
    count: int = 1
    reasons: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    change: Change | None = None
    container: Container | None = None
    affected: tuple[str, ...] = ()
    failed_run: int = 0

    def is_expired(self, now: int) -> bool:
        return 0 < self.end < now - KEEP_MS


_decoder = msgspec.json.Decoder(Record)


def milliseconds(time: dt.datetime) -> int:
    return round(time.timestamp() * 1000)


def prefix_of(namespace: str) -> str:
    return f"{PREFIX}{namespace or CLUSTER}/"


def namespace_of(key: str) -> str:
    namespace = key.split("/")[2]
    return "" if namespace == CLUSTER else namespace


def key_of(namespace: str, record: Record) -> str:
    """Return a record's key, which its repetitions do not change."""
    identity = msgspec.json.encode((record.subject, record.first_start))
    return prefix_of(namespace) + hashlib.sha256(identity).hexdigest()[:16]


def decoded(stored: Iterable[KeyValue]) -> dict[str, Record]:
    """Return records by their keys. One that cannot be read must not hide the others."""
    records = {}
    for kv in stored:
        try:
            records[kv.key] = _decoder.decode(kv.value)
        except msgspec.DecodeError as error:
            log.warning("ignoring the problem record %s: %s", kv.key, error)
    return records

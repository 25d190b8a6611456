"""Bounds the records of each namespace, and of the whole cluster. Pure.

A namespace that is at its limit loses one of its own records. When the cluster is at its limit, the namespace with the
most records loses one, so nobody can push out the records of a namespace that has fewer.

A record has at most 8 reasons of health and 8 of warnings. `steer why --since` warns if a namespace is at its limit.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

import msgspec

from steersman_control.insight.problems.record import Record, decoded, namespace_of
from steersman_control.store.interface import Delete, KeyValue, Put
from steersman_control.store.mvcc import VERSION_BYTES

MAX_IN_NAMESPACE: Final = 200
MAX_BYTES: Final = 2 << 20  # about 2,500 typical records. The log and the history hold further copies for a while.
MAX_RECORD_BYTES: Final = 8 << 10  # no record is larger


def size_of(kvs: Iterable[KeyValue]) -> int:
    """Return the memory that records take in the store."""
    return sum(len(kv.key) + len(kv.value) + VERSION_BYTES for kv in kvs)


def full_namespaces(stored: Sequence[KeyValue]) -> set[str]:
    """Return the namespaces that may have lost records."""
    counts = Counter(namespace_of(kv.key) for kv in stored)
    is_cluster_full = size_of(stored) > MAX_BYTES - MAX_RECORD_BYTES
    limit = max(counts.values()) - 1 if is_cluster_full else MAX_IN_NAMESPACE
    return {namespace for namespace, count in counts.items() if count >= limit}


def writes(stored: Iterable[KeyValue], changed: Mapping[str, Record]) -> list[Put | Delete]:
    """Return the writes that save records within the bounds. A record that would be the first to go is left out."""
    before = {kv.key: kv for kv in stored}
    newest = max((kv.mod_revision for kv in before.values()), default=0) + 1
    after = before | {key: KeyValue(key, msgspec.json.encode(record), 0, newest) for key, record in changed.items()}
    for key in _excess(after.values()):
        del after[key]
    deletions = [Delete(key) for key in before if key not in after]
    return [*deletions, *(Put(key, after[key].value) for key in changed if key in after)]


def _excess(stored: Iterable[KeyValue]) -> list[str]:
    by_namespace: dict[str, list[KeyValue]] = defaultdict(list)
    for kv in stored:
        by_namespace[namespace_of(kv.key)].append(kv)
    size = sum(map(size_of, by_namespace.values()))
    keys = []
    while by_namespace:
        most = max(map(len, by_namespace.values()))
        if most <= MAX_IN_NAMESPACE and size <= MAX_BYTES:
            break
        largest = (group for group in by_namespace.values() if len(group) == most)
        group = min(largest, key=lambda group: min(kv.mod_revision for kv in group))
        victim = _least_needed(group)
        group.remove(victim)
        size -= size_of([victim])
        keys.append(victim.key)
    return keys


def _least_needed(group: list[KeyValue]) -> KeyValue:
    """Choose the problem that ended first. If all still last, choose the newest, which `steer why` can explain best."""
    records = decoded(group)

    def need(kv: KeyValue) -> tuple[bool, int]:
        record = records.get(kv.key)
        if record is None:
            return False, 0
        return not record.end, record.end or -record.start

    return min(group, key=need)

"""Saves the contents of a store, and returns to them.

A store never goes back in time here. The difference is written as new revisions, one for each key. So every watch,
cache and resourceVersion stays valid: watchers see deletions, additions and modifications, as if a client had made
them. Admission, finalizers and grace periods do not apply.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from steersman.errors import ApiError
from steersman_control.api.messages import uid_of, unstamped
from steersman_control.api.rest.aggregation import MANAGED
from steersman_control.registry import codec
from steersman_control.registry.custom.definitions import DEFINITIONS
from steersman_control.registry.kinds.apiregistration import API_SERVICES
from steersman_control.registry.kinds.core import NAMESPACES
from steersman_control.store.interface import Cause, Check, Delete, KeyValue, Put, Store, Txn

State = Mapping[str, KeyValue]

CAUSE: Final = Cause(0, "test-cluster-reset")
FLUSH: Final = Txn((Check("/", 0),))  # changes nothing, but is applied after the writes that are under way
MAX_ROUNDS: Final = 100  # a round is repeated if something was written meanwhile


def take(store: Store) -> State:
    return {kv.key: kv for kv in store.present("").kvs if not _is_derived(kv)}


def _is_derived(kv: KeyValue) -> bool:
    """Whether this is an APIService that the leader keeps for a served API. It writes them one by one, at any time."""
    if not kv.key.startswith(API_SERVICES.prefix):
        return False
    document = codec.decode_stored(kv.value)
    return MANAGED in (document["metadata"].get("labels") or {}) and not document["spec"].get("service")


async def restore(store: Store, saved: State, after_writing: Callable[[], None]) -> None:
    """Make the store's contents equal to `saved`, apart from resource versions.

    `after_writing` resets the writers that are still running. Raises ApiError if clients keep changing objects.
    """
    changes = difference(take(store), saved)
    for _ in range(MAX_ROUNDS):
        await store.commit([*(Txn((change,), CAUSE) for change in changes), FLUSH])
        after_writing()
        changes = difference(take(store), saved)
        if not changes:
            return
    raise ApiError("Conflict", f"cannot reset the cluster: a client keeps changing {changes[0].key}. Stop it first")


def difference(current: State, saved: State) -> list[Put | Delete]:
    """Return the writes that turn `current` into `saved`.

    An object that was replaced by another of the same name is deleted first, because a UID never changes.
    """
    deletions = [Delete(key) for key in current.keys() - saved.keys()]
    puts = []
    for key, wanted in saved.items():
        existing = current.get(key)
        if existing is not None and existing.mod_revision == wanted.mod_revision:
            continue
        put = _as_put(wanted)
        if existing is not None and _as_put(existing) == put:
            continue
        if existing is not None and put.splice >= 0 and uid_of(existing.value) != uid_of(wanted.value):
            deletions.append(Delete(key))
        puts.append(put)
    deletions.sort(key=lambda deletion: (_has_contents(deletion.key), deletion.key))
    puts.sort(key=lambda put: (not _has_contents(put.key), put.key))
    return [*deletions, *puts]


def _has_contents(key: str) -> bool:
    """Whether other objects can exist only while this one does."""
    return key.startswith((NAMESPACES.prefix, DEFINITIONS.prefix))


def _as_put(kv: KeyValue) -> Put:
    """Return the write that stores a value again. An object gets the resourceVersion of that write."""
    if (value := unstamped(kv.value)) is not None:
        return Put(kv.key, value, codec.SPLICE)
    return Put(kv.key, kv.value)

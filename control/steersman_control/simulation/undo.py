"""Tries the plan of an undo in a simulated cluster, to find the writes that fail and the objects that get deleted."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

import msgspec

from steersman_control import registry
from steersman_control.api.simulations import UndoForecast
from steersman_control.api.writes.undo_writer import UndoWriter
from steersman_control.ca.identity import Caller
from steersman_control.insight.undo.entry import Inverse
from steersman_control.insight.undo.timeline import is_terminating, owners_of
from steersman_control.registry.custom.definitions import DEFINITIONS
from steersman_control.simulation.cluster import SimulatedCluster
from steersman_control.simulation.forecast import NAMESPACES, State
from steersman_control.store.interface import Delete, KeyValue, Txn

QUIET_S: Final = 20.0  # the cleanup controllers react at once, and poll every few seconds
MAX_DEPTH: Final = 16  # the longest ownership chain of objects with finalizers
# Key prefixes of the dependents that an owner's controller creates again.
RECREATED_BY_OWNER: Final = ("/core/pods/", "/apps/replicasets/", "/apps/controllerrevisions/", "/discovery.k8s.io/")


async def forecast_undo(cluster: SimulatedCluster, caller: Caller, plan: Sequence[Inverse]) -> UndoForecast:
    """Start a cluster that holds a copy of the state, and carry out the plan in it."""
    revision = cluster.store.revision
    real_state = cluster.state()
    await cluster.start()
    await cluster.settle(QUIET_S)
    before_undo = cluster.state()  # the controllers have finished the work that was pending in the real cluster
    errors = _still_cascading(plan, real_state, before_undo)

    async def replan() -> list[Inverse]:
        return [_at_current_version(entry, cluster.store.peek(entry.key)) for entry in plan]

    writer = UndoWriter(revision, await replan(), partial(cluster.handlers.batch, caller=caller), replan)
    await writer.run(keep_going=True)
    await cluster.settle(QUIET_S)
    terminating = _newly_terminating(before_undo, cluster.state())
    await _finish_deletions(cluster, before_undo)
    removed = _removed(before_undo, cluster.state())
    return UndoForecast(revision, errors | writer.errors, removed, terminating)


async def _finish_deletions(cluster: SimulatedCluster, before_undo: State) -> None:
    """Remove the objects that wait for a finalizer, so that the deletion spreads to their dependents.

    Operators and unreachable nodes are not simulated. This assumes that they finish their work.
    """
    for _ in range(MAX_DEPTH):
        terminating = _newly_terminating(before_undo, cluster.state())
        if not terminating:
            return
        # Namespaces and CustomResourceDefinitions go last, because their controllers first delete their contents.
        contents = [key for key in terminating if not key.startswith((NAMESPACES, DEFINITIONS.prefix))]
        await cluster.store.commit([Txn((Delete(key),)) for key in contents or terminating])
        await cluster.settle(QUIET_S)


def _at_current_version(entry: Inverse, current: KeyValue | None) -> Inverse:
    """Give an update the current resourceVersion, so that it does not conflict with simulated status writes."""
    if entry.document is None or entry.step.action != "change" or current is None:
        return entry
    metadata = entry.document["metadata"] | {"resourceVersion": str(current.mod_revision)}
    return msgspec.structs.replace(entry, document=entry.document | {"metadata": metadata})


def _is_terminating(kv: KeyValue) -> bool:
    return b'"deletionTimestamp"' in kv.value and is_terminating(registry.decode_stored(kv.value))


def _removed(before: State, after: State) -> list[str]:
    """Return the objects that are gone or were replaced, except those that were already terminating."""
    removed = []
    for key, kv in before.items():
        still_exists = key in after and after[key].create_revision == kv.create_revision
        if not still_exists and not _is_terminating(kv):
            removed.append(key)
    return removed


def _newly_terminating(before: State, after: State) -> list[str]:
    """Return the newly terminating objects, and all terminating objects in newly terminating namespaces."""
    terminating = [key for key, kv in after.items() if _is_terminating(kv)]
    new = {key for key in terminating if key not in before or not _is_terminating(before[key])}
    return [key for key in terminating if key in new or _namespace_key(after[key]) in new]


def _namespace_key(kv: KeyValue) -> str | None:
    """Return the store key of an object's Namespace, or None for a cluster-scoped object."""
    namespace = registry.decode_stored(kv.value)["metadata"].get("namespace")
    return NAMESPACES + namespace if namespace else None


def _still_cascading(plan: Sequence[Inverse], real_state: State, settled: State) -> dict[str, str]:
    """Return errors for the deleted owners whose dependents the garbage collector has yet to delete."""
    keys_to_recreate = {entry.uid: entry.key for entry in plan if entry.step.action == "create"}
    errors = {}
    for key in _removed(real_state, settled):
        if key.startswith(RECREATED_BY_OWNER):
            continue
        dependent = registry.decode_stored(real_state[key].value)
        for owner in owners_of(dependent):
            if owner_key := keys_to_recreate.get(owner["uid"]):
                errors[owner_key] = "its dependents are still being deleted: try again when they are gone"
    return errors

"""Tries the plan of an undo in a simulated cluster, to find the writes that fail and the objects that get deleted."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

import msgspec

from control import registry
from control.api.simulations import UndoForecast
from control.api.writes.undo_writer import UndoWriter
from control.ca.identity import Caller
from control.insight.undo.entry import Inverse
from control.insight.undo.timeline import is_terminating, owners_of
from control.registry.custom.definitions import DEFINITIONS
from control.simulation.cluster import SimulatedCluster
from control.simulation.forecast import NAMESPACES, State
from control.store.interface import Delete, KeyValue, Txn

QUIET_S: Final = 20.0  # the cleanup controllers react at once, and poll every few seconds
MAX_DEPTH: Final = 16  # the longest ownership chain of objects with finalizers


async def forecast_undo(cluster: SimulatedCluster, caller: Caller, plan: Sequence[Inverse]) -> UndoForecast:
    """Start a cluster that holds a copy of the state, and carry out the plan in it."""
    revision, copied = cluster.store.revision, cluster.state()
    await cluster.start()
    await cluster.settle(QUIET_S)
    before = cluster.state()

    async def replan() -> list[Inverse]:
        return [_at_current_version(entry, cluster.store.peek(entry.key)) for entry in plan]

    writer = UndoWriter(revision, await replan(), partial(cluster.handlers.batch, caller=caller), replan)
    await writer.run(keep_going=True)
    await cluster.settle(QUIET_S)
    terminating = _stuck(before, cluster.state())
    for _ in range(MAX_DEPTH):
        # Operators and unreachable nodes are not simulated. Assume that they finish, which lets the deletion spread.
        stuck = _stuck(before, cluster.state())
        if not stuck:
            break
        contents = [key for key in stuck if not key.startswith((NAMESPACES, DEFINITIONS.prefix))]
        await cluster.store.commit([Txn((Delete(key),)) for key in contents or stuck])
        await cluster.settle(QUIET_S)
    errors = _still_cascading(plan, copied, before) | writer.errors
    return UndoForecast(revision, errors, _removed(before, cluster.state()), terminating)


def _at_current_version(entry: Inverse, current: KeyValue | None) -> Inverse:
    """Give an update the current resourceVersion, so that it does not conflict with simulated status writes."""
    if entry.document is None or entry.step.action != "change" or current is None:
        return entry
    metadata = entry.document["metadata"] | {"resourceVersion": str(current.mod_revision)}
    return msgspec.structs.replace(entry, document=entry.document | {"metadata": metadata})


def _is_terminating(kv: KeyValue) -> bool:
    return b'"deletionTimestamp"' in kv.value and is_terminating(registry.decode_stored(kv.value))


def _removed(before: State, after: State) -> list[str]:
    gone = (kv for key, kv in before.items() if key not in after or after[key].create_revision != kv.create_revision)
    return [kv.key for kv in gone if not _is_terminating(kv)]


def _stuck(before: State, after: State) -> list[str]:
    """Return the newly terminating objects, and all terminating objects in newly terminating namespaces."""
    terminating = [key for key, kv in after.items() if _is_terminating(kv)]
    new = {key for key in terminating if key not in before or not _is_terminating(before[key])}
    return [key for key in terminating if key in new or NAMESPACES + key.split("/")[-2] in new]


def _still_cascading(plan: Sequence[Inverse], copied: State, settled: State) -> dict[str, str]:
    """Errors for the deleted owners whose dependents the garbage collector has yet to delete."""
    recreated: Mapping[str, str] = {entry.uid: entry.key for entry in plan if entry.step.action == "create"}
    return {
        recreated[owner["uid"]]: "its dependents are still being deleted: try again when they are gone"
        for key in _removed(copied, settled)
        if not key.startswith(("/core/pods/", "/apps/replicasets/", "/apps/controllerrevisions/", "/discovery.k8s.io/"))
        for owner in owners_of(registry.decode_stored(copied[key].value))
        if owner["uid"] in recreated
    }

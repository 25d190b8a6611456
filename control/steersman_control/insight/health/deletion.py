"""Judges an object that is terminating. It is waiting, unless something keeps it that will not go by itself."""

from __future__ import annotations

import datetime as dt
import re
from typing import Final

from steersman.clock import rfc3339
from steersman.types import Namespace
from steersman.types.meta import ObjectMeta
from steersman_control.insight.health.cluster import Cluster, time_of
from steersman_control.insight.health.result import HEALTHY, Health, Reason, State, waiting, wrong

COLLECTOR_FINALIZERS: Final = ("foregroundDeletion", "orphan")
FINALIZER_S: Final = 60  # most controllers clean up within seconds. A longer wait delays the report of a missing one.
_FINALIZER: Final = re.compile(r" (\S{1,320}) in \d+ resource instances")  # the namespace controller's wording


def with_deletion(metadata: ObjectMeta, health: Health, cluster: Cluster) -> Health:
    """Let an object's deletion replace its `health`, unless that already says what keeps the object."""
    is_explained = health.reason in (Reason.NODE_NOT_READY, Reason.TERMINATING)
    if metadata.deletion_timestamp is None or (is_explained and health.state is State.WRONG):
        return health
    for name in metadata.finalizers:
        if not _is_built_in(name) and is_overdue(metadata, cluster):
            return wrong(Reason.TERMINATING, f"its finalizer {name} has not been removed")
    return health if health.reason is Reason.NODE_NOT_READY else waiting(Reason.TERMINATING, "it is terminating")


def of_namespace(namespace: Namespace, cluster: Cluster) -> Health:
    """Judge a namespace by what its controller reports about the deletion of its objects."""
    for condition in namespace.status.conditions:
        if condition.status != "True":
            continue
        is_kept = condition.type == "NamespaceFinalizersRemaining" and not all(
            map(_is_built_in, _FINALIZER.findall(condition.message))
        )
        if condition.type.endswith("Failure") or (is_kept and is_overdue(namespace.metadata, cluster)):
            return wrong(Reason.TERMINATING, condition.message)
    return HEALTHY


def _is_built_in(finalizer: str) -> bool:
    return finalizer in COLLECTOR_FINALIZERS or finalizer.startswith(("kubernetes.io/", "batch.kubernetes.io/"))


def is_overdue(metadata: ObjectMeta, cluster: Cluster) -> bool:
    """Whether the controllers of a terminating object have had enough time to remove their finalizers."""
    deadline = time_of(metadata.deletion_timestamp)  # the end of the grace period, which may be in the future
    grace_s = metadata.deletion_grace_period_seconds or 0
    requested = rfc3339(deadline - dt.timedelta(seconds=grace_s)) if deadline else None
    return cluster.has_passed(grace_s + FINALIZER_S, requested)

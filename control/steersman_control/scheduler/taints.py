"""Matches tolerations against taints, and computes eviction times, by Kubernetes' rules."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable

from steersman.clock import parse_time
from steersman.types.core import Taint, Toleration

NO_SCHEDULE, NO_EXECUTE, PREFER_NO_SCHEDULE = "NoSchedule", "NoExecute", "PreferNoSchedule"


def tolerates(toleration: Toleration, taint: Taint) -> bool:
    """Whether one toleration covers one taint."""
    if toleration.effect and toleration.effect != taint.effect:
        return False
    if toleration.key and toleration.key != taint.key:
        return False
    if toleration.operator == "Exists":
        return True
    return bool(toleration.key) and toleration.value == taint.value


def eviction_time(tolerations: Iterable[Toleration], taints: Iterable[Taint], now: dt.datetime) -> dt.datetime | None:
    """Return when NoExecute taints evict a pod, or None if they never do.

    An untolerated taint evicts it now. A tolerated taint evicts it at timeAdded plus the shortest tolerationSeconds of
    the matching tolerations, or never if none has a limit.
    """
    tolerations = tuple(tolerations)
    earliest: dt.datetime | None = None
    for taint in taints:
        if taint.effect != NO_EXECUTE:
            continue
        matching = [toleration for toleration in tolerations if tolerates(toleration, taint)]
        if not matching:
            return now
        seconds = [
            toleration.toleration_seconds for toleration in matching if toleration.toleration_seconds is not None
        ]
        if seconds:
            since = parse_time(taint.time_added) if taint.time_added else now
            deadline = since + dt.timedelta(seconds=max(min(seconds), 0))
            earliest = deadline if earliest is None else min(earliest, deadline)
    return earliest

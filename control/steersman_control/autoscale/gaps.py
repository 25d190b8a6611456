"""Decides what it means for an autoscaler that a source of its metric does not report. No I/O.

A source is a pod or a node's proxy. One that reports and has counted nothing is 0. One that does not report is unknown,
and leaves a gap in the metric. The other sources' value may still scale a workload up, but never down.

A silent node may be dead, or only cut off from the control plane while its proxy and its pods go on serving. That also
holds for pods that were replaced or deleted since, because the node has not heard of it. Its sources leave a gap until
an administrator declares the node dead, or for `MAX_SILENCE`. The autoscaler is then working as it should.

Nothing here depends on how a metric is collected.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable
from typing import Final, NamedTuple

from steersman._wallclock import elapsed_s
from steersman.types import Node
from steersman_common.nodes.faults import FaultKind, has_fault
from steersman_common.nodes.recovery import is_declared_dead
from steersman_control.autoscale.steps import PENDING, Gap, Step

# Long enough for an owner to answer the alert about the node. A dead node may stay off for weeks, and spare pods cost.
MAX_SILENCE: Final = dt.timedelta(hours=1)


class Unreported(NamedTuple):
    """A source that does not report.

    Attributes:
        name: names it in messages, such as "pod web-0".
        node: its node, if that is known.
        failure: why it should report and does not, unless its node is silent. None if it has ended.
    """

    name: str
    node: Node | None
    failure: Gap | None = None


def is_silent(node: Node | None) -> bool:
    return node is not None and has_fault(node, FaultKind.SILENT)


def gap_of(source: Unreported, now: dt.datetime) -> Gap | None:
    """Return the gap that a source leaves, or None if it carries no load."""
    node = source.node
    if node is None or not is_silent(node):
        return source.failure
    ready = node.condition("Ready")
    if ready is None or not ready.last_transition_time or is_declared_dead(node):
        return None
    if elapsed_s(ready.last_transition_time, now) >= MAX_SILENCE.total_seconds():
        return None
    return Gap(Step.NODE_SILENT, f"node {node.name} is silent, so the load of {source.name} is unknown")


def first_gap(sources: Iterable[Unreported], now: dt.datetime) -> Gap | None:
    """Return the gap to report for a metric, if it has one."""
    return most_serious(gap_of(source, now) for source in sources)


def most_serious(gaps: Iterable[Gap | None]) -> Gap | None:
    """Prefer a failure, which somebody has to repair, to a silent node, and that to a value that is about to come."""
    ranks = {Step.NODE_SILENT: 1} | dict.fromkeys(PENDING, 2)
    return min((gap for gap in gaps if gap), key=lambda gap: (ranks.get(gap.step, 0), gap.message), default=None)


def matters(gap: Gap, proposed: int, current: int, min_replicas: int) -> bool:
    """Whether a gap keeps an autoscaler from following its other sources, or may hide the load that would start it."""
    if proposed == current == 0:
        return gap.step not in PENDING
    return max(proposed, min_replicas) < current

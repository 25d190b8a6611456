"""Schedules a pod beside the nominated pods, which wait for their victims to terminate.

A nominated pod keeps pods of equal or lower priority out of its place. It may still end up elsewhere, so it satisfies
nobody's affinity, and changes no score: a node must pass the filters both with and without the nominated pods.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import numpy as np

from steersman_control.scheduler.decide import (
    Decision,
    FilterCache,
    Profile,
    RefusalCount,
    choose,
    explained,
    filtered,
    passing,
)
from steersman_control.scheduler.filters.inter_pod_affinity import satisfies_affinity
from steersman_control.scheduler.nodes import Mask, NodeTable
from steersman_control.scheduler.pod import PodInfo
from steersman_control.scheduler.preempt import BudgetViolations, Preemption, preempt

Nomination = tuple[PodInfo, str]  # a pod and its nominated node


def place_or_preempt(
    nodes: NodeTable,
    pod: PodInfo,
    profile: Profile,
    filter_cache: FilterCache,
    nominations: Iterable[Nomination],
    violations_of: BudgetViolations,
    nominated_node: str = "",
) -> tuple[Decision, Preemption | None]:
    """Choose a node for a pod, or else victims. The node table is unchanged afterwards.

    `nominations` are those of the other pods. If the pod fits on its own `nominated_node`, it takes that node.
    """
    reserved = [(other, node) for other, node in nominations if other.priority >= pod.priority and node in nodes.rows]
    if reserved:
        feasible, refused = _passing_beside(nodes, pod, profile, filter_cache, reserved)
    else:
        feasible, refused = filtered(nodes, pod, profile, filter_cache)
    if not np.count_nonzero(feasible):
        usable = satisfies_affinity(pod, nodes) if reserved and pod.affinity else None
        with nodes.assuming(reserved):
            preemption = preempt(nodes, pod, profile, filter_cache, violations_of, usable, nominated_node)
        return Decision(pod, nodes=nodes.count, refused=refused), preemption
    if nominated_node in nodes.rows and feasible[nodes.rows[nominated_node]]:
        return Decision(pod, nominated_node, nodes.count), None
    return choose(nodes, pod, profile, feasible), None


def _passing_beside(
    nodes: NodeTable, pod: PodInfo, profile: Profile, filter_cache: FilterCache, reserved: Sequence[Nomination]
) -> tuple[Mask, tuple[RefusalCount, ...]]:
    """Return the nodes that pass the filters with and without the reserved pods. If there is none, also return why."""
    with nodes.assuming(reserved):
        feasible, refused = filtered(nodes, pod, profile, filter_cache)
    if refused or not (pod.affinity or pod.spreads):  # only these rules can need another pod
        return feasible, refused
    without, rejections = passing(nodes, pod, profile, filter_cache)
    remaining = [(rule, refusal, before & feasible) for rule, refusal, before in rejections]
    return feasible & without, explained(remaining)

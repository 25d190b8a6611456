"""Preemption: chooses the lower-priority pods to delete so that an unschedulable pod fits.

All lower-priority pods are removed from each candidate node in the node table. If the pod then fits, they are added back
one at a time, the most important first. Those that no longer fit beside the pod are the victims. Each step covers all
nodes together, so it runs the filters only once.

Terminating pods count as already gone. A pod that has preempted others therefore waits for them instead of preempting
more, even after a leader change.

The chosen node has the fewest disruption budget violations, then the least important victims, and then those that
started last.

Source of the rules: Kubernetes' DefaultPreemption.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import zip_longest

from steersman.selectors import Selector, from_label_selector
from steersman.types.policy import PodDisruptionBudget
from steersman_control.scheduler.decide import FilterCache, Profile
from steersman_control.scheduler.nodes import Mask, NodeTable
from steersman_control.scheduler.pod import PodInfo

NODES_MAX = 100  # nodes per batch; the next batch is tried only if this one has no solution
LOWEST = -(2**31)  # the lowest possible priority
NOT_STARTED = "9999"  # sorts after every start time

BudgetViolations = Callable[[Iterable[PodInfo]], frozenset[str]]


@dataclass(frozen=True, slots=True)
class Preemption:
    """The node that a pod waits for, and the victims that still have to be evicted."""

    node: str
    victims: tuple[PodInfo, ...] = ()


def preempt(
    nodes: NodeTable,
    pod: PodInfo,
    profile: Profile,
    filter_cache: FilterCache,
    violations_of: BudgetViolations,
    among: Mask | None = None,
    nominated_node: str = "",
) -> Preemption | None:
    """Choose a node and victims for an unschedulable pod. The node table is unchanged afterwards.

    `violations_of` returns the UIDs of the given pods whose eviction would violate a disruption budget. `among` limits
    the choice of nodes. The pod keeps its `nominated_node` unless another node has less important victims.
    """
    if not pod.preempts or nodes.lowest_priority >= pod.priority:
        return None
    usable = _usable(nodes, pod, profile, filter_cache)
    candidates = _lower_priority(nodes, pod, usable if among is None else usable & among)
    rows = sorted(candidates)
    for first in range(0, len(rows), NODES_MAX):
        batch = {row: candidates[row] for row in rows[first : first + NODES_MAX]}
        violating = {
            row: violations_of(other for other in others if not other.deleting) for row, others in batch.items()
        }
        victims = _victims(nodes, pod, profile, batch, violating)
        youngest_first = sorted(victims, key=lambda row: _first_start(victims[row]), reverse=True)
        nominated_first = sorted(youngest_first, key=lambda row: nodes.names[row] != nominated_node)
        for row in sorted(nominated_first, key=lambda row: _cost(victims[row], violating[row])):
            # Topology rules also depend on other nodes, so check again with those nodes' pods in place.
            confirmed = _victims(nodes, pod, profile, {row: candidates[row]}, violating)
            if row in confirmed:
                return Preemption(nodes.names[row], tuple(confirmed[row]))
    return None


def _usable(nodes: NodeTable, pod: PodInfo, profile: Profile, filter_cache: FilterCache) -> Mask:
    """Return the nodes that pass the static filters, which preemption cannot affect."""
    usable = nodes.alive.copy()
    for rule in profile.filters:
        if rule.static:
            for refusal in filter_cache.ask(rule, pod, nodes):
                usable &= ~refusal.nodes
    return usable


def _lower_priority(nodes: NodeTable, pod: PodInfo, usable: Mask) -> dict[int, list[PodInfo]]:
    """Return the lower-priority pods by row. For speed, skip nodes that lack resources even without those pods."""
    candidates: dict[int, list[PodInfo]] = {}
    available = {resource: nodes.free(resource) for resource, amount in pod.requests.items() if amount}
    for row, other in nodes.pods.values():
        if other.priority < pod.priority and usable[row]:
            candidates.setdefault(row, []).append(other)
            for resource, free in available.items():
                free[row] += other.requests.get(resource, 0)
    return {
        row: pods
        for row, pods in candidates.items()
        if all(available[name][row] >= pod.requests[name] for name in available)
    }


def _fits(nodes: NodeTable, pod: PodInfo, profile: Profile) -> Mask:
    """Return the nodes that pass the non-static filters."""
    fits = nodes.alive.copy()
    for rule in profile.filters:
        if not rule.static:
            for refusal in rule.refuse(pod, nodes):
                fits &= ~refusal.nodes
    return fits


def _victims(
    nodes: NodeTable,
    pod: PodInfo,
    profile: Profile,
    candidates: Mapping[int, Sequence[PodInfo]],
    violating_budgets: Mapping[int, frozenset[str]],
) -> dict[int, list[PodInfo]]:
    """Return the victims by row. Omit rows where the pod does not fit even without any candidate."""
    with _without(nodes, candidates):
        fits = _fits(nodes, pod, profile)
        victims: dict[int, list[PodInfo]] = {row: [] for row in candidates if fits[row]}
        # In each step, put one pod back on every node. It is a victim if the new pod then no longer fits.
        for step in zip_longest(*(_reprieve_order(candidates[row], violating_budgets[row]) for row in victims)):
            tried = [(row, other) for row, other in zip(victims, step, strict=True) if other is not None]
            for row, other in tried:
                nodes.place(other, nodes.names[row])
            fits = _fits(nodes, pod, profile)
            for row, other in tried:
                if not fits[row]:
                    nodes.remove(other.uid)
                    victims[row].append(other)
    return victims


def _reprieve_order(pods: Iterable[PodInfo], violating_budgets: frozenset[str]) -> list[PodInfo]:
    """Order pods for being spared: first those that a disruption budget protects, then by importance."""
    active = [pod for pod in pods if not pod.deleting]
    return sorted(active, key=lambda pod: (pod.uid not in violating_budgets, *_importance(pod)))


def _importance(pod: PodInfo) -> tuple[int, str, str, str]:
    """Return a sort key that puts the most important pod first: by priority, then by start time, then by age."""
    return -pod.priority, pod.started or NOT_STARTED, pod.created, pod.key


def _first_start(victims: Sequence[PodInfo]) -> str:
    """Return the start time of the most important victim."""
    return (min(victims, key=_importance).started if victims else "") or NOT_STARTED


def _cost(victims: Sequence[PodInfo], violating_budgets: frozenset[str]) -> tuple[int, int, int, int]:
    """Return a sort key for a set of victims. Lower is better."""
    priorities = [pod.priority for pod in victims]
    violations = sum(pod.uid in violating_budgets for pod in victims)
    return violations, max(priorities, default=LOWEST), sum(priority - LOWEST for priority in priorities), len(victims)


@contextmanager
def _without(nodes: NodeTable, pods: Mapping[int, Sequence[PodInfo]]) -> Iterator[None]:
    """Temporarily remove pods from the node table."""
    for others in pods.values():
        for other in others:
            nodes.remove(other.uid)
    try:
        yield
    finally:
        for row, others in pods.items():
            for other in others:
                nodes.place(other, nodes.names[row])


def violating_budgets(
    pods: Iterable[PodInfo], budgets: Callable[[str], Iterable[PodDisruptionBudget]]
) -> frozenset[str]:
    """The pods whose eviction breaks a disruption budget if all are evicted, checking the most important first."""
    selectors: dict[str, list[tuple[PodDisruptionBudget, Selector]]] = {}  # by namespace
    allowed: dict[str, int] = {}
    violating = set()
    for pod in sorted(pods, key=_importance):
        if pod.namespace not in selectors:
            namespace_budgets = budgets(pod.namespace)
            selectors[pod.namespace] = [
                (budget, from_label_selector(budget.spec.selector)) for budget in namespace_budgets
            ]
        for budget, selector in selectors[pod.namespace]:
            if pod.name in budget.status.disrupted_pods or not selector.matches(pod.labels):
                continue
            allowed[budget.uid] = allowed.get(budget.uid, budget.status.disruptions_allowed) - 1
            if allowed[budget.uid] < 0:
                violating.add(pod.uid)
    return frozenset(violating)

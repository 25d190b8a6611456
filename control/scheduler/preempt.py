"""Preemption: chooses the lower-priority pods to delete so that an unschedulable pod fits.

On every node that it may use at all, the pods of lower priority are taken off the table. Where it fits then, they are
put back one after the other, the most important first, as long as it still fits; the others are its victims. All nodes
take this step together, so a step costs one run of the filters, however many nodes there are. Pods that are on their
way out already count as gone: a pod that has already preempted others waits for them, even across a change of leader,
and preempts no more.

Of the nodes that are left, the one is taken where the fewest disruption budgets are broken, then where the victims
matter least. Source of these rules: Kubernetes' DefaultPreemption.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import zip_longest

from control.scheduler.decide import FilterCache, Profile
from control.scheduler.nodes import Mask, NodeTable
from control.scheduler.pod import PodInfo
from steersman.selectors import Selector, from_label_selector
from steersman.types.policy import PodDisruptionBudget

NODES_MAX = 100  # looked at together; more only when none of these will do
LOWEST = -(2**31)  # of all priorities

BudgetViolations = Callable[[Iterable[PodInfo]], frozenset[str]]


@dataclass(frozen=True, slots=True)
class Preemption:
    """The node that a pod waits for, and the victims that still have to be evicted."""

    node: str
    victims: tuple[PodInfo, ...] = ()


def preempt(
    nodes: NodeTable, pod: PodInfo, profile: Profile, filter_cache: FilterCache, violations_of: BudgetViolations
) -> Preemption | None:
    """Find a place for a pod that was refused everywhere; the table is left unchanged.

    `violations_of` says of pods which of them break a disruption budget when they go, by uid.
    """
    if not pod.preempts or nodes.lowest_priority >= pod.priority:
        return None
    below = _lower_priority(nodes, pod, _usable(nodes, pod, profile, filter_cache))
    rows = sorted(below)
    for first in range(0, len(rows), NODES_MAX):
        some = {row: below[row] for row in rows[first : first + NODES_MAX]}
        violating = {row: violations_of(one for one in others if not one.deleting) for row, others in some.items()}
        victims = _victims(nodes, pod, profile, some, violating)
        for row in sorted(victims, key=lambda row: _cost(victims[row], violating[row])):
            # Rules about zones look at other nodes, too: now with all their pods in place.
            alone = _victims(nodes, pod, profile, {row: below[row]}, violating)
            if row in alone:
                return Preemption(nodes.names[row], tuple(alone[row]))
    return None


def _usable(nodes: NodeTable, pod: PodInfo, profile: Profile, filter_cache: FilterCache) -> Mask:
    """Nodes that would take the pod regardless of the pods on them."""
    usable = nodes.alive.copy()
    for rule in profile.filters:
        if rule.static:
            for refusal in filter_cache.ask(rule, pod, nodes):
                usable &= ~refusal.nodes
    return usable


def _lower_priority(nodes: NodeTable, pod: PodInfo, usable: Mask) -> dict[int, list[PodInfo]]:
    """The pods of lower priority on each node that has enough without them: to try out the others, too, would take long."""
    below: dict[int, list[PodInfo]] = {}
    room = {resource: nodes.free(resource) for resource, amount in pod.requests.items() if amount}
    for row, other in nodes.pods.values():
        if other.priority < pod.priority and usable[row]:
            below.setdefault(row, []).append(other)
            for resource, free in room.items():
                free[row] += other.requests.get(resource, 0)
    return {row: pods for row, pods in below.items() if all(room[of][row] >= pod.requests[of] for of in room)}


def _fits(nodes: NodeTable, pod: PodInfo, profile: Profile) -> Mask:
    """Nodes that have room for the pod as the table is now."""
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
    below: Mapping[int, Sequence[PodInfo]],
    violating_budgets: Mapping[int, frozenset[str]],
) -> dict[int, list[PodInfo]]:
    """The pods that have to leave each row for the pod; rows where it has no room even then are absent."""
    with _without(nodes, below):
        fits = _fits(nodes, pod, profile)
        victims: dict[int, list[PodInfo]] = {row: [] for row in below if fits[row]}
        for turn in zip_longest(*(_reprieve_order(below[row], violating_budgets[row]) for row in victims)):
            tried = [(row, one) for row, one in zip(victims, turn, strict=True) if one is not None]
            for row, one in tried:
                nodes.place(one, nodes.names[row])
            fits = _fits(nodes, pod, profile)
            for row, one in tried:
                if not fits[row]:
                    nodes.remove(one.uid)
                    victims[row].append(one)
    return victims


def _reprieve_order(pods: Iterable[PodInfo], violating_budgets: frozenset[str]) -> list[PodInfo]:
    """In which order pods are to keep their places."""
    staying = [one for one in pods if not one.deleting]
    return sorted(staying, key=lambda one: (one.uid not in violating_budgets, *_importance(one)))


def _importance(pod: PodInfo) -> tuple[int, str, str]:
    """The most important first: by priority, then by age."""
    return -pod.priority, pod.created, pod.key


def _cost(victims: Sequence[PodInfo], violating_budgets: frozenset[str]) -> tuple[int, int, int, int]:
    """The cost of evicting these pods; the least is best."""
    priorities = [one.priority for one in victims]
    broken = sum(one.uid in violating_budgets for one in victims)
    return broken, max(priorities, default=LOWEST), sum(one - LOWEST for one in priorities), len(victims)


@contextmanager
def _without(nodes: NodeTable, pods: Mapping[int, Sequence[PodInfo]]) -> Iterator[None]:
    """Take pods off their rows for a while."""
    for others in pods.values():
        for one in others:
            nodes.remove(one.uid)
    try:
        yield
    finally:
        for row, others in pods.items():
            for one in others:
                nodes.place(one, nodes.names[row])


@contextmanager
def with_nominated(nodes: NodeTable, places: Mapping[str, tuple[PodInfo, str]], pod: PodInfo) -> Iterator[None]:
    """Count the nominated pods (by uid) as placed while a pod of equal or lower priority is considered."""
    held = [
        (one, node)
        for one, node in places.values()
        if one.uid != pod.uid and one.priority >= pod.priority and node in nodes.rows
    ]
    for one, node in held:
        nodes.place(one, node)
    try:
        yield
    finally:
        for one, _ in held:
            nodes.remove(one.uid)


def violating_budgets(
    pods: Iterable[PodInfo], budgets: Callable[[str], Iterable[PodDisruptionBudget]]
) -> frozenset[str]:
    """The pods whose eviction breaks a disruption budget if all are evicted, checking the most important first."""
    known: dict[str, list[tuple[PodDisruptionBudget, Selector]]] = {}  # by namespace
    left: dict[str, int] = {}
    found = set()
    for pod in sorted(pods, key=_importance):
        if pod.namespace not in known:
            there = budgets(pod.namespace)
            known[pod.namespace] = [(budget, from_label_selector(budget.spec.selector)) for budget in there]
        for budget, chosen in known[pod.namespace]:
            if pod.name in budget.status.disrupted_pods or not chosen.matches(pod.labels):
                continue
            left[budget.uid] = left.get(budget.uid, budget.status.disruptions_allowed) - 1
            if left[budget.uid] < 0:
                found.add(pod.uid)
    return frozenset(found)

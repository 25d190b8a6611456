"""Counts each owner's pods by state, incrementally. An update costs the same for ten pods as for ten thousand."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from steersman import Cache
from steersman.types import KubeObject
from steersman_common.pods import handover
from steersman_control.controllers.framework.ownerreferences import is_kind
from steersman_control.views.kinds import Pod


class PodState(NamedTuple):
    """The pod fields that an owner's status depends on. Most pods of one template have the same state."""

    labels: tuple[tuple[str, str], ...]
    active: bool
    terminating: bool
    ready: bool
    ready_since: str
    pending: bool
    superseded: bool
    starting: bool  # a replacement that has not opened its ports yet


def state_of(pod: Pod) -> PodState:
    labels = tuple(sorted(pod.metadata.labels.items()))
    terminating, pending = pod.deleting and not pod.finished, pod.status.phase == "Pending"
    superseded = pod.leaving and not pod.deleting and not pod.finished
    starting = handover.is_starting(pod)
    return PodState(labels, pod.active, terminating, pod.ready, pod.ready_since, pending, superseded, starting)


def count(pods: Iterable[Pod]) -> Mapping[PodState, int]:
    """How many of the pods are in each state."""
    return Counter(map(state_of, pods))


class PodCounts:
    """Counts pods by controlling owner, for owners of one kind. It subscribes to the `pods` cache."""

    def __init__(self, pods: Cache[Pod], kind: type[KubeObject]) -> None:
        self._kind = kind
        self._counts: dict[tuple[str, bool], Counter[PodState]] = {}  # by owner UID and the `times` flag of `of`
        pods.subscribe(self._changed)

    def of(self, owner: KubeObject, *, times: bool = True) -> Mapping[PodState, int]:
        """Return an owner's pod count by state. With `times=False`, `ready_since` is omitted, so states are few."""
        return dict(self._counts.get((owner.uid, times), {}))

    def _changed(self, old: Pod | None, new: Pod | None) -> None:
        before, after = self._owner_and_state(old), self._owner_and_state(new)
        if before == after:
            return
        for counted, step in ((before, -1), (after, 1)):
            if counted is not None:
                owner, state = counted
                self._add((owner, True), state, step)
                self._add((owner, False), state._replace(ready_since="") if state.ready_since else state, step)

    def _owner_and_state(self, pod: Pod | None) -> tuple[str, PodState] | None:
        """Return a pod's owner UID and state, or None if its controller is not of the counted kind."""
        owner = pod.metadata.controller if pod is not None else None
        if pod is None or owner is None or not is_kind(owner, self._kind):
            return None
        return owner.uid, state_of(pod)

    def _add(self, key: tuple[str, bool], state: PodState, step: int) -> None:
        counts = self._counts.get(key) or self._counts.setdefault(key, Counter())
        counts[state] += step
        if not counts[state]:
            del counts[state]
            if not counts:
                del self._counts[key]

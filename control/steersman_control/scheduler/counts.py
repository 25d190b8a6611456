"""Counts the pods that a selection matches on each node, for spreading and for pod affinity.

Pods with the same namespace and labels form a cohort, so a selector is matched once for all pods of a template. A
selection's counts are computed on first use, and then updated as pods come and go. Cohorts and counters are both
indexed by label, so neither step takes longer in a cluster with many workloads.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping
from dataclasses import dataclass, field

import numpy as np
import numpy.typing as npt

from steersman_control.scheduler.pod import PodInfo, PodSelection

Counts = npt.NDArray[np.int32]
Label = tuple[str, str]
Selections = tuple[PodSelection, ...]  # a pod must match all of them

COUNTERS_MAX = 128  # selections whose counts are kept: 8 bytes per node each


@dataclass(slots=True, eq=False)
class _Cohort:
    """The placed pods with the same namespace and labels. `pods` counts them by row, and by whether they terminate."""

    namespace: str
    labels: Mapping[str, str]
    pods: dict[tuple[int, bool], int] = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class Counter:
    """The number of matching pods on each node. All of them have the label `anchor`, unless it is None."""

    selections: Selections
    anchor: Label | None
    active: Counts
    terminating: Counts

    def add(self, row: int, number: int, *, deleting: bool) -> None:
        counts = self.terminating if deleting else self.active
        counts[row] += number


class PodCounts:
    """The placed pods by their labels. `size` is the number of rows of the node table."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._namespace_labels: dict[str, Mapping[str, str]] = {}
        self._cohorts: dict[tuple[str, frozenset[Label]], _Cohort] = {}
        self._cohorts_by_label: dict[Label, set[_Cohort]] = {}
        self._counters: OrderedDict[Selections, Counter] = OrderedDict()
        self._counters_by_anchor: dict[Label | None, set[Counter]] = {}

    def resize(self, size: int) -> None:
        self._size = size
        self._counters.clear()
        self._counters_by_anchor.clear()

    def label_namespace(self, name: str, labels: Mapping[str, str]) -> None:
        """Record a namespace's labels, which are empty after its deletion. Drop the counts that depend on them."""
        before = self._namespace_labels.pop(name, {})
        if labels:
            self._namespace_labels[name] = labels
        for selections in list(self._counters):
            selectors = (selection.namespace_selector for selection in selections)
            if any(selector.matches(before) != selector.matches(labels) for selector in selectors):
                self._drop(selections)

    def selects(self, selection: PodSelection, pod: PodInfo | _Cohort) -> bool:
        """Whether the pod belongs to the selection."""
        return (
            pod.namespace in selection.namespaces
            or selection.namespace_selector.matches(self._namespace_labels.get(pod.namespace, {}))
        ) and selection.selector.matches(pod.labels)

    def add(self, pod: PodInfo, row: int, sign: int) -> None:
        """Count a pod on a node, or with the sign -1, stop counting it."""
        self._add_to_cohort(pod, row, sign)
        for anchor in (None, *pod.labels.items()):
            for counter in self._counters_by_anchor.get(anchor, ()):
                if self._selects_all(counter.selections, pod):
                    counter.add(row, sign, deleting=pod.deleting)

    def of(self, selections: Selections) -> Counter:
        """Return the counts of the pods that match all selections. The caller must not change them."""
        counter = self._counters.get(selections)
        if counter is not None:
            self._counters.move_to_end(selections)
            return counter
        if len(self._counters) >= COUNTERS_MAX:
            self._drop(next(iter(self._counters)))
        counter = self._counters[selections] = self._count(selections)
        self._counters_by_anchor.setdefault(counter.anchor, set()).add(counter)
        return counter

    def _selects_all(self, selections: Selections, pod: PodInfo | _Cohort) -> bool:
        return all(self.selects(selection, pod) for selection in selections)

    def _count(self, selections: Selections) -> Counter:
        required = [label for selection in selections for label in selection.selector.equalities().items()]
        rarest = min(required, key=lambda label: len(self._cohorts_by_label.get(label, ())), default=None)
        counter = Counter(selections, rarest, np.zeros(self._size, np.int32), np.zeros(self._size, np.int32))
        candidates = self._cohorts.values() if rarest is None else self._cohorts_by_label.get(rarest, ())
        for cohort in candidates:
            if self._selects_all(selections, cohort):
                for (row, deleting), number in cohort.pods.items():
                    counter.add(row, number, deleting=deleting)
        return counter

    def _drop(self, selections: Selections) -> None:
        counter = self._counters.pop(selections)
        self._counters_by_anchor[counter.anchor].remove(counter)
        if not self._counters_by_anchor[counter.anchor]:
            del self._counters_by_anchor[counter.anchor]

    def _add_to_cohort(self, pod: PodInfo, row: int, sign: int) -> None:
        key = (pod.namespace, frozenset(pod.labels.items()))
        cohort = self._cohorts.get(key)
        if cohort is None:
            cohort = self._cohorts[key] = _Cohort(pod.namespace, pod.labels)
            for label in pod.labels.items():
                self._cohorts_by_label.setdefault(label, set()).add(cohort)
        place = (row, pod.deleting)
        cohort.pods[place] = cohort.pods.get(place, 0) + sign
        if not cohort.pods[place]:
            del cohort.pods[place]
        if not cohort.pods:
            del self._cohorts[key]
            for label in pod.labels.items():
                self._cohorts_by_label[label].remove(cohort)
                if not self._cohorts_by_label[label]:
                    del self._cohorts_by_label[label]

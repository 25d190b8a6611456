"""Finds the pods and templates whose labels nearly match a selector, through indexes that all Services share."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, Generic, NamedTuple, TypeVar

from steersman.types import Pod, Service
from steersman_control.insight.health.demand import unserved_pods
from steersman_control.insight.why.clues import graph, spelling
from steersman_control.insight.why.clues.names import Names
from steersman_control.insight.why.cluster.view import View, cluster_of, per_view

GENERIC_WORDS: Final = frozenset(("app", "deploy", "deployment", "pod", "service", "svc"))  # in the names of objects
MAX_COMPARED: Final = 8  # of the candidates with one of a selector's labels: a label that many have tells little
Labels = Mapping[str, str]
T = TypeVar("T")


class Candidate(NamedTuple, Generic[T]):
    """The labels that a selector could have, and the first object with them."""

    position: int
    labels: dict[str, str]
    holder: T


class Candidates(Generic[T]):
    """The different values that some objects have for a selector's keys."""

    def __init__(self, keys: Sequence[str], objects: Iterable[tuple[Labels, T]]) -> None:
        distinct: dict[frozenset[tuple[str, str]], Candidate[T]] = {}
        for position, (labels, holder) in enumerate(objects):
            if own := {key: labels[key] for key in keys if key in labels}:
                distinct.setdefault(frozenset(own.items()), Candidate(position, own, holder))
        self.all = list(distinct.values())
        self._by_label: dict[tuple[str, str], list[Candidate[T]]] = defaultdict(list)
        for candidate in self.all:
            for label in candidate.labels.items():
                self._by_label[label].append(candidate)
        self._values = {key: Names(value for other, value in self._by_label if other == key) for key in keys}

    def near(self, selector: Labels) -> list[dict[str, str]]:
        """Return the labels of which a selector may be a misspelling."""
        for_each_key = (
            [self._by_label[key, similar] for similar in self._values[key].similar(value)]
            for key, value in selector.items()
        )
        rarest = min(for_each_key, key=lambda groups: sum(map(len, groups)), default=[])
        return [entry.labels for group in rarest for entry in group if spelling.is_near(selector, entry.labels)]

    def closest(self, selector: Labels) -> list[T]:
        """Return some objects, first those that have the most of a selector's labels."""
        groups = (self.all, *(self._by_label.get(label, []) for label in selector.items()))
        compared = {entry.position: entry for group in groups for entry in group[:MAX_COMPARED]}.values()
        ordered = sorted(compared, key=lambda entry: (-len(entry.labels.items() & selector.items()), entry.position))
        return [entry.holder for entry in ordered]


@per_view
def of_pods(view: View, namespace: str, keys: tuple[str, ...]) -> Candidates[Pod]:
    """Return the candidates among the pods that a corrected selector could make endpoints."""
    pods = (pod for pod in view.list(Pod, namespace) if not (pod.finished or pod.deleting))
    return Candidates(keys, ((pod.metadata.labels, pod) for pod in pods))


@per_view
def of_unserved_pods(view: View, namespace: str, keys: tuple[str, ...]) -> Candidates[Pod]:
    """Return the candidates among the pods that no Service selects."""
    return Candidates(keys, ((pod.metadata.labels, pod) for pod in _unserved(view, namespace)))


@per_view
def of_templates(view: View, namespace: str, keys: tuple[str, ...]) -> Candidates[graph.Key]:
    """Return the candidates among the workloads' templates. A workload may be unable to create its pods."""
    workloads = graph.pod_labels(view, namespace).items()
    existing = ((labels, key) for key, labels in workloads if key.kind != "v1/Pod" and view.get(key.kind, *key[1:]))
    return Candidates(keys, existing)


def adaptations(view: View, service: Service) -> list[tuple[dict[str, str], Pod]]:
    """Return the different adapted selectors that match a pod without a Service, each with such a pod."""
    by_words = _unserved_by_words(view, service.namespace)
    # For each label, a pod needs its value, or the Service's name. The rarest value leaves the fewest to try.
    with_value = min((by_words.get(_words(value), []) for value in service.spec.selector.values()), key=len, default=[])
    options = {}
    for pod in sorted((*with_value, *by_words.get(_words(service.name), ())), key=lambda pod: pod.name):
        if labels := _adapted(service, pod):
            options[frozenset(labels.items())] = labels, pod
    return list(options.values())


def _adapted(service: Service, pod: Pod) -> dict[str, str]:
    """Adapt a selector to a pod that has its value under another key, or whose label is the Service's own name.

    Any other value, such as a version or a role, may have been chosen on purpose.
    """
    labels = pod.metadata.labels
    adapted = {}
    for key, value in service.spec.selector.items():
        other_keys = [name for name in labels if labels[name] == value]
        if key in labels and (labels[key] == value or _words(labels[key]) == _words(service.name)):
            adapted[key] = labels[key]
        elif key not in labels and len(other_keys) == 1:
            adapted[other_keys[0]] = value
        else:
            return {}
    return adapted


def _words(name: str) -> frozenset[str]:
    return frozenset(re.split(r"[-_.]", name.lower())) - GENERIC_WORDS


@per_view
def _unserved_by_words(view: View, namespace: str) -> dict[frozenset[str], list[Pod]]:
    """Return the pods without a Service, by the words of each label's value."""
    pods: dict[frozenset[str], list[Pod]] = {}
    for pod in _unserved(view, namespace):
        for words in set(map(_words, pod.metadata.labels.values())):
            pods.setdefault(words, []).append(pod)
    return pods


def _unserved(view: View, namespace: str) -> list[Pod]:
    return [pod for pod in cluster_of(view).shared(unserved_pods, namespace) if not pod.deleting]

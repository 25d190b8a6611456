"""A pod's siblings: the pods from which it is spread if it has no topology spread constraints.

As in Kubernetes, a sibling matches the selectors of all the pod's Services, and that of the pod's ReplicaSet,
StatefulSet or ReplicationController. Other owners, such as Jobs, do not count.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from steersman import Cache
from steersman.selectors import from_label_selector
from steersman.types import Service
from steersman.types.meta import LabelSelector, LabelSelectorRequirement
from steersman_control.scheduler.pod import PodInfo, PodSelection
from steersman_control.views.kinds import ReplicaSet, ReplicationController, StatefulSet

Owner = ReplicaSet | StatefulSet | ReplicationController

OWNER_KINDS: Final[dict[tuple[str, str], type[Owner]]] = {
    (kind.API_VERSION, kind.KIND): kind for kind in (ReplicaSet, StatefulSet, ReplicationController)
}
BY_SELECTED_LABEL: Final = "selected_label"  # an index of Services


@dataclass(frozen=True, slots=True)
class SiblingLookup:
    """Functions that look up a pod's Services and its owner.

    Attributes:
        services: returns Services of the pod's namespace, among them all that select the pod.
        owner: returns an object by kind, namespace and name.
    """

    services: Callable[[PodInfo], Iterable[Service]] = lambda _pod: ()
    owner: Callable[[type[Owner], str, str], Owner | None] = lambda _kind, _namespace, _name: None

    def of(self, pod: PodInfo) -> PodSelection | None:
        """Return a pod's siblings, or None if nothing selects the pod."""
        labels: dict[str, str] = {}
        for service in self.services(pod):
            if service.spec.selector.items() <= pod.labels.items():
                labels |= service.spec.selector
        selector = self._selector_of_owner(pod)
        if not labels and not selector.match_labels and not selector.match_expressions:
            return None
        return _selection(pod.namespace, tuple((labels | selector.match_labels).items()), selector.match_expressions)

    def _selector_of_owner(self, pod: PodInfo) -> LabelSelector:
        if pod.owner is None or (kind := OWNER_KINDS.get((pod.owner.api_version, pod.owner.kind))) is None:
            return LabelSelector()
        owner = self.owner(kind, pod.namespace, pod.owner.name)
        if owner is None:
            return LabelSelector()
        if isinstance(owner, ReplicationController):
            return LabelSelector(match_labels=owner.spec.selector)
        return owner.spec.selector


@lru_cache(maxsize=256)
def _selection(
    namespace: str, labels: tuple[tuple[str, str], ...], expressions: tuple[LabelSelectorRequirement, ...]
) -> PodSelection:
    return PodSelection(from_label_selector(LabelSelector(dict(labels), expressions)), frozenset((namespace,)))


def cached_lookup(cache_of: Callable[[type[Any]], Cache[Any]]) -> SiblingLookup:
    """Return a lookup in watch caches. A Service is indexed by its selector, so a pod is not compared with each."""
    services: Cache[Service] = cache_of(Service)
    services.add_index(BY_SELECTED_LABEL, _selected_label)
    owners = {kind: cache_of(kind) for kind in OWNER_KINDS.values()}

    def candidates(pod: PodInfo) -> Iterable[Service]:
        for key, value in pod.labels.items():
            yield from services.by_index(BY_SELECTED_LABEL, f"{pod.namespace}/{key}={value}")

    return SiblingLookup(candidates, lambda kind, namespace, name: owners[kind].get(namespace, name))


def _selected_label(service: Service) -> tuple[str, ...]:
    """Return one label that a Service's pods must have."""
    if not service.spec.selector:
        return ()
    key = min(service.spec.selector)
    return (f"{service.namespace}/{key}={service.spec.selector[key]}",)

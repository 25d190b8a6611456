"""The objects of one kind that are controlled by objects of another: the pods of ReplicaSets, the ReplicaSets of
Deployments.

What controller-runtime calls `Owns`, with adoption: an object without a controller concerns every owner that could take
it.
"""

from __future__ import annotations

from typing import Any, Generic, TypeVar

from control.controllers.framework.controller import ControllerContext, Enqueue
from control.controllers.framework.ownerreferences import is_kind
from steersman import Cache
from steersman.selectors import Selector, from_label_selector, from_labels
from steersman.types import KubeObject

K = TypeVar("K", bound=KubeObject)


class Dependents(Generic[K]):
    """An index of the cached objects of one kind by the object that controls them.

    Args:
    kind: the dependents' kind.
    owners: the cache of the objects that control them; each has a `spec.selector`.
    """

    def __init__(self, context: ControllerContext, kind: type[K], owners: Cache[Any]) -> None:
        self.cache = context.cache(kind, owner=controller_uid, orphan=_orphan)
        self._owners = owners

    def controlled_by(self, uid: str) -> list[K]:
        """What the object with that uid controls; by name."""
        return sorted(self.cache.by_index("owner", uid), key=lambda obj: obj.name)

    def of(self, owner: Any) -> tuple[K, ...]:
        """What `owner` controls, and what it could adopt; by name."""
        found = (*self.cache.by_index("owner", owner.uid), *self.without_controller(owner))
        return tuple(sorted(found, key=lambda obj: obj.name))

    def without_controller(self, owner: Any) -> list[K]:
        """What `owner` could adopt."""
        selector = selector_of(owner)
        return [obj for obj in self.cache.by_index("orphan", owner.namespace) if selector.matches(obj.metadata.labels)]

    def watch(self, enqueue: Enqueue) -> None:
        """Enqueue the controller of each dependent that changes; for a dependent without one, the owners that could adopt it."""
        kind = self._owners.kind

        def changed(old: K | None, new: K | None) -> None:
            before = old.metadata.controller if old is not None else None
            after = new.metadata.controller if new is not None else None
            if old is not None and before is not None and before != after and is_kind(before, kind):
                enqueue((old.namespace, before.name), self.cache.change_revision)
            if new is None:
                return
            if after is not None:
                if is_kind(after, kind):
                    enqueue((new.namespace, after.name), new.metadata.revision)
            elif not new.deleting:
                for candidate in self._owners.list(new.namespace):
                    if selector_of(candidate).matches(new.metadata.labels):
                        enqueue((candidate.namespace, candidate.name), new.metadata.revision)

        self.cache.subscribe(changed)


def selector_of(owner: Any) -> Selector:
    """The selector of a workload: a ReplicationController's is a plain map of labels, a CronJob has none and adopts nothing."""
    selector = getattr(owner.spec, "selector", None)
    return from_labels(selector) if isinstance(selector, dict) else from_label_selector(selector)


def controller_uid(obj: KubeObject) -> tuple[str, ...]:
    """The index "owner": by the uid of the controlling owner."""
    controller = obj.metadata.controller
    return (controller.uid,) if controller is not None else ()


def _orphan(obj: KubeObject) -> tuple[str, ...]:
    """The index "orphan": what has no controller, by its namespace."""
    return () if obj.metadata.controller is not None else (obj.namespace,)

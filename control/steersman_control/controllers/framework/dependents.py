"""Finds and watches an owner's dependents, such as the pods of a ReplicaSet.

This is controller-runtime's `Owns` with adoption: a change to an orphan enqueues every owner that could adopt it.
"""

from __future__ import annotations

from typing import Any, Generic, TypeVar

from steersman import Cache
from steersman.selectors import Selector, from_label_selector, from_labels
from steersman.types import KubeObject
from steersman_control.controllers.framework.controller import ControllerContext, Enqueue
from steersman_control.controllers.framework.ownerreferences import is_kind

K = TypeVar("K", bound=KubeObject)


class Dependents(Generic[K]):
    """An index of the cached objects of one kind by the object that controls them.

    Args:
        kind: The dependents' kind.
        owners: The cache of their owners.
    """

    def __init__(self, context: ControllerContext, kind: type[K], owners: Cache[Any]) -> None:
        self.cache = context.cache(kind, owner=controller_uid, orphan=_orphan)
        self._owners = owners

    def controlled_by(self, uid: str) -> list[K]:
        """Return the dependents of the owner with this UID, sorted by name."""
        return sorted(self.cache.by_index("owner", uid), key=lambda obj: obj.name)

    def of(self, owner: Any) -> tuple[K, ...]:
        """Return the owner's dependents and the orphans that it could adopt, sorted by name."""
        candidates = (*self.cache.by_index("owner", owner.uid), *self.without_controller(owner))
        return tuple(sorted(candidates, key=lambda obj: obj.name))

    def without_controller(self, owner: Any) -> list[K]:
        """Return the orphans that `owner` could adopt."""
        selector = selector_of(owner)
        return [obj for obj in self.cache.by_index("orphan", owner.namespace) if selector.matches(obj.metadata.labels)]

    def watch(self, enqueue: Enqueue) -> None:
        """Enqueue the owner of each changed dependent. For an orphan, enqueue the owners that could adopt it."""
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
    """Return a workload's selector. A ReplicationController has a plain label map, and a CronJob selects nothing."""
    selector = getattr(owner.spec, "selector", None)
    return from_labels(selector) if isinstance(selector, dict) else from_label_selector(selector)


def controller_uid(obj: KubeObject) -> tuple[str, ...]:
    """Index an object by the UID of its controller."""
    controller = obj.metadata.controller
    return (controller.uid,) if controller is not None else ()


def _orphan(obj: KubeObject) -> tuple[str, ...]:
    """Index an object without a controller by its namespace."""
    return () if obj.metadata.controller is not None else (obj.namespace,)

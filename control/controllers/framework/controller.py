"""The controller interface. To add a controller, write its module and list it in `manager.CONTROLLERS`.

    class WidgetController(Controller[NamespacedName, View]):
        '''Looks at a Widget when it or one of its pods changes.'''

        name = "widget-controller"
        subject = "Widget"
        reconcile = staticmethod(reconcile)

        def __init__(self, context: ControllerContext) -> None:
            self._widgets = context.cache(Widget)  # which is also what makes the manager watch Widgets
            self._pods = Dependents(context, Pod, self._widgets)

        def watch(self, enqueue: Enqueue) -> None:
            enqueue_changed(self._widgets, enqueue)
            self._pods.watch(enqueue)

        async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:
            widget = self._widgets.get(*key)
            return View(widget, self._pods.of(widget)) if widget is not None else None

`reconcile` is a function of the module and pure: it gets the view and the time, and returns what to write. A
controller's settings are a dataclass beside it; the class names it as its `options` and receives an instance when it is
constructed.
"""

from __future__ import annotations

import datetime as dt
from abc import ABC, abstractmethod
from collections.abc import Hashable, Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, Generic, Protocol, TypeVar

from control.controllers.framework.informers import Informers
from control.controllers.framework.intents import Failure, Result
from steersman import AsyncClient, Cache
from steersman.cache import Index
from steersman.clock import Clock
from steersman.types import KubeObject

Key = TypeVar("Key", bound=Hashable)
View = TypeVar("View")
K = TypeVar("K", bound=KubeObject)

NamespacedName = tuple[str, str]
Caches = Mapping[str, Cache[Any]]  # by kind


class Enqueue(Protocol):
    """Enqueue `key`, `cause` being the revision of the change. With a delay, later changes are handled in the same look."""

    def __call__(self, key: Any, cause: int, after: float = 0.0) -> None: ...


@dataclass(frozen=True, slots=True)
class ControllerContext:
    """What all controllers are constructed with.

    Attributes:
        client: for what no cache holds. Writes are requested as intents.
        informers: the kinds that are served, with their caches.
    """

    client: AsyncClient
    clock: Clock
    informers: Informers

    def cache(self, view: type[K], **indexes: Index[K]) -> Cache[K]:
        """The shared cache of a kind, synced before the first decision. `indexes` are added to those that it has."""
        return self.informers.cache(view, **indexes)


class Controller(ABC, Generic[Key, View]):
    """Decides about the objects of one kind.

    Attributes:
        name: the actor of its writes, as "deployment-controller".
        options: the type of its options. It is then constructed with (context, options), and runs only where there are
            any.
        observes_concurrently: `observe` waits for services other than the API; the keys of a round are then observed
            side by side.
        subject: the kind whose objects its keys name, as (namespace, name). Such an object is set aside when deciding
            about it stalls or kills the member twice (`control.watchdog`).
    """

    name: ClassVar[str]
    options: ClassVar[type | None] = None
    observes_concurrently: ClassVar[bool] = False
    subject: ClassVar[str] = ""

    @abstractmethod
    def watch(self, enqueue: Enqueue) -> None:
        """Subscribe to caches so that every change that matters enqueues the keys that it affects."""

    @abstractmethod
    async def observe(self, key: Key, failure: Failure | None) -> View | None:
        """What the decision about `key` is made from; None: there is nothing to decide.

        `failure` is why the intents of the last decision did not all succeed.
        """

    @abstractmethod
    def reconcile(self, view: View, now: dt.datetime) -> Result:
        """Decide. Pure."""


def enqueue_changed(cache: Cache[Any], enqueue: Enqueue) -> None:
    """Enqueue each object that changes, by namespace and name; also when it is gone."""

    def changed(old: KubeObject | None, new: KubeObject | None) -> None:
        obj = new or old
        assert obj is not None
        enqueue((obj.namespace, obj.name), new.metadata.revision if new is not None else cache.revision)

    cache.subscribe(changed)

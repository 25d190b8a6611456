"""The controller interface. To add a controller, write its module and list it in `manager.CONTROLLERS`.

    class WidgetController(Controller[NamespacedName, View]):
        '''Reconciles a Widget when it or one of its pods changes.'''

        name = "widget-controller"
        subject = "Widget"
        reconcile = staticmethod(reconcile)

        def __init__(self, context: ControllerContext) -> None:
            self._widgets = context.cache(Widget)  # this also makes the manager watch Widgets
            self._pods = Dependents(context, Pod, self._widgets)

        def watch(self, enqueue: Enqueue) -> None:
            enqueue_changed(self._widgets, enqueue)
            self._pods.watch(enqueue)

        async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:
            widget = self._widgets.get(*key)
            return View(widget, self._pods.of(widget)) if widget is not None else None

`reconcile` is a pure, module-level function. It receives the view and the current time, and returns the writes to make.
A controller with settings declares their dataclass as `options`, and its constructor receives an instance.
"""

from __future__ import annotations

import datetime as dt
from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, Generic, Protocol, TypeVar

from steersman import AsyncClient, Cache
from steersman._reconciliation.intents import Failure, Result
from steersman.cache import Index
from steersman.clock import Clock
from steersman.types import KubeObject
from steersman_control.controllers.framework.informers import Informers

Key = TypeVar("Key", bound=Hashable)
View = TypeVar("View")
K = TypeVar("K", bound=KubeObject)

NamespacedName = tuple[str, str]
Caches = Mapping[str, Cache[Any]]  # by kind


class Enqueue(Protocol):
    """Queues `key` for reconciliation.

    `cause` is the revision of the triggering change. `after` is a delay in seconds, which lets one reconciliation
    handle several changes.
    """

    def __call__(self, key: Any, cause: int, after: float = 0.0) -> None: ...


@dataclass(frozen=True, slots=True)
class ControllerContext:
    """The dependencies that every controller's constructor receives.

    Attributes:
        client: For reading data that no cache holds. Controllers write by returning intents, not through the client.
        informers: The served kinds and their caches.
        is_simulation: Whether this is a copy of a cluster, whose nodes have no agents.
    """

    client: AsyncClient
    clock: Clock
    informers: Informers
    is_simulation: bool = False

    def cache(self, view: type[K], **indexes: Index[K]) -> Cache[K]:
        """Return the shared cache of a kind, and add `indexes` to it. It is synced before the first reconciliation."""
        return self.informers.cache(view, **indexes)


class Controller(ABC, Generic[Key, View]):
    """Reconciles the objects of one kind.

    Attributes:
        name: The actor that is recorded for the controller's writes, such as "deployment-controller".
        options: The type of the controller's settings. If set, the controller is constructed with (context, options),
            and runs only if such settings are provided.
        observes_concurrently: Set this if `observe` waits for a service other than the API. The keys of a round are
            then observed concurrently.
        subject: The kind that the (namespace, name) keys refer to. If reconciling an object stalls or crashes the
            member twice, `steersman_control.watchdog` excludes that object.
    """

    name: ClassVar[str]
    options: ClassVar[type | None] = None
    observes_concurrently: ClassVar[bool] = False
    subject: ClassVar[str] = ""

    @abstractmethod
    def watch(self, enqueue: Enqueue) -> None:
        """Subscribe to caches, so that each relevant change enqueues the keys that it affects."""

    @abstractmethod
    async def observe(self, key: Key, failure: Failure | None) -> View | None:
        """Collect the input for `reconcile`, or return None if there is nothing to reconcile.

        `failure` is set if an intent from the previous reconciliation of `key` failed.
        """

    @abstractmethod
    def reconcile(self, view: View, now: dt.datetime) -> Result:
        """Return the intents that move the view towards the desired state. This must have no side effects."""

    def note_result(self, result: Result) -> None:
        """Called with the result of `reconcile` before its writes are sent."""


def enqueue_changed(
    cache: Cache[K], enqueue: Enqueue, keys: Callable[[K], Iterable[Hashable]] = lambda obj: [(obj.namespace, obj.name)]
) -> None:
    """Enqueue the `keys` of every object that is created, updated or deleted: by default, its (namespace, name)."""

    def changed(old: K | None, new: K | None) -> None:
        obj = new or old
        assert obj is not None
        for key in keys(obj):
            enqueue(key, cache.change_revision)

    cache.subscribe(changed)

"""The decorators that define a controller."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Generic, TypeVar

from steersman import selectors
from steersman.controller._context import Context
from steersman.controller._settings import Settings
from steersman.models import Resource

R = TypeVar("R", bound=Resource)
Function = Callable[[R, Context], Awaitable[None] | None]
ErrorHandler = Callable[[R, Context, Exception], Awaitable[None] | None]
F = TypeVar("F", bound=Callable[..., object])


def _checked(function: F, count: int = 2, arguments: str = "two arguments: the object and a Context") -> F:
    try:
        inspect.signature(function, follow_wrapped=False).bind(*[None] * count)
    except TypeError:
        raise TypeError(f"a controller's function must take {arguments}") from None
    return function


class Controller(Generic[R]):
    """A reconcile function with its settings. Create one with the decorator `controller`."""

    _settings: Settings
    _reconcile: Function[R]
    _finalize: Function[R] | None = None
    _handle_error: ErrorHandler[R] | None = None

    def finalizer(self, function: Function[R]) -> Function[R]:
        """Decorate a function that cleans up before an object is deleted.

        The object stays until the function returns without raising and without calling `requeue_after`. The finalizer
        `controller.steersman.io/NAME` is added before an object is first reconciled.
        """
        if self._finalize is not None:
            raise ValueError(f"the controller {self._settings.name} already has a finalizer")
        self._finalize = _checked(function)
        return function

    def on_error(self, function: ErrorHandler[R]) -> ErrorHandler[R]:
        """Decorate a function that updates the status after a call raised, or one of its writes was rejected.

        It receives a new copy of the object, a `Context` and the error. Only its changes to the status and its events
        are saved. The failed call is retried in any case. For a rejected write, the error is an `ApiError`. Conflicts are
        retried for over a minute before they count as failures.

        The handler's changes stay until the reconcile function sets the same fields. The event `ReconcileFailed` is
        repeated every 30 minutes, or every 5 if the error's text keeps changing.
        """
        if self._handle_error is not None:
            raise ValueError(f"the controller {self._settings.name} already has an error handler")
        self._handle_error = _checked(function, 3, "three arguments for `on_error`: the object, a Context and an error")
        return function


def controller(
    name: str,
    kind: type[R],
    *,
    owns: Iterable[type[Resource]] = (),
    reads: Iterable[type[Resource]] = (),
    namespace: str = "",
    labels: str = "",
    resync: float = 600.0,
    workers: int = 8,
    permissions: Mapping[type[Resource] | tuple[type[Resource], str], Sequence[str]] | None = None,
) -> Callable[[Function[R]], Controller[R]]:
    """Decorate a function, plain or async, that reconciles one object of `kind`.

    The function receives a copy of the object and a `Context`. Changes to the copy, including its status, are saved
    when the function returns. If it raises, its changes are discarded, and it is retried with back-off.

    Args:
        name: Identifies the controller's Lease, finalizer and owned objects. Do not change it later.
        kind: A model class.
        owns: The kinds that the function applies or deletes.
        reads: Other kinds that the function reads.
        namespace: The only namespace to watch. By default, all are watched.
        labels: A label selector for the objects to reconcile.
        resync: Seconds after which an unchanged object is reconciled again.
        workers: How many objects are reconciled at the same time.
        permissions: Further verbs for `manifests` to grant, by kind or by kind and subresource, as in
            `{Deployment: ["patch"], (Pod, "log"): ["get"]}`.
    """
    settings = Settings(
        name,
        kind,
        tuple(owns),
        tuple(reads),
        namespace,
        selectors.parse(labels),
        resync,
        workers,
        dict(permissions or {}),
    )

    def decorate(function: Function[R]) -> Controller[R]:
        definition = Controller[R]()
        definition._settings, definition._reconcile = settings, _checked(function)
        return definition

    return decorate

"""The interfaces through which the parts of a pod's lifecycle reach the pod's worker and a container's worker."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from pathlib import Path
from typing import Any, Protocol, TypeVar

from steersman.types.core import Container, Pod
from steersman_common.kubelet.events import Annotations
from steersman_common.kubelet.state import ContainerLocal, PodLocal
from steersman_node.pods.host import PodHost
from steersman_node.pods.startcount import StartCount
from steersman_node.pods.turns import Turns
from steersman_node.runtime import interface as rt

T = TypeVar("T")
Spawn = Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]]  # starts a task that ends with the pod's worker


class Stopping(Exception):  # noqa: N818 - not an error: the pod is being stopped
    """The pod is stopping, so the current step is abandoned."""


class PodContext(Protocol):
    """A pod's worker."""

    pod: Pod
    document: bytes
    local: PodLocal
    host: PodHost
    assigned_at: float  # when this worker got the pod, on the monotonic clock
    sandbox: rt.Sandbox | None
    start_count: StartCount
    turns: Turns
    is_suspended: bool  # the host is shutting down, and the pod's containers wait for its next boot

    @property
    def stopping(self) -> bool: ...

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task that is cancelled if the worker is abandoned."""
        ...

    async def unless_stopping(self, work: Awaitable[T]) -> T:
        """Await `work`. If the pod starts stopping, cancel `work` and raise Stopping."""
        ...

    async def pause(self, seconds: float) -> None:
        """Sleep, but return early if an object that the pod refers to changes. Raises Stopping if the pod stops."""
        ...

    def changed(self, *, urgent: bool = False) -> None:
        """Save and report the pod's local state. A step that relies on the record awaits `Checkpoint.flush`."""
        ...

    def save(self) -> None:
        """Save a change that the pod's status does not show."""
        ...

    def directory(self) -> Path: ...

    def end(self, reason: str, message: str, grace: float) -> None:
        """Stop the pod on the node's initiative. Its phase becomes Failed."""
        ...


class ContainerContext(Protocol):
    """A container's worker."""

    pod: PodContext
    spec: Container
    local: ContainerLocal

    def event(self, reason: str, message: str, *, warning: bool = False, annotations: Annotations = None) -> None:
        """Record an event about the container."""
        ...

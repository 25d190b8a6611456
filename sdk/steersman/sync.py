"""The synchronous client. It runs `AsyncClient` on an event loop in a background thread.

    with Client.connect() as client:
        client.apply(Path("web.yaml"), check=True)
        client.wait_for_rollout("deployments", "web")

Functions that are passed to the client, such as the condition of `wait`, run in that thread. They should not block, and
cannot call a `Client`.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, Self, TypeVar

from steersman._blocking import BlockingCalls
from steersman._client.base import adopt_methods
from steersman._client.thread import shared_thread
from steersman.answers import Answer, Finding
from steersman.client import AsyncClient, ObjectList, WatchEvent, WriteResult
from steersman.errors import ApiError
from steersman.traces import Trace
from steersman.types import KubeObject
from steersman.undoing import Undoing

__all__ = [
    "Answer",
    "ApiError",
    "AsyncClient",
    "Client",
    "Finding",
    "KubeObject",
    "ObjectList",
    "Trace",
    "Undoing",
    "WatchEvent",
    "WriteResult",
]

R = TypeVar("R")


@adopt_methods
class Client(BlockingCalls):
    """The blocking, thread-safe client for one cluster.

    It has the methods of `AsyncClient` with the same signatures, except for `exec`, `attach` and `over`.
    """

    def __init__(self, make: Callable[[], AsyncClient] | None = None) -> None:
        if not callable(make):
            raise TypeError("create a client with Client.connect()")

        async def create() -> AsyncClient:
            return make()

        self._thread = shared_thread()
        self._client = self._thread.run(create())

    @classmethod
    def connect(cls, cluster: str = "", *, path: str | Path | None = None) -> Client:
        """Create a client, as `AsyncClient.connect` does. Raises ConfigError."""
        return cls(lambda: AsyncClient.connect(cluster, path=path))

    @property
    def namespace(self) -> str:
        """The default for calls and objects that name no namespace. It can be assigned."""
        return self._client.namespace

    @namespace.setter
    def namespace(self, namespace: str) -> None:
        self._client.namespace = namespace

    def acting_as(self, actor: str) -> Client:
        """Return a client on the same connection whose writes are attributed to `actor`."""
        return Client(lambda: self._client.acting_as(actor))

    def call(self, work: Callable[[AsyncClient], Coroutine[Any, Any, R]]) -> R:
        """Run a coroutine function with the underlying `AsyncClient`, and return its result."""
        return self._thread.run(work(self._client))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

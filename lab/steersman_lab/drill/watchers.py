"""Checks that run during a fault: no acknowledged write is lost, and a singleton pod never runs twice."""

from __future__ import annotations

import threading
from abc import ABC, abstractmethod
from concurrent.futures import ThreadPoolExecutor
from types import TracebackType
from typing import Final, Self

from steersman import ApiError, Client
from steersman.clock import SystemClock
from steersman_lab.drill.hosts import Hosts

CALL_S: Final = 2.0  # the timeout of one write, which is then retried
WRITE_PAUSE_S: Final = 0.05
POLL_S: Final = 0.25


class _Watcher(ABC):
    """A context manager that calls `poll` repeatedly in a thread.

    An exception from `poll` is raised on exit, because a check that did not run must not pass.
    """

    pause_s = POLL_S

    def __init__(self) -> None:
        self._stop = threading.Event()
        self._thread = ThreadPoolExecutor(1, type(self).__name__)

    @abstractmethod
    def poll(self) -> None: ...

    def _run(self) -> None:
        while not self._stop.wait(self.pause_s):
            self.poll()

    def __enter__(self) -> Self:
        self._watching = self._thread.submit(self._run)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._stop.set()
        self._thread.shutdown()
        if error is None:
            self._watching.result()


class Writer(_Watcher):
    """Creates one ConfigMap after the other, and knows which writes were acknowledged.

    Attributes:
        longest_s: the longest time without an acknowledged write.
    """

    pause_s = WRITE_PAUSE_S

    def __init__(self, client: Client, namespace: str) -> None:
        super().__init__()
        self.acknowledged: list[str] = []
        self._client, self._namespace = client, namespace
        self._clock = SystemClock()
        self._last = self._clock.monotonic()
        self.longest_s = 0.0

    def poll(self) -> None:
        name = f"write-{len(self.acknowledged)}"
        document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
        try:
            self._client.create(document, namespace=self._namespace, timeout=CALL_S)
            acknowledged = True
        except ApiError as error:
            acknowledged = error.reason == "AlreadyExists"  # a write whose response was lost exists all the same
        now = self._clock.monotonic()
        self.longest_s = max(self.longest_s, now - self._last)
        if acknowledged:
            self._last = now
            self.acknowledged.append(name)

    def lost(self) -> list[str]:
        """Return the acknowledged writes that are missing from the cluster. Raises ApiError."""
        config_maps = self._client.list("configmaps", self._namespace)
        return sorted({*self.acknowledged} - {document["metadata"]["name"] for document in config_maps})


class InstanceCounter(_Watcher):
    """Counts the processes with an argument that only one pod's container has.

    Attributes:
        most: the highest number of simultaneous processes.
    """

    def __init__(self, hosts: Hosts, argument: str) -> None:
        super().__init__()
        self.most = 0
        self._hosts = hosts
        self._argument = argument

    def poll(self) -> None:
        self.most = max(self.most, self._hosts.running(self._argument))

"""What all commands that change a project share: its lock, and stopping and removing its services."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from functools import cached_property

from steersman import config as configuration
from steersman._client.thread import shared_thread
from steersman.client import AsyncClient
from steersman_cli.commands.apps.compose.selection import Selection, say
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases.lock import Lock, held
from steersman_cli.framework.session import R


class Control(Selection):
    """One run of a command that changes the project."""

    lock: Lock | None = None  # inside `locked`

    @cached_property
    def cluster(self) -> configuration.ClusterConfig:
        return replace(self.session.registry_config(), namespace=self.namespace)

    def run(self, work: Callable[[AsyncClient], Awaitable[R]]) -> R:
        """Inside `locked`, `work` fails once the lock is lost."""

        async def guarded(client: AsyncClient) -> R:
            if self.lock is None:
                return await work(client)
            async with self.lock.guard(client) as guarded_client:
                return await work(guarded_client)

        return super().run(guarded)

    @contextmanager
    def locked(self, command: str, *, force: bool = False, create_namespace: bool = False) -> Iterator[Lock]:
        """Hold the project's lock, with the arguments of `held`. Raises LockError.

        A thread renews the lock, because commands block between their calls of `run`, for example to build images.
        """
        self.session.namespace = self.namespace  # this may ask the cluster, which the thread cannot do
        with shared_thread().enter(self.holding(command, force=force, create_namespace=create_namespace)) as lock:
            self.lock = lock
            try:
                yield lock
                lock.check()
            finally:
                self.lock = None

    async def unlock(self) -> None:
        """Release the lock of `locked` early, from inside `run`."""
        if self.lock is not None:
            await shared_thread().finish(self.lock.release())

    @asynccontextmanager
    async def holding(
        self, command: str, *, force: bool = False, create_namespace: bool = False
    ) -> AsyncIterator[Lock]:
        """Like `locked`, for code inside `run`, which must then use `Lock.guard` itself.

        Each lock starts a change for `steer undo`, so every round of `watch` is one. It includes a new namespace.
        """
        self.session.end_change()
        async with self.session.connect() as client:
            self.session.join_change(client)
            async with held(
                client, self.project_name, self.namespace, command, say, force=force, create_namespace=create_namespace
            ) as lock:
                yield lock

    def remover(self, client: AsyncClient) -> Remover:
        return Remover(client, self.project_name, self.namespace, say, cluster=self.cluster)

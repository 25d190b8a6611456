"""Lets tasks that wait at the same time share their requests.

A command waits for many services at once, and the longer the more there are. With a poll for each service, its cost
would grow with the square of the project.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial
from typing import Generic, TypeVar

from steersman.client import AsyncClient
from steersman.types import Pod
from steersman_cli.compose.conversion._claims import PROJECT, SERVICE
from steersman_cli.compose.releases._states import POLL_S, Service, service_of

Answer = TypeVar("Answer")


class _SharedRead(Generic[Answer]):
    """Reads for several names at once, with one request in flight. An answer is always newer than its question."""

    def __init__(self, read: Callable[[Collection[str]], Awaitable[Answer]]) -> None:
        self._read = read
        self._in_flight = asyncio.Lock()
        self._unanswered: list[tuple[str, asyncio.Future[Answer]]] = []

    async def ask(self, name: str) -> Answer:
        own: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        self._unanswered.append((name, own))
        async with self._in_flight:
            if not own.done():  # this task also asks for those that wait behind it
                questions = list(self._unanswered)
                answer = await self._read({asked for asked, _ in questions})
                del self._unanswered[: len(questions)]
                for _, future in questions:
                    future.set_result(answer)
        return own.result()


class Poller:
    """Polls the objects of one project. Its methods raise ApiError."""

    def __init__(self, client: AsyncClient, project: str, namespace: str) -> None:
        self.client = client
        self._project = project
        self._namespace = namespace
        self._pausing = asyncio.Lock()
        self._pauses = 0
        self._may_change = True
        self._pods = _SharedRead(self._read_pods)
        self._names_by_kind: dict[str, _SharedRead[set[str]]] = {}

    async def pause(self) -> bool:
        """Wait for the next poll, which all tasks make together. Return False if a simulation no longer changes."""
        earlier_pauses = self._pauses
        async with self._pausing:
            if self._pauses == earlier_pauses:
                self._may_change = await self.client.pause(POLL_S)
                self._pauses += 1
        return self._may_change

    async def unfinished_pods(self, service: Service) -> list[Pod]:
        name = service_of(service.workload)
        return (await self._pods.ask(name)).get(name, [])

    async def exists(self, kind: str, name: str) -> bool:
        read = self._names_by_kind.setdefault(kind, _SharedRead(partial(self._read_names, kind)))
        return name in await read.ask(name)

    async def _read_pods(self, services: Collection[str]) -> Mapping[str, list[Pod]]:
        labels = f"{PROJECT}={self._project},{SERVICE} in ({','.join(sorted(services))})"
        pods: dict[str, list[Pod]] = {}
        for pod in await self.client.list(Pod, self._namespace, labels=labels):
            if not pod.finished:
                pods.setdefault(pod.metadata.labels[SERVICE], []).append(pod)
        return pods

    async def _read_names(self, kind: str, names: Collection[str]) -> set[str]:
        fields = f"metadata.name={next(iter(names))}" if len(names) == 1 else ""  # a field selector has no `in`
        listed = await self.client.list(kind, self._namespace, fields=fields)
        return {document["metadata"]["name"] for document in listed}

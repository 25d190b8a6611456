"""What the leader knows of the nodes' proxies: the routes that they serve, and each agent's latest request counts.

Nothing is persisted. A new leader knows the routes once its Ingress controller has published them, and a node's counts
once its agent has connected.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from functools import cached_property
from itertools import chain
from typing import Final, NamedTuple

from steersman.clock import Clock
from steersman.types.proxy import Route
from steersman.v1 import node_pb2
from steersman_common.network.proxymetrics import CountedObject, counted_objects

QUERY_TIMEOUT_S: Final = 3.0  # a little more than an agent waits for its Envoy

Send = Callable[[str, node_pb2.GatewayMessage], bool]  # returns whether the node has a session


class Served:
    """The routes that the Ingress controller has published. `excluded` names the nodes that run no proxy."""

    def __init__(self, hosts: Iterable[Iterable[Route]], excluded: Collection[str]) -> None:
        self._hosts = tuple(hosts)
        self.excluded = frozenset(excluded)

    @cached_property
    def objects(self) -> Mapping[str, CountedObject]:
        """The Ingresses and routes by name, such as "ingress/namespace/name"."""
        return counted_objects(chain.from_iterable(self._hosts))

    @cached_property
    def services(self) -> frozenset[str]:
        """The Services that get their requests."""
        return frozenset(service for counted in self.objects.values() for service in counted.services)


class _Report(NamedTuple):
    counts: node_pb2.RequestCounts
    expires_at: float  # monotonic


class Proxies:
    """The proxies of all nodes.

    Attributes:
        served: None until the routes are known.
        send: sends a message to a node's agent.
    """

    def __init__(self, clock: Clock) -> None:
        self.served: Served | None = None
        self.send: Send = lambda _node, _message: False
        self._clock = clock
        self._reports: dict[str, _Report] = {}
        self._querying = asyncio.Lock()
        self._query_id = 0
        self._answers: dict[str, node_pb2.RequestCounts] = {}  # to the latest query
        self._unanswered: set[str] = set()
        self._all_answered = asyncio.Event()

    def publish(self, hosts: Mapping[str, Iterable[Route]], excluded: Collection[str]) -> None:
        """Take the routes that were sent to the nodes."""
        self.served = Served(hosts.values(), excluded)

    def report(self, node: str, samples: node_pb2.ResourceSamples, expires_at: float) -> None:
        """Take the counts in a node's samples."""
        self._reports[node] = _Report(samples.requests, expires_at)

    def answer(self, node: str, counts: node_pb2.RequestCounts) -> None:
        """Take an agent's answer to a query."""
        if node in self._reports:
            self._reports[node] = self._reports[node]._replace(counts=counts)
        if counts.query_id == self._query_id and node in self._unanswered:
            self._answers[node] = counts
            self._unanswered.remove(node)
            if not self._unanswered:
                self._all_answered.set()

    def drop_expired(self) -> None:
        now = self._clock.monotonic()
        self._reports = {node: report for node, report in self._reports.items() if now <= report.expires_at}

    def clear(self) -> None:
        """Forget everything. Call this when the member loses leadership."""
        self.served = None
        self._reports.clear()

    def latest(self) -> dict[str, node_pb2.RequestCounts]:
        """Return the counts of the nodes that have sent samples recently."""
        self.drop_expired()
        return {node: report.counts for node, report in self._reports.items()}

    async def current(self) -> dict[str, node_pb2.RequestCounts]:
        """Like `latest`, but with counts that were taken after this call began. Agents that do not answer are left out.

        Callers that arrive during one query share the next.
        """
        outdated = self._query_id
        async with self._querying:
            if self._query_id == outdated:
                await self._query()
            return dict(self._answers)

    async def _query(self) -> None:
        self._query_id += 1
        message = node_pb2.GatewayMessage(request_query=node_pb2.RequestQuery(id=self._query_id))
        self._answers = {}
        self._unanswered = {node for node in self.latest() if self.send(node, message)}
        self._all_answered.clear()
        if self._unanswered:
            with suppress(TimeoutError):
                async with asyncio.timeout(QUERY_TIMEOUT_S):
                    await self._all_answered.wait()

"""Forwards a Compose pod's queries to the nameservers in its `dns` key.

As with Docker, each query leaves from the pod's own network namespace. So 127.0.0.1 is the pod and never the node, a VPN
container's routes apply, and a query reaches nothing that the pod's NetworkPolicies forbid. If no such server answers,
the node's nameservers are not asked instead.

Such a server may forward the query back to us, as a Pi-hole with the upstream 127.0.0.11 does. A question that is
already in flight waits for that answer instead of being sent again, so a loop ends with one timeout.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from dnslib import DNSError, DNSRecord

from steersman_common.network.ipfamilies import IPV4, canonical, family_of
from steersman_net.dns.entries import Client
from steersman_net.dns.messages import HEADER
from steersman_net.dns.records import AAAA, A, Zone
from steersman_net.dns.upstream import MAX_IN_FLIGHT, Upstream
from steersman_net.kernel.netns import NamespaceThread


class _Asked(NamedTuple):
    """Queries with these values in common can share a response."""

    question: bytes  # in lower case
    flags: bytes
    extensions: tuple[int, ...]  # the EDNS version and flags
    stream: bool


class PodUpstream(Upstream):
    """The nameservers of one pod. A nameserver is an address, or the name of a service in the pod's project."""

    def __init__(self, client: Client, zone: Zone, thread: Callable[[], NamespaceThread]) -> None:
        super().__init__(self._addresses)
        self.client = client
        self._zone = zone
        self._thread = thread
        self._in_flight: dict[_Asked, asyncio.Task[bytes | None]] = {}
        self._waiting = 0

    def __bool__(self) -> bool:
        return True  # a service without containers is a server that fails, not a missing one

    @property
    def busy(self) -> bool:
        return self._waiting >= MAX_IN_FLIGHT

    def _addresses(self) -> list[str]:
        kind = A if family_of(self.client.address) is IPV4 else AAAA
        addresses = []
        for nameserver in self.client.nameservers:
            if canonical(nameserver):
                addresses.append(nameserver)
            elif answer := self._zone.project_answer(nameserver, kind, self.client):
                addresses += [str(record.data) for record in answer.records if record.type == kind]
        return addresses

    async def ask(self, query: bytes, *, stream: bool) -> bytes | None:
        asked = _asked(query, stream=stream)
        if asked not in self._in_flight:
            self._in_flight[asked] = asyncio.create_task(super().ask(query, stream=stream))
            self._in_flight[asked].add_done_callback(lambda _: self._in_flight.pop(asked))
        self._waiting += 1
        try:
            response = await asyncio.shield(self._in_flight[asked])
        finally:
            self._waiting -= 1
        if response is None:
            return None
        end = HEADER + len(asked.question)
        has_question = response[HEADER:end].lower() == asked.question
        # The client checks the ID, and perhaps the case of the name.
        return query[:2] + response[2:HEADER] + (query if has_question else response)[HEADER:end] + response[end:]

    async def _socket(self, family: int, kind: int) -> socket.socket:
        if self.client.netns is None:
            raise OSError("the pod's network namespace is not known yet")
        thread = self._thread()
        return await thread.run(_socket_in, thread, self.client.netns, family, kind)


def _asked(query: bytes, *, stream: bool) -> _Asked:
    """Describe a query that the server has already parsed."""
    record = DNSRecord.parse(query)
    try:
        question = bytes(DNSRecord(q=record.q).pack())[HEADER:].lower()
    except DNSError:
        question = query[HEADER:].lower()
    return _Asked(question, query[2:4], tuple(extension.ttl for extension in record.ar), stream)


def _socket_in(thread: NamespaceThread, netns_path: str, family: int, kind: int) -> socket.socket:
    with Path(netns_path).open("rb") as namespace, thread.visiting(namespace.fileno()):
        return socket.socket(family, kind | socket.SOCK_NONBLOCK)


class PodUpstreams:
    """The upstreams of this node's pods that have their own nameservers."""

    def __init__(self, zone: Zone) -> None:
        self._zone = zone
        self._by_address: dict[str, PodUpstream] = {}
        self._thread: NamespaceThread | None = None

    def of(self, address: str) -> PodUpstream | None:
        """Return the upstream of the pod at an address, or None if the node's nameservers serve it."""
        client = self._zone.clients.get(address)
        if client is None or not client.nameservers:
            return None
        if address not in self._by_address or self._by_address[address].client != client:
            clients = self._zone.clients
            self._by_address = {key: each for key, each in self._by_address.items() if clients.get(key) == each.client}
            self._by_address[address] = PodUpstream(client, self._zone, self._started_thread)
        return self._by_address[address]

    def _started_thread(self) -> NamespaceThread:
        self._thread = self._thread or NamespaceThread("dns-pods")
        return self._thread

    def close(self) -> None:
        for upstream in self._by_address.values():
            upstream.close()
        if self._thread is not None:
            self._thread.close()

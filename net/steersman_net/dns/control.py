"""The protocol between the agent and the DNS server process: messages on a Unix socket.

    the process, first        its `Settings` and its sockets (`greet`)
    the agent                 `Names`: all Services, then the changes. An empty message stops the process
    the process               its metrics, as text

Each message except the greeting is preceded by its length in four bytes.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Mapping
from typing import Final, NamedTuple

import msgspec

from steersman_common.network.proxyhealth import ProxyHealth
from steersman_net.dns.entries import Client, Entry
from steersman_net.services.healthcheck import HealthCheck

GREETING_BYTES: Final = 64 << 10


class Settings(msgspec.Struct, frozen=True):
    """The DNS process's settings. The agent replaces a process whose settings are outdated.

    Attributes:
        program: the command line that starts the process.
        release: the version of Steersman. A running process does not pick up upgraded files.
        control: the path of the Unix socket that agents connect to.
    """

    program: tuple[str, ...]
    release: str
    control: str
    address: str
    domain: str
    service_cidr: str
    cluster_cidrs: tuple[str, ...]  # all other ranges that have reverse records
    resolv_conf: str


class Names(msgspec.Struct, frozen=True):
    """An update: the changed Services by key (None if deleted), all namespaces and all health checks.

    With `whole`, `services` is the complete set. `custom` is the data of the ConfigMap `coredns-custom`, or None if it is
    unchanged. `groups` has the DNS groups of each namespace that is in any.
    """

    services: Mapping[str, Entry | None]
    namespaces: tuple[str, ...]
    health: Mapping[str, HealthCheck]
    whole: bool = False
    custom: Mapping[str, str] | None = None
    groups: Mapping[str, tuple[str, ...]] = {}
    proxy_health: ProxyHealth | None = None  # None: not served
    internal_clients: frozenset[str] | None = None  # addresses that may not resolve outside names; None: unchanged
    compose_clients: Mapping[str, Client] = {}  # all of this node's, by address


class Sockets(NamedTuple):
    """The DNS sockets. The agent and the process both hold them open, so queries queue up while either restarts."""

    datagrams: socket.socket
    streams: socket.socket

    def close(self) -> None:
        for channel in self:
            channel.close()


def greet(agent: socket.socket, settings: bytes, sockets: Sockets) -> None:
    """Send this process's settings and sockets to an agent that has connected. Raises OSError."""
    socket.send_fds(agent, [settings], [channel.fileno() for channel in sockets])


def greeting(process: socket.socket) -> tuple[bytes, Sockets]:
    """Receive a process's settings and sockets. Raises OSError."""
    settings, descriptors, _, _ = socket.recv_fds(process, GREETING_BYTES, len(Sockets._fields))
    if len(descriptors) != len(Sockets._fields):
        raise ConnectionError("the DNS server process exited")
    return settings, Sockets(*(socket.socket(fileno=descriptor) for descriptor in descriptors))


def send(writer: asyncio.StreamWriter, message: bytes) -> None:
    writer.write(len(message).to_bytes(4, "big") + message)


async def receive(reader: asyncio.StreamReader) -> bytes:
    """Read one message. Raises OSError, or IncompleteReadError when the other side is gone."""
    return await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))

"""The node's DNS server process. It outlives the agent that started it, so DNS works while no agent runs.

It starts answering after the first `Names` message, and keeps its data when the agent exits. The next agent connects to
the control socket and sends all names again. The process exits when an agent tells it to, or when no agent will connect:

- the control socket's file was deleted (the host has left the cluster) or belongs to another process
- the agents' lock file is empty, which means that a version 0.1 agent is running and serves DNS itself

    python -P -m steersman_net.dns.process SETTINGS DATAGRAMS STREAMS CONTROL AGENT

The last four arguments are the file descriptors of sockets.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import socket
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from steersman.clock import SystemClock
from steersman_common.process import logs
from steersman_net.dns.control import Names, Settings, Sockets, greet, receive, send
from steersman_net.dns.metrics import METRICS
from steersman_net.dns.records import Zone
from steersman_net.dns.resolvconf import ResolvConf
from steersman_net.dns.server import DnsServer
from steersman_net.dns.upstream import Upstream
from steersman_net.services.healthcheck import HealthChecks

log = logging.getLogger("net.dns.server")

REPORT_S: Final = 1.0  # interval between metrics reports, while queries arrive
AGENT_POLL_S: Final = 0.1


class DnsProcess:
    """Answers DNS queries, and accepts one agent at a time on the control socket."""

    def __init__(self, settings: Settings, sockets: Sockets, control: socket.socket, agent: socket.socket) -> None:
        self._settings = settings
        self._sockets = sockets
        self._control = control
        self._agent = agent  # the connection to the agent that started this process
        self._path = Path(settings.control)
        self._inode = self._path.stat().st_ino
        self._zone = Zone(settings.domain, settings.service_cidr, settings.cluster_cidrs, settings.address)
        self._resolv_conf = ResolvConf(settings.resolv_conf)
        self._server = DnsServer(self._zone, Upstream(self._nameservers), SystemClock())
        self._health_checks = HealthChecks(SystemClock())
        self._answering = False

    def _nameservers(self) -> list[str]:
        """The host's nameservers. A host may list this server to resolve Services; forwarding to it would loop."""
        return [address for address in self._resolv_conf.read().nameservers if address != self._settings.address]

    async def run(self) -> None:
        """Serve until an agent stops this process, or no further agent is expected."""
        agent: socket.socket | None = self._agent
        while agent and not await self._follow(agent):
            agent = await self._next_agent()
        self._health_checks.close()
        await self._server.stop()

    async def _next_agent(self) -> socket.socket | None:
        while self._expects_agent():
            with suppress(TimeoutError, OSError):
                async with asyncio.timeout(AGENT_POLL_S):
                    agent, _ = await asyncio.get_running_loop().sock_accept(self._control)
                greet(agent, msgspec.json.encode(self._settings), self._sockets)
                return agent
        return None

    def _expects_agent(self) -> bool:
        try:
            is_own_socket = self._path.stat().st_ino == self._inode
        except FileNotFoundError:
            return False
        lock = self._path.with_name("lock")
        return is_own_socket and (not lock.exists() or lock.stat().st_size > 0)

    async def _follow(self, agent: socket.socket) -> bool:
        """Apply an agent's messages. Return True if this process must exit, or False if the agent only disconnected."""
        reader, writer = await asyncio.open_unix_connection(sock=agent)
        reporting = asyncio.create_task(_report_metrics(writer))
        try:
            while message := await receive(reader):
                await self._apply(msgspec.json.decode(message, type=Names))
        except (OSError, asyncio.IncompleteReadError):
            return False
        finally:
            reporting.cancel()
            writer.close()
        return True

    async def _apply(self, names: Names) -> None:
        gone = set(self._zone.services) - names.services.keys() if names.whole else ()
        for key in gone:
            self._zone.update(key, None)
        for key, entry in names.services.items():
            self._zone.update(key, entry)
        self._zone.namespaces = names.namespaces
        self._zone.set_groups(names.groups)
        self._zone.set_clients(names.compose_clients)
        if names.internal_clients is not None:
            self._server.internal_clients = names.internal_clients
        if names.custom is not None:
            self._customize(names.custom)
        await self._health_checks.follow(names.health, names.proxy_health)
        if not self._answering:
            self._answering = True
            await self._server.start(*self._sockets)

    def _customize(self, data: Mapping[str, str]) -> None:
        if not data:
            self._server.customize(None)
            return
        from steersman_net.dns.custom import CustomNames  # noqa: PLC0415 - most clusters do not need it

        try:
            self._server.customize(CustomNames(data, self._zone, self._settings.address, self._nameservers))
        except Exception:  # exiting would stop DNS on all nodes at once
            log.exception("cannot apply the ConfigMap coredns-custom")


async def _report_metrics(writer: asyncio.StreamWriter) -> None:
    sent = b""
    while True:
        text = METRICS.text().encode()
        if text != sent:
            send(writer, text)
            await writer.drain()
            sent = text
        await asyncio.sleep(REPORT_S)


def main() -> None:
    import uvloop  # noqa: PLC0415 - as in the agent

    logs.setup()
    settings, *numbers = sys.argv[1:]
    datagrams, streams, control, agent = sockets = [socket.socket(fileno=int(number)) for number in numbers]
    for channel in sockets:
        channel.setblocking(False)
    gc.freeze()
    process = DnsProcess(msgspec.json.decode(settings, type=Settings), Sockets(datagrams, streams), control, agent)
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(process.run())


if __name__ == "__main__":
    main()

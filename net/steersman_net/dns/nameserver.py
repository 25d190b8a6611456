"""Starts and updates the node's DNS server process (`steersman_net.dns.process`), which keeps running without an agent.

`start` adopts the process of a previous agent. If there is none, or its version or settings differ, a new process is
started, and the old process exits once the new one has been sent all names. The agent and the process share the
sockets, so no query is lost during a replacement or a restart.
"""

from __future__ import annotations

import asyncio
import logging
import os
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec

from steersman._children import module_command
from steersman.version import VERSION
from steersman_common.network.ipfamilies import family_of, host_port
from steersman_common.process.cancellation import cancel_and_wait
from steersman_net import metrics
from steersman_net.dns.control import Names, Settings, Sockets, greeting, receive, send
from steersman_net.kernel.links import NetworkError
from steersman_net.kernel.netns import NamespaceThread
from steersman_net.view import HostNetwork

log = logging.getLogger(__name__)

PORT: Final = 53
BACKLOG: Final = 256  # connections that wait while a process starts
# The default buffer holds about 250 queries. Each query that a burst drops costs its client a timeout of five seconds.
RECEIVE_BUFFER_BYTES: Final = 2 << 20
SO_RCVBUFFORCE: Final = 33
IP_FREEBIND: Final = 15  # allows binding to an address that is missing until the next repair
RETRY_S: Final = 1.0  # delay before restarting a process that has exited
GREETING_TIMEOUT_S: Final = 10.0  # how long a running process may take to send its settings and sockets
CONNECT_ATTEMPTS: Final = 3  # retries are needed if the process closes the connection without a greeting
CONTROL: Final = "dns.sock"


class Nameserver:
    """Manages the DNS server process.

    `names` returns all current names, or None before they are known. Call `changed` to send later changes.
    """

    def __init__(self, host: HostNetwork, names: Callable[[], Names | None]) -> None:
        self._control = Path(host.state_dir, CONTROL)
        self._address = (host.dns_ip, PORT)
        self._program = tuple(module_command("steersman_net.dns.process"))
        ipv6 = host.dual_stack
        self._settings = msgspec.json.encode(
            Settings(
                program=self._program,
                release=VERSION,
                control=str(self._control),
                address=host.dns_ip,
                domain=host.cluster_domain,
                service_cidr=host.service_cidr,
                cluster_cidrs=(*host.cluster_cidrs, *((ipv6.cluster_cidr, ipv6.service_cidr) if ipv6 else ())),
                resolv_conf=host.resolv_conf,
            )
        )
        self._names = names
        self._sockets: Sockets | None = None
        self._process: asyncio.StreamWriter | None = None
        self._has_all_names = False
        self._outdated: socket.socket | None = None  # connection to a process that is being replaced
        self._task: asyncio.Task[None] | None = None

    async def start(self, thread: NamespaceThread) -> None:
        """Start serving DNS in the thread's network namespace.

        Raises:
            NetworkError: the address or the port is taken or not ours.
        """
        try:
            process = await thread.run(self._adopt)
        except OSError as error:
            address, port = self._address
            raise NetworkError(
                f"cannot listen for DNS queries on {host_port(address, port)}: {error.strerror or error}"
            ) from error
        self._task = asyncio.create_task(self._supervise(thread, process), name="net-dns")

    def changed(self, names: Names) -> None:
        """Send the changes to the process."""
        if self._process and self._has_all_names:
            send(self._process, msgspec.json.encode(names))
        else:
            self._send_all()

    async def stop(self, *, leave: bool) -> None:
        """Disconnect from the process. Stop it too, unless `leave` is set."""
        if self._process and not leave:
            send(self._process, b"")
            await self._process.drain()
        if self._task:
            await cancel_and_wait(self._task)
        for channel in (self._outdated, *(self._sockets or ())):
            if channel:
                channel.close()

    # --- the process ---

    def _adopt(self) -> socket.socket | None:
        """Reuse the running process's sockets, or open new ones. Raises OSError.

        Return a connection to that process if its version and settings are current.
        """
        greeted = self._connect()
        if greeted is None:
            self._sockets = _listen(self._address)
            return None
        process, settings, sockets = greeted
        if sockets.datagrams.getsockname()[:2] == self._address:
            self._sockets = sockets
        else:
            sockets.close()
            self._sockets = _listen(self._address)
        if settings == self._settings:
            return process
        log.info("restarting the DNS server: its version or settings have changed")
        self._outdated = process
        return None

    def _connect(self) -> tuple[socket.socket, bytes, Sockets] | None:
        """Connect to the running process and read its greeting. Return None if there is none. Raises OSError."""
        for _ in range(CONNECT_ATTEMPTS):
            process = socket.socket(socket.AF_UNIX)
            process.settimeout(GREETING_TIMEOUT_S)
            try:
                with _short_path(self._control) as path:
                    process.connect(path)
                return process, *greeting(process)
            except (FileNotFoundError, ConnectionRefusedError):
                process.close()
                return None
            except ConnectionError:  # the process hung up or is exiting, and still holds the port
                process.close()
                time.sleep(RETRY_S)
        return None

    async def _supervise(self, thread: NamespaceThread, process: socket.socket | None) -> None:
        """Stay connected to a process, and start another when it ends."""
        while True:
            try:
                await self._follow(process or await self._start_another(thread))
            except asyncio.IncompleteReadError:
                log.warning("the DNS server exited, restarting it")
            except Exception as error:
                log.warning("cannot start the DNS server, will retry: %s", error)
            process = None
            await asyncio.sleep(RETRY_S)

    async def _start_another(self, thread: NamespaceThread) -> socket.socket:
        """Start a process; return the connection to it. Raises OSError."""
        agent_end, process_end = socket.socketpair()
        with process_end:
            try:
                await thread.run(self._launch, process_end)
            except BaseException:
                agent_end.close()
                raise
        return agent_end

    def _launch(self, agent: socket.socket) -> None:
        assert self._sockets
        fresh = self._control.with_suffix(".new")
        fresh.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX) as control:
            with _short_path(fresh) as path:
                control.bind(path)
            control.listen()
            fresh.replace(self._control)
            descriptors = [channel.fileno() for channel in (*self._sockets, control, agent)]
            # With `setsid --fork`, the server is not a child of the agent, so the agent need not reap it.
            argv = ["setsid", "--fork", *self._program, self._settings.decode(), *map(str, descriptors)]
            subprocess.run(argv, stdin=subprocess.DEVNULL, pass_fds=descriptors, cwd="/", check=True)

    async def _follow(self, process: socket.socket) -> None:
        """Send a process all names, and read from it until it ends."""
        process.setblocking(False)
        reader, self._process = await asyncio.open_unix_connection(sock=process)
        try:
            self._send_all()
            while True:
                metrics.DNS_RELAYED.text = (await receive(reader)).decode()
        finally:
            self._process.close()
            self._process, self._has_all_names = None, False

    def _send_all(self) -> None:
        names = self._names()
        if self._process is None or names is None:
            return
        send(self._process, msgspec.json.encode(names))
        self._has_all_names = True
        if self._outdated:
            with suppress(OSError):
                self._outdated.sendall(bytes(4))  # an empty message, which stops the old process
            self._outdated.close()
            self._outdated = None


def _listen(address: tuple[str, int]) -> Sockets:
    """Open the DNS server's sockets. Raises OSError."""
    sockets: list[socket.socket] = []
    try:
        for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
            channel = socket.socket(family_of(address[0]).socket_family, kind)
            sockets.append(channel)
            channel.setsockopt(socket.SOL_IP, IP_FREEBIND, 1)
            if kind == socket.SOCK_STREAM:
                channel.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            else:
                _enlarge_buffer(channel)
            channel.bind(address)
        sockets[1].listen(BACKLOG)
    except OSError:
        for channel in sockets:
            channel.close()
        raise
    return Sockets(*sockets)


def _enlarge_buffer(datagrams: socket.socket) -> None:
    try:
        datagrams.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, RECEIVE_BUFFER_BYTES)
    except PermissionError:  # in a user namespace, net.core.rmem_max is the limit
        datagrams.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)


@contextmanager
def _short_path(path: Path) -> Iterator[str]:
    """Return a short form of the path: a socket's path is limited to 107 characters."""
    directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)

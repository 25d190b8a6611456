"""Finds plug-ins by the sockets that they, or their registrars, open below the kubelet's `plugins_registry`.

The watcher asks each new socket what type of plug-in it belongs to, and passes it to the handler for that type. A
plug-in that restarts recreates its socket. A plug-in that cannot be registered is sent the reason, and is asked again
later. Each socket has its own task, so a plug-in that hangs does not delay the others.
"""

from __future__ import annotations

import asyncio
import logging
import stat
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, Protocol

import grpc.aio

from steersman_common.kubelet.sources import ConfigError
from steersman_node.host.isolation import InThread, Sleep
from steersman_node.plugins import registration_pb2 as pb
from steersman_node.plugins import registration_pb2_grpc
from steersman_node.plugins.sockets import PluginError, open_channel, rpc_error_text

log = logging.getLogger(__name__)

SCAN_PERIOD_S: Final = 1.0  # the interval between scans for sockets; a scan lists one small directory
FIRST_SCAN_TIMEOUT_S: Final = 10.0  # how long the plug-ins that exist at startup have to register
RETRY_S, LONGEST_RETRY_S = 1.0, 60.0
CALL_TIMEOUT_S: Final = 10.0

SocketIdentity = tuple[int, int]  # (inode, ctime), which tells a recreated socket from the old one


class PluginHandler(Protocol):
    """Accepts the plug-ins of one type. `socket` is the registration socket, which identifies the plug-in."""

    async def register(self, socket: Path, name: str, endpoint: Path, versions: Sequence[str]) -> None:
        """Start using a plug-in. Raises ConfigError."""
        ...

    def unregister(self, socket: Path) -> None:
        """Stop using the plug-in whose socket has disappeared, if this handler has it."""
        ...


class PluginWatcher:
    """Keeps the handlers informed of the plug-ins below a directory.

    Args:
        handlers: by the plug-in type, such as CSIPlugin.
        on_ready: called once the plug-ins that exist at startup have registered, or have timed out.
    """

    def __init__(
        self,
        directory: Path,
        handlers: Mapping[str, PluginHandler],
        on_ready: Callable[[], None],
        in_thread: InThread,
        sleep: Sleep,
    ) -> None:
        self._directory = directory
        self._handlers = handlers
        self._on_ready = on_ready
        self._in_thread = in_thread
        self._sleep = sleep
        self._known: dict[Path, tuple[SocketIdentity, asyncio.Task[None]]] = {}

    async def run(self) -> None:
        """Look for sockets until cancelled."""
        self._known = {}
        try:
            await self._scan()
            if tasks := [task for _, task in self._known.values()]:
                await asyncio.wait(tasks, timeout=FIRST_SCAN_TIMEOUT_S)
            self._on_ready()
            while True:
                await self._sleep(SCAN_PERIOD_S)
                await self._scan()
        finally:
            for _, task in self._known.values():
                task.cancel()

    async def _scan(self) -> None:
        present = await self._in_thread(_sockets, self._directory)
        for socket, (identity, task) in list(self._known.items()):
            if present.get(socket) != identity:
                task.cancel()
                del self._known[socket]
                if socket not in present:
                    for handler in self._handlers.values():
                        handler.unregister(socket)
        for socket, identity in present.items():
            if socket not in self._known:
                task = asyncio.create_task(self._register_with_retries(socket), name=f"register {socket}")
                self._known[socket] = identity, task

    async def _register_with_retries(self, socket: Path) -> None:
        pause = RETRY_S
        while True:
            try:
                await self._register(socket)
                return
            except grpc.aio.AioRpcError as error:
                problem = rpc_error_text(error.code(), error.details())
            except Exception as error:
                problem = str(error)
            log.warning("cannot register the plug-in at %s, will retry: %s", socket, problem)
            await self._sleep(pause)
            pause = min(2 * pause, LONGEST_RETRY_S)

    async def _register(self, socket: Path) -> None:
        """Identify the plug-in behind a socket, hand it over, and notify it of the result."""
        async with open_channel(socket) as channel:
            stub = registration_pb2_grpc.RegistrationStub(channel)
            info = await stub.GetInfo(pb.InfoRequest(), timeout=CALL_TIMEOUT_S)
            try:
                if info.type not in self._handlers:
                    raise PluginError(f"no handler registered for plugin type: {info.type} at socket {socket}")
                endpoint = Path(info.endpoint or socket)
                await self._handlers[info.type].register(socket, info.name, endpoint, info.supported_versions)
            except ConfigError as error:
                with suppress(grpc.aio.AioRpcError):
                    await stub.NotifyRegistrationStatus(pb.RegistrationStatus(error=str(error)), timeout=CALL_TIMEOUT_S)
                raise
            await stub.NotifyRegistrationStatus(pb.RegistrationStatus(plugin_registered=True), timeout=CALL_TIMEOUT_S)


def _sockets(directory: Path) -> dict[Path, SocketIdentity]:
    """The sockets below a directory."""
    identities = {}
    for path in directory.rglob("*"):
        with suppress(OSError):
            status = path.lstat()
            if stat.S_ISSOCK(status.st_mode) and not path.name.startswith("."):
                identities[path] = status.st_ino, status.st_ctime_ns
    return identities

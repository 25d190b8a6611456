"""Finds drivers by the sockets that they, or their registrars, open below the kubelet's `plugins_registry`
(pluginregistration v1).

A driver that restarts recreates its socket. One that fails to introduce itself is sent the reason, and asked again
later; each has a task of its own, so one that hangs keeps no other from being found.
"""

from __future__ import annotations

import asyncio
import logging
import stat
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from node.host.isolation import InThread, Sleep
from node.podspec.environment import ConfigError
from node.volumes.csi import registration_pb2 as registration
from node.volumes.csi import registration_pb2_grpc
from node.volumes.csi.driver import Driver, DriverError, Drivers, call, query_driver

log = logging.getLogger(__name__)

SCAN_PERIOD_S: Final = 1.0  # between scans for sockets; a scan lists one small directory
FIRST_ROUND_S: Final = (
    10.0  # how long existing drivers have to register before the list is reported to the control plane
)
RETRY_S, LONGEST_RETRY_S = 1.0, 60.0
ANSWER_S: Final = 10.0
KIND: Final = "CSIPlugin"

SocketIdentity = tuple[int, int]  # inode and time of change: another socket of the same name has others


class Registration:
    """Keeps `drivers` current. `changed` is called on each change, first when all the initial drivers have answered."""

    def __init__(
        self, directory: Path, drivers: Drivers, changed: Callable[[], None], in_thread: InThread, sleep: Sleep
    ) -> None:
        self._directory = directory
        self._drivers = drivers
        self._changed = changed
        self._in_thread = in_thread
        self._sleep = sleep
        self._known: dict[str, tuple[SocketIdentity, asyncio.Task[None]]] = {}
        self.complete = False  # whether those that were there at the start have had their time

    async def run(self) -> None:
        """Look for sockets until cancelled."""
        self._known = {}
        try:
            await self._scan()
            if tasks := [task for _, task in self._known.values()]:
                await asyncio.wait(tasks, timeout=FIRST_ROUND_S)
            self.complete = True
            self._changed()
            while True:
                await self._sleep(SCAN_PERIOD_S)
                await self._scan()
        finally:
            for _, task in self._known.values():
                task.cancel()

    async def _scan(self) -> None:
        present = await self._in_thread(sockets, self._directory)
        for socket, (seen, task) in list(self._known.items()):
            if present.get(socket) != seen:
                task.cancel()
                del self._known[socket]
                if socket not in present and self._drivers.remove(socket):
                    log.info("the CSI driver at %s was unregistered", socket)
                    self._notify()
        for socket, seen in present.items():
            if socket not in self._known:
                self._known[socket] = seen, asyncio.create_task(self._register(socket), name=f"register {socket}")

    async def _register(self, socket: str) -> None:
        pause = RETRY_S
        while True:
            try:
                driver: Driver = await self._in_thread(register, Path(socket))
            except Exception as error:
                log.warning("cannot register the CSI driver at %s, will retry: %s", socket, error)
                await self._sleep(pause)
                pause = min(2 * pause, LONGEST_RETRY_S)
            else:
                log.info("registered CSI driver %s", driver.name)
                self._drivers.add(socket, driver)
                self._notify()
                return

    def _notify(self) -> None:
        if self.complete:
            self._changed()


def sockets(directory: Path) -> dict[str, SocketIdentity]:
    """The sockets below a directory."""
    found = {}
    for path in directory.rglob("*"):
        with suppress(OSError):
            status = path.lstat()
            if stat.S_ISSOCK(status.st_mode) and not path.name.startswith("."):
                found[str(path)] = status.st_ino, status.st_ctime_ns
    return found


def register(socket: Path) -> Driver:
    """Identify the driver behind a socket, and notify it of the registration's result. Raises ConfigError."""
    stub = registration_pb2_grpc.RegistrationStub
    info = call(socket, stub, "GetInfo", registration.InfoRequest(), ANSWER_S)
    try:
        driver = _driver(socket, info)
    except ConfigError as error:
        with suppress(DriverError):
            refusal = registration.RegistrationStatus(plugin_registered=False, error=str(error))
            call(socket, stub, "NotifyRegistrationStatus", refusal, ANSWER_S)
        raise
    call(socket, stub, "NotifyRegistrationStatus", registration.RegistrationStatus(plugin_registered=True), ANSWER_S)
    return driver


def _driver(socket: Path, info: registration.PluginInfo) -> Driver:
    if info.type != KIND:
        raise ConfigError(f"no handler registered for plugin type: {info.type} at socket {socket}")
    if not any(version.removeprefix("v").startswith("1.") for version in info.supported_versions):
        versions = ", ".join(info.supported_versions) or "none"
        raise ConfigError(f'CSI driver "{info.name}" does not support CSI version 1 (it supports {versions})')
    return query_driver(info.name, Path(info.endpoint or socket))
